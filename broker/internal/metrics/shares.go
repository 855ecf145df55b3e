package metrics

import (
	"strconv"

	"moldau.dev/moldau/broker/internal/coordinator/share"
)

// writeShares writes the share group metrics of this broker, with series for at most limit share partitions.
func writeShares(e *exposition, s *share.Service, limit int) {
	sessions, partitions := s.Sessions()
	e.writeSingle(shareSessions, float64(sessions))
	e.writeSingle(shareSessionPartitions, float64(partitions))
	e.writeSingle(shareSessionEvictions, float64(s.Stats.Evictions.Load()))
	e.begin(recordAcknowledgements)
	for i, name := range []string{"Accept", "Release", "Reject", "Renew"} {
		e.sample(float64(s.Stats.Acknowledgements[i+1].Load()), name)
	}
	e.begin(sharePartitionLoadTime)
	e.histogram(new(s.Stats.LoadTime.Snapshot()))
	e.writeSingle(shareStateWrites, float64(s.Stats.StateWrites.Load()))
	e.writeSingle(deadLetters, float64(s.Stats.DeadLetters.Load()))
	e.writeSingle(deadLetterProduces, float64(s.Stats.DeadLetterProduces.Load()))
	e.writeSingle(failedDeadLetterProduces, float64(s.Stats.FailedDeadLetterProduces.Load()))
	e.writeSingle(deadLettersDropped, float64(s.Stats.DeadLettersDropped.Load()))
	skips := s.Stats.Skips()
	e.begin(shareSkipped)
	for _, skip := range skips {
		e.sample(float64(skip.Count), skip.Reason)
	}
	e.begin(shareLastSkip)
	for _, skip := range skips {
		e.sample(float64(skip.LastMs)/1000, skip.Reason)
	}
	all := s.Snapshot()
	each := func(metric id, of func(*share.PartitionInfo) int64) {
		e.begin(metric)
		for i := range min(len(all), limit) {
			p := &all[i]
			e.sample(float64(of(p)), p.Group, p.TopicPartition.Topic, strconv.Itoa(int(p.TopicPartition.Partition)))
		}
	}
	each(inFlightMessages, func(p *share.PartitionInfo) int64 { return int64(p.EndOffset - p.StartOffset) })
	each(inFlightBatches, func(p *share.PartitionInfo) int64 { return int64(p.Runs) })
	each(acquisitionLockTimeouts, func(p *share.PartitionInfo) int64 { return p.Expired })
	each(shareAcquired, func(p *share.PartitionInfo) int64 { return int64(p.Acquired) })
	each(shareAtRetryLimit, func(p *share.PartitionInfo) int64 {
		if p.AtRetryLimit {
			return 1
		}
		return 0
	})
}

// writeQueues writes the stored state of the share partitions among lags.
func writeQueues(e *exposition, lags []lag) {
	each := func(metric id, of func(l *lag) (int64, bool)) {
		e.begin(metric)
		for i := range lags {
			if l := &lags[i]; l.share != nil {
				if value, ok := of(l); ok {
					e.sample(float64(value), l.group, l.tp.Topic, itoa(int(l.tp.Partition)))
				}
			}
		}
	}
	each(shareDue, func(l *lag) (int64, bool) { return max(0, l.Lag()-l.share.Retrying), l.isKnown })
	each(shareRetrying, func(l *lag) (int64, bool) { return l.share.Retrying, true })
	each(shareExpired, func(l *lag) (int64, bool) { return l.share.Totals.Expired, true })
	each(shareDeadLetters, func(l *lag) (int64, bool) { return l.share.Totals.DeadLetters, true })
}
