package integration

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/schema"
)

func TestProduceAndConsumeWithSchemas(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1, "moldau.http.masked.fields=masked:value.who.name")[0]
	u := clientAt(t, node.REST)
	schemas := clientAt(t, node.Registry).with("Content-Type", "application/json")
	for format, text := range map[string]string{
		"avro":       `{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}`,
		"protobuf":   `syntax="proto3"; message R { int32 n = 1; }`,
		"jsonschema": `{"title":"R","properties":{"n":{"type":"integer"}}}`,
	} {
		u := u.withFormat(format)
		send := "POST /topics/" + format
		path := v3 + "/topics/" + format + "/records"
		consumer := "/consumers/" + format
		u.want(send+` {"records":[{"value":{"n":1}}]}`, 422, "42202")
		u.want(send+` {"value_schema":"{","records":[{"value":{"n":1}}]}`, 422, "42205")
		id := jsonField(u.want(send+fmt.Sprintf(` {"value_schema":%q,"records":[{"value":{"n":1}}]}`, text), 200),
			"value_schema_id")
		u.want(send+` {"value_schema_id":`+id+`,"records":[{"value":{"n":9}},{"value":{"n":"x"}}]}`, 422,
			"42203", "Record 1")
		u.want(send+` {"key_schema_id":`+id+`,"records":[{"key":{"n":9}}]}`, 422, "42205")
		u.want("POST "+path+` {"value":{"data":{"n":2}}}`, 200, `"schema_id":`+id+`,"schema_version":1`)
		u.want("POST "+path+"?text=true "+u.want("GET "+path+"?text=true&format=ndjson&filter=value.n==2", 200), 200,
			`"offset":2`)
		u.want("POST "+path+fmt.Sprintf(
			` {"value":{"type":%q,"schema":%q,"subject_name_strategy":"TOPIC_RECORD_NAME","data":{"n":3}}}`,
			format, text), 200, `"subject":"`+format+`-R"`)
		u.want("POST "+consumer+` {"name":"i","auto.offset.reset":"earliest","format":"`+format+`"}`, 200)
		u.want("POST "+consumer+`/instances/i/assignments {"partitions":[{"topic":"`+format+`","partition":0}]}`, 204)
		u.want("GET "+consumer+"/instances/i/records?timeout=20000", 200, `{"n":1}`, `{"n":2}`, `{"n":2}`,
			`{"n":3}`, `!"n":9`)
	}
	u.withFormat("avro").want(`POST /topics/avro {"value_schema":"\"int\"","records":[{"value":1}]}`, 408, "40801")
	u.withFormat("binary").want(`POST /topics/avro {"records":[{"value":"AAAAAGMA"}]}`, 200)
	u.want("GET "+v3+"/topics/avro/records?from=-1", 200, `"type":"BINARY"`, "schema 99")

	schemas.want(fmt.Sprintf(`POST /subjects/who/versions {"schema":%q}`,
		`{"type":"record","name":"Who","fields":[{"name":"name","type":"string"}]}`), 200)
	schemas.want(fmt.Sprintf(
		`POST /subjects/masked-value/versions {"references":[{"name":"Who","subject":"who","version":1}],"schema":%q}`,
		`{"type":"record","name":"R","fields":[{"name":"who","type":["null","Who"]}]}`), 200)
	u.want("POST "+v3+`/topics/masked/records {"value":{"schema_version":1,"data":{"who":{"Who":{"name":"secret"}}}}}`,
		200, `"offset":0`)
	u.want("GET "+v3+"/topics/masked/records?type=BINARY", 200, `"data":{"who":{"name":"***"}}`)
}

func TestSchemaWithSameIDCannotBypassMask(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1, "moldau.http.masked.fields=t:value.card")[0]
	u, schemas := clientAt(t, node.REST), clientAt(t, node.Registry)
	with := func(field string) string {
		return `{"type":"record","name":"R","fields":[{"name":"` + field + `","type":"string"}]}`
	}
	u.want("POST "+recordsPath+fmt.Sprintf(
		` {"value":{"type":"AVRO","schema":%q,"subject_name_strategy":"RECORD_NAME","data":{"card":"secret"}}}`,
		with("card")), 200, `"schema_id":1`)
	u.want("GET "+recordsPath, 200, `{"card":"***"}`)
	schemas.want(fmt.Sprintf(`POST /subjects/:.mine:t-value/versions {"schema":%q}`, with("harmless")), 200, `{"id":1}`)
	u.want("GET "+recordsPath, 200, `"masked":true`, "!secret")
}

func TestRecordWithInvalidButRegisteredSchemaIsDecoded(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1)[0]
	u, schemas := clientAt(t, node.REST), clientAt(t, node.Registry)
	schemas.want(`PUT /config/:.c: {"validateNewSchemas":false}`, 200)
	for subject, symbol := range map[string]string{"e": "OTHER", ":.c:e": "OWN"} {
		schemas.want(fmt.Sprintf(`POST /subjects/%s/versions {"schema":%q}`,
			subject, `{"type":"enum","name":"E","symbols":["`+symbol+`"]}`), 200)
	}
	schemas.want(fmt.Sprintf(
		`POST /subjects/:.c:t-value/versions {"references":[{"name":"E","subject":"e","version":1}],"schema":%q}`,
		`{"type":"record","name":"R","fields":[{"name":"old-name","type":"E"}]}`), 200, `{"id":2}`)
	u.want(`POST /topics/t {"records":[{"value":"AAAAAAIA"}]}`, 200)
	u.want("GET "+recordsPath, 200, `{"old-name":"OWN"}`)
}

func TestRejectedRecordIncludesBrokerMessage(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1)[0].REST)
	u.want(
		"POST "+v3+`/topics {"topic_name":"t","configs":[{"name":"confluent.value.schema.validation","value":true}]}`,
		201)
	u.want("POST "+recordsPath+` {"value":{"type":"STRING","data":"x"}}`, 200, "its value has no schema id")
}

// TestSchemaContextCannotBypassMask checks that a user cannot read a masked field by registering a forged schema in
// another schema context. The forged schema has the same ID as the record's schema, but renames the masked field.
func TestSchemaContextCannotBypassMask(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ original, forged string }{
		"a context that sorts first":          {":.prod:t-value", ":.a:t-value"},
		"the default context":                 {":.prod:t-value", "t-value"},
		"an original that the user can't see": {":.prod:shop.Payment", "t-value"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := startSecuredREST(t, 1, "moldau.http.masked.fields=t:value.card")[0]
			register := func(user, subject, field string) {
				text := `{"type":"record","name":"R","fields":[{"name":"` + field + `","type":"string"}]}`
				request := fmt.Sprintf(`POST /subjects/%s/versions {"schema":%q}`, subject, text)
				clientAt(t, node.Registry).as(user).await(request, 200, `{"id":1}`)
			}
			root := clientAt(t, node.REST).as("root")
			alice := clientAt(t, node.REST).as("alice")
			root.allow("User:alice", "READ", "TOPIC", "t", "*")
			root.allow("User:alice", "WRITE", "TOPIC", "t", "*")
			register("root", test.original, "card")
			value := base64.StdEncoding.EncodeToString([]byte("\x00\x00\x00\x00\x01\x0csecret"))
			root.want(fmt.Sprintf(`POST /topics/t {"records":[{"value":%q}]}`, value), 200)
			if strings.HasSuffix(test.original, "t-value") {
				alice.await("GET "+recordsPath, 200, `{"card":"***"}`)
			}
			register("alice", test.forged, "harmless")
			alice.want("GET "+recordsPath, 200, `"data":"***"`, "another context", "!secret")
			alice.want("GET "+recordsPath+"?type=BINARY", 200, `"data":"***"`)
			alice.want("GET "+recordsPath+"?filter=value.harmless!=nil", 200, `"data":[]`)
		})
	}
}

// Two schemas with the same text and references have the same GUID, but each resolves the references in its own schema
// context.
func TestSchemaReferenceCannotBypassMask(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1, "moldau.http.masked.fields=t:value.card")[0]
	u := clientAt(t, node.REST)
	schemas := clientAt(t, node.Registry).with("Confluent-Accept-Unknown-Properties", "true")
	register := func(context, name string) (guid string) {
		text := `{"type":"record","name":"R","fields":[{"name":"` + name + `","type":"string"}]}`
		schemas.want(fmt.Sprintf(`POST /subjects/:%s:r/versions {"schema":%q}`, context, text), 200)
		const referring = `{"schema":"[\"R\"]","references":[{"name":"R","subject":"r","version":1}]}`
		registered := schemas.want("POST /subjects/:"+context+":t-value/versions "+referring, 200)
		return regexp.MustCompile(`[-0-9a-f]{36}`).FindString(registered)
	}
	guid, _ := schema.ParseGUID(register(".prod", "card"))
	value := base64.StdEncoding.EncodeToString([]byte("\x01" + string(guid[:]) + "\x00\x0csecret"))
	u.want(fmt.Sprintf(`POST /topics/t {"records":[{"value":%q}]}`, value), 200)
	u.want("GET "+recordsPath, 200, `{"card":"***"}`)
	if forged := register(".a", "harmless"); forged != guid.String() {
		t.Fatalf("the GUIDs %s and %s differ", forged, guid)
	}
	u.want("GET "+recordsPath, 200, `"data":"***"`, "!secret")
}
