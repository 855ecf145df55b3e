// Package order keeps a batch of an idempotent producer from overtaking an earlier one (ADR 29). It is a pure core.
//
// A producer sends several batches before it reads the first response, and a log accepts any sequence number from a
// producer that it does not know. If the first batch fails and the log accepts the second, the retry of the first is
// out of order. Java repeats it until it times out, and librdkafka reports a success for records that were never
// stored.
//
// A batch has a predecessor if an earlier batch of its producer may still be on its way to the log. The log then
// rejects it with a retriable error, unless its sequence number is the next one (see producerstate.Append). A batch is
// still on its way in three cases:
//
//   - It was rejected with a retriable error, and the producer has not sent it again.
//   - It was deferred, which means that it is appended after its request has been handled. It is then outstanding until
//     it has succeeded or has failed for good.
//   - It was sent to another broker, before the producer was rerouted to this one.
//
// A Connection knows the first two. For the third, IsAfterReroute can only go by the time.
package order

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

const (
	// RejectedTTL is the time after which a producer is assumed to have given up a rejected batch.
	RejectedTTL = 30 * time.Second
	// DeferredTTL is like RejectedTTL for a deferred batch.
	DeferredTTL = time.Minute
	// RerouteTTL is the time that a producer gets to retry the batches that it has sent to another broker.
	RerouteTTL = 10 * time.Second
	// MaxRejected is the number of rejected batches that a Connection remembers.
	MaxRejected = 1024
	// maxDeferred is the number of batches that an idempotent producer may have in flight for a partition.
	maxDeferred = 5
	// sweepInterval is the least time between two searches for expired batches in all partitions.
	sweepInterval = time.Second
)

// Batch identifies one attempt to write a batch of an idempotent producer.
type Batch struct {
	// Partition identifies the partition within the connection.
	Partition uint64
	Producer  kafka.ProducerID
	Epoch     kafka.ProducerEpoch
	// Sequence is the base sequence.
	Sequence   int32
	ReceivedAt time.Time
}

func (b *Batch) hasProducerOf(other *Batch) bool {
	return b.Producer == other.Producer && b.Epoch == other.Epoch
}

// Predecessor tells why an earlier batch of a producer may be missing from the log. Higher values take precedence.
type Predecessor int8

const (
	// None means that the connection knows of no such batch.
	None Predecessor = iota
	// Rejected means that an earlier batch has been rejected, or may have been.
	Rejected
	// Deferred means that an earlier batch has been deferred, and is not known to be in the log.
	Deferred
)

// Outcome is the result of a deferred batch, as its producer learns it.
type Outcome int8

const (
	// Stored means that the batch is in the log.
	Stored Outcome = iota
	// Retriable means that the producer will send the batch again.
	Retriable
	// Fatal means that the producer will give up the batch.
	Fatal
)

// outstanding is a batch that is on its way to the log. reason is Rejected or Deferred.
type outstanding struct {
	Batch
	reason Predecessor
}

func (o *outstanding) hasExpired(now time.Time) bool {
	if o.reason == Deferred {
		return now.Sub(o.ReceivedAt) > DeferredTTL
	}
	return now.Sub(o.ReceivedAt) >= RejectedTTL
}

// Connection tracks the outstanding batches of one client connection. The zero value is ready to use.
//
// For each batch, the caller calls Receive, and then Reject or Defer if that applies, before it receives the next
// batch. It calls Settle once for each deferred batch, at any later time.
type Connection struct {
	// partitions has no empty element. Each has at most one rejected batch per producer, which is the earliest, and at
	// most maxDeferred deferred ones, which all belong to one producer.
	partitions map[uint64][]outstanding
	// rejected counts the rejected batches in partitions. It is at most MaxRejected.
	rejected int
	// overflowedAt is the last time at which a rejected batch could not be remembered. For RejectedTTL after that, a
	// batch with a sequence number above 0 is assumed to follow such a batch, unless it is a known retry.
	overflowedAt time.Time
	sweptAt      time.Time
	// replacedDeferred is true if the batch of the last call of Receive has replaced a deferred one.
	replacedDeferred bool
}

// Receive returns the predecessor of a batch. A producer retries in order, so the batch replaces the outstanding ones
// of its producer that have the same or a higher sequence number.
func (c *Connection) Receive(b Batch) Predecessor {
	now := b.ReceivedAt
	c.sweep(now)
	predecessor := None
	isKnownRetry := false
	c.replacedDeferred = false
	c.remove(b.Partition, func(o *outstanding) bool {
		switch {
		case o.hasExpired(now):
			return true
		case !o.hasProducerOf(&b):
			return false
		case o.Sequence < b.Sequence:
			predecessor = max(predecessor, o.reason)
			return false
		}
		isKnownRetry = isKnownRetry || o.reason == Rejected
		c.replacedDeferred = c.replacedDeferred || o.reason == Deferred
		return true
	})
	if b.Sequence > 0 && !isKnownRetry && now.Sub(c.overflowedAt) < RejectedTTL {
		return max(predecessor, Rejected)
	}
	return predecessor
}

// Reject records that a batch has got an error after which its producer sends the records again. The retry of
// a deferred batch still counts as deferred.
func (c *Connection) Reject(b Batch) {
	isEarlier := func(o outstanding) bool { return o.reason == Rejected && o.hasProducerOf(&b) }
	switch {
	case c.replacedDeferred:
		c.Defer(b)
	case slices.ContainsFunc(c.partitions[b.Partition], isEarlier):
	case c.rejected == MaxRejected:
		c.overflowedAt = b.ReceivedAt
	default:
		c.rejected++
		c.add(outstanding{b, Rejected})
	}
}

// Defer records that a batch will be appended later. It forgets the deferred batches of other producers in the
// partition, which bounds the memory by the number of partitions.
func (c *Connection) Defer(b Batch) {
	own := 0
	c.remove(b.Partition, func(o *outstanding) bool {
		if o.reason == Deferred && o.hasProducerOf(&b) {
			own++
			return false
		}
		return o.reason == Deferred
	})
	if own < maxDeferred {
		c.add(outstanding{b, Deferred})
	}
}

// Settle records the outcome of a deferred batch. A stored batch proves that the earlier deferred ones are stored too.
func (c *Connection) Settle(b Batch, outcome Outcome) {
	c.remove(b.Partition, func(o *outstanding) bool {
		switch {
		case o.reason != Deferred || !o.hasProducerOf(&b):
			return false
		case o.Batch == b:
			return outcome != Retriable
		}
		return outcome == Stored && o.Sequence < b.Sequence
	})
}

func (c *Connection) add(o outstanding) {
	if c.partitions == nil {
		c.partitions = map[uint64][]outstanding{}
	}
	c.partitions[o.Partition] = append(c.partitions[o.Partition], o)
}

// remove calls isObsolete once for each outstanding batch of a partition, and removes those for which it returns true.
func (c *Connection) remove(partition uint64, isObsolete func(*outstanding) bool) {
	all := c.partitions[partition]
	kept := all[:0]
	for i := range all {
		if o := &all[i]; !isObsolete(o) {
			kept = append(kept, *o)
		} else if o.reason == Rejected {
			c.rejected--
		}
	}
	switch {
	case len(kept) == 0:
		delete(c.partitions, partition)
	case len(kept) < cap(kept)/4:
		c.partitions[partition] = slices.Clone(kept) // Free the memory of a burst of rejections.
	default:
		c.partitions[partition] = kept
	}
}

// sweep removes the expired batches of all partitions, unless it has just done so.
func (c *Connection) sweep(now time.Time) {
	if now.Sub(c.sweptAt) < sweepInterval {
		return
	}
	c.sweptAt = now
	for partition := range c.partitions {
		c.remove(partition, func(o *outstanding) bool { return o.hasExpired(now) })
	}
}

// IsAfterReroute reports whether a batch with the given base sequence may follow one that its producer has sent to
// another broker. elapsed is the time since the partition's producers were last told to use other brokers.
func IsAfterReroute(sequence int32, elapsed time.Duration) bool {
	return sequence > 0 && elapsed < RerouteTTL
}
