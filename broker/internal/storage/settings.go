package storage

import (
	"math"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// settings is a topic's configuration in the form that a log uses. It is
// immutable and shared by the logs that have the same configuration.
type settings struct {
	config *config.Topic
	mode   config.Mode
	limits segment.Limits
	// validation holds the topic's rules for validating batches. Each append copies it and fills in Topic, NowMs and
	// Origin.
	validation record.Validation
}

func newSettings(c *config.Topic) *settings {
	s := &settings{
		config: c,
		mode:   c.Mode(),
		limits: segment.Limits{
			SegmentBytes:  int64(c.SegmentBytes),
			SegmentMs:     c.MaxSegmentMs(),
			IndexBytes:    c.SegmentIndexBytes,
			IndexInterval: c.IndexIntervalBytes,
			Preallocate:   c.Preallocate,
		},
		validation: record.Validation{
			Compacted:       c.Cleanup.Compact && !c.Mode().HasReceipts,
			TimestampType:   record.TimestampType(c.TimestampType),
			BeforeMaxMs:     c.TimestampBeforeMaxMs,
			AfterMaxMs:      c.TimestampAfterMaxMs,
			TargetCodec:     record.ProducerCodec,
			Level:           compress.DefaultLevel,
			MaxMessageBytes: c.MaxMessageBytes,
			MaxRecord:       c.MaxDecompressedMessageBytes,
		},
	}
	s.setCodec()
	return s
}

// setCodec resolves compression.type, whose value was validated when it was set.
func (s *settings) setCodec() {
	v, c := &s.validation, s.config
	switch c.CompressionType {
	case "uncompressed":
		v.TargetCodec = compress.None
	case "gzip":
		v.TargetCodec = compress.Gzip
		v.Level = c.CompressionGzipLevel
		if c.CompressionGzipLevel == -1 {
			v.Level = compress.DefaultLevel
		}
	case "snappy":
		v.TargetCodec = compress.Snappy
	case "lz4":
		v.TargetCodec = compress.LZ4
		v.Level = c.CompressionLZ4Level
	case "zstd":
		v.TargetCodec = compress.Zstd
		v.Level = c.CompressionZstdLevel
	}
}

// hasFlushInterval reports whether flush.ms is set.
func (s *settings) hasFlushInterval() bool { return s.config.FlushMs < math.MaxInt64 }
