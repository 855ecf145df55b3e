package rest

import (
	"fmt"
	"testing"
)

func TestRecordsWithSchemas(t *testing.T) {
	t.Parallel()
	node := start(t, 1, "moldau.http.masked.fields=masked:value.who.name")[0]
	u, schemas := at(t, node.REST), at(t, node.Registry).with("Content-Type", "application/json")
	for format, text := range map[string]string{
		"avro":       `{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}`,
		"protobuf":   `syntax="proto3"; message R { int32 n = 1; }`,
		"jsonschema": `{"title":"R","properties":{"n":{"type":"integer"}}}`,
	} {
		u, send, path, consumer := u.sending(format), "POST /topics/"+format, v3+"/topics/"+format+"/records", "/consumers/"+format
		u.want(send+` {"records":[{"value":{"n":1}}]}`, 422, "42202")
		u.want(send+` {"value_schema":"{","records":[{"value":{"n":1}}]}`, 422, "42205")
		id := field(u.want(send+fmt.Sprintf(` {"value_schema":%q,"records":[{"value":{"n":1}}]}`, text), 200), "value_schema_id")
		u.want(send+` {"value_schema_id":`+id+`,"records":[{"value":{"n":9}},{"value":{"n":"x"}}]}`, 422, "42203", "Record 1")
		u.want(send+` {"key_schema_id":`+id+`,"records":[{"key":{"n":9}}]}`, 422, "42205")
		u.want("POST "+path+` {"value":{"data":{"n":2}}}`, 200, `"schema_id":`+id+`,"schema_version":1`)
		u.want("POST "+path+"?text=true "+u.want("GET "+path+"?text=true&format=ndjson&filter=value.n==2", 200), 200, `"offset":2`)
		u.want("POST "+path+fmt.Sprintf(` {"value":{"type":%q,"schema":%q,"subject_name_strategy":"TOPIC_RECORD_NAME","data":{"n":3}}}`, format, text), 200, `"subject":"`+format+`-R"`)
		u.want("POST "+consumer+` {"name":"i","auto.offset.reset":"earliest","format":"`+format+`"}`, 200)
		u.want("POST "+consumer+`/instances/i/assignments {"partitions":[{"topic":"`+format+`","partition":0}]}`, 204)
		u.want("GET "+consumer+"/instances/i/records?timeout=20000", 200, `{"n":1}`, `{"n":2}`, `{"n":2}`, `{"n":3}`, `!"n":9`)
	}
	u.sending("avro").want(`POST /topics/avro {"value_schema":"\"int\"","records":[{"value":1}]}`, 408, "40801")
	u.sending("binary").want(`POST /topics/avro {"records":[{"value":"AAAAAGMA"}]}`, 200)
	u.want("GET "+v3+"/topics/avro/records?from=-1", 200, `"type":"BINARY"`, "schema 99")

	schemas.want(fmt.Sprintf(`POST /subjects/who/versions {"schema":%q}`, `{"type":"record","name":"Who","fields":[{"name":"name","type":"string"}]}`), 200)
	schemas.want(fmt.Sprintf(`POST /subjects/masked-value/versions {"references":[{"name":"Who","subject":"who","version":1}],"schema":%q}`,
		`{"type":"record","name":"R","fields":[{"name":"who","type":["null","Who"]}]}`), 200)
	u.want("POST "+v3+`/topics/masked/records {"value":{"schema_version":1,"data":{"who":{"Who":{"name":"secret"}}}}}`, 200, `"offset":0`)
	u.want("GET "+v3+"/topics/masked/records?type=BINARY", 200, `"data":{"who":{"name":"***"}}`)
}

func TestSchemasDoNotLeadAroundMasks(t *testing.T) {
	t.Parallel()
	node := start(t, 1, "moldau.http.masked.fields=t:value.card")[0]
	u, schemas := at(t, node.REST), at(t, node.Registry)
	with := func(field string) string {
		return `{"type":"record","name":"R","fields":[{"name":"` + field + `","type":"string"}]}`
	}
	u.want("POST "+records+fmt.Sprintf(` {"value":{"type":"AVRO","schema":%q,"subject_name_strategy":"RECORD_NAME","data":{"card":"secret"}}}`, with("card")), 200, `"schema_id":1`)
	u.want("GET "+records, 200, `{"card":"***"}`)
	schemas.want(fmt.Sprintf(`POST /subjects/:.mine:t-value/versions {"schema":%q}`, with("harmless")), 200, `{"id":1}`)
	u.want("GET "+records, 200, `"masked":true`, "!secret")
}

func TestWhatARegistryHoldsIsDecoded(t *testing.T) {
	t.Parallel()
	node := start(t, 1)[0]
	u, schemas := at(t, node.REST), at(t, node.Registry)
	schemas.want(`PUT /config/:.c: {"validateNewSchemas":false}`, 200)
	for subject, symbol := range map[string]string{"e": "OTHER", ":.c:e": "OWN"} {
		schemas.want(fmt.Sprintf(`POST /subjects/%s/versions {"schema":%q}`, subject, `{"type":"enum","name":"E","symbols":["`+symbol+`"]}`), 200)
	}
	schemas.want(fmt.Sprintf(`POST /subjects/:.c:t-value/versions {"references":[{"name":"E","subject":"e","version":1}],"schema":%q}`,
		`{"type":"record","name":"R","fields":[{"name":"old-name","type":"E"}]}`), 200, `{"id":2}`)
	u.want(`POST /topics/t {"records":[{"value":"AAAAAAIA"}]}`, 200)
	u.want("GET "+records, 200, `{"old-name":"OWN"}`)
}

func TestARefusedRecordHasTheBrokersWords(t *testing.T) {
	t.Parallel()
	u := at(t, start(t, 1)[0].REST)
	u.want("POST "+v3+`/topics {"topic_name":"t","configs":[{"name":"confluent.value.schema.validation","value":true}]}`, 201)
	u.want("POST "+records+` {"value":{"type":"STRING","data":"x"}}`, 200, "its value has no schema id")
}
