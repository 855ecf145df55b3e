package share

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Observe returns the status of the group's share partitions that are in use on this broker. It adds those among
// wanted that this broker leads and that are idle, if they have retries, expired records or dead letters.
func (s *Service) Observe(
	ctx context.Context, group string, wanted iter.Seq[kafka.TopicPartition],
) map[kafka.TopicPartition]*observed.Queue {
	queues := map[kafka.TopicPartition]*observed.Queue{}
	for _, p := range s.Snapshot() {
		isInUse := p.HasSessions || p.Acquired != 0
		if p.Group != group || !isInUse {
			continue
		}
		age := time.Since(p.LoadedAt)
		queues[p.TopicPartition] = &observed.Queue{
			StartOffset: int64(p.StartOffset), EndOffset: int64(p.EndOffset), MaxInFlight: int64(p.MaxInFlight),
			Lag: p.Lag, Acquired: int64(p.Acquired), AcquiredBy: p.Holder, Deliveries: int(p.Deliveries),
			Age: age, Accepted: p.Accepted, Released: p.Released, Rejected: p.Rejected, Expired: p.Expired,
			FetchedAgo: min(age, time.Since(p.LastFetch)), AcknowledgedAgo: min(age, time.Since(p.LastAck)),
			Retrying: int64(p.Retrying), ExpiredRecords: p.Totals.Expired, DeadLetters: p.Totals.DeadLetters,
			HasBackoff: p.HasBackoff, AtRetryLimit: p.AtRetryLimit,
		}
	}
	if s.opts.Replicas.Image().Topic(kafka.ShareGroupStateTopic) != nil {
		s.observeIdle(ctx, group, wanted, queues)
	}
	return queues
}

// Isolation returns the isolation level with which a share group reads.
func (s *Service) Isolation(group string) replica.Isolation {
	if s.opts.GroupConfig(group).ShareIsolationLevel == "read_committed" {
		return replica.ReadCommitted
	}
	return replica.ReadUncommitted
}

// observeTimeout limits the time for which Observe waits for the share coordinators.
const observeTimeout = time.Second

// observeIdle adds the stored state of the wanted partitions that are missing from queues.
func (s *Service) observeIdle(
	ctx context.Context, group string, wanted iter.Seq[kafka.TopicPartition],
	queues map[kafka.TopicPartition]*observed.Queue,
) {
	var requests []sharestate.Request
	led := map[sharestate.Key]*replica.Replica{}
	for tp := range wanted {
		r, err := s.opts.Replicas.Replica(tp)
		if err != nil || queues[tp] != nil {
			continue
		}
		key := Partition{r.TopicID(), tp.Partition}.stateKey(group)
		if _, _, leads := r.Leadership(); leads && led[key] == nil {
			led[key] = r
			requests = append(requests, sharestate.Request{API: kmsg.ReadShareGroupStateSummary, Key: key})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	settings := s.opts.GroupConfig(group)
	for i, stored := range s.persister.execute(ctx, requests...) {
		if stored.err != nil || !stored.HasExtension() {
			continue
		}
		r := led[requests[i].Key]
		queues[r.TopicPartition()] = &observed.Queue{
			StartOffset: int64(stored.StartOffset), EndOffset: int64(stored.End()), Idle: true,
			MaxInFlight: int64(settings.SharePartitionMaxRecordLocks), HasBackoff: settings.Queue.Backoff > 0,
			Lag:      max(0, int64(r.Log().HighWatermark()-stored.StartOffset)-int64(stored.DeliveryCompleteCount)),
			Retrying: stored.Retrying(time.Now()), ExpiredRecords: stored.Totals.Expired,
			DeadLetters: stored.Totals.DeadLetters,
		}
	}
}

// Positions returns the positions of all share partitions that this broker coordinates, sorted by group and partition.
// It omits shards that are not loaded or that do not respond before ctx is done.
func (s *Service) Positions(ctx context.Context) (all []sharestate.Position) {
	runtime := s.coordinator.runtime
	tps := runtime.Partitions()
	found := make([][]sharestate.Position, len(tps))
	for i, err := range coordinator.WaitAll(ctx, len(tps), func(i int, done func(error)) {
		runtime.Read(tps[i], func(shard *sharestate.Shard) { found[i] = shard.Positions(time.Now()) }, done)
	}) {
		if err == nil {
			all = append(all, found[i]...)
		}
	}
	sorts.SortFunc(all, func(a, b sharestate.Position) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), a.TopicPartition.Compare(b.TopicPartition))
	})
	return all
}
