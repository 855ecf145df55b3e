package row_test

import (
	"fmt"
	"log"
	"math/big"
	"time"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row/rowavro"
	"moldau.dev/moldau/internal/schema/row/rowjson"
)

// This example writes a row as Avro, reads it back, and converts it to JSON.
func Example() {
	parsed, err := schema.Parse(schema.Source{Type: schema.Avro, Text: `{
		"type": "record", "name": "Order", "fields": [
			{"name": "id", "type": "long"},
			{"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
			{"name": "paid", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}]}
		]}`})
	if err != nil {
		log.Fatal(err)
	}
	avroCodec, err := rowavro.NewCodec(parsed)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(avroCodec.Type())

	paid := time.Date(2026, time.March, 1, 12, 0, 0, 0, time.UTC)
	payload, err := avroCodec.Append(nil, []any{int64(9007199254740993), big.NewInt(1990), paid})
	if err != nil {
		log.Fatal(err)
	}
	order, err := avroCodec.Decode(payload)
	if err != nil {
		log.Fatal(err)
	}

	jsonCodec, err := rowjson.NewCodec(avroCodec.Type())
	if err != nil {
		log.Fatal(err)
	}
	document, err := jsonCodec.Append(nil, order)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(document))

	_, err = jsonCodec.Decode([]byte(`{"id": 1, "total": 0.999}`))
	fmt.Println(err)
	// Output:
	// struct<id: int64, total: decimal(9,2), paid: timestamptz(ms)?>
	// {"id":9007199254740993,"total":19.90,"paid":"2026-03-01T12:00:00Z"}
	// total: the number has more than 2 digits after the decimal point
}
