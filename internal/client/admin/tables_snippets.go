package admin

import (
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// sparkRuntime is the Maven artifact that lets Spark read Iceberg tables.
const sparkRuntime = "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0"

// TableSnippets shows how to query a table. A snippet is empty if the engine cannot reach the table.
type TableSnippets struct {
	// DuckDB holds SQL statements.
	DuckDB string `json:"duckdb"`
	// Spark is a shell command.
	Spark string `json:"spark"`
	// Note explains a limitation of the snippets, if there is one.
	Note string `json:"note,omitempty"`
}

// tableSnippets returns the snippets for a topic's table. metadataLocation is empty if the table does not exist yet.
func tableSnippets(topic, metadataLocation string, c storetag.Catalog) (s TableSnippets) {
	quote := func(mark, text string) string { return mark + strings.ReplaceAll(text, mark, mark+mark) + mark }
	if c.URL == "" {
		s.Note = "No broker serves the Iceberg catalog. To serve it, set moldau.console.enable=true and " +
			"moldau.http.listener."
		if metadataLocation != "" {
			s.Note += " Without it, a query can read only the snapshot that it names."
			s.DuckDB = fmt.Sprintf("SELECT * FROM iceberg_scan(%s);", quote("'", metadataLocation))
		}
		return s
	}
	tableName := func(mark string) string {
		if c.Namespace == config.TableNamespace {
			return "lake." + c.Namespace + "." + quote(mark, topic)
		}
		return "lake." + quote(mark, c.Namespace) + "." + quote(mark, topic)
	}
	login := "AUTHORIZATION_TYPE 'none'"
	settings := []string{"=org.apache.iceberg.spark.SparkCatalog", ".type=rest", ".uri=" + c.URL}
	if c.Warehouse != "" {
		settings = append(settings, ".warehouse="+c.Warehouse)
	}
	if c.RequiresLogin {
		login = "CLIENT_ID 'USER', CLIENT_SECRET 'PASSWORD'"
		settings = append(settings, ".credential=USER:PASSWORD")
		s.Note = "Replace USER and PASSWORD with your login for the cluster."
		if c.External {
			s.Note = "Replace USER and PASSWORD with your OAuth client ID and secret for the catalog."
		}
	}
	s.DuckDB = fmt.Sprintf("ATTACH %s AS lake (TYPE iceberg, ENDPOINT %s, %s);\nSELECT * FROM %s;",
		quote("'", c.Warehouse), quote("'", c.URL), login, tableName(`"`))
	lines := []string{"spark-sql --packages " + sparkRuntime}
	for _, setting := range settings {
		lines = append(lines, "--conf "+human.ShellQuote("spark.sql.catalog.lake"+setting))
	}
	lines = append(lines, "-e "+human.ShellQuote("SELECT * FROM "+tableName("`")+" LIMIT 10"))
	s.Spark = strings.Join(lines, " \\\n  ")
	return s
}
