package delay

import (
	"hash/crc32"
	"math/rand/v2"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// The producer IDs of deliveries have four fields:
//
//	0x5d (8 bits) | source (24) | generation (22) | random (10)
//
// The source identifies the partition of the delay topic, and the generation counts its producer IDs. A target can
// therefore find the deliveries of leaders that the delay topic has lost entirely.
const (
	generationShift = 10
	sourceShift     = 32
)

// firstProducer returns generation 0, which delivers no records.
func firstProducer(topic kafka.UUID, partition int32) kafka.ProducerID {
	source := kafka.ProducerID(crc32.ChecksumIEEE(topic[:])+uint32(partition)) << sourceShift
	return extension.FirstDelayProducerID | source&(extension.NumDelayProducerIDs-1)
}

// successor returns a producer ID of the next generation.
func successor(id kafka.ProducerID) kafka.ProducerID {
	return (id>>generationShift+1)<<generationShift | rand.N[kafka.ProducerID](1<<generationShift)
}

// isLater reports whether a and b have the same source, and a belongs to a later generation.
func isLater(a, b kafka.ProducerID) bool {
	return a>>sourceShift == b>>sourceShift && a>>generationShift > b>>generationShift
}
