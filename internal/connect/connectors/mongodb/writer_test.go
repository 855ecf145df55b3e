package mongodb

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
)

// parseSettings parses settings of the form key=value, which are separated by spaces. It adds the package to the
// simple name of a class.
func parseSettings(plugin connect.Plugin, text string) map[string]string {
	values := map[string]string{}
	for setting := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(setting, "=")
		values[key] = value
		for _, class := range connect.Lookup(plugin.Settings, key).Values {
			if simpleName(class) == value {
				values[key] = class
			}
		}
	}
	return values
}

// compact returns a document as JSON without quotes and spaces.
func compact(document any) string {
	text := simplifiedJSON.text(documentValue(document.(bson.Raw)))
	return strings.NewReplacer(`"`, "", " ", "").Replace(text)
}

// translateRecord passes a record to a sink with the database db. An empty key or value stands for null. It returns the
// namespace, and the operation or the error as text.
func translateRecord(t *testing.T, settings, key, value string) (target, operation string) {
	t.Helper()
	s, err := newSink(connecttest.Config(t, sinkPlugin(), parseSettings(sinkPlugin(), "database=db "+settings)))
	must.OK(t, err)
	var record connect.SinkRecord
	record.Topic, record.Origin.Partition, record.Origin.Offset = "t", 2, 7
	if key != "" {
		record.Key = connect.String(key)
	}
	if value != "" {
		record.Value = connect.String(value)
	}
	to, model, err := must.Get(s.(*sink).writerFor("t"))(t).translate(&record)
	if err != nil {
		return "", "error: " + err.Error()
	}
	upsert := map[bool]string{true: " upsert"}
	switch m := model.(type) {
	case nil:
		operation = "skip"
	case *mongo.InsertOneModel:
		operation = "insert " + compact(m.Document)
	case *mongo.DeleteOneModel:
		operation = "delete " + compact(m.Filter)
	case *mongo.ReplaceOneModel:
		operation = "replace " + compact(m.Filter) + " " + compact(m.Replacement) + upsert[*m.Upsert]
	case *mongo.UpdateOneModel:
		operation = "update " + compact(m.Filter) + " " + compact(m.Update) + upsert[*m.Upsert]
	}
	return fmt.Sprint(to), operation
}

// operationTest is a record and its operation. In want, * stands for any text.
type operationTest struct{ settings, key, value, want string }

func checkOperations(t *testing.T, common string, tests map[string]operationTest) {
	t.Helper()
	for name, test := range tests {
		if _, got := translateRecord(t, common+" "+test.settings, test.key, test.value); !matchesGlob(test.want, got) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, test.want)
		}
	}
}

func matchesGlob(pattern, text string) bool {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$").MatchString(text)
}

const (
	idStrategy    = " document.id.strategy="
	writeStrategy = " writemodel.strategy="
	overwritesID  = " document.id.strategy.overwrite.existing=true"
	partialKey    = idStrategy + "PartialKeyStrategy key.projection.type=AllowList key.projection.list=k.a"
)

func TestIDStrategies(t *testing.T) {
	const uuid = `{_id: "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"}`
	checkOperations(t, writeStrategy+"InsertOneDefaultStrategy", map[string]operationTest{
		"an existing ID is kept": {idStrategy + "ProvidedInKeyStrategy", `{_id: 1}`, `{_id: 2}`, "insert {_id:2}"},
		"an existing ID is overwritten": {
			idStrategy + "ProvidedInKeyStrategy" + overwritesID, `{_id: 1}`, `{_id: 2}`, "insert {_id:1}",
		},
		"an unused key need not be a document": {
			"", "text", `{a: 1}`, "insert {a:1,_id:*}",
		},
		"position":        {idStrategy + "KafkaMetaDataStrategy", "", `{}`, "insert {_id:t#2#7}"},
		"whole key":       {idStrategy + "FullKeyStrategy", `{b: 1, a: 2}`, `{}`, "insert {_id:{b:1,a:2}}"},
		"part of the key": {partialKey, `{k: {a: 1, b: 2}, c: 3}`, `{}`, "insert {_id:{k:{a:1}}}"},
		"the projection of the strategy takes precedence": {
			partialKey + " document.id.strategy.partial.key.projection.list=c", `{k: {a: 1}, c: 3}`, `{}`,
			"insert {_id:{c:3}}",
		},
		"UUID":        {idStrategy + "UuidProvidedInKeyStrategy", uuid, `{}`, "insert {_id:oO68mZwLTvi7bWu5vTgKEQ==}"},
		"short UUID":  {idStrategy + "UuidProvidedInKeyStrategy", `{_id: "a0ee"}`, `{}`, "error: *not the UUID*"},
		"null ID":     {idStrategy + "ProvidedInKeyStrategy", `{_id: null}`, `{}`, "error: *lacks the field _id*"},
		"invalid key": {idStrategy + "FullKeyStrategy", "text", `{}`, "error: cannot convert the key*"},
	})
}

func TestGeneratedIDsAreDistinct(t *testing.T) {
	for _, strategy := range []string{"BsonOidStrategy", "UuidStrategy"} {
		_, first := translateRecord(t, idStrategy+strategy, "", `{}`)
		if _, second := translateRecord(t, idStrategy+strategy, "", `{}`); first == second {
			t.Errorf("%s: two records have the operation %s", strategy, first)
		}
	}
}

func TestWriteStrategies(t *testing.T) {
	const value, businessKey = `{_id: 1, a: 2}`, `{k: {a: 1, b: 2}}`
	checkOperations(t, "", map[string]operationTest{
		"default": {"", "", value, "replace {_id:{$eq:1}} {_id:1,a:2} upsert"},
		"update":  {writeStrategy + "UpdateOneDefaultStrategy", "", value, "update {_id:{$eq:1}} {$set:{a:2}} upsert"},
		"only an insert sets _insertedTS": {
			writeStrategy + "UpdateOneTimestampsStrategy", "", value,
			"update {_id:{$eq:1}} {$set:{_id:1,a:2,_modifiedTS:*},$setOnInsert:{_insertedTS:*}} upsert",
		},
		"a partial business key matches nested fields": {
			writeStrategy + "ReplaceOneBusinessKeyStrategy" + partialKey, businessKey, `{v: 3}`,
			"replace {k.a:{$eq:1}} {v:3} upsert",
		},
		"a business key must be a document": {
			writeStrategy + "ReplaceOneBusinessKeyStrategy", "", value, "error: *needs an _id that is a document*",
		},
		"delete by business key": {
			writeStrategy + "DeleteOneBusinessKeyStrategy" + partialKey, businessKey, `{}`, "delete {k.a:{$eq:1}}",
		},
		"an empty business key does not match every document": {
			writeStrategy + "DeleteOneBusinessKeyStrategy" + partialKey, `{other: 1}`, `{}`, "error: *is empty*",
		},
		"delete by key": {
			writeStrategy + "DeleteOneDefaultStrategy", `{a: 1}`, `{}`, "delete {_id:{$eq:{a:1}}}",
		},
		"delete without a key": {writeStrategy + "DeleteOneDefaultStrategy", "", value, "error: *needs a key"},
		"an operator in a business key is rejected": {
			writeStrategy + "DeleteOneBusinessKeyStrategy", "", `{_id: {"$where": "true"}}`, "error: *starts with $",
		},
		"an operator in a value is rejected": {"", "", `{_id: 1, "$set": {a: 1}}`, "error: *starts with $"},
	})
}

func TestTombstones(t *testing.T) {
	const byID = "delete.on.null.values=true" + idStrategy + "ProvidedInKeyStrategy"
	checkOperations(t, "", map[string]operationTest{
		"nothing is deleted by default": {idStrategy + "ProvidedInKeyStrategy", `{_id: 1}`, "", "error: *is null*"},
		"by ID":                         {byID, `{_id: 1}`, "", "delete {_id:{$eq:1}}"},
		"an operator is compared literally": {
			byID, `{_id: {"$ne": null}}`, "", "delete {_id:{$eq:{$ne:null}}}",
		},
		"without a key": {"delete.on.null.values=true" + idStrategy + "FullKeyStrategy", "", "", "error: *is null*"},
		"by business key": {
			"delete.on.null.values=true delete.writemodel.strategy=DeleteOneTombstoneBusinessKeyStrategy" + partialKey,
			`{k: {a: 1, b: 2}}`, "", "delete {k.a:{$eq:1}}",
		},
	})
}

func TestPostProcessors(t *testing.T) {
	const chain = " post.processor.chain="
	rename := func(from, to string) string {
		return fmt.Sprintf(`%sRenameByMapping field.renamer.mapping=[{oldName:%q,newName:%q}]`, chain, from, to)
	}
	checkOperations(t, idStrategy+"KafkaMetaDataStrategy", map[string]operationTest{
		"the ID is added although the chain omits it": {
			chain + "NullFieldValueRemover", "", `{a: null, b: {c: null, d: 0}}`,
			"replace * {b:{d:0},_id:t#2#7} upsert",
		},
		"a blocked field is removed": {
			chain + "BlockListValueProjector value.projection.list=pin", "", `{_id: 1, pin: 2}`,
			"replace * {_id:1} upsert",
		},
		"a projection must keep the ID": {
			chain + "AllowListValueProjector value.projection.list=a", "", `{_id: 1, a: 2}`, "error: *has no _id*",
		},
		"a projection of the key leaves the value alone": {
			chain + "BlockListKeyProjector key.projection.list=a", `{a: 1}`, `{_id: 1, a: 2}`,
			"replace * {_id:1,a:2} upsert",
		},
		"a nested field is renamed": {
			rename("value.a.b", "x"), "", `{_id: 1, a: {b: 2, c: 3}, b: 4}`, "replace * {_id:1,a:{c:3,x:2},b:4} upsert",
		},
		"a renamed field does not replace another": {
			rename("value.a", "b"), "", `{_id: 1, a: 2, b: 3}`, "replace * {_id:1,b:3} upsert",
		},
	})
}

func TestChangeStreamHandler(t *testing.T) {
	event := func(operation, rest, want string) operationTest {
		value := fmt.Sprintf(`{operationType: %q, documentKey: {_id: 1}%s}`, operation, rest)
		return operationTest{value: value, want: want}
	}
	const full, updated = `, fullDocument: {_id: 1, a: 2}`, `, updateDescription: {updatedFields: {"a.b": 2}`
	checkOperations(t, "change.data.capture.handler=ChangeStreamHandler", map[string]operationTest{
		"an insert can be repeated": event("insert", full, "replace {_id:{$eq:1}} {_id:1,a:2} upsert"),
		"an update does not upsert": event("update", full, "replace {_id:{$eq:1}} {_id:1,a:2}"),
		"an update sets and removes fields": event("update", updated+`, removedFields: ["c"]}`,
			"update {_id:{$eq:1}} {$set:{a.b:2},$unset:{c:}}"),
		"a truncated array needs the document": event("update",
			updated+`, truncatedArrays: [{field: "d", newSize: 1}]}`, "error: *only with its fullDocument*"),
		"delete":                event("delete", "", "delete {_id:{$eq:1}}"),
		"drop":                  event("drop", "", "skip"),
		"tombstone":             {want: "skip"},
		"delete without a key":  {value: `{operationType: "delete"}`, want: "error: *is empty*"},
		"document but no event": {value: `{_id: 1}`, want: "error: *not a change event*"},
	})
}

func TestDebeziumHandler(t *testing.T) {
	const key, before, after = `{id: 1}`, `before: {id: 1, a: 2}`, `after: {id: 1, a: 3}`
	const upsert = "replace {_id:{$eq:{id:1}}} {_id:{id:1},a:3} upsert"
	checkOperations(t, "change.data.capture.handler=PostgresHandler", map[string]operationTest{
		"snapshot":             {"", key, `{op: "r", ` + after + `}`, upsert},
		"update":               {"", key, `{op: "u", ` + before + `, ` + after + `}`, upsert},
		"delete":               {"", key, `{op: "d", ` + before + `}`, "delete {_id:{$eq:{id:1}}}"},
		"insert without a key": {"", "", `{op: "c", ` + after + `}`, "replace {_id:{$eq:*}} {id:1,a:3} upsert"},
		"update without a key": {
			"", "", `{op: "u", ` + before + `, ` + after + `}`, "replace {id:{$eq:1},a:{$eq:2}} {id:1,a:3} upsert",
		},
		"delete without a key":           {"", "", `{op: "d", ` + before + `}`, "delete {id:{$eq:1},a:{$eq:2}}"},
		"delete without a key or values": {"", "", `{op: "d", before: null}`, "error: *is empty*"},
		"tombstone":                      {"", key, "", "skip"},
		"schema change":                  {"", "", `{ddl: "DROP TABLE t"}`, "skip"},
		"truncation":                     {"", "", `{op: "t"}`, "error: *not Debezium's event*"},
	})
}

func TestNamespaceOfARecord(t *testing.T) {
	const byField = "namespace.mapper=FieldPathNamespaceMapper namespace.mapper.key.database.field=d " +
		"namespace.mapper.value.collection.field=to.name"
	for name, test := range map[string]operationTest{
		"topic":          {"", "", `{}`, "db.t"},
		"override":       {"collection=all topic.override.t.collection=own", "", `{}`, "db.own"},
		"fields":         {byField, `{d: "x"}`, `{to: {name: "y"}}`, "x.y"},
		"missing fields": {byField, "", `{to: {name: 1}}`, "db.t"},
		"required fields": {
			byField + " namespace.mapper.error.if.invalid=true", `{d: "x"}`, `{}`, "error: *to.name*",
		},
		"dot in a database":  {byField, `{d: "x.y"}`, `{}`, "error: *does not allow"},
		"command collection": {byField, "", `{to: {name: "$cmd"}}`, "error: *does not allow"},
	} {
		got, operation := translateRecord(t, test.settings, test.key, test.value)
		if got != test.want && !matchesGlob(test.want, operation) {
			t.Errorf("%s: got %s %s, want %s", name, got, operation, test.want)
		}
	}
}

func TestStructKeepsItsTypesInBSON(t *testing.T) {
	dates := &connect.Schema{Type: connect.TypeArray, Elem: connect.DateSchema()}
	prices := &connect.Schema{Type: connect.TypeMap, Key: optional(connect.TypeString), Elem: connect.DecimalSchema(2)}
	schema := structSchema("s", field("at", connect.TimestampSchema()), field("dates", dates), field("prices", prices),
		field("count", &connect.Schema{Type: connect.TypeInt64, Default: int64(7)}),
		field("limit", &connect.Schema{Type: connect.TypeInt64, Optional: true, Default: int64(7)}))
	value := connect.NewStruct(schema, int64(1500), []any{int32(1)},
		map[string]any{"a": connect.DecimalBytes(big.NewInt(-150))}, nil)
	document, err := toDocument(connect.Data{Schema: schema, Value: value})
	must.OK(t, err)
	want := raw(t, `{at: {"$date": 1500}, dates: [ISODate("1970-01-02")], prices: {a: NumberDecimal("-1.50")},
		count: NumberLong(7), limit: null}`)
	wantEqual(t, want.String(), must.Get(encode(document))(t).String())
}

func TestValuesThatMongoDBCannotStoreAreRejected(t *testing.T) {
	digits, _ := new(big.Int).SetString(strings.Repeat("1", 35), 10)
	schema := structSchema("s", field("a", connect.DecimalSchema(0)))
	for want, data := range map[string]connect.Data{
		"34 digits":           {Schema: schema, Value: connect.NewStruct(schema, connect.DecimalBytes(digits))},
		"must be strings":     {Value: []connect.MapEntry{{Key: int32(1), Value: "a"}}},
		"not a BSON document": connect.Bytes([]byte(`{"a": 1}`)),
		"is not a document":   {Value: int32(1)},
	} {
		_, err := toDocument(data)
		wantError(t, err, want)
	}
}

func TestRoundedNumbersInTextAreReported(t *testing.T) {
	for text, want := range map[string]bool{
		`{"a": [12345678901234567.89]}`:                        true,
		` {a: 12345678901234567.89, b: ISODate("2020-01-01")}`: true,
		`{a: 0.1, b: NumberDecimal(12345678901234567.89)}`:     false,
		`12345678901234567.89`:                                 false, // Such a key is not parsed.
	} {
		monitor, s := new(connecttest.Monitor), sink{task: new(connect.SinkTask)}
		s.task.Monitor = monitor
		s.checkNumbers(connect.String(text))
		if alert := monitor.Alert("values_changed"); (alert != "") != want {
			t.Errorf("%s: the alert is %q", text, alert)
		}
	}
}
