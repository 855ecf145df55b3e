package objectstore

import (
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/flate"
	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/schema/avrodata"
)

// avroFormat writes Avro object container files.
type avroFormat struct {
	options  avrodata.Options
	codec    string
	schemaOf func(*connect.Schema) (avroSchema, error)
}

type avroSchema struct {
	header *avro.Schema
	encode avrodata.Encoder
}

func newAvroFormat(config *connect.Config) format {
	f := avroFormat{codec: config.String("avro.codec"), options: avrodata.Options{
		OmitsMetadata: !config.Bool("connect.meta.data"), IsEnhanced: config.Bool("enhanced.avro.schema.support"),
		ScrubsNames: config.Bool("scrub.invalid.names"),
	}}
	f.schemaOf = memo.Func(f.compile)
	return f
}

func (f avroFormat) compile(schema *connect.Schema) (s avroSchema, _ error) {
	generated, err := f.options.Schema(schema)
	if err == nil {
		s.encode, err = f.options.NewEncoder(schema, generated)
	}
	if err == nil {
		s.header, err = avro.Parse(generated.Text())
	}
	if err != nil {
		return s, fmt.Errorf("the schema cannot be written as Avro: %w", err)
	}
	return s, nil
}

func (f avroFormat) append(dst []byte, data connect.Data) ([]byte, error) {
	s, err := f.schemaOf(data.Schema)
	if err != nil {
		return nil, err
	}
	return s.encode(dst, data.Value)
}

func (f avroFormat) write(w io.Writer, schema *connect.Schema, chunks chunkReader) error {
	s, err := f.compile(schema) // The cache is not safe for concurrent use.
	if err != nil {
		return err
	}
	var codec ocf.Codec
	switch f.codec {
	case "deflate":
		codec = ocf.DeflateCodec(flate.DefaultCompression)
	case "snappy":
		codec = ocf.SnappyCodec()
	case "zstandard":
		codec = ocf.MustZstdCodec(zstdOptions(), nil)
	}
	file, err := ocf.NewWriter(w, s.header, ocf.WithCodec(codec))
	if err != nil {
		return err
	}
	err = chunks(func(data []byte) error {
		for record := range recordsOf(data) {
			if _, err := file.Write(record); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, file.Close())
}
