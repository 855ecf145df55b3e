package lake

import (
	"strings"
	"testing"

	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/schema"
)

func TestLongPartitionValueLeadsToErrorRow(t *testing.T) {
	long := strings.Repeat("a", 1025)
	for transform, want := range map[string]testRow{
		"identity":       {"kafka.error": "truncate(", "kafka.raw_value": long},
		"truncate[2000]": {"kafka.error": "truncate(", "kafka.raw_value": long},
		"truncate[1024]": {"value": long},
		"bucket[4]":      {"value": long},
	} {
		f := newFixture(t, tableconfig.Append, 1)
		f.settings.PartitionBy = []tableconfig.PartitionField{{Column: valueColumn, Transform: transform}}
		f.produceValues(long, long[1:])
		f.mustIngest()
		f.expectRows(want, testRow{"value": long[1:]})
	}
}

func TestDebeziumIgnoresSchemaIDOfKeyOnlyIfKeysHaveSchemas(t *testing.T) {
	inHeader := []record.Header{{Key: schema.KeyIDHeader, Value: []byte(framed(3, ""))}}
	for _, c := range []struct {
		mode       tableconfig.Mode
		hasSubject bool
		headers    []record.Header
		wantRows   int
	}{
		{tableconfig.Debezium, true, nil, 1},
		{tableconfig.Debezium, true, inHeader, 4},
		{tableconfig.Debezium, false, nil, 4},
		{tableconfig.Upsert, true, nil, 4},
	} {
		f := newFixture(t, c.mode, 1)
		if c.hasSubject {
			f.responses["/subjects/t-key/versions/-1"] = map[string]any{"id": 3}
		}
		send := func(key string, value []byte) {
			f.produce(0, plain, record.Record{Key: []byte(key), Value: value, Headers: c.headers})
		}
		event := []byte(`{"op":"c","after":{}}`)
		send(framed(1, "a"), event)
		send(framed(1, "b"), event)
		f.mustIngest()
		send(framed(2, "a"), event)
		send(framed(3, "a"), event)
		send(framed(3, "b"), nil)
		f.mustIngest()
		if rows := f.rows(f.load()); len(rows) != c.wantRows {
			t.Errorf("%+v: got the rows %q", c, rows)
		} else if c.wantRows == 1 {
			f.expectRows(testRow{"value": "{}", keyColumn: "a", "kafka.key": framed(3, "a")})
		}
	}
}

func TestDebeziumDocumentGoesToColumnValue(t *testing.T) {
	f := newFixture(t, tableconfig.Debezium, 1)
	send := func(key, value string) { f.produce(0, plain, record.Record{Key: []byte(key), Value: []byte(value)}) }
	send("a", `{"op":"c","after":"{\"_id\":1}"}`)
	f.mustIngest()
	f.register(1, "AVRO", avroRecord(`{"name":"after","type":["null","string"]},{"name":"op","type":"string"}`))
	send("b", framed(1, "\x02\x04{}\x02c"))
	send("c", framed(1, "\x00\x02u"))
	send("d", framed(1, "\x00\x02d"))
	f.mustIngest()
	f.expectRows(testRow{"value": `{"_id":1}`}, testRow{"value": "{}"}, testRow{"kafka.error": "cannot be applied"})
}
