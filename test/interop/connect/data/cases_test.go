package data

import (
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/schema"
)

// knownDifferences returns the cases in which Moldau differs on purpose, with the reasons.
func knownDifferences() map[string]string {
	differences := map[string]string{
		"SetSchemaMetadata$Value(schema.name=New;schema.version=2) word": "Kafka fails unless the value is a struct",

		"JsonSchemaConverter() logical":  "Confluent declares a Base64 decimal as a number in 8.0.0",
		"JsonSchemaConverter() metadata": "Confluent reorders the parameters of a schema when it reads them",

		"Flatten$Value() row":             "Kafka replaces null with the default",
		"Flatten$Key(delimiter=_) update": "Kafka replaces null with the default",

		"JsonSchemaConverter(ignore.default.for.nullables=true;value.subject.name.strategy=" +
			"io.confluent.kafka.serializers.subject.RecordNameStrategy) defaults": "Confluent reads null as default",
	}
	for _, c := range [][2]string{
		{"schemas.enable=false", "1E400"},
		{"schemas.enable=false", "18446744073709551617"},
		{`schema.content={"type":"struct","fields":[{"field":"a","type":"int8"}]}`, `{"a":300,"b":1}`},
		{"", `{"schema":{"type":"int32"},"payload":"1"}`},
		{"", `{"schema":{"type":"int32"},"payload":1.9}`},
		{"", `{"schema":{"type":"int64"},"payload":1e30}`},
		{"", `{"schema":{"type":"boolean"},"payload":1}`},
		{"", `{"schema":{"type":"array","items":{"type":"int8"}},"payload":{"a":1}}`},
		{"", `{"schema":{"type":"string","optional":true},"payload":1}`},
	} {
		differences[fmt.Sprintf("JsonConverter(%s) %q", c[0], c[1])] = "Kafka changes a value that does not fit"
	}
	return differences
}

const (
	scalars  = "tombstone null default int8 int16 int32 int64 float32 float64 bool word decimal date time timestamp "
	structs  = "numbers logical defaults metadata nested maps unnamed "
	keepNull = ";replace.null.with.default=false"
)

func (t *table) kafkaConverters() {
	const json, other = "org.apache.kafka.connect.json.JsonConverter", "org.apache.kafka.connect.converters."
	t.apply(json, "", scalars+structs+"bytes escapes floats floats32 plain wide")
	t.apply(json, "schemas.enable=false;decimal.format=numeric"+keepNull, "null decimals defaults logical plain")
	t.apply(json, "decimal.format=NUMERIC", "decimals")
	t.decode(
		json,
		"schemas.enable=false",
		"",
		" ",
		"null",
		"007",
		"-0.0",
		"1e2",
		"1E400",
		"18446744073709551617",
		"1.",
		".5",
		"+1",
		"-",
		"1 x",
		"1x",
		"truex",
		"true,",
		`{"a":1,"a":2} x`,
		"[1,]",
		`{"a"}`,
		`{a:1}`,
		`"\ud83d\ude00\u00e9"`,
		`"\x"`,
		"\"\n\"",
		"\"\xff\"",
		"\ufeff[]",
		"NaN",
		`"a`,
	)
	t.decode(
		json,
		`schema.content={"type":"struct","fields":[{"field":"a","type":"int8"}]}`,
		`{"a":300,"b":1}`,
		`{}`,
		`1`,
	)
	t.decode(json, "", `{"a":1}`, `{"schema":null,"payload":1,"x":1}`, `{"payload":[1.5],"schema":null}`)
	const dec = `"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"1"}`
	for _, pair := range [][2]string{
		{`"int32"`, `"1"`},
		{`"int32"`, `1.9`},
		{`"int64"`, `1e30`},
		{`"int32"`, `null`},
		{`"boolean"`, `1`},
		{`"string"`, `1`},
		{`"string","optional":true`, `1`},
		{`"bytes"`, `"!"`},
		{`"bytes"`, `"AQ"`},
		{`"float"`, `16777217`},
		{`"x"`, `1`},
		{`"int8","default":4`, `null`},
		{`"array"`, `[]`},
		{`"array","items":{"type":"int8"}`, `{"a":1}`},
		{`"map","keys":{"type":"int8"},"values":{"type":"int8"}`, `[[1]]`},
		{dec, `1.5`},
		{dec, `true`},
		{`"int32","name":"org.apache.kafka.connect.data.Time"`, `-1`},
		{`"int8","parameters":{"a":1}`, `1`},
		{`"int32","name":"org.apache.kafka.connect.data.Date"`, `1.0`},
		{`"struct","fields":[{"field":"a","type":"int8"},{"field":"a","type":"int8"}]`, `{"a":1}`},
	} {
		t.decode(json, "", fmt.Sprintf(`{"schema":{"type":%s},"payload":%s}`, pair[0], pair[1]))
	}
	const storage = "org.apache.kafka.connect.storage."
	const text, header = storage + "StringConverter", storage + "SimpleHeaderConverter"
	t.apply(text, "", scalars+"logical defaults nested maps plain wide floats floats32 decimals escapes ancient")
	t.decode(text, "", "", "a\xffb")
	t.apply(header, "", scalars+"bytes escapes defaults nested floats32")
	t.decode(
		header,
		"",
		"",
		" ",
		"null",
		"true",
		"true x",
		" false ",
		"128",
		"-32769",
		"5000000000",
		"1.0",
		"1.5",
		"1e40",
		"1e-2",
		"99999999999999999999",
		"+1",
		"-",
		"1,2",
		"12:30",
		"1a",
		"2023-11-14",
		"2023-13-45",
		"12:34:56.789Z",
		"2023-11-14T01:02:03.004Z",
		"[]",
		"[1, 300]",
		"[1,2.5]",
		`["a","b\"c"]`,
		`[1,"a"]`,
		"[1,null]",
		"[1,",
		"[a]",
		"[1 2]",
		`{"a":1}`,
		"{1:true}",
		`{"a":1,"b":"x"}`,
		"{}",
		"{a:1}",
		`"quoted"`,
		"550e8400-e29b-41d4-a716-446655440000",
	)
	t.apply(other+"ByteArrayConverter", "", "tombstone bytes word decimal")
	for _, name := range []string{"Boolean", "Short", "Integer", "Long", "Float", "Double"} {
		t.apply(other+name+"Converter", "", "tombstone bool int16 int32 int64 float32 float64 timestamp")
		t.decode(other+name+"Converter", "", "\x02", "abc")
	}
}

const smt = "org.apache.kafka.connect.transforms."

func (t *table) kafkaTransforms() {
	const common = "tombstone noRow row plain word "
	for target := range strings.FieldsSeq("int8 int32 int64 float32 float64 boolean string") {
		t.apply(smt+"Cast$Key", "spec="+target, "int32 float64 bool string word bytes plainSmall")
		t.apply(smt+"Cast$Value", fmt.Sprintf("spec=price:%s,day:%[1]s,ts:%[1]s", target), "logical")
	}
	for _, c := range [][3]string{
		{"Cast$Value", "spec=id:string,missing:int8", common},
		{"Cast$Value", "spec=n:float64", "defaults"},
		{"Cast$Value", "spec=n:string" + keepNull, "defaults"},
		{"Cast$Value", "spec=home:string", "nested plain"},
		{"Cast$Value", "spec=bytes", "word"},
		{"Cast$Value", "spec=int8,a:int8", "word"},
		{"ExtractField$Value", "field=note", common + "key"},
		{"ExtractField$Key", "field=note" + keepNull, "row"},
		{"ExtractField$Value", "field=home.zip", "nested plain"},
		{"ExtractField$Value", "field=home.zip;field.syntax.version=V2", "nested plain"},
		{"ExtractField$Value", "field=work.zip;field.syntax.version=V2", "nested plain"},
		{"ExtractField$Value", "field=home.`a.b`;field.syntax.version=v2", "plain"},
		{"ExtractField$Value", "field=id.x;field.syntax.version=V2", "nested plain"},
		{"ExtractField$Value", "field=`a;field.syntax.version=V2", "plain"},
		{"Flatten$Value", "", common + "nested maps"},
		{"Flatten$Key", "delimiter=_", "nested plain update"},
		{"HoistField$Value", "field=line", common},
		{"HoistField$Key", "", "word"},
		{"InsertField$Value", "topic.field=t!;partition.field=p?;offset.field=o;timestamp.field=ts", common},
		{"InsertField$Key", "static.field=s;static.value=v" + keepNull, "row plain"},
		{"InsertField$Value", "static.field=id;static.value=v", "row plain"},
		{"InsertField$Value", "static.field=s", "row"},
		{"InsertField$Value", "", "row"},
		{"MaskField$Value", "fields=id,note,tags,missing", common + "nested"},
		{"MaskField$Value", "fields=a,b,c,d,e,f,g", "numbers"},
		{"MaskField$Value", "fields=h", "numbers"},
		{"MaskField$Value", "fields=day,at,ts,byName,byNumber", "logical maps"},
		{"MaskField$Value", "fields=home", "nested"},
		{"MaskField$Key", "fields=a,d,e,city,price;replacement=300.25", "numbers row logical"},
		{"MaskField$Value", "fields=id;replacement=x", "row"},
		{"MaskField$Value", "fields=ts;replacement=1", "logical"},
		{"ReplaceField$Value", "exclude=city;renames=id:ID", common},
		{"ReplaceField$Key", "include=note,id;exclude=id" + keepNull, "row plain"},
		{"ReplaceField$Value", "renames=id:city", "row"},
		{"ReplaceField$Value", "renames=id", "row"},
		{"SetSchemaMetadata$Value", "schema.name=New;schema.version=2", common},
		{"SetSchemaMetadata$Key", "schema.version=2" + keepNull, "row"},
		{"SetSchemaMetadata$Key", "", "row"},
		{"ValueToKey", "fields=note,id", common + "key"},
		{"ValueToKey", "fields=note" + keepNull, "row"},
		{"ValueToKey", "fields=home.zip;field.syntax.version=V2", "nested plain"},
		{"HeaderFrom$Value", "fields=id,note;headers=a,b;operation=move", common + "key"},
		{"HeaderFrom$Key", "fields=note;headers=a;operation=copy" + keepNull, "row plain"},
		{"HeaderFrom$Key", "fields=id;headers=a,b;operation=copy", "row"},
		{"InsertHeader", "header=h;value.literal=1", "tombstone"},
		{"InsertHeader", "header=h;value.literal=a b", "word"},
		{"InsertHeader", "header=h", "word"},
		{"DropHeaders", "headers=trace,x", "word"},
		{"Filter", "", "word"},
		{"predicates.RecordIsTombstone", "", "tombstone null word"},
		{"predicates.HasHeaderKey", "name=trace", "word"},
		{"predicates.HasHeaderKey", "name=x", "word"},
		{"predicates.TopicNameMatches", `pattern=db\..*`, "word"},
		{"predicates.TopicNameMatches", "pattern=db", "word"},
		{"predicates.TopicNameMatches", "pattern=(", "word"},
	} {
		t.apply(smt+c[0], c[1], c[2])
	}
	for _, c := range [][2]string{
		{`(.*)\.(.*)`, "$2_$1"},
		{`(?<a>\w+)\..*`, `${a}x\$$0`},
		{"(.*)", "$11"},
		{"db", "x"},
		{"(.*?)", "x$1"},
		{"(.*)", "$2"},
		{"(.*)", "${b}"},
		{"(x)?.*", "a$1"},
		{"db|db.t1", "y"},
	} {
		t.apply(smt+"RegexRouter", "regex="+c[0]+";replacement="+c[1], "tombstone")
	}
}

func (t *table) timeTransforms() {
	const class = smt + "TimestampConverter$Value"
	t.apply(smt+"TimestampRouter", "", "word")
	t.apply(smt+"TimestampRouter", "topic.format=${timestamp}.${topic};timestamp.format=YYYY-ww", "word")
	for target := range strings.FieldsSeq("string unix Date Time Timestamp") {
		t.apply(class, "format=yyyy-MM-dd;target.type="+target, "null int64 negative int32 word date time ancient")
	}
	t.apply(class, "target.type=unix;format=yyyy-MM-dd", "tombstone plainText plainNumber")
	t.apply(class, "field=id;target.type=string;format=HH:mm:ss.SSS", "tombstone nested plain key")
	t.apply(class, "field=ts;target.type=unix;unix.precision=microseconds", "logical noRow row")
	t.apply(class, "target.type=Timestamp;unix.precision=seconds", "int64 negative")
	t.apply(class, "target.type=Timestamp;unix.precision=nanoseconds", "int64 negative")
	t.apply(class, "target.type=string", "int64")
	for _, pattern := range []string{
		"G y yy yyyyy M MM MMM MMMM d D E EEEE u", "a H k K h hh m s S SSSSSS", "z Z X XX XXX",
		"'o''clock' '' 'T'", "q", "'a",
	} {
		t.apply(class, "target.type=string;format="+pattern, "timestamp ancient")
	}
	for _, c := range [][2]string{
		{"yyyyMMddHHmmss", "20231114010203"},
		{"yyyy-MM-dd", "2023-1-32 rest"},
		{"yyyy-MM-dd", "2023/01/02"},
		{"dd MMM yyyy h:mm a", "05 february 2020 12:30 AM"},
		{"yyyy-MM-dd'T'HH:mm:ss.SSSXXX", "2023-11-14T01:02:03.5+05:30"},
		{"yyyy-MM-dd'T'HH:mm:ss.SSSSSSX", "2023-11-14T01:02:03.123456Z"},
		{"EEE, d MMM yy HH:mm Z", "Tue, 3 Jun 08 11:05 -0700"},
		{"yyyy-MM-dd HH:mm z", "2023-07-01 10:00 PDT"},
		{"yyyy-MM-dd", "1500-02-29"},
		{"yyyy-DDD", "2024-366"},
		{"HH:mm", " 7: 5"},
		{"yyyy-MM-dd", "0001-01-01"},
		{"yyyy-MM-dd", ""},
	} {
		t.add(class, "target.type=unix;format="+c[0], c[1], testCase{value: of(c[1])})
	}
}

func (t *table) debeziumTransforms() {
	const unwrap, outbox = "io.debezium.transforms.ExtractNewRecordState", "io.debezium.transforms.outbox.EventRouter"
	t.apply(unwrap, "", "create update delete truncate tombstone row plain")
	for mode := range strings.FieldsSeq("drop rewrite rewrite-with-tombstone delete-to-tombstone") {
		t.apply(unwrap, "add.headers=op;delete.tombstone.handling.mode="+mode, "create delete tombstone")
	}
	t.apply(
		unwrap,
		"add.fields=op,table,source.ts_ms,ts_ms:at,id,snapshot,nothing;add.headers=source.table:t",
		"update",
	)
	t.apply(unwrap, "delete.tombstone.handling.mode=rewrite;add.fields=op;add.fields.prefix="+keepNull, "delete")
	t.apply(unwrap, "route.by.field=city", "create delete")
	t.apply(unwrap, "route.by.field=id", "create")
	t.apply(outbox, "", "outbox outboxEmpty outboxUpdate outboxDelete tombstone row create")
	t.apply(outbox, "table.expand.json.payload=true", "outbox outboxMixed outboxText")
	t.apply(outbox, "table.expand.json.payload=true;table.json.payload.null.behavior=optional_bytes;"+
		"table.json.payload.empty.array.behavior=optional_string", "outbox")
	t.apply(outbox, "route.tombstone.on.empty.payload=true;table.op.invalid.behavior=fatal", "outboxEmpty outboxUpdate")
	const placement = "table.fields.additional.placement="
	for _, settings := range []string{
		placement + "type:header:eventType,n:partition", placement + "type:envelope;table.field.event.schema.version=n",
		placement + "x:header", placement + "x:envelope;table.field.additional.missing=ignore", placement + "type",
		"table.field.event.timestamp=at;table.field.event.key=n", "table.field.event.timestamp=n",
		"route.by.field=type;route.topic.regex=C(.*);route.topic.replacement=c$1",
	} {
		t.apply(outbox, settings, "outboxText")
	}
	const router = "io.debezium.transforms.ByLogicalTableRouter"
	const route = `topic.regex=(.*)\.t\d;topic.replacement=$1.all-t`
	t.apply(router, route, "create tombstone word")
	t.apply(router, route+";key.enforce.uniqueness=false;schema.name.adjustment.mode=avro", "delete")
	t.apply(router, route+`;key.field.name=shard;key.field.regex=.*(\d);key.field.replacement=$1`, "tombstone")
	t.apply(router, "topic.regex=x;topic.replacement=y", "tombstone")
	t.apply("io.debezium.transforms.ToLogicalTopicRouter", route, "tombstone")
}

func (t *table) confluentConverters() {
	const avro, protobuf = "io.confluent.connect.avro.AvroConverter", "io.confluent.connect.protobuf.ProtobufConverter"
	const json = "io.confluent.connect.json.JsonSchemaConverter"
	const strategy = "value.subject.name.strategy=io.confluent.kafka.serializers.subject."
	for _, class := range []string{avro, protobuf, json} {
		t.apply(class, "", structs+"tombstone null int16 int64 word bytes row noRow update plain badNames")
		t.apply(class, "ignore.default.for.nullables=true;"+strategy+"RecordNameStrategy", "defaults")
		t.apply(class, strategy+"TopicRecordNameStrategy", "key")
		t.apply(class, "auto.register.schemas=false", "key")
		t.decode(class, "", "plain text", "\x00\x00\x00\x00\x09a")
	}
	t.apply(avro, "connect.meta.data=false", "numbers logical metadata")
	t.apply(avro, "scrub.invalid.names=true", "badNames decimal timestamp")
	t.apply(protobuf, "scrub.invalid.names=true", "badNames")
	t.apply(protobuf, "optional.for.nullables=true", "numbers defaults")
	t.apply(protobuf, "wrapper.for.nullables=true", "numbers defaults")
	t.apply(json, "decimal.format=NUMERIC;object.additional.properties=false", "logical")
	t.foreignSchemas(avro, protobuf, json)
}

// foreignSchemas adds cases for schemas that no converter has generated.
func (t *table) foreignSchemas(avro, protobuf, json string) {
	read := func(class, settings, name, schemaType, text, payload string) {
		// Confluent's client looks the version up by the text in the form that a registry stores.
		parsed, err := schema.Parse(schema.Source{Type: schema.Type(schemaType), Text: text})
		if err != nil {
			panic(err)
		}
		t.add(class, settings, name, testCase{
			registered: [2]string{schemaType, parsed.Text()}, bytes: []byte("\x00\x00\x00\x00\x01" + payload),
		})
	}
	const avroSchema = `{"type":"record","name":"R","namespace":"n","doc":"D","fields":[` +
		`{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]},"doc":"F","default":"A"},` +
		`{"name":"u","type":["null","int","E",{"type":"fixed","name":"X","size":2}]},` +
		`{"name":"o","type":["string","null"],"default":"d"},` +
		`{"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":1}},` +
		`{"name":"m","type":{"type":"long","logicalType":"timestamp-micros"}}]}`
	for _, settings := range []string{"", "enhanced.avro.schema.support=true", "connect.meta.data=false"} {
		read(avro, settings, "foreign", "AVRO", avroSchema, "\x02\x06ab\x02\x02\x7f\x04")
	}
	read(avro, "", "truncated", "AVRO", avroSchema, "\x02\x06a")
	const protoSchema = `syntax = "proto3"; package p; import "google/protobuf/wrappers.proto"; message M { ` +
		`uint64 u = 1; oneof pick { string s = 2; sint32 n = 3; } E e = 4; map<string, int32> unit_prices = 5; ` +
		`optional bool b = 6; google.protobuf.StringValue w = 7; repeated fixed32 r = 8; enum E { A = 0; B = 1; } }`
	for _, settings := range []string{"", "enhanced.protobuf.schema.support=true;generate.index.for.unions=false"} {
		read(
			protobuf,
			settings,
			"foreign",
			"PROTOBUF",
			protoSchema,
			"\x00\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"+
				"\x18\x03\x20\x01\x2a\x05\x0a\x01k\x10\x02\x3a\x03\x0a\x01w",
		)
	}
	const jsonSchema = `{"type":"object","title":"T","required":["id"],"definitions":{"n":{"type":"number"}},` +
		`"properties":{"id":{"type":"integer"},"price":{"$ref":"#/definitions/n"},"note":{"type":["string","null"]},` +
		`"size":{"enum":["S","M"]},"any":{"oneOf":[{"type":"boolean"},{"type":"array","items":{"type":"string"}}]}}}`
	read(json, "", "foreign", "JSON", jsonSchema, `{"id":1,"price":2,"note":null,"size":"M","any":["x"],"more":1}`)
	read(json, "use.optional.for.nonrequired=true", "foreign", "JSON", jsonSchema, `{"id":1}`)
	read(json, "json.fail.invalid.schema=true", "invalid", "JSON", jsonSchema, `{"id":"x"}`)
	const latest = "auto.register.schemas=false;use.latest.version=true"
	for _, fieldType := range []string{"int", "string"} {
		text := `{"type":"record","name":"Key","namespace":"db.t1","fields":[{"name":"id","type":"` + fieldType + `"}]}`
		t.add(avro, latest, fieldType, testCase{registered: [2]string{"AVRO", text}, value: t.inputs["key"]})
	}
}
