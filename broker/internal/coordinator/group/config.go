package group

import (
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
)

// Config is the group coordinator's part of the broker configuration. All fields are required, and ConfigOf sets them
// all.
type Config struct {
	// Broker is the whole broker configuration, from which consumer, share and streams groups read their settings.
	Broker *config.Broker

	Runtime           coordinator.Settings
	Threads           int   // group.coordinator.threads
	BackgroundThreads int   // group.coordinator.background.threads
	Partitions        int32 // offsets.topic.num.partitions

	MinSessionTimeout     time.Duration // group.min.session.timeout.ms
	MaxSessionTimeout     time.Duration // group.max.session.timeout.ms
	InitialRebalanceDelay time.Duration // group.initial.rebalance.delay.ms
	MaxSize               int           // group.max.size

	OffsetMetadataMaxSize         int           // offset.metadata.max.bytes
	OffsetsRetention              time.Duration // offsets.retention.minutes
	OffsetsRetentionCheckInterval time.Duration // offsets.retention.check.interval.ms
}

// ConfigOf extracts the group coordinator's settings from the broker configuration.
func ConfigOf(b *config.Broker) Config {
	return Config{
		Broker: b,
		Runtime: coordinator.Settings{
			AppendLinger:    b.GroupCoordinatorAppendLinger,
			WriteTimeout:    b.OffsetsCommitTimeout,
			Compression:     compress.Codec(b.OffsetsTopicCompressionCodec),
			MaxCachedBuffer: b.GroupCoordinatorCachedBufferMaxBytes,
		},
		Threads:                       b.GroupCoordinatorThreads,
		BackgroundThreads:             b.GroupCoordinatorBackgroundThreads,
		Partitions:                    int32(b.OffsetsTopicNumPartitions),
		MinSessionTimeout:             b.GroupMinSessionTimeout,
		MaxSessionTimeout:             b.GroupMaxSessionTimeout,
		InitialRebalanceDelay:         b.GroupInitialRebalanceDelay,
		MaxSize:                       b.GroupMaxSize,
		OffsetMetadataMaxSize:         b.OffsetMetadataMaxBytes,
		OffsetsRetention:              b.OffsetsRetention,
		OffsetsRetentionCheckInterval: b.OffsetsRetentionCheckInterval,
	}
}
