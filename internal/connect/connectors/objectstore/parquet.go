package objectstore

import (
	"errors"
	"io"

	"github.com/parquet-go/parquet-go"
	codecs "github.com/parquet-go/parquet-go/compress"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/schema/parquetfile"
)

// firstPageChunks is the number of chunks after which the first pages of a row group end. The library abandons a
// dictionary that is too large only at the end of a page. A full page of unique strings would cost a fifth of the
// sink's CPU time.
const firstPageChunks = 4

// parquetFormat writes structs as the rows of a Parquet file.
type parquetFormat struct {
	codec   codecs.Codec
	tableOf func(*connect.Schema) (*table, error)
}

// newParquetFormat returns the format with the codec none, snappy, gzip, zstd or brotli.
func newParquetFormat(codec string) format {
	return parquetFormat{tableOf: memo.Func(newTable), codec: map[string]codecs.Codec{
		"none": &parquet.Uncompressed, "snappy": new(parquetfile.FastSnappy), "gzip": &parquet.Gzip,
		"zstd": &parquet.Zstd, "brotli": &parquet.Brotli,
	}[codec]}
}

func (f parquetFormat) append(dst []byte, data connect.Data) ([]byte, error) {
	t, err := f.tableOf(data.Schema)
	if err != nil {
		return nil, err
	}
	row, ok := data.Value.(*connect.Struct)
	if !ok {
		return nil, errors.New("a Parquet row cannot be null")
	}
	e := rowEncoder{data: dst}
	err = e.addFields(t.root, row.Values, 0, 0)
	return e.data, err
}

func (f parquetFormat) write(w io.Writer, schema *connect.Schema, chunks chunkReader) error {
	t, err := newTable(schema) // The cache is not safe for concurrent use.
	if err != nil {
		return err
	}
	file := parquet.NewGenericWriter[any](w, f.options(t)...)
	var group *parquet.ConcurrentRowGroupWriter
	var groupChunks int
	columns := make([][]parquet.Value, len(t.leaves))
	err = chunks(func(data []byte) (err error) {
		for row := range recordsOf(data) {
			t.split(columns, row)
		}
		if group == nil {
			group, groupChunks = file.BeginRowGroup(), 0
		}
		groupChunks++
		for i, column := range group.ColumnWriters() {
			if _, err = column.WriteRowValues(columns[i]); err == nil && groupChunks == firstPageChunks {
				err = column.Flush()
			}
			if err != nil {
				return err
			}
			columns[i] = columns[i][:0]
		}
		if group.Size() >= parquetfile.RowGroupSize {
			_, err = group.Commit()
			group = nil
		}
		return err
	})
	if err == nil && group != nil {
		_, err = group.Commit()
	}
	if err != nil {
		return err
	}
	return file.Close()
}

func (f parquetFormat) options(t *table) []parquet.WriterOption {
	var byteColumns [][]string
	for _, c := range t.leaves {
		if c.kind == parquet.ByteArray {
			byteColumns = append(byteColumns, c.path)
		}
	}
	return parquetfile.WriterOptions(t.schema, f.codec, "connect", byteColumns)
}
