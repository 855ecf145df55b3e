package mongodb

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
)

// recordOfEvent returns the topic, the key and the value of an event's record without quotes, or the error.
func recordOfEvent(t *testing.T, settings, event string) string {
	t.Helper()
	m, err := newRecordMaker(connecttest.Config(t, sourcePlugin(), parseSettings(sourcePlugin(), settings)))
	must.OK(t, err)
	monitor := new(connecttest.Monitor)
	m.logger, m.monitor = slog.New(slog.DiscardHandler), monitor
	records, err := m.append(nil, raw(t, event))
	if err != nil {
		return "error: " + err.Error()
	} else if len(records) == 0 {
		if n := monitor.SkipCount(connect.SkipConversion); n != 1 && strings.Contains(settings, "tolerance") {
			t.Errorf("%d events count as skipped, want 1", n)
		}
		return "skip"
	}
	r := records[0]
	must.OK(t, r.Value.Schema.Validate(r.Value.Value))
	text := fmt.Sprint(r.Topic, " ", connecttest.Text(r.Key.Value), " ", connecttest.Text(r.Value.Value))
	return strings.ReplaceAll(text, `"`, "")
}

// changeEvent returns an event for the document 1 of shop.orders, with further fields.
func changeEvent(fields string) string {
	return `{_id: {_data: "token"}, ns: {db: "shop", coll: "orders"}, documentKey: {_id: 1}, ` + fields + `}`
}

// avroRecord returns the schema of a record with the field a. properties follows "type": in the field.
func avroRecord(properties string) string {
	return `{"type":"record","name":"r","fields":[{"name":"a","type":` + properties + `}]}`
}

const (
	documentOnly = " publish.full.document.only=true"
	tombstones   = documentOnly + " publish.full.document.only.tombstone.on.delete=true"
	valueSchema  = documentOnly + " output.format.value=schema output.schema.value="
)

func TestRecordsOfEvents(t *testing.T) {
	const deadLetters = " mongo.errors.tolerance=all mongo.errors.deadletterqueue.topic.name=dead"
	inserted, deleted := changeEvent(`fullDocument: {a: "x"}`), changeEvent(`operationType: "delete"`)
	needsNumber := valueSchema + avroRecord(`"int"`)
	for name, test := range map[string]struct{ settings, event, want string }{
		"whole event": {"", deleted, "shop.orders {_id: 1} {_id: {_data: token}, *operationType: delete}"},
		"token as key": {
			"change.stream.document.key.as.key=false", deleted, "shop.orders {_id: {_data: token}} *",
		},
		"event without a namespace": {"", `{_id: {_data: "token"}, operationType: "invalidate"}`, "skip"},
		"document only":             {documentOnly, inserted, "shop.orders {_id: 1} {a: x}"},
		"delete without tombstones": {documentOnly, deleted, "skip"},
		"delete with tombstones":    {tombstones, deleted, "shop.orders {_id: 1} null"},
		"update of a document that is deleted later": {
			tombstones, changeEvent(`fullDocument: null`), "skip",
		},
		"mismatch fails":            {needsNumber, inserted, "error: an event of shop.orders does not match*"},
		"mismatch is skipped":       {needsNumber + " mongo.errors.tolerance=all", inserted, "skip"},
		"mismatch is a dead letter": {needsNumber + deadLetters, inserted, "dead {_id: {$numberInt: 1}} {a: x}"},
		"tombstone is a dead letter": {
			tombstones + deadLetters + " output.format.key=schema output.schema.key=" + avroRecord(`"int"`), deleted,
			"dead {*operationType: delete} null",
		},
	} {
		if got := recordOfEvent(t, test.settings, test.event); !matchesGlob(test.want, got) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, test.want)
		}
	}
}

func TestDocumentIsConvertedToItsSchema(t *testing.T) {
	for _, test := range []struct{ properties, document, want string }{
		{`"long"`, `{a: NumberLong(9007199254740993)}`, "* {a:9007199254740993}"},
		{`"long"`, `{a: ISODate("1970-01-02")}`, "* {a:86400000}"},
		{`"long"`, `{a: {"$timestamp": {t: 2, i: 1}}}`, "* {a:2000}"},
		{`"double"`, `{a: 1.5}`, "* {a:1.5}"},
		{`"boolean"`, `{a: true}`, "* {a:true}"},
		{`"string"`, `{a: {b: [1]}}`, `* {a:{\b\: [1]}}`},
		{`{"type":"map","values":"int"}`, `{a: {b: 1}}`, "* {a:{b:1}}"},
		{`["null","int"]`, `{a: null}`, "* {a:null}"},
		{`["null","int"]`, `{}`, "* {a:null}"},
		{`"int","default":7`, `{}`, "* {a:7}"},
		{`"int"`, `{}`, "error: *field a: it is missing*"},
		{`"int"`, `{a: null}`, "error: *field a: *cannot become*"},
		{`{"type":"array","items":"int"}`, `{a: [1, "x"]}`, "error: *field a: *cannot become*"},
	} {
		got := recordOfEvent(t, valueSchema+avroRecord(test.properties), changeEvent("fullDocument: "+test.document))
		if !matchesGlob(test.want, got) {
			t.Errorf("%s as %s:\n got %s\nwant %s", test.document, test.properties, got, test.want)
		}
	}
}

func TestInferredSchemaLosesNoValue(t *testing.T) {
	const infers = documentOnly + " output.format.value=schema output.schema.infer.value=true"
	for document, want := range map[string]string{
		`{a: NumberLong(9007199254740993), b: 1.5, c: true}`: "{a:9007199254740993,b:1.5,c:true}",
		`{a: [null, 1, null]}`:                               "{a:[null,1,null]}",
		`{a: [1, 2.5]}`:                                      "{a:[1,2.5]}",
		`{a: [[], [1]]}`:                                     "{a:[[],[1]]}",
		`{a: [{b: 1}, {c: 2}, {b: "x"}]}`:                    "{a:[{b:1,c:null},{b:null,c:2},{b:x,c:null}]}",
	} {
		wantEqual(t, "shop.orders {_id: 1} "+want, recordOfEvent(t, infers, changeEvent("fullDocument: "+document)))
	}
}

func TestInferredDecimalKeepsItsScale(t *testing.T) {
	document := raw(t, `{a: NumberDecimal("-1.50")}`)
	schema := newInferrer(new(connecttest.Monitor)).schemaOf(document)
	value := must.Get(legacyJSON.convert(schema, documentValue(document)))(t).(*connect.Struct)
	wantEqual(t, "-150", connect.UnscaledDecimal(value.Get("a").([]byte)).String())
	wantEqual(t, 2, schema.Fields[0].Schema.Scale())
}

// A schema registry would otherwise get a new version for each order of the fields.
func TestInferredSchemaIgnoresTheOrderOfFields(t *testing.T) {
	in := newInferrer(new(connecttest.Monitor))
	if in.schemaOf(raw(t, `{a: 1, _id: 2, B: 3}`)) != in.schemaOf(raw(t, `{B: 4, a: 5, _id: 6}`)) {
		t.Error("the documents have different schemas")
	}
}

func TestIntegerFieldRejectsOtherNumbers(t *testing.T) {
	schema := structSchema("R", field("v", &connect.Schema{Type: connect.TypeInt32}))
	for number, want := range map[string]string{
		"7.0": "", "NumberLong(-7)": "", "7.5": "does not fit", "NaN": "does not fit", "2147483648": "does not fit",
		`ISODate("2020-01-01")`: "does not fit", "true": "cannot become",
	} {
		_, err := legacyJSON.convert(schema, documentValue(raw(t, "{v: "+number+"}")))
		wantError(t, err, want)
	}
}

func TestFloatFieldRejectsNumbersThatDoNotFit(t *testing.T) {
	for _, c := range []struct {
		t            connect.Type
		number, want string
	}{
		{connect.TypeFloat64, "9007199254740992", ""},
		{connect.TypeFloat64, "9007199254740993", "does not fit"},
		{connect.TypeFloat64, "9223372036854775807", "does not fit"},
		{connect.TypeFloat32, "16777217", "does not fit"},
		{connect.TypeFloat32, "0.1", ""},
		{connect.TypeFloat32, "NaN", ""},
		{connect.TypeFloat32, "-Infinity", ""},
		{connect.TypeFloat32, "1e300", "does not fit"},
		{connect.TypeFloat32, "1e-300", "does not fit"},
	} {
		_, err := legacyJSON.convert(&connect.Schema{Type: c.t}, raw(t, "{v: "+c.number+"}").Lookup("v"))
		wantError(t, err, c.want)
	}
}
