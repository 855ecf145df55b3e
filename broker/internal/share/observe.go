package share

import (
	"cmp"
	"context"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Observe returns the status of the group's share partitions that are in use on this broker.
func (s *Service) Observe(group string) map[kafka.TopicPartition]*observed.Queue {
	queues := map[kafka.TopicPartition]*observed.Queue{}
	for _, p := range s.Snapshot() {
		if p.Group != group {
			continue
		}
		age := time.Since(p.LoadedAt)
		queues[p.TopicPartition] = &observed.Queue{
			StartOffset: int64(p.StartOffset), EndOffset: int64(p.EndOffset), MaxInFlight: int64(p.MaxInFlight),
			Lag: p.Lag, Acquired: int64(p.Acquired), AcquiredBy: p.Holder, Deliveries: int(p.Deliveries),
			Age: age, Accepted: p.Accepted, Released: p.Released, Rejected: p.Rejected, Expired: p.Expired,
			FetchedAgo: min(age, time.Since(p.LastFetch)), AcknowledgedAgo: min(age, time.Since(p.LastAck)),
		}
	}
	return queues
}

// Positions returns the positions of all share partitions that this broker coordinates, sorted by group and partition.
// It omits shards that are not loaded or that do not respond before ctx is done.
func (s *Service) Positions(ctx context.Context) (all []sharestate.Position) {
	runtime := s.coordinator.runtime
	tps := runtime.Partitions()
	found := make([][]sharestate.Position, len(tps))
	for i, err := range coordinator.WaitAll(ctx, len(tps), func(i int, done func(error)) {
		runtime.Read(tps[i], func(shard *sharestate.Shard) { found[i] = shard.Positions() }, done)
	}) {
		if err == nil {
			all = append(all, found[i]...)
		}
	}
	slices.SortFunc(all, func(a, b sharestate.Position) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), a.TopicPartition.Compare(b.TopicPartition))
	})
	return all
}
