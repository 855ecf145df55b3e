package objectstore

import (
	"errors"
	"io"

	"github.com/klauspost/compress/s2"
	"github.com/parquet-go/parquet-go"
	codecs "github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/compress/snappy"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/base/version"
)

const (
	// rowGroupSize is the size in bytes of a row group, which is in memory while it is written.
	rowGroupSize = 16 << 20
	// pageMemory is the memory in bytes for the unfinished pages of all columns of one object.
	pageMemory = 2 << 20
	// firstPageChunks is the number of chunks after which the first pages of a row group end. The library abandons a
	// dictionary that is too large only at the end of a page. A full page of unique strings would cost a fifth of the
	// sink's CPU time.
	firstPageChunks = 4
)

// parquetFormat uses only data pages of version 1 with plain and dictionary encoding, which every engine can read.
type parquetFormat struct {
	codec   codecs.Codec
	tableOf func(*connect.Schema) (*table, error)
}

// newParquetFormat returns the format with the codec none, snappy, gzip, zstd or brotli.
func newParquetFormat(codec string) format {
	return parquetFormat{tableOf: memo.Func(newTable), codec: map[string]codecs.Codec{
		"none": &parquet.Uncompressed, "snappy": new(fastSnappy), "gzip": &parquet.Gzip, "zstd": &parquet.Zstd,
		"brotli": &parquet.Brotli,
	}[codec]}
}

// fastSnappy is Snappy with the usual effort. The library's encoder takes twice the time for slightly smaller pages.
type fastSnappy struct{ snappy.Codec }

func (*fastSnappy) Encode(dst, src []byte) ([]byte, error) { return s2.EncodeSnappy(dst, src), nil }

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
		if group.Size() >= rowGroupSize {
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
	pageSize := min(max(pageMemory/len(t.leaves), 2<<10), 128<<10)
	options := []parquet.WriterOption{
		t.schema, parquet.Compression(f.codec), parquet.DataPageVersion(1), parquet.DataPageStatistics(false),
		parquet.PageBufferSize(pageSize), parquet.DictionaryMaxBytes(int64(pageSize)),
		parquet.CreatedBy("moldau", version.Number, "connect"),
	}
	for _, c := range t.leaves {
		// The library would keep the whole bounds of every page in memory until the file ends.
		if c.kind == parquet.ByteArray {
			options = append(options, parquet.SkipPageBounds(c.path...))
		}
	}
	return options
}
