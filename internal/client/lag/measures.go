package lag

import (
	"fmt"
	"time"

	"moldau.dev/moldau/internal/kafka/backlog"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// traffic holds a topic's partition count and its produce rate in records per second.
type traffic struct {
	partitions  int
	produceRate float64
}

// String returns the partition's name in Kafka's topic-partition form.
func (p *Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

// Lag returns the lag in the sense of package backlog, without any transaction markers and aborted records that precede
// the first waiting record.
func (p *Partition) Lag() int64 {
	position := backlog.Position{
		Offset: p.Committed, Complete: p.Complete, LogStartOffset: p.Unread, HighWatermark: p.HighWatermark,
	}
	if q := p.Queue; q != nil {
		position.Offset, position.Complete = q.StartOffset, p.HighWatermark-q.StartOffset-q.Lag
	}
	return position.Lag()
}

// position returns the offset at which a consumer would resume: the committed offset or the log start offset, whichever
// is higher.
func (p *Partition) position() int64 { return max(p.Committed, p.LogStartOffset) }

// lostOffsets returns how far the group's committed offset is below the log start offset, that is, how many records
// were deleted unread. A gap of one is ignored, because it is usually a transaction marker.
func (p *Partition) lostOffsets() int64 {
	if n := p.LogStartOffset - p.Committed; p.Committed >= 0 && n > 1 {
		return n
	}
	return 0
}

// waitTime returns how long the first unread record has been in the log. The initial estimate is the age of the
// record's timestamp. Because producers can set any timestamp, the estimate is then corrected with the broker's samples
// of the high watermark.
func (p *Partition) waitTime() time.Duration {
	if p.Lag() == 0 {
		return 0
	}
	waited := p.UnreadAge
	for _, m := range p.Growth {
		if m.Offset <= p.Unread {
			waited = min(waited, m.Ago)
		} else {
			waited = max(waited, m.Ago)
		}
	}
	return waited
}

// blocks reports whether the consumer r uses read_committed and is held at the last stable offset by an open
// transaction.
func (p *Partition) blocks(r observed.Reader) bool {
	return r.ReadCommitted && p.LastStableOffset < p.HighWatermark && r.Last.Offset >= p.LastStableOffset
}

func (p *Partition) expiresByTime() bool {
	return p.Retention.Time > 0 && float64(p.UnreadAge) > retentionWarnRatio*float64(p.Retention.Time)
}

func (p *Partition) expiresBySize() bool {
	return p.Retention.Bytes > 0 && p.unreadBytes() > retentionWarnRatio*float64(p.Retention.Bytes)
}

// unreadBytes estimates the size of the unread records by assuming that all records have the same size.
func (p *Partition) unreadBytes() float64 {
	return float64(p.Retention.SizeBytes) * float64(p.Lag()) / float64(max(1, p.HighWatermark-p.LogStartOffset))
}

// produceRate returns the produce rate over the last few minutes, in records per second.
func (p *Partition) produceRate() float64 {
	if len(p.Growth) == 0 {
		return 0
	}
	from := p.Growth[0]
	for _, m := range p.Growth {
		if m.Ago >= time.Minute {
			from = m
		}
	}
	return rate(from, observed.Mark{Offset: p.HighWatermark})
}

// commitRate returns the commit rate of the current members in records per second, or 0 if it is unknown.
func (q *analysis) commitRate(p *Partition) float64 {
	marks := filter(q.Commits[p.Topic][p.Index], func(m observed.Mark) bool { return m.Ago <= q.assignmentAge })
	if len(marks) == 0 || q.isStalled(p) {
		return 0
	}
	return rate(marks[0], marks[len(marks)-1])
}

func rate(from, to observed.Mark) float64 {
	if from.Ago <= to.Ago {
		return 0
	}
	return float64(max(0, to.Offset-from.Offset)) / (from.Ago - to.Ago).Seconds()
}

// trafficShare returns the fraction of the topic's incoming records that go to p.
func (q *analysis) trafficShare(p *Partition) float64 {
	if all := q.topics[p.Topic].produceRate; all > 0 {
		return p.produceRate() / all
	}
	return 0
}

// sinceCommit returns the time since the committed offset last changed.
func (q *analysis) sinceCommit(p *Partition) time.Duration {
	if marks := q.Commits[p.Topic][p.Index]; len(marks) > 0 {
		return marks[len(marks)-1].Ago
	}
	return forever
}

func (q *analysis) totalRates(ps []*Partition) (in, out float64) {
	for _, p := range ps {
		in, out = in+p.produceRate(), out+q.commitRate(p)
	}
	return in, out
}

func totalLag(ps []*Partition) (lag int64) {
	for _, p := range ps {
		lag += p.Lag()
	}
	return lag
}

func longestWait(ps []*Partition) (longest time.Duration) {
	for _, p := range ps {
		longest = max(longest, p.waitTime())
	}
	return longest
}
