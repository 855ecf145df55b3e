// Package store keeps the definitions of a SQL service in a compacted topic with one partition. It is the shell around
// package definitions. Every node reads and writes the topic, and there is no leader.
//
// Differs from ksqlDB: Moldau stores the current definition of each name, so a restart reads only what still exists.
// ksqlDB stores every statement in its command topic, and runs all of them again at each start.
package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/engine/scan"
)

const (
	// pollInterval is the longest time between two reads of the topic while the cluster is available.
	pollInterval = 5 * time.Second
	// compactionLag keeps compaction away from new records. A reader that is further behind starts over, because it
	// could miss a tombstone.
	compactionLag = time.Hour
	// deletionDelay is how long a known topic must be missing to count as deleted. A broker's metadata can be outdated.
	deletionDelay = 30 * time.Second
	// attemptTimeout limits one read or one transaction.
	attemptTimeout = 30 * time.Second
)

// Config configures a Store. All fields are required.
type Config struct {
	// Topic is also the transactional ID.
	Topic string
	// Client is used for reading. NewClient creates the clients that block or that have transactions.
	Client    *kgo.Client
	NewClient func(...kgo.Opt) (*kgo.Client, error)
	// CreateTopic creates the topic with one partition, unless it exists.
	CreateTopic func(ctx context.Context, configs map[string]string) error
	Logger      *slog.Logger
}

// Store is one node's copy of the definitions. It is safe for concurrent use.
type Store struct {
	config Config
	// reading and writing each admit one goroutine. A writer may acquire reading.
	reading, writing *semaphore.Weighted
	// reads counts the reads that have begun.
	reads  atomic.Int64
	latest atomic.Pointer[snapshot]
}

// snapshot is the result of a successful read.
type snapshot struct {
	state *definitions.State
	// outdated is closed when there is a newer state.
	outdated chan struct{}
	// topicID is zero if the topic does not exist.
	topicID  [16]byte
	origin   client.Origin
	follower fetch.Follower
	// leaderEpoch belongs to the leader from which the state was read.
	leaderEpoch int32
	read        int64
	readAt      time.Time
}

// New returns a Store without definitions. It does not use the network.
func New(config Config) *Store {
	s := &Store{config: config, reading: semaphore.NewWeighted(1), writing: semaphore.NewWeighted(1)}
	s.latest.Store(&snapshot{state: definitions.NewState(), outdated: make(chan struct{})})
	return s
}

// Run follows the changes of the other nodes until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	waiter, err := s.config.NewClient()
	if err != nil {
		return err
	}
	defer waiter.Close()
	for ctx.Err() == nil {
		// Only the end of ctx ends the retries.
		_ = backoff.Policy{Min: 100 * time.Millisecond, Max: pollInterval}.Retry(ctx, func() error {
			err := s.poll(ctx, waiter)
			if err != nil && ctx.Err() == nil {
				s.config.Logger.Warn("The SQL engine cannot read its definitions, and tries again", "error", err)
			}
			return err
		}, backoff.Always)
	}
	return nil
}

func (s *Store) poll(ctx context.Context, waiter *kgo.Client) error {
	topic, openErr := scan.Open(ctx, waiter, s.config.Topic)
	switch _, err := s.Sync(ctx); {
	case err != nil:
		return err
	case errors.Is(openErr, fetch.ErrNoTopic):
		return pause.For(ctx, time.Second)
	case openErr != nil:
		return openErr
	}
	return topic.Await(ctx, 0, topic.Partitions[0].End, pollInterval)
}

// Current returns the latest state that this node has read, and a channel that is closed when there is a newer one.
func (s *Store) Current() (*definitions.State, <-chan struct{}) {
	latest := s.latest.Load()
	return latest.state, latest.outdated
}

// IsFollowing reports whether the node has read the topic recently. Current is then usually a round trip behind.
func (s *Store) IsFollowing() bool { return time.Since(s.latest.Load().readAt) < 2*pollInterval }

// Await blocks until the state satisfies a condition, or until ctx ends.
func (s *Store) Await(ctx context.Context, condition func(*definitions.State) bool) error {
	for {
		state, outdated := s.Current()
		if condition(state) {
			return nil
		}
		select {
		case <-outdated:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Sync returns a state with every change that has returned before the call, on any node.
func (s *Store) Sync(ctx context.Context) (*definitions.State, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	begun := s.reads.Load()
	if err := s.reading.Acquire(ctx, 1); err != nil {
		return nil, fmt.Errorf("read topic %s: %w", s.config.Topic, err)
	}
	defer s.reading.Release(1)
	previous := s.latest.Load()
	if previous.read > begun {
		return previous.state, nil // Concurrent callers share one read.
	}
	next := *previous
	next.read = s.reads.Add(1)
	if err := s.read(ctx, &next); err != nil {
		return nil, err
	}
	if next.state != previous.state {
		next.outdated = make(chan struct{})
		defer close(previous.outdated)
	}
	next.readAt = time.Now()
	s.latest.Store(&next)
	return next.state, nil
}

// read advances a snapshot to the last stable offset. Transactions do not overlap, so it never sees a part of one.
func (s *Store) read(ctx context.Context, into *snapshot) error {
	topic, err := fetch.Lookup(ctx, s.config.Client, s.config.Topic, scan.Options())
	switch isMissing := errors.Is(err, fetch.ErrNoTopic); {
	case isMissing && into.topicID == [16]byte{}:
		return nil
	case isMissing && time.Since(into.readAt) > deletionDelay:
		into.origin = client.Origin{}
		into.reset([16]byte{})
		return nil
	case err != nil:
		return err
	}
	if err := s.resetIfOutdated(ctx, topic, into); err != nil {
		return err
	}
	err = s.catchUp(ctx, topic, into)
	// The engine deletes the queries that disappear from the state. A leader that has been replaced without knowing it
	// also lacks records, so only a later leader can make the state go back.
	_, isTruncated := errors.AsType[*fetch.TruncatedError](err)
	if fetch.IsLoss(err) && into.origin.Mirror != "" { // A failback discards records, and no query is running.
		into.reset(topic.ID)
		err = s.catchUp(ctx, topic, into)
	} else if isTruncated && topic.Leaders[0].Epoch > into.leaderEpoch {
		s.config.Logger.Error("The topic of the SQL definitions has lost records, and is read again from its start",
			"error", err, "hint", "the cause is a restore or an unclean election; repeat the latest statements")
		into.reset(topic.ID)
		err = s.catchUp(ctx, topic, into)
	} else if fetch.IsLoss(err) {
		return fmt.Errorf("%w; to accept the loss, restart the node", err)
	}
	into.leaderEpoch = topic.Leaders[0].Epoch
	return err
}

// resetIfOutdated resets a snapshot that is too old, that belongs to an earlier topic, or whose origin has changed.
func (s *Store) resetIfOutdated(ctx context.Context, topic *fetch.Topic, into *snapshot) error {
	// Round(0) selects the wall clock, which also counts the time for which the machine was suspended.
	isOutdated := topic.ID != into.topicID || time.Since(into.readAt.Round(0)) > compactionLag
	if !isOutdated && topic.Leaders[0].Epoch <= into.origin.LeaderEpoch() {
		return nil // The origin changes only with the leader epoch.
	}
	origin, err := client.LookupOrigin(ctx, s.config.Client, s.config.Topic)
	switch {
	case err != nil:
		return err
	case isOutdated || origin.Replaces(into.origin):
		into.origin = origin
		into.reset(topic.ID)
	case origin.LeaderEpoch() > into.origin.LeaderEpoch():
		into.origin = origin
	}
	return nil
}

// catchUp applies the records after the snapshot's position to a copy of its state.
func (s *Store) catchUp(ctx context.Context, topic *fetch.Topic, into *snapshot) error {
	published := into.state
	return into.follower.CatchUp(ctx, topic, func(chunk fetch.Chunk) error {
		if chunk.Partition != 0 {
			return nil
		}
		if into.state == published {
			into.state = published.Clone()
		}
		into.state.Offset = chunk.Next.Offset
		for _, r := range chunk.Records {
			if err := into.state.Apply(r.Offset, string(r.Key), r.Value); err != nil {
				s.config.Logger.Warn("Skipped a malformed record",
					"topic", r.Topic, "key", string(r.Key), "offset", r.Offset, "error", err)
			} else if into.origin.IsCopied(r) {
				into.state.PauseCopy(string(r.Key))
			}
		}
		return nil
	})
}

// reset makes the next read start at the beginning of a topic.
func (s *snapshot) reset(topicID [16]byte) {
	s.state = definitions.NewState()
	s.state.Mirror = s.origin.Mirror
	s.topicID = topicID
	s.follower = fetch.Follower{}
}
