package streams

import (
	"fmt"
	"reflect"
	"time"

	"moldau.dev/moldau/internal/streams/task"
)

// Codecs sets the codecs of the topic or the store of one operator. Later operators use them too, as long as the type
// stays the same. If a field is nil, the operator chooses that codec as the package documentation describes.
//
// In Apache Kafka: Produced.with and Materialized.with.
type Codecs[K, V any] struct {
	Key   Codec[K]
	Value Codec[V]
}

// StreamOptions configures [From].
//
// In Apache Kafka: Consumed.
type StreamOptions[K, V any] struct {
	// KeyCodec and ValueCodec are like the fields of [Codecs].
	KeyCodec   Codec[K]
	ValueCodec Codec[V]
	// EventTime, if not nil, takes the time of each record from its content instead of its timestamp, like Java's
	// TimestampExtractor. A record with a null value keeps its timestamp. A record fails if its time is before 1970, or
	// further in the future than [Config.MaxTimeAhead] allows.
	EventTime func(key K, value V) time.Time
	// TrustPartitioning accepts keys in any partition. See [ErrMispartitioned]. Set it only if the producers of all
	// inputs of a join use the same hash. Interactive queries cannot find such keys.
	TrustPartitioning bool
}

// TableOptions configures [TableFrom]. The fields other than StoreName are like those of [StreamOptions].
type TableOptions[K, V any] struct {
	KeyCodec          Codec[K]
	ValueCodec        Codec[V]
	EventTime         func(key K, value V) time.Time
	TrustPartitioning bool
	// StoreName is the name of the table's store. The default is the name of the topic. To continue a Java application,
	// use the name that it passes to Materialized.as.
	StoreName string
}

// GlobalTableOptions configures [GlobalTableFrom]. Its fields are like those of [TableOptions].
type GlobalTableOptions[K, V any] struct {
	KeyCodec   Codec[K]
	ValueCodec Codec[V]
	StoreName  string
}

// RepartitionOptions configures the topic that [Repartition], [GroupBy] or [GroupTable] creates. K is the new key.
//
// In Apache Kafka: Repartitioned and Grouped.
type RepartitionOptions[K, V any] struct {
	// KeyCodec and ValueCodec are like the fields of [Codecs].
	KeyCodec   Codec[K]
	ValueCodec Codec[V]
	// Partitions is the partition count of the topic. If it is 0, the topic has as many partitions as the topics that
	// it is joined with, or else as its largest input.
	Partitions int32
}

// single returns the optional last argument of an operator, or the zero value if it was left out. Here and below, the
// operator is named as in error messages.
func single[T any](t *Topology, operator string, options []T) T {
	if len(options) > 1 {
		t.builder().Errorf("%s has %d structs with options; set all fields in one struct", operator, len(options))
	}
	if len(options) == 0 {
		var zero T
		return zero
	}
	return options[0]
}

// configureRepartition returns the partition count and the codecs of a repartition topic.
func configureRepartition[K, V any](in flow, operator string, options []RepartitionOptions[K, V]) (int32, task.Codecs) {
	o := single(in.topology, operator, options)
	return o.Partitions, chooseCodecs(in, operator, Codecs[K, V]{o.KeyCodec, o.ValueCodec})
}

// chooseCodecs returns the codecs of an operator's topic or store.
func chooseCodecs[K, V any](in flow, operator string, codecs ...Codecs[K, V]) task.Codecs {
	given := single(in.topology, operator, codecs)
	return task.Codecs{
		Key:   chooseCodec(in.topology, operator, given.Key, in.codecs.Key),
		Value: chooseCodec(in.topology, operator, given.Value, in.codecs.Value),
	}
}

// chooseCodec returns the first codec for T among the given one, the inherited one, the topology's and the default. The
// result is not nil even after an error, so that building can continue.
func chooseCodec[T any](t *Topology, operator string, given Codec[T], inherited task.Codec) task.Codec {
	if given != nil {
		return adapt(given)
	}
	codec, err := findCodec[T](t, inherited)
	if err != nil {
		t.builder().Errorf("%s has %w", operator, err)
		return adapt(JSON[T]())
	}
	return codec
}

// findCodec is like chooseCodec without a given codec. If there is none, it returns nil and what the operator has.
func findCodec[T any](t *Topology, inherited task.Codec) (task.Codec, error) {
	wanted := reflect.TypeFor[T]()
	for _, candidate := range []task.Codec{inherited, t.codecs[wanted]} {
		switch codec, ok := candidate.(*adapter[T]); {
		case ok && codec.codec == nil:
			return nil, fmt.Errorf("a nil codec for %v; pass a codec to UseCodec, or leave it out", wanted)
		case ok:
			return codec, nil
		}
	}
	codec, err := defaultCodec[T]()
	if err != nil {
		return nil, fmt.Errorf("no codec for %v: %w; change the type, or pass a codec to the operator or to UseCodec",
			wanted, err)
	}
	return adapt(codec), nil
}
