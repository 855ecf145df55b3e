//go:build e2e

package platform

import (
	"bytes"
	"context"
	bigendian "encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
)

// record is a row in any format, by column name. It is nil for a row that does not exist.
type record map[string]any

// String returns a text that is the same in all formats. It omits null values, so a new column changes no older row.
func (r record) String() string {
	if r == nil {
		return absent
	}
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if r[name] != nil {
			fields = append(fields, strings.ToLower(name)+"="+r.text(name))
		}
	}
	return "{" + strings.Join(fields, " ") + "}"
}

// text returns a value as text. A decimal has no trailing zeros.
func (r record) text(name string) string {
	value := r[name]
	if number, ok := value.(json.Number); ok {
		value, _ = new(big.Rat).SetString(number.String())
	}
	if decimal, ok := value.(*big.Rat); ok {
		digits, _ := decimal.FloatPrec()
		return decimal.FloatString(digits)
	}
	return fmt.Sprint(value)
}

func (r record) number(t must.TB, name string) int64 {
	return must.Get(strconv.ParseInt(r.text(name), 10, 64))(t)
}

// byID returns records as the rows of an output.
func byID(records []record) rows {
	result := rows{}
	for _, r := range records {
		result[r.text("id")] = append(result[r.text("id")], r.String())
	}
	return result
}

func decodeJSON(data []byte) (r record, err error) {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err = decoder.Decode(&r)
	return r, err
}

// decodeParquet returns the rows of a file. A nested column has a name with dots.
func decodeParquet(data []byte) (records []record, _ error) {
	file, err := parquet.OpenFile(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, err
	}
	reader := parquet.NewGenericReader[any](file)
	defer reader.Close()
	paths := file.Schema().Columns()
	for buffer := make([]parquet.Row, 1); ; {
		n, err := reader.ReadRows(buffer)
		if n == 1 {
			r := record{}
			for _, value := range buffer[0] {
				if path := paths[value.Column()]; !value.IsNull() {
					column, _ := file.Schema().Lookup(path...)
					r[strings.Join(path, ".")] = parquetValue(value, column.Node.Type())
				}
			}
			records = append(records, r)
		}
		if errors.Is(err, io.EOF) {
			return records, nil
		} else if err != nil {
			return nil, err
		}
	}
}

// parquetValue converts a value that is not null. The load has no negative decimals.
func parquetValue(value parquet.Value, columnType parquet.Type) any {
	var precision, scale int64
	if _, err := fmt.Sscanf(columnType.String(), "DECIMAL(%d,%d)", &precision, &scale); err != nil {
		return value.String()
	}
	unscaled := big.NewInt(value.Int64())
	if value.Kind() == parquet.ByteArray || value.Kind() == parquet.FixedLenByteArray {
		unscaled.SetBytes(value.ByteArray())
	}
	return new(big.Rat).SetFrac(unscaled, new(big.Int).Exp(big.NewInt(10), big.NewInt(scale), nil))
}

// schemaCache holds Avro schemas by ID. Like the cache of any consumer, it outlives a restore.
type schemaCache map[uint32]*avro.Schema

// cacheSchemas loads all Avro schemas of the production cluster, so that they outlive a restore.
func (p *platform) cacheSchemas() {
	p.await("the list of schemas", func(ctx context.Context) error {
		var listed []struct {
			ID                 uint32
			Schema, SchemaType string
		}
		err := p.cluster.get(ctx, "/registry/schemas", &listed)
		for _, s := range listed {
			if s.SchemaType == "" || s.SchemaType == "AVRO" {
				p.schemas[s.ID] = must.Get(avro.Parse(s.Schema))(p.t)
			}
		}
		return err
	})
}

// decodeAvro decodes a value that has the ID of a schema in the registry of the production cluster.
func (p *platform) decodeAvro(ctx context.Context, data []byte) (record, error) {
	const headerSize = 5
	if len(data) < headerSize {
		return nil, fmt.Errorf("the value %q has no schema ID", data)
	}
	id := bigendian.BigEndian.Uint32(data[1:])
	if p.schemas[id] == nil {
		var response struct{ Schema string }
		if err := p.cluster.get(ctx, fmt.Sprint("/registry/schemas/ids/", id), &response); err != nil {
			return nil, err
		}
		p.schemas[id] = must.Get(avro.Parse(response.Schema))(p.t)
	}
	var r map[string]any
	_, err := p.schemas[id].Decode(data[headerSize:], &r)
	return r, err
}

// decoder returns the key and the content of a record in a topic. The content is nil for a tombstone.
type decoder func(context.Context, *kgo.Record) (key string, _ record, _ error)

// readLog returns a reader for all committed records of a topic, so a key must not be repeated.
func (c *cluster) readLog(topic string, decode decoder) reader {
	return c.readTail(topic, math.MaxInt64, decode)
}

// readRecent is like readLog, but skips the older records, most of which would come from the store.
func (c *cluster) readRecent(topic string, decode decoder) reader {
	return c.readTail(topic, 40, decode)
}

func (c *cluster) readTail(topic string, offsets int64, decode decoder) reader {
	return func(ctx context.Context) (rows, error) {
		got := rows{}
		return got, client.ScanTopicTail(ctx, c.admin, topic, offsets, math.MaxInt32, func(r *kgo.Record) error {
			key, content, err := decode(ctx, r)
			got[key] = append(got[key], content.String())
			return err
		})
	}
}

// readLatest is like readLog, but keeps only the latest record of each key.
func (c *cluster) readLatest(topic string, decode decoder) reader {
	return func(ctx context.Context) (rows, error) {
		got, err := c.readLog(topic, decode)(ctx)
		for key, versions := range got {
			got[key] = versions[len(versions)-1:]
		}
		return got, err
	}
}
