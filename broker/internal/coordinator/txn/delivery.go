package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
)

// shard wraps a txnstate.Shard and tracks the requests that are waiting for a transaction to end. It is accessed only
// from its event loop.
type shard struct {
	*txnstate.Shard
	leaderEpoch func() kafka.LeaderEpoch
	// stop cancels the shard's marker deliveries.
	stop context.CancelFunc
	// waiting maps a transactional ID to a channel that is closed when the markers of its transaction are written.
	waiting map[string]chan struct{}
}

func (s *Service) newShard(tp kafka.TopicPartition, env coordinator.Env) *shard {
	ctx, stop := context.WithCancel(context.Background())
	c := s.opts.Config()
	return &shard{
		leaderEpoch: env.LeaderEpoch,
		stop:        stop,
		waiting:     map[string]chan struct{}{},
		Shard: txnstate.NewShard(txnstate.Options{
			Env:                       env,
			IDExpiration:              c.TransactionalIDExpiration,
			IDExpirationCheckInterval: c.TransactionRemoveExpiredCleanupInterval,
			Logger: s.opts.Logger.With("coordinator", "TransactionCoordinator",
				"partition", tp.String()),
			SendMarkers: func(id string, t *txnstate.Transaction) {
				epoch := env.LeaderEpoch()
				s.spawn(func() { s.completeTransaction(ctx, tp, epoch, id, t) })
			},
		}),
	}
}

func (sh *shard) markersWrittenChan(id string) <-chan struct{} {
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

// Expire implements coordinator.Shard. It wakes waiting requests, because the timer may complete a transaction whose
// final write failed earlier.
func (sh *shard) Expire(now time.Time, key coordinator.TimerKey) txnstate.Result {
	sh.wake(key.ID)
	return sh.Shard.Expire(now, key)
}

// Unloaded implements coordinator.Shard.
func (sh *shard) Unloaded(time.Time, error) {
	sh.stop()
	for id := range sh.waiting {
		sh.wake(id)
	}
}

// markerBackoff sets the delays between attempts to deliver markers.
var markerBackoff = backoff.Policy{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}

// warnInterval is the time between warnings about markers that cannot be delivered.
const warnInterval = 30 * time.Second

// completeTransaction delivers the markers of a committed or aborted transaction and then completes it. It stops early
// if ctx is done.
func (s *Service) completeTransaction(
	ctx context.Context, tp kafka.TopicPartition, epoch kafka.LeaderEpoch, id string, t *txnstate.Transaction,
) {
	s.Stats.Ending.Add(1)
	defer s.Stats.Ending.Add(-1)
	m := Markers{Partitions: t.Partitions, Marker: coordinator.Marker{
		Producer:           t.Producer,
		Committed:          t.State == txnstate.PrepareCommit,
		CoordinatorEpoch:   int32(epoch),
		TransactionVersion: int16(t.Version),
	}}
	quietSince := time.Now()
	for retry := 0; ; retry++ {
		missing := s.deliverMarkers(ctx, m)
		if len(missing) == 0 {
			break
		}
		m.Partitions = missing.partitions()
		if time.Since(quietSince) >= warnInterval {
			quietSince = time.Now()
			s.opts.Logger.Warn("A transaction cannot complete because its markers could not be written",
				"transactional.id", id, "partitions", len(missing),
				"error", fmt.Errorf("%v: %w", m.Partitions[0], missing[m.Partitions[0]]),
				"hint", "make sure that the partition has a leader and min.insync.replicas in-sync replicas, and "+
					"that brokers have the CLUSTER_ACTION permission; the markers are retried until then")
		}
		leaderless := missing.count(kerr.LeaderNotAvailable)
		s.Stats.Leaderless.Add(leaderless)
		again := markerBackoff.Wait(ctx, retry) == nil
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
		// Wake the requests that are waiting for this transaction to end. They need not wait until its completion
		// record is committed, because any records that they write come after it in the log.
		sh.wake(id)
		return sh.MarkersWritten(now, id, t), nil
		// Ignore a failure to write the transaction's completion record, because this coordinator or the next one
		// retries the write.
	}, func(error) {})
}

// deliverMarkers makes one attempt to send markers to the partition leaders, and returns the partitions that still need
// a marker.
//
// Differs from Kafka: a partition that has seen a newer producer epoch needs no transaction marker, so the transaction
// completes. In Kafka the transactional ID stays stuck forever.
func (s *Service) deliverMarkers(ctx context.Context, m Markers) (missing Failures) {
	image := s.opts.Replicas.Image()
	byLeader := map[kafka.NodeID][]kafka.TopicPartition{}
	for _, tp := range m.Partitions {
		switch p := image.Partition(tp); {
		case p == nil: // The partition needs no marker, because its topic has been deleted.
		case p.Leader == kafka.NoNode:
			missing.add(tp, kerr.LeaderNotAvailable)
		default:
			byLeader[p.Leader] = append(byLeader[p.Leader], tp)
		}
	}
	collect := func(failures Failures) {
		for tp, err := range failures {
			if !errors.Is(err, kerr.InvalidProducerEpoch) {
				missing.add(tp, err)
			}
		}
	}
	var pending []pendingResult
	for leader, partitions := range byLeader {
		if leader != s.opts.NodeID {
			pending = append(pending, s.sendMarkers(leader, m.ID, partitions, Markers{m.Marker, partitions}))
		}
	}
	if local := byLeader[s.opts.NodeID]; local != nil {
		collect(s.WriteMarkers(ctx, []Markers{{m.Marker, local}})[0])
	}
	for _, r := range pending {
		collect(r.await(ctx))
	}
	return missing
}
