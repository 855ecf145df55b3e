package coordinator

import (
	"errors"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// ErrUnknownRecord is what Codec.Decode returns for a record whose type this
// version does not know: left over from a newer broker, it is skipped.
var ErrUnknownRecord = errors.New("record of an unknown type")

// Codec translates the records of a shard to the key and value in the log.
type Codec[R any] interface {
	// Encode gives key and value; a nil value is a tombstone.
	Encode(r R) (key, value []byte)
	// Decode reads what Encode, or Apache Kafka, wrote. It must not keep key and
	// value. ErrUnknownRecord makes the loader skip the record, any other error
	// fails the load.
	Decode(key, value []byte) (R, error)
}

// Producer names the transaction a record belongs to. Use NoProducer outside
// transactions.
type Producer struct {
	ID    kafka.ProducerID
	Epoch kafka.ProducerEpoch
}

// NoProducer is that of records outside of transactions.
var NoProducer = Producer{ID: kafka.NoProducerID, Epoch: kafka.NoProducerEpoch}

// Env is what the runtime lends to one shard.
type Env struct {
	// Journal goes with every change that Replay makes: see Set and Delete.
	Journal *Journal
	Timers  *Timers
	// LeaderEpoch gives that of the partition, from Loaded on: the coordinator epoch.
	LeaderEpoch func() kafka.LeaderEpoch
}

// Shard is the state machine of one partition. The runtime calls it from one
// goroutine at a time: while it loads from the loader, then from its loop.
//
// What the log says is kept in maps that only Replay and ReplayEndTransaction
// change, through Set and Delete. Beside it a shard may have soft state, which a
// failover loses: who waits, who was heard of when.
type Shard[R any] interface {
	// Replay applies a record of the log, or one that is about to be appended at
	// that offset.
	Replay(offset kafka.Offset, producer Producer, r R)
	// ReplayEndTransaction applies a transaction marker.
	ReplayEndTransaction(producer Producer, committed bool)
	// Loaded is called once, when the whole log was replayed.
	Loaded(now time.Time)
	// Follow takes over new metadata, with the topics that have changed. It is
	// called first after Loaded, without changes. If what it decides cannot be
	// written nobody tries again.
	Follow(now time.Time, topics []metadata.TopicChange, image *metadata.Image) Result[R]
	// Expire handles a timer that was due, and may have lost its point meanwhile.
	// If what it decides cannot be written it is called again.
	Expire(now time.Time, key TimerKey) Result[R]
	// Unloaded is called when the shard is given up: whatever requests are parked
	// in it must be answered with err.
	Unloaded(now time.Time, err error)
}

// Result is the outcome of a write: what it decided.
type Result[R any] struct {
	// Records are to be appended. Without records the write is a read of the latest
	// state, and waits until that is committed, unless it has seen Soft state only.
	Records []R
	Soft    bool
	// Atomic keeps all records in one batch.
	Atomic bool
	// Reserve refuses records that would not fit into a batch if they were longer by that many bytes.
	Reserve int
	// Producer makes the batch part of that transaction if it is set and not
	// NoProducer; such a batch is atomic and appended at once.
	Producer *Producer
	// Proof is what the verification of that transaction has given.
	Proof producerstate.Proof
	// Done, if not nil, runs on the shard's loop before the caller is released:
	// when the records are committed, or with the reason why they are not (a
	// timeout included, after which they may still become so). It is for soft state.
	Done func(now time.Time, err error)
}
