package lake

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// BenchmarkIngestAvro converts records of about 150 bytes with ten fields. test/perf measures a whole broker.
func BenchmarkIngestAvro(b *testing.B) {
	f := newFixture(b, tableconfig.Append, 1)
	f.settings.PartitionBy = []tableconfig.PartitionField{{Column: "kafka.timestamp", Transform: "day"}}
	fields := ""
	for i := range 5 {
		fields += fmt.Sprintf(`,{"name":"n%d","type":"long"},{"name":"s%[1]d","type":"string"}`, i)
	}
	f.register(1, "AVRO", avroRecord(fields[1:]))
	var size int64
	for range 100 {
		batch := make([]record.Record, 2000)
		for i := range batch {
			value := []byte(framed(1, ""))
			for field := range 5 {
				text := fmt.Sprint("some text with number ", rand.N(10<<(5*field)))
				value = binary.AppendVarint(value, rand.Int64N(1<<30))
				value = append(binary.AppendVarint(value, int64(len(text))), text...)
			}
			batch[i].Value, size = value, size+int64(len(value))
		}
		f.produce(0, plain, batch...)
	}
	b.SetBytes(size)
	for b.Loop() {
		f.store = memstore.New()
		f.mustIngest()
	}
}
