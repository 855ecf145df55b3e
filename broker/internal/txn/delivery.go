package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// shard is a txnstate.Shard with what waits for it. It belongs to its event loop.
type shard struct {
	*txnstate.Shard
	leaderEpoch func() kafka.LeaderEpoch
	// stop ends the deliveries of its markers.
	stop context.CancelFunc
	// waiting are closed when the markers of the id's transaction are written.
	waiting map[string]chan struct{}
}

func (s *Service) newShard(tp kafka.TopicPartition, env coordinator.Env) *shard {
	ctx, stop := context.WithCancel(context.Background())
	c := s.opts.Config()
	return &shard{leaderEpoch: env.LeaderEpoch, stop: stop, waiting: map[string]chan struct{}{}, Shard: txnstate.NewShard(txnstate.Options{
		Env: env, IDExpiration: c.TransactionalIDExpiration, IDExpirationCheckInterval: c.TransactionRemoveExpiredCleanupInterval,
		Logger: s.opts.Logger.With("coordinator", "TransactionCoordinator", "partition", tp.String()),
		SendMarkers: func(id string, t *txnstate.Transaction) {
			epoch := env.LeaderEpoch()
			s.spawn(func() { s.finish(ctx, tp, epoch, id, t) })
		},
	})}
}

func (sh *shard) ended(id string) <-chan struct{} {
	if sh.waiting[id] == nil {
		sh.waiting[id] = make(chan struct{})
	}
	return sh.waiting[id]
}

func (sh *shard) wake(id string) {
	if c := sh.waiting[id]; c != nil {
		close(c)
		delete(sh.waiting, id)
	}
}

// Expire is coordinator.Shard's. It may complete a transaction that could not be completed before.
func (sh *shard) Expire(now time.Time, key coordinator.TimerKey) txnstate.Result {
	sh.wake(key.ID)
	return sh.Shard.Expire(now, key)
}

// Unloaded is coordinator.Shard's.
func (sh *shard) Unloaded(time.Time, error) {
	sh.stop()
	for id := range sh.waiting {
		sh.wake(id)
	}
}

// Markers that have failed are sent again after minMarkerBackoff, then after twice as long each
// time. Every complaintInterval the log says why.
const (
	minMarkerBackoff  = 5 * time.Millisecond
	maxMarkerBackoff  = 250 * time.Millisecond
	complaintInterval = 30 * time.Second
)

// finish delivers the markers of a decided transaction and completes it, unless ctx ends first.
func (s *Service) finish(ctx context.Context, tp kafka.TopicPartition, epoch kafka.LeaderEpoch, id string, t *txnstate.Transaction) {
	s.Stats.Ending.Add(1)
	defer s.Stats.Ending.Add(-1)
	m := Markers{Partitions: t.Partitions, Marker: coordinator.Marker{
		Producer: t.Producer, Committed: t.State == txnstate.PrepareCommit, CoordinatorEpoch: int32(epoch), TransactionVersion: int16(t.Version),
	}}
	quietSince := time.Now()
	for backoff := minMarkerBackoff; ; backoff = min(2*backoff, maxMarkerBackoff) {
		missing := s.deliver(ctx, m)
		if len(missing) == 0 {
			break
		}
		m.Partitions = missing.partitions()
		if time.Since(quietSince) >= complaintInterval {
			quietSince = time.Now()
			s.opts.Logger.Warn("A transaction cannot end: its markers are not written", "transactional.id", id, "partitions", len(missing),
				"error", fmt.Errorf("%v: %w", m.Partitions[0], missing[m.Partitions[0]]),
				"hint", "give the partition a leader and min.insync.replicas, and brokers the right CLUSTER_ACTION; they are sent until then")
		}
		leaderless := missing.count(kerr.LeaderNotAvailable)
		s.Stats.Leaderless.Add(leaderless)
		again := pause.For(ctx, backoff) == nil
		s.Stats.Leaderless.Add(-leaderless)
		if !again {
			return
		}
	}
	if m.Committed {
		s.Stats.Commits.Add(1)
	} else {
		s.Stats.Aborts.Add(1)
	}
	s.runtime.Submit(tp, func(sh *shard, now time.Time) (txnstate.Result, error) {
		sh.wake(id) // They are decided after this record, and need not wait until it is committed.
		return sh.MarkersWritten(now, id, t), nil
	}, func(error) {}) // The shard tries again, or the next one.
}

// deliver sends markers to the leaders of their partitions once, and gives those that are still due.
//
// Differs from Kafka: a partition that has seen a newer producer epoch counts as done. There the
// transactional id is stuck for ever.
func (s *Service) deliver(ctx context.Context, m Markers) (missing Failures) {
	image := s.opts.Replicas.Image()
	byLeader := map[kafka.NodeID][]kafka.TopicPartition{}
	for _, tp := range m.Partitions {
		switch p := image.Partition(tp); {
		case p == nil: // The topic has been deleted.
		case p.Leader == kafka.NoNode:
			missing.add(tp, kerr.LeaderNotAvailable)
		default:
			byLeader[p.Leader] = append(byLeader[p.Leader], tp)
		}
	}
	note := func(failures Failures) {
		for tp, err := range failures {
			if !errors.Is(err, kerr.InvalidProducerEpoch) {
				missing.add(tp, err)
			}
		}
	}
	var receipts []receipt
	for leader, partitions := range byLeader {
		if leader != s.opts.NodeID {
			receipts = append(receipts, s.markers.send(leader, m.ID, partitions, Markers{m.Marker, partitions}))
		}
	}
	if own := byLeader[s.opts.NodeID]; own != nil {
		note(s.WriteMarkers(ctx, []Markers{{m.Marker, own}})[0])
	}
	for _, r := range receipts {
		note(r.await(ctx))
	}
	return missing
}
