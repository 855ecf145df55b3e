package lag

import (
	"cmp"
	"fmt"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// traffic is that of a topic.
type traffic struct {
	partitions int
	inflow     float64
}

// String names the partition as Kafka does.
func (p *Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

func (p *Partition) lag() int64 {
	unread := max(0, p.HighWatermark-p.Unread)
	if p.Queue != nil {
		return min(unread, p.Queue.Lag)
	}
	return min(unread, *cmp.Or(p.StoredLag, &unread))
}

// position is where a member would begin.
func (p *Partition) position() int64 { return max(p.Committed, p.LogStartOffset) }

// lost counts the offsets that were deleted unread. A single one is mostly a transaction's marker.
func (p *Partition) lost() int64 {
	if n := p.LogStartOffset - p.Committed; p.Committed >= 0 && n > 1 {
		return n
	}
	return 0
}

// waited is for how long the first unread record has been there. Producers may give it any
// timestamp, so what the broker has seen of the high watermark goes first.
func (p *Partition) waited() time.Duration {
	if p.lag() == 0 {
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

// blocks reports whether a reader has all that an open transaction lets it have.
func (p *Partition) blocks(r observed.Reader) bool {
	return r.ReadCommitted && p.LastStableOffset < p.HighWatermark && r.Last.Offset >= p.LastStableOffset
}

func (p *Partition) expiresByTime() bool {
	return p.Retention.Time > 0 && float64(p.UnreadAge) > nearlyAll*float64(p.Retention.Time)
}

func (p *Partition) expiresBySize() bool {
	return p.Retention.Bytes > 0 && p.unreadBytes() > nearlyAll*float64(p.Retention.Bytes)
}

// unreadBytes takes all records to be of one size.
func (p *Partition) unreadBytes() float64 {
	return float64(p.Retention.SizeBytes) * float64(p.lag()) / float64(max(1, p.HighWatermark-p.LogStartOffset))
}

// inflow is in records a second, over the last minutes.
func (p *Partition) inflow() float64 {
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

// outflow is what the present members commit, in records a second; 0 if that is not known.
func (q *inquiry) outflow(p *Partition) float64 {
	marks := where(q.Commits[p.Topic][p.Index], func(m observed.Mark) bool { return m.Ago <= q.settled })
	if len(marks) == 0 || q.stalled(p) {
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

// share is the partition's part, from 0 to 1, of what comes into its topic.
func (q *inquiry) share(p *Partition) float64 {
	if all := q.topics[p.Topic].inflow; all > 0 {
		return p.inflow() / all
	}
	return 0
}

// sinceCommit is for how long the committed offset has stood still.
func (q *inquiry) sinceCommit(p *Partition) time.Duration {
	if marks := q.Commits[p.Topic][p.Index]; len(marks) > 0 {
		return marks[len(marks)-1].Ago
	}
	return forever
}

func (q *inquiry) flows(ps []*Partition) (in, out float64) {
	for _, p := range ps {
		in, out = in+p.inflow(), out+q.outflow(p)
	}
	return in, out
}

func total(ps []*Partition) (lag int64) {
	for _, p := range ps {
		lag += p.lag()
	}
	return lag
}

func longestWait(ps []*Partition) (longest time.Duration) {
	for _, p := range ps {
		longest = max(longest, p.waited())
	}
	return longest
}
