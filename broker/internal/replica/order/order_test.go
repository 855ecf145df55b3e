package order

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
)

var start = time.Unix(1_700_000_000, 0)

func batch(producer kafka.ProducerID, sequence int32, after time.Duration) Batch {
	return Batch{Producer: producer, Sequence: sequence, ReceivedAt: start.Add(after)}
}

func wantPredecessor(t *testing.T, c *Connection, b Batch, want Predecessor) {
	t.Helper()
	if got := c.Receive(b); got != want {
		t.Fatalf("%+v has the predecessor %d, want %d", b, got, want)
	}
}

// modelStream is a producer and its log. Like a real log, it accepts any first batch of a producer that has no
// predecessor, and afterwards only the next sequence number.
type modelStream struct {
	id Batch
	// next is the sequence number that the producer sends next, and stored holds those in the log.
	next   int32
	stored []int32
	// deferred holds the batches that wait for their append, and responses those that the producer has not read.
	deferred  []attempt
	responses []bool
}

type attempt struct {
	Batch
	hasPredecessor bool
}

func (s *modelStream) append(a attempt) bool {
	isFirst := len(s.stored) == 0
	switch {
	case slices.Contains(s.stored, a.Sequence):
		return true
	case isFirst && a.hasPredecessor, !isFirst && a.Sequence != s.stored[len(s.stored)-1]+1:
		return false
	}
	s.stored = append(s.stored, a.Sequence)
	return true
}

// Producers pipeline batches through random rejections, deferrals and failed uploads. No log may start with a later
// batch, and each producer must be able to finish once the faults end.
func TestNoBatchOvertakesAndEveryProducerFinishes(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		var c Connection
		now := start
		streams := []*modelStream{{id: Batch{Producer: 1}}, {id: Batch{Producer: 1, Partition: 1}}}
		send := func(s *modelStream, isRejected, isDeferred bool) {
			now = now.Add(time.Millisecond)
			b := s.id
			b.Sequence = s.next
			b.ReceivedAt = now
			s.next++
			a := attempt{b, c.Receive(b) != None}
			switch {
			case !isRejected && (isDeferred || len(s.deferred) > 0):
				c.Defer(b)
				s.deferred = append(s.deferred, a)
			case !isRejected && s.append(a):
				s.responses = append(s.responses, true)
			default:
				c.Reject(b)
				s.responses = append(s.responses, false)
			}
		}
		upload := func(s *modelStream, fails bool) {
			a := s.deferred[0]
			s.deferred = s.deferred[1:]
			outcome := Retriable
			if !fails && s.append(a) {
				outcome = Stored
			}
			c.Settle(a.Batch, outcome)
			s.responses = append(s.responses, outcome == Stored)
		}
		// The producer reads all responses, and then continues with the first batch that is not stored.
		drain := func(s *modelStream) {
			for len(s.deferred) > 0 {
				upload(s, false)
			}
			if slices.Contains(s.responses, false) {
				s.next = int32(len(s.stored))
			}
			s.responses = nil
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			s := rapid.SampledFrom(streams).Draw(t, "stream")
			switch step := rapid.IntRange(0, 3).Draw(t, "step"); {
			case step <= 1 && len(s.deferred)+len(s.responses) < maxDeferred:
				send(s, rapid.Bool().Draw(t, "is rejected"), rapid.Bool().Draw(t, "is deferred"))
			case step == 2 && len(s.deferred) > 0:
				upload(s, rapid.Bool().Draw(t, "upload fails"))
			default:
				drain(s)
			}
			if len(s.stored) > 0 && s.stored[0] != 0 {
				t.Fatalf("the log starts with the sequence number %d", s.stored[0])
			}
		}
		for _, s := range streams {
			drain(s)
			before := len(s.stored)
			send(s, false, true)
			drain(s)
			if len(s.stored) != before+1 {
				t.Fatalf("a batch was not stored without any fault; the log has %v", s.stored)
			}
		}
		if len(c.partitions) > 0 || c.rejected != 0 {
			t.Fatalf("%v is left, with %d rejected batches", c.partitions, c.rejected)
		}
	})
}

func TestOnlyTheSameProducerEpochAndPartitionIsHeldUp(t *testing.T) {
	var c Connection
	c.Reject(batch(1, 0, 0))
	for _, other := range []Batch{{Producer: 2}, {Producer: 1, Epoch: 1}, {Producer: 1, Partition: 1}} {
		other.Sequence = 1
		other.ReceivedAt = start
		wantPredecessor(t, &c, other, None)
	}
	wantPredecessor(t, &c, batch(1, 1, 0), Rejected)
	c.Defer(batch(1, 1, 0))
	wantPredecessor(t, &c, batch(1, 2, 0), Deferred)
}

func TestProducerIsAssumedToGiveUp(t *testing.T) {
	var c Connection
	c.Reject(batch(1, 0, 0))
	c.Defer(batch(2, 0, 0))
	wantPredecessor(t, &c, batch(1, 1, RejectedTTL-1), Rejected)
	c.Reject(batch(1, 1, RejectedTTL-1)) // This does not extend the time.
	wantPredecessor(t, &c, batch(1, 1, RejectedTTL), None)
	wantPredecessor(t, &c, batch(2, 1, DeferredTTL), Deferred)
	wantPredecessor(t, &c, Batch{Partition: 1, ReceivedAt: start.Add(2 * DeferredTTL)}, None)
	if len(c.partitions) > 0 {
		t.Errorf("an idle partition keeps %v", c.partitions)
	}
}

func TestOutcomeOfADeferredBatch(t *testing.T) {
	for outcome, want := range map[Outcome]Predecessor{Stored: None, Retriable: Deferred, Fatal: None} {
		var c Connection
		c.Defer(batch(1, 0, 0))
		c.Settle(batch(1, 0, 0), outcome)
		wantPredecessor(t, &c, batch(1, 1, 0), want)
	}
	// The first batch has timed out. Only the success of the second proves that it is in the log.
	for outcome, want := range map[Outcome]Predecessor{Stored: None, Fatal: Deferred} {
		var c Connection
		c.Defer(batch(1, 0, 0))
		c.Defer(batch(1, 1, 0))
		c.Settle(batch(1, 0, 0), Retriable)
		c.Settle(batch(1, 1, 0), outcome)
		wantPredecessor(t, &c, batch(1, 2, 0), want)
	}
}

func TestOutcomeOfAnEarlierAttemptDoesNotSettleItsRetry(t *testing.T) {
	var c Connection
	c.Defer(batch(1, 0, 0))
	wantPredecessor(t, &c, batch(1, 0, time.Second), None)
	c.Defer(batch(1, 0, time.Second))
	c.Settle(batch(1, 0, 0), Fatal)
	wantPredecessor(t, &c, batch(1, 1, time.Second), Deferred)
}

func TestRejectedRetryOfADeferredBatchStillCountsAsDeferred(t *testing.T) {
	var c Connection
	c.Defer(batch(1, 5, 0))
	c.Settle(batch(1, 5, 0), Retriable)
	wantPredecessor(t, &c, batch(1, 5, time.Second), None)
	c.Reject(batch(1, 5, time.Second))
	wantPredecessor(t, &c, batch(1, 6, time.Second), Deferred)
}

func TestMemoryIsBoundedAndOverflowIsSafe(t *testing.T) {
	var c Connection
	for producer := range kafka.ProducerID(2 * MaxRejected) {
		c.Reject(batch(producer, 3, 0))
		for sequence := range int32(2 * maxDeferred) {
			c.Defer(batch(-2-producer, sequence, 0))
		}
	}
	if got := len(c.partitions[0]); got != MaxRejected+maxDeferred {
		t.Fatalf("the connection remembers %d batches", got)
	}
	wantPredecessor(t, &c, batch(MaxRejected, 4, 0), Rejected)
	wantPredecessor(t, &c, batch(MaxRejected, 0, 0), None)
	wantPredecessor(t, &c, batch(0, 3, 0), None)
	wantPredecessor(t, &c, batch(MaxRejected, 4, RejectedTTL), None)
}

func TestRerouteHoldsUpOnlyLaterBatchesForAWhile(t *testing.T) {
	if !IsAfterReroute(1, RerouteTTL-1) || IsAfterReroute(0, 0) || IsAfterReroute(1, RerouteTTL) {
		t.Error("only a batch above the sequence number 0 must wait, and only for RerouteTTL")
	}
}

func TestRejectedAndDeferredBatchesDoNotAffectEachOther(t *testing.T) {
	var c Connection
	c.Defer(batch(1, 0, 0))
	c.Reject(batch(1, 1, 0))
	c.Settle(batch(1, 0, 0), Stored)
	wantPredecessor(t, &c, batch(1, 2, 0), Rejected)
	c.Defer(batch(1, 2, 0))
	c.Settle(batch(1, 2, 0), Stored)
	wantPredecessor(t, &c, batch(1, 3, 0), Rejected)
}

func TestDeferredBatchesOfOneProducerAreKeptPerPartition(t *testing.T) {
	var c Connection
	c.Defer(batch(1, 0, 0))
	c.Defer(batch(2, 0, 0))
	wantPredecessor(t, &c, batch(1, 1, 0), None)
	c.Settle(batch(1, 1, 0), Stored)
	// The success of an earlier attempt does not settle the retry either.
	c.Settle(batch(2, 0, -time.Second), Stored)
	wantPredecessor(t, &c, batch(2, 1, 0), Deferred)
}
