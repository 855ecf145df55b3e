package scrub

import (
	"context"
	"errors"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

const (
	// startDelay is how long a broker runs before it begins or resumes a periodic scrub, unless the interval is
	// shorter. It keeps the disks free while the broker catches up.
	startDelay = 10 * time.Minute
	// checkpointInterval is the time between two checkpoints of a periodic scrub.
	checkpointInterval = time.Minute
	// segmentCost is the number of bytes that the rate limit charges for opening the files of a segment.
	segmentCost = 16 << 10
	// maxScanAttempts limits how often the scrub returns to a log that has changed while it was read.
	maxScanAttempts = 5
)

// schedule is the state of the periodic scrub. It verifies the replicas in the order of their names.
type schedule struct {
	// Started is the time at which the current or the last scrub began.
	Started time.Time `json:"started,omitzero"`
	// Completed is the time at which a scrub last finished.
	Completed time.Time `json:"completed,omitzero"`
	// Next is the first record that the current scrub has not verified. It is nil between two scrubs.
	Next *position `json:"next,omitempty"`
}

// position is an offset in a partition.
type position struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Offset    kafka.Offset `json:"offset"`
}

func positionIn(tp kafka.TopicPartition, offset kafka.Offset) position {
	return position{Topic: tp.Topic, Partition: tp.Partition, Offset: offset}
}

func (p position) topicPartition() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}
}

// dueAt returns the time at which the periodic scrub must begin or resume on a broker that started at the given time.
func (c *schedule) dueAt(brokerStarted, now time.Time, interval time.Duration) time.Time {
	earliest := brokerStarted.Add(min(startDelay, interval))
	// A start time in the future shows that the clock was wrong.
	if due := c.Started.Add(interval); c.Next == nil && !c.Started.After(now) && due.After(earliest) {
		return due
	}
	return earliest
}

// request is a replica that an operator has asked to verify, and its size in bytes at that time.
type request struct {
	tp   kafka.TopicPartition
	size int64
}

// Start schedules a scrub of this broker's replicas of the given topics, or of all topics if there are none. It does
// not block. The scrub takes precedence over the periodic one, and ends with an attempt to repair any damage. Start
// returns the progress and the completed repairs, but not the damage that is still unrepaired.
func (s *Scrubber) Start(topics []string) scrubtag.Status {
	selected := map[string]bool{}
	for _, topic := range topics {
		selected[topic] = true
	}
	logs := s.sortedLogs()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.requested) == 0 {
		s.progress = scrubtag.Progress{}
	}
	// The first replica is being verified, so it must be verified again for this request.
	waiting := map[kafka.TopicPartition]bool{}
	for _, r := range s.requested[min(len(s.requested), 1):] {
		waiting[r.tp] = true
	}
	for _, l := range logs {
		if tp := l.TopicPartition(); !waiting[tp] && (len(topics) == 0 || selected[tp.Topic]) {
			r := request{tp, l.Size()}
			s.requested = append(s.requested, r)
			s.progress.Replicas++
			s.progress.Bytes += r.size
		}
	}
	s.interrupt()
	notify(s.wakeScans)
	status := scrubtag.Status{Requested: s.progress, Repaired: slices.Clone(s.repaired)}
	status.Requested.Running = true
	return status
}

func (s *Scrubber) sortedLogs() []*storage.Log {
	return sorts.SortedFunc(slices.Values(s.options.Logs.Logs()), func(a, b *storage.Log) int {
		return a.TopicPartition().Compare(b.TopicPartition())
	})
}

// runScans runs the requested and the periodic scrubs until ctx is done.
func (s *Scrubber) runScans(ctx context.Context) {
	brokerStarted := time.Now()
	for ctx.Err() == nil {
		settings, now := s.options.Config(), time.Now()
		s.mu.Lock()
		isRequested := len(s.requested) > 0
		due := s.schedule.dueAt(brokerStarted, now, settings.ScrubInterval)
		s.mu.Unlock()
		switch {
		case isRequested:
			s.scanRequested(ctx)
		case !settings.ScrubEnable:
			await(ctx, s.wakeScans, time.Time{})
		case due.After(now):
			await(ctx, s.wakeScans, due)
		default:
			s.scanPeriodic(ctx)
		}
	}
}

// scanRequested verifies the first requested replica.
func (s *Scrubber) scanRequested(ctx context.Context) {
	s.mu.Lock()
	r := s.requested[0]
	s.mu.Unlock()
	left := r.size
	advance := func(size int64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.progress.BytesDone += min(size, left)
		left -= min(size, left)
	}
	s.scanLog(ctx, positionIn(r.tp, 0), advance, func(position) {})
	advance(left)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.ReplicasDone++
	s.requested = s.requested[1:]
}

// scanPeriodic begins or resumes the periodic scrub, and returns when it is complete or interrupted.
func (s *Scrubber) scanPeriodic(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	s.interrupt = cancel
	if len(s.requested) > 0 || !s.options.Config().ScrubEnable {
		s.mu.Unlock()
		return // The interruption came before it could be received.
	}
	if s.schedule.Next == nil {
		s.schedule.Started = time.Now()
		s.schedule.Next = &position{}
	}
	resume := *s.schedule.Next
	s.mu.Unlock()
	lastSaved := time.Now()
	advance := func(next position) {
		s.mu.Lock()
		s.schedule.Next = &next
		s.mu.Unlock()
		if time.Since(lastSaved) >= checkpointInterval {
			lastSaved = time.Now()
			s.saveCheckpoint()
		}
	}
	for _, l := range s.sortedLogs() {
		switch order := l.TopicPartition().Compare(resume.topicPartition()); {
		case order == 0:
			s.scanLog(ctx, resume, func(int64) {}, advance)
		case order > 0:
			s.scanLog(ctx, positionIn(l.TopicPartition(), 0), func(int64) {}, advance)
		}
		if ctx.Err() != nil {
			return
		}
	}
	s.mu.Lock()
	s.schedule.Completed = time.Now()
	s.schedule.Next = nil
	took, damaged := time.Since(s.schedule.Started), len(s.cases)
	s.mu.Unlock()
	s.saveCheckpoint()
	s.options.Logger.Info("Verified the records of all replicas", "took", took, "damagedSegments", damaged)
}

// scanLog verifies a replica from a position to its current end. It calls onRead with the size of each read, and
// onSegment after each segment. If compaction or a move replaces the files meanwhile, it continues in the new ones.
func (s *Scrubber) scanLog(ctx context.Context, next position, onRead func(size int64), onSegment func(position)) {
	rate := func() float64 { return float64(s.options.Config().ScrubBytesPerSecond) }
	work := s.options.Admission.Begin(admission.Scrub)
	defer work.End(ctx)
	read := func(size int) {
		_ = work.Pace(ctx) // The scrub notices the end of ctx by itself.
		s.throttle.Wait(ctx, size, rate)
		s.bytesRead.Add(int64(size))
		onRead(int64(size))
	}
	for attempt, changed := 0, true; changed && attempt < maxScanAttempts; attempt++ {
		l, ok := s.options.Logs.Log(next.topicPartition())
		if !ok || l.Offline() != nil {
			return
		}
		changed = false
		for _, segment := range l.Segments() {
			if segment.Size == 0 || segment.NextOffset <= max(next.Offset, l.LocalLogStartOffset()) {
				continue
			}
			s.throttle.Wait(ctx, segmentCost, rate)
			if ctx.Err() != nil {
				return
			}
			end, err := l.Scrub(ctx, segment.BaseOffset, read)
			changed = errors.Is(err, storage.ErrLogChanged)
			if changed || errors.Is(err, context.Canceled) {
				break
			}
			s.onVerified(segmentKey{l, segment.BaseOffset}, err)
			next.Offset = end
			onSegment(next)
		}
	}
}
