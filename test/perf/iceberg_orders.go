package main

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
)

// orderSchema is the Avro schema of the values in the benchmarks of Iceberg tables.
const orderSchema = `{"type":"record","name":"Order","fields":[
	{"name":"order_id","type":"long"},
	{"name":"created_at","type":{"type":"long","logicalType":"timestamp-millis"}},
	{"name":"request_id","type":"string"},
	{"name":"email","type":"string"},
	{"name":"country","type":"string"},
	{"name":"status","type":{"type":"enum","name":"Status","symbols":["NEW","PAID","SHIPPED","CANCELED"]}},
	{"name":"quantity","type":"int"},
	{"name":"amount","type":"double"},
	{"name":"is_gift","type":"boolean"},
	{"name":"note","type":["null","string"]}]}`

// orderKeyBytes is the size of every key.
const orderKeyBytes = int64(len("customer-1000000"))

var (
	orderCountries = strings.Fields("US DE GB FR IN BR JP CA CZ ES IT NL PL SE AU MX")
	orderWords     = strings.Fields("please leave the box with our neighbor at front door call before delivery " +
		"ring twice office closed after five fragile invoice separately birthday present second floor garage " +
		"weekend morning reception thanks")
)

// orderGenerator generates a reproducible sequence of distinct records, whose key and value have about 175 bytes
// together. It encodes Avro by hand, so that 10 GB take only seconds.
type orderGenerator struct {
	schemaID         uint32
	random           *rand.Rand
	count            int64
	key, value, text []byte
}

func newOrderGenerator() *orderGenerator { return &orderGenerator{random: rand.New(rand.NewPCG(1, 1))} }

// next returns a key, and a value in the wire format of the schema registry. Both are valid until the next call.
func (g *orderGenerator) next(nowMs int64) (key, value []byte) {
	r := g.random
	g.count++
	customer := 1_000_000 + r.Int64N(1_000_000)
	g.key = strconv.AppendInt(append(g.key[:0], "customer-"...), customer, 10)

	v := binary.BigEndian.AppendUint32(append(g.value[:0], 0), g.schemaID)
	v = binary.AppendVarint(v, 1e9+g.count)
	v = binary.AppendVarint(v, nowMs-r.Int64N(1000))
	var id [16]byte
	binary.LittleEndian.PutUint64(id[:], r.Uint64())
	binary.LittleEndian.PutUint64(id[8:], r.Uint64())
	v = hex.AppendEncode(binary.AppendVarint(v, int64(2*len(id))), id[:])
	g.text = append(append(g.text[:0], g.key...), "@example.com"...)
	v = appendAvroString(v, g.text)
	v = appendAvroString(v, orderCountries[customer%int64(len(orderCountries))])
	v = binary.AppendVarint(v, r.Int64N(4))
	v = binary.AppendVarint(v, 1+r.Int64N(20))
	v = binary.LittleEndian.AppendUint64(v, math.Float64bits(float64(r.IntN(100_000))/100))
	v = append(v, byte(r.UintN(2)))
	hasNote := r.IntN(10) > 0
	if !hasNote {
		g.value = binary.AppendVarint(v, 0)
		return g.key, g.value
	}
	g.text = g.text[:0]
	for range 5 + r.IntN(12) {
		g.text = append(append(g.text, orderWords[r.IntN(len(orderWords))]...), ' ')
	}
	g.value = appendAvroString(binary.AppendVarint(v, 1), g.text[:len(g.text)-1])
	return g.key, g.value
}

func appendAvroString[T string | []byte](b []byte, text T) []byte {
	return append(binary.AppendVarint(b, int64(len(text))), text...)
}
