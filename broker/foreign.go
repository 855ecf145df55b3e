package broker

import (
	"iter"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// foreignUses gives what the metadata shows Apache Kafka to have been used for, and this node does
// not do. Its records are kept, for the way back.
func foreignUses(image *metadata.Image) (uses []string) {
	for _, use := range []struct {
		there bool
		what  string
	}{
		{image.Topic(kafka.ShareGroupStateTopic) != nil, "share groups are not served"},
	} {
		if use.there {
			uses = append(uses, use.what)
		}
	}
	return uses
}

func some[T any](all iter.Seq[T]) bool {
	for range all {
		return true
	}
	return false
}
