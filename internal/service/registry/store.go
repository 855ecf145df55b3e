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

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// store follows the topic and appends to it. It has no goroutine: who needs it fresh reads for all.
type store struct {
	client *kgo.Client
	logger *slog.Logger
	// current is nil until the topic has been read to its end once.
	current atomic.Pointer[snapshot]
	// rounds counts the attempts to catch up that have begun; failing says that the last one failed.
	rounds  atomic.Uint64
	failing atomic.Bool

	// reading is held for a round, and guards read, which may be ahead of current.
	reading turn
	read    snapshot
}

// snapshot is the topic up to a position, and the round that found this to be its end.
type snapshot struct {
	*catalog.State
	position
	partition
	round uint64
}

const (
	// attemptTimeout is how long a broker may be silent before another one is asked who leads.
	attemptTimeout = 5 * time.Second
	fetchBytes     = 8 << 20
)

func newStore(client *kgo.Client, logger *slog.Logger) *store {
	return &store{client: client, logger: logger, reading: make(turn, 1)}
}

// turn lets as many in as it has room for, in the order in which they come.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t turn) leave() { <-t }

// retry tries until it works, the error is final, or ctx ends; then it gives the last error that says something.
func retry(ctx context.Context, try func(context.Context) error) (last error) {
	for pause := time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := try(attempt)
		cancel()
		_, refused := errors.AsType[*catalog.Error](err)
		if e, ok := errors.AsType[*kerr.Error](err); err == nil || refused || ok && !e.Retriable {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return last
		case <-time.After(pause):
		}
	}
}

// catchUp returns all that the leader had acknowledged when it was called.
func (s *store) catchUp(ctx context.Context) (at *snapshot, err error) {
	err = retry(ctx, func(ctx context.Context) (err error) {
		at, err = s.round(ctx)
		return err
	})
	return at, err
}

// catchUpSurely returns all that any leader had acknowledged.
func (s *store) catchUpSurely(ctx context.Context) (at *snapshot, err error) {
	err = retry(ctx, func(ctx context.Context) (err error) {
		if at, err = s.round(ctx); err == nil && at.exists {
			if err = at.confirm(ctx); err != nil {
				s.failing.Store(true)
			}
		}
		return err
	})
	return at, err
}

// round is one attempt to catch up. Those who wait meanwhile share the next.
func (s *store) round(ctx context.Context) (*snapshot, error) {
	asked := s.rounds.Load()
	if err := s.reading.take(ctx); err != nil {
		return nil, err
	}
	defer s.reading.leave()
	if at := s.current.Load(); at != nil && at.round > asked {
		return at, nil
	}
	round := s.rounds.Add(1)
	err := s.locate(ctx)
	if err == nil {
		err = s.readToEnd(ctx)
	}
	if errors.Is(err, errDiverged) {
		s.logger.Error("The topic of the schema registry has lost records, and is read anew", "topic", kafka.SchemasTopic, "readUpTo", s.read.end,
			"hint", "import the schemas that are missing before new ones get their ids")
		s.read.State = nil
	}
	if s.failing.Store(err != nil); err != nil {
		return nil, err
	}
	at := s.read
	at.round = round
	s.current.Store(&at)
	return &at, nil
}

// locate finds the leader: by asking it as long as all is well, else any broker.
func (s *store) locate(ctx context.Context) error {
	var asked kmsg.Requestor = s.client
	if s.read.exists && !s.failing.Load() {
		asked = s.read.broker()
	}
	p, err := describe(ctx, s.client, asked)
	if err == nil && !p.exists {
		err = p.confirm(ctx)
	}
	switch {
	case err != nil:
		return err
	case p.exists != s.read.exists || p.topicID != s.read.topicID:
		s.read.State = nil
	case p.exists && p.leaderEpoch < s.read.leaderEpoch:
		return kerr.FencedLeaderEpoch
	}
	s.read.partition = p
	return nil
}

func (s *store) readToEnd(ctx context.Context) error {
	r := &s.read
	if !r.exists {
		r.State = new(catalog.State)
		return nil
	}
	if r.State == nil {
		start, err := r.offset(ctx, earliest)
		if err != nil {
			return err
		}
		r.State, r.position = new(catalog.State), position{end: start, lastEpoch: kafka.NoLeaderEpoch}
	}
	end, err := r.offset(ctx, latest)
	if err != nil {
		return err
	}
	// If the end lies before what has been read, the fetch reports whether records are lost.
	for behind := r.end != end; behind; behind = r.end < end {
		records, to, err := r.fetch(ctx, r.position, fetchBytes)
		if err != nil {
			return err
		}
		state, skipped := r.Replay(records)
		if r.State, r.position = state, to; len(skipped) > 0 {
			s.logger.Warn("The schema registry passes over records that it cannot read", "topic", kafka.SchemasTopic, "records", len(skipped), "error", skipped[0])
		}
	}
	return nil
}

// append reports whether the records are now the next after base. If not, and without an error, they
// are not in the topic and never will be. After an error they may be, or may come.
func (s *store) append(ctx context.Context, base *snapshot, records []catalog.Record) (appended bool, err error) {
	err = retry(ctx, func(ctx context.Context) error {
		at, err := s.round(ctx)
		switch {
		case err != nil:
			return err
		case !at.exists:
			return at.create(ctx)
		case !base.exists || at.topicID != base.topicID || at.end < base.end:
			return nil
		case at.end == base.end:
			if err = at.checkPolicy(ctx); err == nil && at.foreign {
				err = at.checkAlone(ctx)
			}
			if err == nil {
				err = at.offer(ctx, base.end, records)
			}
			if err != nil {
				s.failing.Store(true)
				return err
			}
		}
		stored, _, err := at.fetch(ctx, base.position, 1)
		appended = slices.EqualFunc(stored, records, func(a, b catalog.Record) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) })
		return err
	})
	return appended, err
}

// known gives what has been read so far, without waiting.
func (s *store) known() *catalog.State {
	if at := s.current.Load(); at != nil {
		return at.State
	}
	return new(catalog.State)
}
