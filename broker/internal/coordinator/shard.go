package coordinator

import (
	"errors"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// ErrUnknownRecord is returned by Codec.Decode for a record type that this version does not support. The loader skips
// such records, which a newer broker may have written.
var ErrUnknownRecord = errors.New("record of an unknown type")

// Codec translates the records of a shard to the key and value in the log.
type Codec[R any] interface {
	// Encode returns the key and value of a record. A nil value is a tombstone.
	Encode(r R) (key, value []byte)
	// Decode parses a record that Encode or Apache Kafka wrote. It must not retain key or value. The loader skips a
	// record on ErrUnknownRecord, and any other error fails the load.
	Decode(key, value []byte) (R, error)
}

// Producer identifies the transactional producer of a record. Use NoProducer outside transactions.
type Producer struct {
	ID    kafka.ProducerID
	Epoch kafka.ProducerEpoch
}

// NoProducer is the Producer of non-transactional records.
var NoProducer = Producer{ID: kafka.NoProducerID, Epoch: kafka.NoProducerEpoch}

// Env holds the facilities that the runtime provides to one shard.
type Env struct {
	// Journal is the undo log that must record every change that Replay makes to the shard. See Set and Delete.
	Journal *Journal
	Timers  *Timers
	// LeaderEpoch returns the partition's leader epoch, which is the coordinator epoch. Do not call it before
	// Shard.Loaded.
	LeaderEpoch func() kafka.LeaderEpoch
}

// Shard is the state machine of one partition. The runtime calls it from one goroutine at a time, first from the loader
// and then from the event loop.
//
// Persistent state is kept in maps that only Replay and ReplayEndTransaction modify, using Set and Delete. A shard may
// also have soft state, such as pending requests and heartbeat times, which is lost in a failover.
type Shard[R any] interface {
	// Replay applies a record that is in the log, or is about to be appended, at the given offset.
	Replay(offset kafka.Offset, producer Producer, r R)
	// ReplayEndTransaction applies a transaction marker.
	ReplayEndTransaction(producer Producer, committed bool)
	// Loaded is called once, after the whole log has been replayed.
	Loaded(now time.Time)
	// Follow applies a metadata update, where topics lists the changed topics. The first call comes right after Loaded
	// and has no changes. The runtime does not retry if the returned records cannot be written.
	Follow(now time.Time, topics []metadata.TopicChange, image *metadata.Image) Result[R]
	// Expire handles an expired timer, which may be obsolete by now. It is called again if the returned records cannot
	// be written.
	Expire(now time.Time, key TimerKey) Result[R]
	// Unloaded is called when the shard is discarded. The shard must fail its pending requests with err.
	Unloaded(now time.Time, err error)
}

// Result holds the records that an operation wants to write, and the options for writing them.
type Result[R any] struct {
	// Records are appended to the log. An operation without records reads the latest state and waits until that state
	// is committed. If it read only state that is never written to the log, such as heartbeat times, it sets Soft and
	// completes immediately.
	Records []R
	Soft    bool
	// Atomic keeps all records in one batch.
	Atomic bool
	// Reserve is a number of bytes that must remain free in the batch. The write is rejected if the records plus
	// Reserve exceed the maximum batch size.
	Reserve int
	// Producer, unless nil or NoProducer, makes the batch part of that producer's transaction. Such a batch is atomic
	// and is appended immediately.
	Producer *Producer
	// Proof is the result of verifying the producer's transaction.
	Proof producerstate.VerificationResult
	// Done, if not nil, is a hook for updating state that is not written to the log. It runs on the shard's event loop
	// just before the operation completes, with nil if the records are committed and with the error otherwise. After a
	// timeout, the records may still be committed later.
	Done func(now time.Time, err error)
}
