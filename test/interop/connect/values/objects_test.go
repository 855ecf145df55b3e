//go:build e2e

package values

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/httpsink"
	"moldau.dev/moldau/internal/connect/connectors/objectstore"
	"moldau.dev/moldau/internal/schema/avrodata"
	"moldau.dev/moldau/internal/schema/avrowire"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/sql/types"
)

// objectReader returns the leaves of the only record in an object.
type objectReader func(t *testing.T, object []byte, schema *connect.Schema) []string

func objectFormats() map[string]objectReader {
	return map[string]objectReader{"Json": readJSON, "Avro": readAvro, "Parquet": readParquet}
}

// allRows returns one struct with the rows of all tables. convert has compared these with the source's events.
func allRows(tables []*table) *connect.Struct {
	all := connect.NewStruct(&connect.Schema{Type: connect.TypeStruct, Name: "Tables"})
	for _, table := range tables {
		var rows []any
		for _, r := range table.records {
			rows = append(rows, after(r))
		}
		list := &connect.Schema{Type: connect.TypeArray, Elem: after(table.records[0]).Schema}
		all.Schema.Fields = append(all.Schema.Fields, connect.Field{Name: table.name, Schema: list})
		all.Values = append(all.Values, rows)
	}
	return all
}

// checkHTTP sends one record, and compares the body of the request with it.
func checkHTTP(t *testing.T, tables []*table) {
	all, bodies := allRows(tables), make(chan []byte, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // An incomplete body fails the comparison.
		bodies <- body
	}))
	defer server.Close()
	connecttest.StartSink(t, httpsink.Plugins()[1], map[string]string{
		"http.url": server.URL, "http.authorization.type": "none", "decimal.format": "NUMERIC",
	}).Write(connect.Record{Topic: "t", Value: connect.Data{Schema: all.Schema, Value: all}})
	if diff := cmp.Diff(leaves(all), readJSON(t, <-bodies, all.Schema)); diff != "" {
		t.Errorf("the request has other values (-want +got):\n%s", diff)
	}
}

// checkObject writes one record, and compares the object with it.
func checkObject(t *testing.T, format string, read objectReader, tables []*table) {
	all, dir := allRows(tables), t.TempDir()
	connecttest.StartSink(t, objectstore.Plugins()[0], map[string]string{
		"store.url": "file://" + dir, "s3.bucket.name": "b", "flush.size": "1", "moldau.exactly.once": "false",
		"format.class": "io.confluent.connect.s3.format." + strings.ToLower(format) + "." + format + "Format",
	}).Write(connect.Record{Topic: "t", Value: connect.Data{Schema: all.Schema, Value: all}})
	files := must.Get(filepath.Glob(filepath.Join(dir, "b/topics/t/*/t+*")))(t)
	if len(files) != 1 {
		t.Fatalf("the objects are %v", files)
	}
	got := read(t, must.Get(os.ReadFile(files[0]))(t), all.Schema)
	if diff := cmp.Diff(sortedLeaves(all), slices.Sorted(slices.Values(got))); diff != "" {
		t.Errorf("the object has other values (-want +got):\n%s", diff)
	}
}

// leaves returns the text of each scalar in a value that is not null.
func leaves(value any) (texts []string) {
	switch value := value.(type) {
	case nil:
	case *connect.Struct:
		return leaves(value.Values)
	case []any:
		for _, element := range value {
			texts = append(texts, leaves(element)...)
		}
	case types.StructValue:
		return leaves([]any(value))
	case map[string]any, []connect.MapEntry:
		for _, entry := range connect.Entries(value) {
			texts = append(texts, leaves([]any{entry.Key, entry.Value})...)
		}
	case []row.Entry:
		for _, entry := range value {
			texts = append(texts, leaves([]any{entry.Key, entry.Value})...)
		}
	case types.MapValue:
		for _, entry := range value {
			texts = append(texts, leaves([]any{entry.Key, entry.Value})...)
		}
	case []byte:
		texts = []string{string(value)}
	default:
		texts = []string{fmt.Sprint(value)}
	}
	return texts
}

// sortedLeaves is for the formats that reorder fields.
func sortedLeaves(value any) []string { return slices.Sorted(slices.Values(leaves(value))) }

func readJSON(t *testing.T, object []byte, schema *connect.Schema) []string {
	return leaves(must.Get(converters.JSONFormat{}.Value(schema, must.Get(jsontree.Parse(object))(t)))(t))
}

func readAvro(t *testing.T, object []byte, schema *connect.Schema) []string {
	const markerSize = 16 // The same marker ends the header and each block.
	block := avrowire.NewReader(bytes.Split(object, object[len(object)-markerSize:])[1])
	block.Long() // This is the number of records.
	avroType := must.Get(avrodata.Options{}.Schema(schema))(t).AvroType()
	return leaves(must.Get(avrodata.Options{}.Decode(schema, avroType, block.Bytes()))(t))
}

func readParquet(t *testing.T, object []byte, _ *connect.Schema) []string {
	reader := must.Get(parquet.OpenFile(bytes.NewReader(object), int64(len(object))))(t).RowGroups()[0].Rows()
	defer reader.Close()
	rows := make([]parquet.Row, 1)
	if _, err := reader.ReadRows(rows); !errors.Is(err, io.EOF) {
		must.OK(t, err)
	}
	var scalars []any
	for _, value := range rows[0] {
		switch kind := value.Kind(); {
		case value.IsNull():
		case kind == parquet.Double:
			scalars = append(scalars, value.Double())
		default:
			scalars = append(scalars, value.String())
		}
	}
	return leaves(scalars)
}
