package registry

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// store reads the _schemas topic and appends to it. It has no goroutine of its own. A caller that needs current data
// reads the topic, and concurrent callers share the result.
type store struct {
	client *kgo.Client
	logger *slog.Logger
	// current is the registry state that requests see. It is nil until _schemas has been read to its end once.
	current atomic.Pointer[snapshot]
	// attempts counts the started attempts to read _schemas to its end. failing is true if the last attempt failed.
	attempts atomic.Uint64
	failing  atomic.Bool

	// reading is held while _schemas is read to its end. It is a semaphore and not a mutex, so that waiting for it can
	// be cancelled. It guards the field read, which holds the state replayed so far and may be newer than the field
	// current.
	reading *semaphore.Weighted
	read    snapshot
}

// snapshot is the registry state after replaying _schemas up to a position. attempt identifies the read of _schemas
// that last found no records after this position. Reads are numbered by store.attempts.
type snapshot struct {
	state *catalog.State
	position
	partition
	attempt uint64
}

// position says how much of _schemas has been read.
type position struct {
	follower fetch.Follower
	end      kafka.Offset
	// lastEpoch is the leader epoch of the last record.
	lastEpoch int32
	// external is true if the last record was written by another registry implementation, such as Confluent's.
	external bool
}

const (
	// attemptTimeout is how long the store waits for a broker before it looks up the leader through another broker.
	attemptTimeout = 5 * time.Second
	fetchBytes     = 8 << 20
)

func newStore(client *kgo.Client, logger *slog.Logger) *store {
	return &store{client: client, logger: logger, reading: semaphore.NewWeighted(1)}
}

// retry calls try until it succeeds, returns a non-retriable error, or ctx ends. When ctx ends, retry prefers the last
// error that was not caused by the end of ctx.
func retry(ctx context.Context, try func(context.Context) error) error {
	var last error
	err := backoff.Policy{Min: time.Millisecond, Max: 200 * time.Millisecond}.Retry(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		err := try(attempt)
		if last == nil || ctx.Err() == nil {
			last = err
		}
		return err
	}, backoff.If(isRetriable))
	if err != nil && isRetriable(err) {
		return last
	}
	return err
}

func isRetriable(err error) bool {
	_, isRejected := errors.AsType[*catalog.Error](err)
	code, hasCode := errors.AsType[*kerr.Error](err)
	return !isRejected && (!hasCode || code.Retriable)
}

// catchUp returns a snapshot with all records that the leader had acknowledged when catchUp was called.
func (s *store) catchUp(ctx context.Context) (at *snapshot, err error) {
	err = retry(ctx, func(ctx context.Context) (err error) {
		at, err = s.tryCatchUp(ctx)
		return err
	})
	return at, err
}

// catchUpConfirmed is like catchUp, but also confirms the leader with the in-sync replicas. The snapshot therefore
// includes all records that any leader had acknowledged.
func (s *store) catchUpConfirmed(ctx context.Context) (at *snapshot, err error) {
	err = retry(ctx, func(ctx context.Context) (err error) {
		if at, err = s.tryCatchUp(ctx); err == nil && at.exists {
			if err = at.confirmLeader(ctx); err != nil {
				s.failing.Store(true)
			}
		}
		return err
	})
	return at, err
}

// tryCatchUp makes one attempt to read _schemas to its end. Callers that arrive during an attempt share the next
// attempt.
func (s *store) tryCatchUp(ctx context.Context) (*snapshot, error) {
	startedBefore := s.attempts.Load()
	if err := s.reading.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.reading.Release(1)
	if at := s.current.Load(); at != nil && at.attempt > startedBefore {
		return at, nil
	}
	round := s.attempts.Add(1)
	err := s.refreshMetadata(ctx)
	if err == nil {
		err = s.readToEnd(ctx)
	}
	if fetch.IsLoss(err) {
		s.logger.Error("The topic of the schema registry has lost records and will be read again from the start",
			"topic", kafka.SchemasTopic, "readUpTo", s.read.end,
			"hint", "import the missing schemas before their ids are assigned to new schemas")
		s.read.state = nil
	}
	s.failing.Store(err != nil)
	if err != nil {
		return nil, err
	}
	at := s.read
	at.attempt = round
	s.current.Store(&at)
	return &at, nil
}

// refreshMetadata refreshes the metadata of _schemas-0. It queries the known leader, or any broker if the last attempt
// to catch up failed.
func (s *store) refreshMetadata(ctx context.Context) error {
	var broker kmsg.Requestor = s.client
	if s.read.exists && !s.failing.Load() {
		broker = s.read.broker()
	}
	p, err := describePartition(ctx, s.client, broker)
	if err == nil && !p.exists {
		err = p.confirmLeader(ctx)
	}
	switch {
	case err != nil:
		return err
	case p.exists != s.read.exists || p.topicID != s.read.topicID:
		s.read.state = nil
	case p.exists && p.leaderEpoch < s.read.leaderEpoch:
		return kerr.FencedLeaderEpoch
	}
	s.read.partition = p
	return nil
}

func (s *store) readToEnd(ctx context.Context) error {
	r := &s.read
	if !r.exists {
		r.state = new(catalog.State)
		return nil
	}
	if r.state == nil {
		r.state = new(catalog.State)
		r.position = position{}
	}
	return r.follower.CatchUp(ctx, r.reader(fetchBytes), func(chunk fetch.Chunk) error {
		records := make([]catalog.Record, len(chunk.Records))
		for i, stored := range chunk.Records {
			// The copies keep the response from staying in memory.
			records[i] = catalog.Record{
				Key: bytes.Clone(stored.Key), Value: bytes.Clone(stored.Value),
				TimestampMs: stored.Timestamp.UnixMilli(),
			}
			r.external, r.lastEpoch = stored.ProducerID < fenceProducerID, stored.LeaderEpoch
		}
		state, skipped := r.state.Replay(records)
		r.state = state
		r.end = kafka.Offset(chunk.Next.Offset)
		if len(skipped) > 0 {
			s.logger.Warn("The schema registry skipped records that it cannot parse",
				"topic", kafka.SchemasTopic, "records", len(skipped), "error", skipped[0])
		}
		return nil
	})
}

// append tries to write the records directly after base, and reports whether it succeeded. If it returns false and no
// error, the records are not in the topic and never will be. After an error, they may have been written or may still be
// written later.
func (s *store) append(ctx context.Context, base *snapshot, records []catalog.Record) (appended bool, err error) {
	err = retry(ctx, func(ctx context.Context) error {
		at, err := s.tryCatchUp(ctx)
		switch {
		case err != nil:
			return err
		case !at.exists:
			return at.create(ctx)
		case !base.exists || at.topicID != base.topicID || at.end < base.end:
			return nil
		case at.end == base.end && at.follower.Position(0) != base.follower.Position(0):
			return nil // The topic has lost records of base, and has grown to the same offset again.
		case at.end == base.end:
			if err = at.checkCleanupPolicy(ctx); err == nil && at.external {
				err = at.checkNoOtherRegistry(ctx)
			}
			if err == nil {
				err = at.produceAt(ctx, base.end, at.nextRecords(records))
			}
			if err != nil {
				s.failing.Store(true)
				return err
			}
		}
		// A fetch of one byte returns exactly one batch.
		stored, err := at.reader(1).Next(ctx, 0, base.follower.Position(0), fetch.NoEnd)
		if stored.SkipsDeleted {
			return errDeleted
		}
		appended = slices.EqualFunc(stored.Records, records, func(a *kgo.Record, b catalog.Record) bool {
			return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value)
		})
		return err
	})
	return appended, err
}

// nextRecords returns the wanted records, except for the first write in a cluster that was started from copied log
// directories. The original may have assigned more IDs, so that write skips them, and the caller of append tries again.
// Such a cluster has a gap in its leader epochs. The gap grows with the clock, so a later copy skips more IDs.
func (at *snapshot) nextRecords(wanted []catalog.Record) []catalog.Record {
	if gap := at.leaderEpoch - at.lastEpoch; gap >= kafka.RestoreEpochGap {
		if skip, ok := at.state.SkipIDs(gap); ok {
			return []catalog.Record{skip}
		}
	}
	return wanted
}

// knownState returns the registry state that has been read from _schemas so far, without blocking.
func (s *store) knownState() *catalog.State {
	if at := s.current.Load(); at != nil {
		return at.state
	}
	return new(catalog.State)
}
