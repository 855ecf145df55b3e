package objectstore

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/schema/avrodata"
	"moldau.dev/moldau/internal/schema/converters"
)

// orders returns rows with ten fields, which take about 150 bytes in Avro.
func orders(count int) (rows []connect.Data) {
	text, long := &connect.Schema{Type: connect.TypeString}, &connect.Schema{Type: connect.TypeInt64}
	schema := &connect.Schema{Type: connect.TypeStruct, Name: "Order", Fields: []connect.Field{
		{Name: "id", Schema: long},
		{Name: "customer", Schema: long},
		{Name: "session", Schema: text},
		{Name: "item", Schema: text},
		{Name: "country", Schema: text},
		{Name: "url", Schema: text},
		{Name: "note", Schema: text.AsOptional()},
		{Name: "quantity", Schema: &connect.Schema{Type: connect.TypeInt32}},
		{
			Name:   "price",
			Schema: &connect.Schema{Type: connect.TypeFloat64},
		},
		{Name: "at", Schema: connect.TimestampSchema()},
	}}
	random := rand.New(rand.NewPCG(1, 2))
	for id := range int64(count) {
		rows = append(rows, connect.Data{Schema: schema, Value: connect.NewStruct(
			schema,
			id,
			random.Int64N(1e6),
			fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64()),
			fmt.Sprint("item-", random.IntN(1000)),
			[]string{"CZ", "DE", "US"}[id%3],
			fmt.Sprint("https://shop.example.com/products/", random.IntN(1e5), "?ref=mail"),
			"Leave the goods at the door",
			random.Int32N(10),
			random.Float64()*100,
			1767223800000+id,
		)})
	}
	return rows
}

// discardingStore drops the content of new objects.
type discardingStore struct{ objstore.Store }

func (discardingStore) Create(_ context.Context, _ string, r io.Reader, _ int64) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// BenchmarkSink measures the way from serialized records to objects. The bytes are those of the records in Kafka. Run
// it with -cpu 1 for the throughput of one core.
func BenchmarkSink(b *testing.B) {
	const recordsPerObject, recordsPerWrite = 100_000, 500
	rows := orders(recordsPerObject)
	var options avrodata.Options
	avroSchema := must.Get(options.Schema(rows[0].Schema))(b)
	encodeAvro, decoded := must.Get(
		options.NewEncoder(rows[0].Schema, avroSchema),
	)(b), must.Get(
		options.ConnectSchema(avroSchema.AvroType()),
	)(b)
	decodeAvro := func(_ string, value []byte) (connect.Data, error) {
		row, err := avrodata.Options{}.Decode(decoded, avroSchema.AvroType(), value)
		return connect.Data{Schema: decoded, Value: row}, err
	}
	json := converters.NewJSON(converters.JSONFormat{}, false)
	var asAvro, asJSON [][]byte
	for _, row := range rows {
		asAvro = append(asAvro, must.Get(encodeAvro(nil, row.Value))(b))
		asJSON = append(asJSON, must.Get(json.Encode(b.Context(), "t", row))(b))
	}
	for _, test := range []struct {
		name, class string
		values      [][]byte
		decode      func(string, []byte) (connect.Data, error)
	}{
		{"AvroToParquet", parquetClass, asAvro, decodeAvro},
		{"AvroToAvro", avroClass, asAvro, decodeAvro},
		{"JSONToJSON", jsonClass, asJSON, func(topic string, value []byte) (connect.Data, error) {
			return json.Decode(b.Context(), topic, value)
		}},
	} {
		b.Run(test.name, func(b *testing.B) {
			f := newFixture(
				b,
				confluent,
				map[string]string{"format.class": test.class, "flush.size": fmt.Sprint(recordsPerObject)},
			)
			s := must.Get(f.plugin.NewSink(connecttest.Config(b, f.plugin, f.config)))(b).(*sink)
			s.task, s.bucket.store = &connect.SinkTask{
				Task: connect.Task{Monitor: new(connecttest.Monitor)}, TopicID: func(string) string { return "" },
			}, discardingStore{
				f.store,
			}
			next := connect.Position{TopicPartition: connect.TopicPartition{Topic: "t"}}
			must.Get(s.Assign(b.Context(), []connect.TopicPartition{next.TopicPartition}))(b)
			for b.Loop() {
				size := 0
				for batch := range slices.Chunk(test.values, recordsPerWrite) {
					records := make([]connect.SinkRecord, len(batch))
					for i, value := range batch {
						records[i].Topic = "t"
						records[i].Value = must.Get(test.decode("t", value))(b)
						records[i].Origin = next
						next.Offset++
						size += len(value)
					}
					if err := s.Write(b.Context(), records); err != nil {
						b.Fatal(err)
					}
				}
				b.SetBytes(int64(size))
			}
		})
	}
}
