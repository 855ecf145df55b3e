package share

import (
	"cmp"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

// Stats holds the metrics of a Service.
type Stats struct {
	// Acknowledgements counts records by the type of their acknowledgement.
	Acknowledgements [len(sharepartition.AckCounts{})]atomic.Int64
	// Evictions counts the sessions that ended because their connection closed.
	Evictions atomic.Int64
	// LoadTime records how long share partitions took to load.
	LoadTime histogram.Durations
	// StateWrites counts the __share_group_state records that this coordinator has written in response to requests.
	StateWrites atomic.Int64
	// DeadLetters counts the records written to dead-letter queues, and DeadLettersDropped counts those that were
	// archived because the write failed. DeadLetterProduces and FailedDeadLetterProduces count attempted and failed
	// batch writes.
	DeadLetters, DeadLettersDropped, DeadLetterProduces, FailedDeadLetterProduces atomic.Int64

	skips [len(skipReasons)]struct{ count, lastMs atomic.Int64 }
}

// skipReason is an index into skipReasons.
type skipReason int

const (
	skipDeleted skipReason = iota
	skipDeliveryLimit
	skipDeadLetter
)

var skipReasons = [...]string{
	skipDeleted: "deleted", skipDeliveryLimit: "delivery_limit", skipDeadLetter: "dead_letter_failed",
}

// Skips returns an entry for each reason for which a share group can skip records.
func (s *Stats) Skips() (all []nodetag.Skip) {
	for i, reason := range skipReasons {
		skip := &s.skips[i]
		all = append(all, nodetag.Skip{Reason: reason, Count: skip.count.Load(), LastMs: skip.lastMs.Load()})
	}
	return all
}

func (s *Stats) countSkips(reason skipReason, n int64) {
	if n > 0 {
		s.skips[reason].lastMs.Store(time.Now().UnixMilli())
		s.skips[reason].count.Add(n)
	}
}

// reportSkips counts and logs skips that the share coordinator has stored.
func (p *partition) reportSkips(skips sharepartition.Skips) {
	if skips == (sharepartition.Skips{}) {
		return
	}
	p.Stats.countSkips(skipDeleted, skips.Deleted)
	p.Stats.countSkips(skipDeliveryLimit, skips.DeliveryLimit)
	p.skipLog.Do(func() {
		p.opts.Logger.Warn("A share group has skipped records", "group", p.key.Group,
			"partition", p.replica.TopicPartition().String(),
			"deleted", skips.Deleted, "deliveryLimit", skips.DeliveryLimit)
	})
}

// Activity holds the record counts and timestamps of a share partition since it was loaded.
type Activity struct {
	Accepted, Released, Rejected, Expired int64
	LoadedAt, LastFetch, LastAck          time.Time
}

// PartitionInfo describes a share partition that this broker leads, and that is in use.
type PartitionInfo struct {
	Group          string
	TopicPartition kafka.TopicPartition
	// Lag is the number of offsets below the high watermark that are neither acknowledged nor archived.
	Lag int64
	// MaxInFlight is the limit on in-flight records (share.partition.max.record.locks).
	MaxInFlight int
	// HasBackoff is set if the group has a back-off, and HasSessions if a member fetches from the partition.
	HasBackoff, HasSessions bool
	sharepartition.Summary
	Activity
}

// Snapshot returns the share partitions, sorted by group and partition.
func (s *Service) Snapshot() (all []PartitionInfo) {
	for _, p := range s.allPartitions() {
		users, _ := p.usage()
		p.mu.Lock()
		if p.core != nil {
			summary := p.core.Summary()
			lag := max(0, int64(p.replica.Log().HighWatermark()-summary.StartOffset)-int64(summary.Complete))
			all = append(all, PartitionInfo{
				p.key.Group, p.replica.TopicPartition(), lag, p.core.Config.MaxRecordLocks,
				p.core.Config.HasBackoff(), users > 0, summary, p.activity,
			})
		}
		p.mu.Unlock()
	}
	sorts.SortFunc(all, func(a, b PartitionInfo) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), a.TopicPartition.Compare(b.TopicPartition))
	})
	return all
}

// Sessions returns the number of share sessions, and of the partitions in them.
func (s *Service) Sessions() (sessions, partitions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sn := range s.sessions {
		partitions += len(sn.entries)
	}
	return len(s.sessions), partitions
}
