//go:build e2e

package values

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/elasticsearch"
	"moldau.dev/moldau/internal/connect/connectors/mongodb"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/values"
	"moldau.dev/moldau/test/harness/dataserver"
)

// document is a record for a document store. Its value has the field _n with its offset, and one field for each table.
// Only the field of its own table is not null.
type document struct {
	connect.Record
	table *table
	event connect.Record
}

// captureDocuments returns one document for each change event of both databases.
func captureDocuments(t *testing.T) (documents []document) {
	schema := &connect.Schema{Type: connect.TypeStruct, Fields: []connect.Field{
		{Name: "_n", Schema: &connect.Schema{Type: connect.TypeInt32}},
	}}
	tables := slices.Concat(capture(t, startPostgres(t)), capture(t, startMariaDB(t)))
	for i, table := range tables {
		field := connect.Field{Name: fmt.Sprint("c", i), Schema: fieldOf(table.records[0]).Schema.AsOptional()}
		schema.Fields = append(schema.Fields, field)
	}
	for i, table := range tables {
		for _, event := range table.records {
			value := connect.NewStruct(schema, int32(len(documents)))
			value.Values[1+i] = fieldOf(event).Value
			record := connect.Record{Topic: "t", Value: connect.Data{Schema: schema, Value: value}}
			documents = append(documents, document{record, table, event})
		}
	}
	return documents
}

// checkDocuments writes the documents, and calls check for each one that the sink has accepted. The sink may reject
// only the values that MariaDB cannot store either.
func checkDocuments(t *testing.T, run *connecttest.SinkRun, documents []document, check func(int, document)) {
	run.IsTolerant = true
	for _, d := range documents {
		run.Append(d.Record)
	}
	run.Write()
	for n, d := range documents {
		if !slices.ContainsFunc(run.Rejected, func(r connect.SinkRecord) bool { return r.Origin.Offset == int64(n) }) {
			check(n, d)
		} else if !slices.Contains(d.table.notInMariaDB, d.table.literalOf(d.event)) {
			t.Errorf("%s: the sink has rejected it", d.table.describe(d.event))
		}
	}
}

func TestSlowDocumentSinks(t *testing.T) {
	documents := captureDocuments(t)
	t.Run("OpenSearch", func(t *testing.T) {
		server := dataserver.StartOpenSearch(t)
		run := connecttest.StartSink(t, elasticsearch.Plugins()[1], map[string]string{
			"connection.url": server.URL, "key.ignore": "true",
		})
		checkDocuments(t, run, documents, func(n int, d document) {
			source := server.Do(t, http.MethodGet, fmt.Sprint("/t/_source/t%2B0%2B", n), "")
			got, err := converters.JSONFormat{}.Value(d.Value.Schema, must.Get(jsontree.Parse(source))(t))
			if err != nil || !slices.Equal(leaves(got), leaves(d.Value.Value)) {
				t.Errorf("%s: the index has %v, with the error %v", d.table.describe(d.event), leaves(got), err)
			}
		})
	})
	t.Run("MongoDB", func(t *testing.T) {
		server := dataserver.StartMongoDB(t)
		run := connecttest.StartSink(t, mongodb.Plugins()[1], mongoConfig(server, "t"))
		checkDocuments(t, run, documents, func(n int, d document) {
			var stored bson.D
			collection := server.Client.Database("d").Collection("t")
			must.OK(t, collection.FindOne(t.Context(), bson.M{"_n": n}).Decode(&stored))
			want := fieldOf(d.event)
			if decimal, ok := values.DecimalOf(want); ok {
				want.Value = number(decimal.String())
			} else if f, ok := values.Float64(want.Value); ok {
				want.Value = f
			}
			// The first two fields are _id and _n.
			if got := sortedLeaves(fromBSON(stored[2:])); !slices.Equal(got, sortedLeaves(withoutKeys(want.Value))) {
				t.Errorf("%s: the collection has %v instead of %v", d.table.describe(d.event), got, want.Value)
			}
		})
	})
}

func mongoConfig(server *dataserver.MongoDB, collection string) map[string]string {
	return map[string]string{
		"connection.uri": "mongodb://" + server.Addr + "/?directConnection=true", "database": "d",
		"collection": collection,
	}
}

// fromBSON returns a value that leaves understands. It leaves out the names of fields.
func fromBSON(value any) any {
	var elements []any
	switch value := value.(type) {
	case bson.D:
		for _, e := range value {
			elements = append(elements, fromBSON(e.Value))
		}
	case bson.A:
		for _, element := range value {
			elements = append(elements, fromBSON(element))
		}
	case bson.Binary:
		return value.Data
	case bson.Decimal128:
		return number(value.String())
	default:
		return value
	}
	return elements
}

// withoutKeys replaces the maps in the fields of a struct by their values.
func withoutKeys(value any) any {
	s, ok := value.(*connect.Struct)
	if !ok {
		return value
	}
	var elements []any
	for _, field := range s.Values {
		if connect.TypeOf(field) != connect.TypeMap {
			elements = append(elements, field)
		}
		for _, entry := range connect.Entries(field) {
			elements = append(elements, entry.Value)
		}
	}
	return elements
}

// bsonCase is a value in Extended JSON. The other fields say what happens to it with an inferred schema.
type bsonCase struct {
	text string
	// becomesText is true if the value becomes a string with its JSON.
	becomesText bool
	// isLoud is true if the source must fail or raise an alert.
	isLoud bool
}

func bsonCases() []bsonCase {
	return []bsonCase{
		{text: `null`},
		{text: `true`},
		{text: `-2147483648`},
		{text: `{"$numberLong":"1"}`},
		{text: `9223372036854775807`},
		{text: `[0.30000000000000004, 5e-324, 1.0, {"$numberDouble":"NaN"}, {"$numberDouble":"-Infinity"}]`},
		{text: `{"$numberDecimal":"-1234567890123456789012345678901.230"}`},
		{text: `{"$numberDecimal":"NaN"}`, isLoud: true},
		{text: `"a \"b\"\n\\ \u0000 žluť 😀"`},
		{text: `{"$binary":{"base64":"AP8=","subType":"00"}}`},
		{text: `{"$date":{"$numberLong":"-62135596800001"}}`},
		{text: `{"a":{"b":[]},"c":null}`},
		{text: `{"$timestamp":{"t":1,"i":2}}`, isLoud: true},
		{text: `{"$oid":"5f0000000000000000000001"}`, becomesText: true},
		{text: `{"$regularExpression":{"pattern":"^a","options":"i"}}`, becomesText: true},
		{text: `{"$code":"f()"}`, becomesText: true},
		{text: `{"$minKey":1}`, becomesText: true},
	}
}

// TestSlowMongoDBSource copies each BSON type from one collection to another, in each format of the source.
func TestSlowMongoDBSource(t *testing.T) {
	server := dataserver.StartMongoDB(t)
	db, converter := server.Client.Database("d"), converters.NewJSON(converters.JSONFormat{}, true)
	parse := func(text string) (d bson.Raw) {
		must.OK(t, bson.UnmarshalExtJSON([]byte(`{"_id":1,"v":`+text+`}`), false, &d))
		return d
	}
	for i, c := range bsonCases() {
		want, name := parse(c.text), fmt.Sprint("c", i)
		must.Get(db.Collection(name).InsertOne(t.Context(), want))(t)
		for _, format := range []string{"json", "bson", "schema"} {
			config := mongoConfig(server, name)
			config["startup.mode"], config["publish.full.document.only"] = "copy_existing", "true"
			config["output.format.value"], config["output.schema.infer.value"] = format, "true"
			source := connecttest.StartSource(t, mongodb.Plugins()[0], config)
			batch, err := source.Poll()
			for err == nil && len(batch.Records) == 0 {
				batch, err = source.Poll()
			}
			source.Crash()
			alert := source.Alert("values_changed")
			isLoud := err != nil || alert != ""
			if isLoud != (c.isLoud && format == "schema") {
				t.Errorf("%s as %s: got the error %v and the alert %q", c.text, format, err, alert)
			}
			if isLoud {
				continue
			}
			r := batch.Records[0]
			r.Value = must.Get(converter.Decode(t.Context(), "",
				must.Get(converter.Encode(t.Context(), "", r.Value))(t)))(t)
			sink := connecttest.StartSink(t, mongodb.Plugins()[1], mongoConfig(server, name+format))
			sink.Write(r)
			sink.Crash()
			got := must.Get(db.Collection(name+format).FindOne(t.Context(), bson.D{}).Raw())(t)
			if c.becomesText && format == "schema" {
				text := strings.NewReplacer(`{"$regex":`, `{"$regularExpression": {"pattern":`, `"$options": "i"`,
					`"options": "i"}`).Replace(got.Lookup("v").StringValue()) // The Go driver lacks the legacy form.
				got = parse(text)
			}
			alert = sink.Alert("values_changed")
			if got.Lookup("v").String() != want.Lookup("v").String() || alert != "" {
				t.Errorf("%s as %s: the copy is %s, with the alert %q", c.text, format, got, alert)
			}
		}
	}
	sink := connecttest.StartSink(t, mongodb.Plugins()[1], mongoConfig(server, "rounded"))
	sink.Write(connect.Record{Topic: "t", Value: connect.String(`{"v":[12345678901234567.89]}`)})
	if sink.Alert("values_changed") == "" {
		t.Error("the sink has rounded a number in JSON text without an alert")
	}
}
