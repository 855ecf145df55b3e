package instance

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// recordsPerTask is how many records a task may process before the next task of the session continues.
	recordsPerTask = 1000
	// recordsPerClockCheck spreads the cost of reading the clock.
	recordsPerClockCheck = 16
)

// process uses one turn on a CPU, if there is input. It reports whether it has processed records.
//
// The session stops waiting for its turn when a commit is due, so a pause never prolongs a transaction. The timer of
// the next commit starts only with a turn, so waiting alone never causes a commit. A session that has restored state
// takes a turn too, which paces the restoration.
func (s *session) process() (progressed bool, err error) {
	hasInput := slices.ContainsFunc(s.tasks, (*ownedTask).hasInput)
	if !hasInput && !s.fetcher.hasRestored {
		return false, s.err()
	}
	if s.producer.hasRecords { // Housekeeping has closed a window.
		s.scheduleCommit()
	}
	s.scheduler.takeTurn(s.untilCommit, func(duration time.Duration) {
		s.fetcher.hasRestored = false
		if hasInput {
			s.scheduleCommit()
			progressed, err = s.processUntil(time.Now().Add(duration))
		}
	})
	if progressed {
		s.markBusy()
	}
	if err == nil && s.scheduler.exceedsOutputShare(s.producer.bufferedSize()) {
		err = s.producer.flush(s.ctx)
	}
	return progressed, cmp.Or(s.err(), err)
}

// processUntil lets one task after another process records, until the deadline or until a commit is due.
func (s *session) processUntil(deadline time.Time) (progressed bool, err error) {
	for i, owned := range s.tasks {
		if owned.task == nil {
			continue
		}
		n, isOver := 0, false
		allBefore, externalBefore := owned.task.Records()
		for n < recordsPerTask && !isOver {
			if processed, err := owned.task.Process(1); err != nil {
				return false, explainRecordError(err)
			} else if processed == 0 {
				break
			}
			n++
			s.pace.Count(1)
			isOver = s.mustCommit() || n%recordsPerClockCheck == 1 && time.Until(deadline) < 0
		}
		if n > 0 {
			progressed, owned.changed = true, true
			all, external := owned.task.Records()
			owned.metrics.countProcessed(int(all - allBefore))
			s.config.Counters.processed.Add(external - externalBefore)
		}
		if isOver {
			s.tasks = slices.Concat(s.tasks[i+1:], s.tasks[:i+1])
			break
		}
	}
	return progressed, nil
}

func explainRecordError(err error) error {
	if errors.Is(err, task.ErrUnavailable) {
		return err
	}
	return client.WithHint(err, "fix the cause, or pass SkipFailures or DeadLetterTopic to streams.New "+
		"to skip such records or to write them to a dead-letter topic")
}

// scheduleCommit starts the timer for the next commit, which does not run while there is nothing to commit. Commits
// happen at multiples of the interval after the last one, so a single record waits for half an interval on average.
func (s *session) scheduleCommit() {
	if s.commitTimer != nil {
		return
	}
	interval := s.scheduler.commitInterval(s.config.CommitInterval)
	interrupt := s.interruptWait
	s.commitTimer = time.AfterFunc(interval-time.Since(s.committedAt)%interval, func() {
		s.commitDue.Store(true)
		interrupt()
		signal(s.commitSignal)
	})
}

func (s *session) cancelCommit() {
	if s.commitTimer != nil {
		s.commitTimer.Stop()
		s.commitTimer = nil
		s.interruptWait()
		s.untilCommit, s.interruptWait = context.WithCancel(s.stop)
	}
	s.commitDue.Store(false)
}

func (s *session) mustCommit() bool {
	return s.commitDue.Load() || s.buffer.IsFull() || s.pace.IsFull()
}

func (s *session) isBusy() bool { return !s.busyAt.IsZero() }

// markBusy claims a share of the budget for the session. The next housekeeping applies it.
func (s *session) markBusy() {
	if !s.isBusy() {
		s.scheduler.addBusy(1)
		s.housekeepingAt = time.Time{}
	}
	s.busyAt = time.Now()
}

func (s *session) markIdle() {
	if s.isBusy() {
		s.scheduler.addBusy(-1)
		s.busyAt = time.Time{}
	}
}

// adjustShares adapts the session's memory to its own activity and to that of the other sessions.
func (s *session) adjustShares(now time.Time) {
	if now.Sub(s.busyAt) > busyPeriod {
		s.markIdle()
	}
	s.buffer.Resize(s.scheduler.stateShare(s.config.Threads, s.isBusy()))
	s.fetcher.size = minPartitionSize // Many idle sessions may get records at the same moment.
	if s.isBusy() {
		s.fetcher.size = s.scheduler.fetchSize()
	}
	s.producer.closeIfIdle(now)
}

// housekeepingDelay returns the time until the next housekeeping.
func (s *session) housekeepingDelay() time.Duration {
	delay := s.scheduler.idleInterval()
	if s.isBusy() {
		delay = housekeepingInterval
	}
	for _, owned := range s.tasks {
		if !owned.started {
			// A new internal topic becomes available within milliseconds, but an outage can last.
			delay = min(delay, max(time.Since(owned.assignedAt)/2, 10*time.Millisecond), time.Second)
		} else if owned.task != nil && owned.task.NeedsProgress() {
			delay = min(delay, housekeepingInterval)
		}
	}
	return delay
}
