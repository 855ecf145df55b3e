package share

import (
	"strconv"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/kafka/record"
)

// These constants bound the work of one acquisition, during which the share partition is locked. It ends with the batch
// that exceeds maxScanBytes after decompression, or after maxScanParts ranges of expired or unexpired records.
const (
	maxScanBytes = 4 << 20
	maxScanParts = 4096
)

// expiryScan finds the expired records among the batches of one acquisition.
//
// Differs from Kafka: a share group skips records that are older than its moldau.share.record.max.age.ms, or whose
// expires-at header has passed in a topic with moldau.queue.enable.
type expiryScan struct {
	// from is the first offset that can be acquired.
	from            kafka.Offset
	nowMs, maxAgeMs int64
	usesHeader      bool
	// nowDigits and nowUTC hold the current time in the two usual formats of the header.
	nowDigits, nowUTC []byte

	scannedBytes int
	parts        []sharepartition.LogBatch
}

var expiryScans = sync.Pool{New: func() any { return new(expiryScan) }}

// newExpiryScanLocked returns nil if no record can expire. Otherwise the caller must put the result in expiryScans.
func (p *partition) newExpiryScanLocked(now time.Time) *expiryScan {
	// A dead letter keeps the expires-at header of its record, which does not apply to the letter.
	usesHeader := p.isQueueTopic() && !p.replica.Log().Config().DeadLetterQueueGroupEnable
	maxAgeMs := p.core.Config.Queue.MaxAgeMs
	if maxAgeMs == 0 && !usesHeader {
		return nil
	}
	s := expiryScans.Get().(*expiryScan)
	from, _ := p.core.NextFetchOffset()
	*s = expiryScan{
		from: from, nowMs: now.UnixMilli(), maxAgeMs: maxAgeMs, usesHeader: usesHeader, parts: s.parts[:0],
		nowDigits: strconv.AppendInt(s.nowDigits[:0], now.UnixMilli(), 10),
		nowUTC:    now.UTC().AppendFormat(s.nowUTC[:0], time.RFC3339),
	}
	return s
}

func (p *partition) isQueueTopic() bool { return p.replica.Log().Config().Queue.Enabled }

// yieldParts yields the expired and unexpired parts of a batch. It reports whether to continue.
func (s *expiryScan) yieldParts(
	whole sharepartition.LogBatch, data []byte, yield func(sharepartition.LogBatch) bool,
) bool {
	first := len(s.parts)
	if !s.split(data) {
		s.parts = append(s.parts[:first], whole)
	}
	for _, part := range s.parts[first:] {
		if !yield(part) {
			return false
		}
	}
	return s.scannedBytes < maxScanBytes && len(s.parts) < maxScanParts
}

// split appends the parts of a batch. It returns false if the batch is to be delivered whole, because no
// record has expired or the batch is unreadable. The consumer then reports the damage, which skipping would hide.
func (s *expiryScan) split(data []byte) (hasExpired bool) {
	batch, _, err := record.Read(data)
	if err != nil {
		s.scannedBytes += len(data)
		return false
	}
	var last *sharepartition.LogBatch
	size, ok := batch.VisitHeader(queueheader.ExpiresAt, func(at kafka.Offset, timestamp int64, header []byte) bool {
		if at < s.from {
			return true
		}
		expired := s.maxAgeMs > 0 && timestamp >= 0 && timestamp <= s.nowMs-s.maxAgeMs
		if !expired && s.usesHeader {
			expired = s.hasPassed(header)
		}
		// An expired part must not include offsets that compaction has removed, because it is counted.
		followsGap := expired && last != nil && last.End != at
		if last == nil || last.Expired != expired || followsGap {
			s.parts = append(s.parts, sharepartition.LogBatch{First: at, Expired: expired})
			last = &s.parts[len(s.parts)-1]
			hasExpired = hasExpired || expired
		}
		last.End = at + 1
		return !hasExpired || len(s.parts) < maxScanParts
	})
	s.scannedBytes += size
	return ok && hasExpired && batch.HasValidChecksum()
}

// hasPassed reports whether an expires-at header is well formed and has passed. Times in the same format sort like
// their texts, so most future times need no parsing.
func (s *expiryScan) hasPassed(header []byte) bool {
	const hourEnd = len("2006-01-02T15")
	switch n := len(header); {
	case n == 0,
		n == len(s.nowDigits) && string(header) > string(s.nowDigits),
		n >= len(s.nowUTC) && header[n-1] == 'Z' && header[hourEnd] == ':' && string(header) > string(s.nowUTC):
		return false
	}
	ms, err := queueheader.ParseTime(header)
	return err == nil && ms <= s.nowMs
}
