//go:build e2e

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

const purchaseSchema = `{"type": "record", "name": "Purchase", "fields": [
	{"name": "id", "type": "long"},
	{"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["PLACED", "PAID", "SHIPPED"]}},
	{"name": "customer", "type": {"type": "record", "name": "Customer", "fields": [
		{"name": "name", "type": "string"},
		{"name": "email", "type": "string"},
		{"name": "address", "type": {"type": "record", "name": "Address", "fields": [
			{"name": "city", "type": "string"}, {"name": "country", "type": "string"}]}}]}},
	{"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
		{"name": "sku", "type": "string"}, {"name": "quantity", "type": "int"}]}}},
	{"name": "total", "type": "double"},
	{"name": "currency", "type": "string"},
	{"name": "coupon", "type": ["null", "string"], "default": null}]}`

// produceFormats fills topics for the record browser: Avro orders, windowed counts, and Protobuf without a registry.
func (n *node) produceFormats() {
	names := []string{"Ada Lovelace", "Grace Hopper", "Franz Kafka", "Milena Jesenská"}
	var purchases strings.Builder
	for i := range 24 {
		name, coupon := names[i%4], []string{"null", "null", `"WINTER10"`}[i%3]
		fmt.Fprintf(&purchases, `{"key": "c-%d", "timestamp": %d, "headers": {"source": "web", "trace-id": "%08x"},
			"value": {"id": %d, "status": %q, "total": %.2f, "currency": "EUR", "coupon": %s,
			"customer": {"name": %q, "email": "%s@example.com", "address": {"city": %q, "country": "CZ"}},
			"items": [{"sku": "TEA-%d", "quantity": 2}, {"sku": "HONEY-1", "quantity": 1}]}}`,
			1040+i%4, time.Now().UnixMilli()-int64(24-i)*47_123, 48271*(i+7777), 70_100+i,
			[]string{"PLACED", "PAID", "SHIPPED", "PAID", "PAID"}[i%5], 12.35*float64(1+i*7%11), coupon,
			name, strings.ToLower(strings.Fields(name)[0]), []string{"Praha", "Brno", "Plzeň"}[i%3], i)
	}
	dir := n.TempDir()
	schema, records := filepath.Join(dir, "purchase.avsc"), filepath.Join(dir, "purchases.json")
	must.OK(n.T, os.WriteFile(schema, []byte(purchaseSchema), 0o600))
	must.OK(n.T, os.WriteFile(records, []byte(purchases.String()), 0o600))
	windowStart := time.Date(2026, 1, 31, 18, 0, 0, 0, time.UTC).UnixMilli()
	n.runCommands("topics create purchases visits sensors", "schemas register purchases-value "+schema,
		"produce purchases -i json -f "+records, `produce purchases -k c-7 --value-as raw {"id":3,"item":"tea"}`,
		"produce purchases -k c-9 --tombstone", "produce sensors --value-as hex 0a036c61621015",
		fmt.Sprintf("produce visits --key-as hex -k %x%016x --value-as long 42", "home", windowStart))
}
