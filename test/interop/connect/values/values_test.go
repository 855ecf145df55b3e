//go:build e2e

package values

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/connectors/jdbc"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/converters/confluent"
	"moldau.dev/moldau/internal/schema/converters/confluent/registrytest"
)

func TestValuesArriveUnchangedOrAreReported(t *testing.T) {
	databases := []*database{startPostgres(t), startMariaDB(t)}
	for _, source := range databases {
		captured := capture(t, source)
		for _, converter := range []string{"Json", "Avro", "JsonSchema", "Protobuf"} {
			t.Run(source.name+"/"+converter, func(t *testing.T) {
				t.Parallel()
				tables := convert(t, converter, captured)
				for _, target := range databases {
					t.Run(target.name, func(t *testing.T) { checkJDBC(t, target, source.name+converter, tables) })
				}
				for format, read := range objectFormats() {
					t.Run(format, func(t *testing.T) { checkObject(t, format, read, tables) })
				}
				t.Run("HTTP", func(t *testing.T) { checkHTTP(t, tables) })
			})
		}
	}
}

// changeCounter counts the reports of a converter.
type changeCounter struct {
	connecttest.Monitor
	count int
}

func (c *changeCounter) ReportChange(string) { c.count++ }

// capture fills the tables of a source and checks its alerts. It returns the tables without an alert.
func capture(t *testing.T, source *database) []*table {
	tables := source.tables()
	var setup, changes string
	rows := 0
	for _, table := range tables {
		setup += fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY, v %s);", table.name, table.definition)
		setup, changes, rows = setup+table.insert(0), changes+table.insert(1), rows+len(table.literals)
	}
	source.exec(setup)
	run := connecttest.StartSource(t, source.source, source.sourceConfig)
	run.Next(rows)
	source.exec(changes)
	run.Next(rows)
	run.Crash()
	for _, table := range tables {
		if got := strings.Contains(run.Alert("values_changed"), "."+table.name+".v"); got != table.isAlerted {
			t.Errorf("%s with %v: an alert names the column: %t", table.definition, table.literals, got)
		}
		table.want = source.read(table.name)
		table.records = slices.DeleteFunc(slices.Clone(run.Records), func(r connect.Record) bool {
			return !strings.HasSuffix(r.Topic, "."+table.name)
		})
		if len(table.records) != len(table.want) {
			t.Fatalf("%s has %d events for %d rows", table.definition, len(table.records), len(table.want))
		}
		if table.isAlerted {
			continue
		}
		for i, streamed := range table.records[len(table.literals):] {
			if got, read := fieldOf(streamed).Value, fieldOf(table.records[i]).Value; textOf(got) != textOf(read) {
				t.Errorf("%s: the stream has %v, and the snapshot %v", table.describe(streamed), got, read)
			}
		}
	}
	return slices.DeleteFunc(tables, func(t *table) bool { return t.isAlerted })
}

// convert encodes and decodes the events, and checks that the converter reports exactly the values that it changes. It
// returns the decoded events whose values are unchanged.
func convert(t *testing.T, name string, tables []*table) (converted []*table) {
	settings := map[string]string{}
	registry := new(registrytest.Registry)
	server := httptest.NewServer(registry)
	defer server.Close()
	sqlCodecOf := sqlCodecs(t, server.URL)
	if name != "Json" {
		settings["schema.registry.url"] = server.URL
	}
	if name == "Protobuf" {
		// A source without the first setting gets a warning. The JDBC sink rejects events without the second.
		settings["optional.for.nullables"], settings["enhanced.protobuf.schema.support"] = "true", "true"
	}
	plugins := catalog.Catalog(append(converters.Plugins(), confluent.Plugins()...))
	plugin := must.Get(plugins.Find(name, catalog.Converter))(t)
	config, reports := connecttest.Config(t, *plugin, settings), new(changeCounter)
	config.Monitor = reports
	converter := must.Get(plugin.NewConverter(config, connect.ConverterOptions{}))(t)
	for _, original := range tables {
		table := *original
		table.records, converted = nil, append(converted, &table)
		for _, r := range original.records {
			want := fieldOf(r)
			reports.count = 0
			encoded, err := converter.Encode(t.Context(), r.Topic, r.Value)
			if err == nil {
				r.Value, err = converter.Decode(t.Context(), r.Topic, encoded)
			}
			mustFail := name == "Protobuf" && slices.Contains(table.notInProtobuf, table.literalOf(r))
			if (err != nil) != mustFail {
				t.Errorf("%s: the converter's error is %v", table.describe(r), err)
			}
			if err != nil {
				continue
			}
			got := fieldOf(r)
			isChanged := connecttest.Text(got.Value) != connecttest.Text(want.Value) ||
				connect.TypeOf(got.Value) != connect.TypeOf(want.Value)
			// A number or bytes need the name of their logical type. A string explains itself, and a sink rejects a
			// struct that it does not know.
			kind := connect.TypeOf(want.Value)
			losesName := got.Schema.Name != want.Schema.Name && kind != 0 && kind != connect.TypeString &&
				kind != connect.TypeStruct
			if isReported := reports.count > 0; isReported != (isChanged || losesName) ||
				isReported && name != "Protobuf" {
				t.Errorf("%s: %v became %v, with %d reports", table.describe(r), want.Value, got.Value, reports.count)
			}
			if isChanged {
				continue
			}
			if name != "Json" {
				checkRow(t, &table, r, registry, encoded)
				checkSQL(t, &table, r, must.Get(sqlCodecOf(r.Topic))(t), encoded)
			}
			table.records = append(table.records, r)
		}
		table.isPhysical = name == "Protobuf" &&
			strings.HasPrefix(fieldOf(original.records[0]).Schema.Name, "io.debezium.")
	}
	return converted
}

// checkJDBC writes the events with Debezium's sink, which creates the tables, and compares these with the source.
func checkJDBC(t *testing.T, target *database, prefix string, tables []*table) {
	prefix = strings.ToLower(prefix) + "_"
	run := connecttest.StartSink(t, jdbc.Plugins()[2], map[string]string{
		"connection.url": target.url, "collection.name.format": prefix + "${source.table}", "moldau.offsets.table": "",
		"insert.mode": "upsert", "primary.key.mode": "record_key", "schema.evolution": "basic",
	})
	run.IsTolerant = true
	tables = slices.DeleteFunc(slices.Clone(tables), func(table *table) bool {
		return table.needsPostGIS && target.name == "PostgreSQL"
	})
	var records []connect.Record
	for _, table := range tables {
		records = append(records, table.records...)
	}
	run.Write(records...)
	for _, table := range tables {
		unfit := map[string][]string{"PostgreSQL": table.notInPostgres, "MariaDB": table.notInMariaDB}[target.name]
		var got map[string]string
		for _, r := range table.records {
			isRejected := slices.ContainsFunc(run.Rejected, func(rejected connect.SinkRecord) bool {
				return rejected.Topic == r.Topic && idOf(rejected.Record) == idOf(r)
			})
			want, canonical := table.want[fmt.Sprint(idOf(r))], table.canonical
			mustFail := table.hasNoColumn || slices.Contains(unfit, table.literalOf(r))
			if table.isPhysical {
				want, canonical, mustFail = physicalForm(fieldOf(r))
			}
			if isRejected != mustFail {
				t.Errorf("%s: the sink has rejected it: %t", table.describe(r), isRejected)
			}
			if isRejected {
				continue
			}
			if got == nil {
				got = target.read(prefix + table.name)
			}
			stored, exists := got[fmt.Sprint(idOf(r))]
			if !exists || !isEqual(stored, want, canonical) {
				t.Errorf("%s: the copy has %q instead of %q", table.describe(r), stored, want)
			}
		}
	}
}

// isEqual reports whether two texts from databases stand for the same value. canonical may be nil.
func isEqual(a, b string, canonical func(string) string) bool {
	return a == b || canonical != nil && a != null && b != null && canonical(a) == canonical(b)
}

// physicalForm returns how a table must show a field that has lost the name of its logical type.
func physicalForm(field connect.Data) (text string, canonical func(string) string, isRejected bool) {
	switch {
	case field.Schema.Type == connect.TypeStruct:
		return "", nil, true
	case field.Value == nil:
		return null, nil, false
	case field.Schema.Type == connect.TypeBytes:
		canonical = binary
	}
	return connecttest.Text(field.Value), canonical, false
}
