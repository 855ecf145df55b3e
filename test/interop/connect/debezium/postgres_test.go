//go:build e2e

package debezium

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/connect/connectors/postgres"
	"moldau.dev/moldau/test/harness/dataserver"
)

func postgresConfig(server *dataserver.Postgres, database, slot string, extra map[string]string) map[string]string {
	config := map[string]string{
		"database.hostname": server.Host, "database.port": server.Port, "database.user": "postgres",
		"database.password": dataserver.PostgresPassword, "database.dbname": database, "topic.prefix": "shop",
		"plugin.name": "pgoutput", "slot.name": database + "_" + slot, "slot.retry.delay.ms": "100",
		"slot.max.retries": "600",
	}
	maps.Copy(config, extra)
	return config
}

func readScript(t *testing.T, name string) string {
	t.Helper()
	script, err := os.ReadFile("testdata/postgres_" + name + ".sql")
	if err != nil {
		t.Fatal(err)
	}
	return string(script)
}

func TestPostgresEventsEqualDebeziums(t *testing.T) {
	server := dataserver.StartPostgres(t)
	for database, settings := range map[string]map[string]string{
		"defaults": {},
		"strings": {
			"decimal.handling.mode": "string", "binary.handling.mode": "hex", "time.precision.mode": "isostring",
			"interval.handling.mode": "string", "hstore.handling.mode": "map", "schema.name.adjustment.mode": "avro",
			"field.name.adjustment.mode": "avro", "skipped.operations": "none", "tombstones.on.delete": "false",
			"publish.via.partition.root": "true", "publication.autocreate.mode": "all_tables",
			"include.schema.comments": "true", "unavailable.value.placeholder": "missing",
		},
		"transactions": {
			"decimal.handling.mode": "double", "binary.handling.mode": "base64", "time.precision.mode": "connect",
			"provide.transaction.metadata": "true", "schema.name.adjustment.mode": "avro_unicode",
			"field.name.adjustment.mode": "avro_unicode", "topic.delimiter": "_", "skip.messages.without.change": "true",
			"extended.headers.enabled": "false", "message.prefix.exclude.list": "audit",
		},
		"columns": {
			"column.exclude.list": `public\.people\.secret`, "column.mask.with.5.chars": "public.people.phone",
			"column.truncate.to.4.chars": "public.people.(note|photo)", "column.propagate.source.type": ".*",
			"column.mask.hash.SHA-256.with.salt.pepper": "public.people.name", "time.precision.mode": "microseconds",
			"column.mask.hash.v2.MD5.with.salt.pepper": "public.people.email", "include.unknown.datatypes": "true",
			"message.key.columns": "public.keyless:b,a", "table.exclude.list": `public\.(?!measurements_1)measure.*`,
			"snapshot.select.statement.overrides":                "public.numbers",
			"snapshot.select.statement.overrides.public.numbers": "SELECT * FROM numbers WHERE id < 3 ORDER BY id DESC",
		},
	} {
		t.Run(database, func(t *testing.T) {
			server.Exec(t, "postgres", "CREATE DATABASE "+database)
			server.Exec(t, database, readScript(t, "schema")+readScript(t, "rows"))
			plugin := postgres.Plugins()[0]
			java := startJava(t, plugin.Class, postgresConfig(server, database, "java", settings))
			want := java.until(func(e event) bool { return strings.Contains(e.Value, `"snapshot":"last"`) })
			run := connecttest.StartSource(t, plugin, postgresConfig(server, database, "moldau", settings))
			// Each connector has a snapshot of its own.
			ofSnapshot := regexp.MustCompile(`^value.payload.source.(lsn|sequence|txId)$`)
			compareEvents(t, want, serialize(t, run.Next(len(want))), func(_ event, path string) bool {
				return ofSnapshot.MatchString(path)
			})
			compareKeys(t, want[len(want)-1].Offset.Offset, run.Offsets[0].Offset)

			// Both connectors read a part of each schema from the present catalog, so they must keep up with the changes.
			_, changes, _ := strings.Cut(strings.TrimSpace(readScript(t, "changes")), "\n")
			for i, transaction := range append([]string{readScript(t, "rows")}, strings.Split(changes, "\n")...) {
				server.Exec(t, database, transaction)
				server.Exec(t, database, fmt.Sprintf("INSERT INTO zz_empty VALUES (%d)", i))
				want = java.until(func(e event) bool { return strings.HasSuffix(e.Topic, "zz_empty") })
				if settings["provide.transaction.metadata"] != "" {
					want = append(want, java.next(1)...)
				}
				start := len(run.Records)
				for len(run.Records) == start || !slices.ContainsFunc(serialize(t, run.Records[max(start, len(run.Records)-2):]),
					func(e event) bool { return strings.HasSuffix(e.Topic, "zz_empty") }) {
					run.Next(1)
				}
				compareEvents(t, want, serialize(t, run.Records[start:]), nil)
			}
		})
	}
}

func compareKeys(t *testing.T, java, moldau map[string]any) {
	t.Helper()
	if diff := cmp.Diff(slices.Sorted(maps.Keys(java)), slices.Sorted(maps.Keys(moldau))); diff != "" {
		t.Errorf("the offsets have different fields (-Debezium +Moldau):\n%s", diff)
	}
}
