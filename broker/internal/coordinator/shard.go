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

// Env holds the services that Runtime provides to one shard, such as the undo log and the timers.
type Env struct {
	// Journal is the undo log that is used to roll back uncommitted changes. Replay must record in it every change to
	// the shard's state. See Set and Delete.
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
	// Follow applies a cluster metadata update to the coordinator's state. topics lists the changed topics. The first
	// call comes right after Loaded and has no topics. If writing the returned records to the log fails, the update is
	// not retried.
	Follow(now time.Time, topics []metadata.TopicChange, image *metadata.Image) Result[R]
	// Expire handles an expired timer. The shard must check that the timer still applies to its current state. Expire
	// is called again if the returned records cannot be written to the log.
	Expire(now time.Time, key TimerKey) Result[R]
	// Unloaded is called when the shard is discarded. The shard must fail its pending requests with err.
	Unloaded(now time.Time, err error)
}

// Result holds the records that an operation wants to write, and the options for writing them.
type Result[R any] struct {
	// Records are appended to the log. An operation without records is a read. A read normally waits until the state
	// that it saw is committed. If Soft is true, the read completes immediately. Set Soft if the operation read only
	// state that is never written to the log, such as heartbeat times.
	Records []R
	Soft    bool
	// Atomic requires all Records to be written in a single record batch, so that either all or none are committed.
	Atomic bool
	// Reserve is the number of bytes that must remain free in the batch. The write is rejected if the size of Records
	// plus Reserve exceeds the maximum batch size.
	Reserve int
	// Producer, unless nil or NoProducer, makes the batch part of that producer's transaction. Such a batch is atomic
	// and is appended immediately.
	Producer *Producer
	// Proof is the result of verifying that this partition is part of Producer's ongoing transaction (KIP-890).
	Proof producerstate.VerificationResult
	// Done is an optional callback for updating in-memory state that is not written to the log. It runs on the shard's
	// event loop just before the operation completes. err is nil if the records were committed. If err is a timeout,
	// the records may still be committed later.
	Done func(now time.Time, err error)
}
