// Package parquetfile has the settings for the Parquet files that the lake and the object store sinks write.
//
// The files use only data pages of version 1 with plain and dictionary encoding, which every engine can read.
package parquetfile

import (
	"github.com/klauspost/compress/s2"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/compress/snappy"

	"moldau.dev/moldau/internal/base/version"
)

const (
	// RowGroupSize is the size in bytes at which a writer ends a row group. A row group is in memory while it is
	// written or copied.
	RowGroupSize = 16 << 20
	// pageMemory is the memory in bytes for the unfinished pages of all columns of one file.
	pageMemory = 2 << 20
)

// FastSnappy compresses at Snappy's default level. The library's encoder takes twice the time for slightly smaller
// pages.
type FastSnappy struct{ snappy.Codec }

// Encode returns the compressed form of src. It uses the memory of dst if that is large enough.
func (*FastSnappy) Encode(dst, src []byte) ([]byte, error) { return s2.EncodeSnappy(dst, src), nil }

// WriterOptions returns the options for a file whose schema has at least one column. The file's footer names component
// as the part of Moldau that wrote it.
//
// byteColumns holds the paths of the columns that contain strings or bytes. They get no minimum and maximum in their
// statistics. The library would keep these values of every page in memory until the file ends, and would not truncate
// those in the footer.
func WriterOptions(
	schema *parquet.Schema, codec compress.Codec, component string, byteColumns [][]string,
) []parquet.WriterOption {
	pageSize := min(max(pageMemory/len(schema.Columns()), 2<<10), 128<<10)
	options := []parquet.WriterOption{
		schema, parquet.Compression(codec), parquet.DataPageVersion(1), parquet.DataPageStatistics(false),
		parquet.PageBufferSize(pageSize), parquet.DictionaryMaxBytes(int64(pageSize)),
		parquet.CreatedBy("moldau", version.Number, component),
	}
	for _, path := range byteColumns {
		options = append(options, parquet.SkipPageBounds(path...))
	}
	return options
}
