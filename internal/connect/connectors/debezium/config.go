package debezium

import (
	"cmp"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
)

const overridesKey = "snapshot.select.statement.overrides"

// Config holds the parsed common settings.
type Config struct {
	// Prefix is topic.prefix, which is also the logical name of the database server.
	Prefix string
	// HeartbeatInterval is 0 if heartbeats are disabled.
	HeartbeatInterval time.Duration
	// HeartbeatQuery may be empty.
	HeartbeatQuery string
	MaxBatchSize   int
	// Placeholder stands for a value that the log does not contain.
	Placeholder []byte

	settings                    *connect.Config
	dialect                     Dialect
	namespaces, tables, columns Filter
	snapshotTables              patterns
	keyColumns                  patterns
	rules                       []columnRule
	skipped                     []string
}

// NewConfig parses a configuration that matches Settings.
func NewConfig(d Dialect, settings *connect.Config) (*Config, error) {
	c := &Config{
		Prefix: settings.String("topic.prefix"), HeartbeatInterval: settings.Millis("heartbeat.interval.ms"),
		HeartbeatQuery: settings.String("heartbeat.action.query"), MaxBatchSize: settings.Int("max.batch.size"),
		settings: settings, dialect: d, skipped: settings.List("skipped.operations"),
	}
	var errs [8]error
	c.namespaces, errs[0] = NewFilter(settings, d.Namespace)
	c.tables, errs[1] = NewFilter(settings, "table")
	c.columns, errs[2] = NewFilter(settings, "column")
	c.snapshotTables, errs[3] = settingPatterns(settings, "snapshot.include.collection.list")
	c.keyColumns, errs[4] = parseKeyColumns(settings.String("message.key.columns"))
	c.rules, errs[5] = parseColumnRules(settings)
	c.Placeholder, errs[6] = parsePlaceholder(settings.String("unavailable.value.placeholder"))
	if sanitizeTopic(c.Prefix) != c.Prefix {
		errs[7] = connect.Invalidf("topic.prefix", "use only letters, digits, dots, hyphens and underscores")
	}
	return c, errors.Join(errs[:]...)
}

func parsePlaceholder(text string) ([]byte, error) {
	digits, isHex := strings.CutPrefix(text, "hex:")
	if !isHex {
		return []byte(text), nil
	}
	placeholder, err := hex.DecodeString(digits)
	if err != nil {
		return nil, connect.Invalidf("unavailable.value.placeholder", "hex: must be followed by pairs of hex digits")
	}
	return placeholder, nil
}

// parseKeyColumns returns one pattern for each column in message.key.columns.
func parseKeyColumns(text string) (patterns, error) {
	const key = "message.key.columns"
	var expressions []string
	for entry := range strings.SplitSeq(text, ";") {
		if strings.TrimSpace(entry) == "" {
			continue
		}
		table, columns, _ := strings.Cut(entry, ":")
		if table == "" || columns == "" {
			return nil, connect.Invalidf(key, "%q does not have the form table:column,column", entry)
		}
		for column := range strings.SplitSeq(columns, ",") {
			expressions = append(expressions, strings.TrimSpace(table)+"."+strings.TrimSpace(column))
		}
	}
	return compilePatterns(key, expressions)
}

// Partition returns the partition of the connector's only offset.
func (c *Config) Partition() map[string]any { return map[string]any{"server": c.Prefix} }

// Skips reports whether skipped.operations contains an operation: c, u, d or t.
func (c *Config) Skips(operation string) bool { return slices.Contains(c.skipped, operation) }

// TableID identifies a table.
type TableID struct {
	// Namespace is the schema in PostgreSQL, and the database in MySQL.
	Namespace string
	Name      string
}

// String returns the name that settings match, such as public.orders.
func (id TableID) String() string { return id.Namespace + "." + id.Name }

// CapturesNamespace reports whether the include and exclude lists select a schema or database.
func (c *Config) CapturesNamespace(name string) (bool, error) { return c.namespaces.Selects(name) }

// Captures reports whether the include and exclude lists select a table. The caller must rule out system tables.
func (c *Config) Captures(id TableID) (bool, error) {
	if selected, err := c.CapturesNamespace(id.Namespace); !selected {
		return false, err
	}
	return c.tables.Selects(id.String())
}

// SnapshotOrder returns those of the captured tables that a snapshot reads. They are sorted by their position in
// table.include.list, and then by name.
func (c *Config) SnapshotOrder(captured []TableID) ([]TableID, error) {
	var ids []TableID
	ranks := map[TableID]int{}
	for _, id := range captured {
		selected, err := Filter{include: c.snapshotTables}.Selects(id.String())
		if selected {
			ids = append(ids, id)
			ranks[id], err = c.tables.include.index(id.String())
		}
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(ids, func(a, b TableID) int {
		return cmp.Or(cmp.Compare(ranks[a], ranks[b]), cmp.Compare(a.String(), b.String()))
	})
	return ids, nil
}

// SnapshotQuery returns the statement that the user has configured for the snapshot of a table, or "".
func (c *Config) SnapshotQuery(id TableID) string {
	for _, name := range c.settings.List(overridesKey) {
		if strings.ReplaceAll(name, `"`, "") == id.String() {
			return strings.TrimRight(c.settings.WithPrefix(overridesKey + ".")[name], "; \t\r\n")
		}
	}
	return ""
}
