//go:build e2e

package debezium

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/connect/connectors/postgres"
	"moldau.dev/moldau/test/harness/dataserver"
)

func postgresConfig(server *dataserver.Postgres, database, slot string, extra map[string]string) map[string]string {
	config := map[string]string{
		"database.hostname": server.Host, "database.port": server.Port, "database.user": "postgres",
		"database.password": dataserver.PostgresPassword, "database.dbname": database, "topic.prefix": "shop",
		"plugin.name": "pgoutput", "slot.name": database + "_" + slot, "slot.retry.delay.ms": "100",
		"slot.max.retries":             "600",
		"moldau.snapshot.added.tables": "false", // Debezium takes no snapshot of a renamed table.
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
		"defaults":    {},
		"nanoseconds": {"time.precision.mode": "nanoseconds", "table.include.list": ".*times,.*arrays,.*empty"},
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
			"field.name.adjustment.mode": "avro_unicode", "topic.delimiter": "_",
			"skip.messages.without.change": "true",
			"extended.headers.enabled":     "false", "message.prefix.exclude.list": "audit",
		},
		"columns": {
			"column.exclude.list": `public\.people\.secret`, "column.mask.with.5.chars": "public.people.phone",
			"column.truncate.to.4.chars":                "public.people.(note|photo)",
			"column.propagate.source.type":              `(?!public\.people).*`,
			"column.mask.hash.SHA-256.with.salt.pepper": "public.people.name",
			"time.precision.mode":                       "microseconds",
			"column.mask.hash.v2.MD5.with.salt.pepper":  "public.people.email", "include.unknown.datatypes": "true",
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

			// Both connectors read a part of each schema from the present catalog, so they must not lag.
			_, changes, _ := strings.Cut(strings.TrimSpace(readScript(t, "changes")), "\n")
			for i, transaction := range append([]string{readScript(t, "rows")}, strings.Split(changes, "\n")...) {
				server.Exec(t, database, transaction)
				server.Exec(t, database, fmt.Sprintf("INSERT INTO zz_empty VALUES (%d)", i))
				want = java.until(func(e event) bool { return strings.HasSuffix(e.Topic, "zz_empty") })
				if settings["provide.transaction.metadata"] != "" {
					want = append(want, java.next(1)...)
				}
				compareEvents(t, want, serialize(t, run.Next(len(want))), isKnownPostgresDifference)
			}
		})
	}
}

// isKnownPostgresDifference selects the defects of Debezium that the connector's reference page lists.
func isKnownPostgresDifference(e event, path string) bool {
	// With binary.handling.mode=base64, Debezium writes null for an unchanged large value.
	return e.Topic == "shop_public_large" && path == "value.payload.after.by" &&
		strings.Contains(e.Value, `"op":"u"`) ||
		// Debezium names the collection of a logical message after the address of a Java object.
		strings.HasSuffix(path, ".data_collection") &&
			regexp.MustCompile(`(?i)logical_?decoding_?message`).MatchString(e.Value)
}

// TestPostgresOffsetsPassBetweenJavaAndGo lets Debezium and Moldau take turns on one slot. The turns end in a
// snapshot's last row, in transactions, between the rows of one COPY, and while nothing changes.
func TestPostgresOffsetsPassBetweenJavaAndGo(t *testing.T) {
	server := dataserver.StartPostgres(t)
	for _, database := range []string{"java_first", "go_first"} {
		t.Run(database, func(t *testing.T) {
			server.Exec(t, "postgres", "CREATE DATABASE "+database)
			server.Exec(t, database, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
			config := postgresConfig(server, database, "shared",
				map[string]string{"max.batch.size": "3", "status.update.interval.ms": "50"})
			turns := &turns{t: t, plugin: postgres.Plugins()[0], config: config, isJavaNext: database == "java_first"}
			turns.take(2)
			want := append([]int{1, 2}, writeTransactions(t, server, database)...)
			for count := 1; len(turns.ids) < len(want); count = count%7 + 1 {
				turns.take(min(count, len(want)-len(turns.ids)))
			}
			turns.idle(func() { server.Exec(t, "postgres", "CREATE TABLE "+database+" ()") })
			server.Exec(t, database, "INSERT INTO t VALUES (0)")
			turns.take(1)
			if diff := cmp.Diff(append(want, 0), turns.ids); diff != "" {
				t.Errorf("rows were lost, repeated or reordered (-want +got):\n%s", diff)
			}
		})
	}
}

// writeTransactions inserts rows into the table t, and returns their IDs in the order of their commits.
func writeTransactions(t *testing.T, server *dataserver.Postgres, database string) (ids []int) {
	t.Helper()
	rows := func(format string, first, last int) string {
		for id := first; id <= last; id++ {
			ids = append(ids, id)
		}
		return fmt.Sprintf(format, first, last)
	}
	const insert, copyRows = "INSERT INTO t SELECT generate_series(%d, %d);", "COPY t FROM PROGRAM 'seq %d %d';"
	for base := 100; base <= 300; base += 100 {
		server.Exec(t, database, rows(copyRows, base, base+4)+rows(copyRows, base+5, base+9))
		// The first changes of the slow transaction have lower LSNs than the transactions that commit before it.
		slow, err := pgconn.Connect(t.Context(), server.URL(database))
		if err != nil {
			t.Fatal(err)
		}
		beginErr := slow.Exec(t.Context(), "BEGIN;"+fmt.Sprintf(insert, base+20, base+24)).Close()
		server.Exec(t, database, rows(insert, base+10, base+10))
		server.Exec(t, database, rows(insert, base+11, base+15))
		rows(insert, base+20, base+24)
		commitErr := slow.Exec(t.Context(), rows(copyRows, base+25, base+29)+"COMMIT").Close()
		if err := errors.Join(beginErr, commitErr, slow.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	return ids
}

// turns runs Debezium and Moldau alternately, each from the other's offset, and collects the IDs of the rows.
type turns struct {
	t          *testing.T
	plugin     connect.Plugin
	config     map[string]string
	isJavaNext bool
	offsets    []connect.Offset
	ids        []int
}

// take reads at least count rows.
func (r *turns) take(count int) {
	var events []event
	if r.isJavaNext {
		java := startJava(r.t, r.plugin.Class, r.config, r.offsets...)
		events = java.next(count)
		java.stop()
		r.offsets = []connect.Offset{events[count-1].Offset}
	} else {
		run := connecttest.StartSource(r.t, r.plugin, r.config, connecttest.WithOffsets(r.offsets...))
		events = serialize(r.t, run.Next(count))
		run.Crash()
		r.offsets = run.Offsets
	}
	for _, e := range events {
		var key struct{ Payload struct{ ID int } }
		if err := json.Unmarshal([]byte(e.Key), &key); err != nil {
			r.t.Fatal(err)
		}
		r.ids = append(r.ids, key.Payload.ID)
	}
	r.t.Logf("Java: %t, last row: %d, offset: %v", r.isJavaNext, r.ids[len(r.ids)-1], r.offsets[0].Offset)
	r.isJavaNext = !r.isJavaNext
}

// idle lets Moldau store an offset without a record, from which Debezium continues.
func (r *turns) idle(writeElsewhere func()) {
	run := connecttest.StartSource(r.t, r.plugin, r.config, connecttest.WithOffsets(r.offsets...))
	defer run.Crash()
	writeElsewhere()
	for isIdle := false; !isIdle; isIdle = run.Offsets[0].Offset["txId"] == nil {
		batch, err := run.Poll()
		if err != nil || len(batch.Records) > 0 {
			r.t.Fatalf("got %d records and the error %v, want only an offset", len(batch.Records), err)
		}
		run.Commit(batch)
	}
	r.offsets, r.isJavaNext = run.Offsets, true
}

func compareKeys(t *testing.T, java, moldau map[string]any) {
	t.Helper()
	if diff := cmp.Diff(slices.Sorted(maps.Keys(java)), slices.Sorted(maps.Keys(moldau))); diff != "" {
		t.Errorf("the offsets have different fields (-Debezium +Moldau):\n%s", diff)
	}
}
