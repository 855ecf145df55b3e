package quorum

import "time"

// raftClock drives raft's logical clock. Waking up for every tick is a large part of an idle controller's CPU usage, so
// the clock delivers several ticks at once while raft would not act on the earlier ones:
//   - A leader wakes up once per heartbeat interval.
//   - A follower receives the elapsed ticks just before each message from its leader. It wakes up by itself only if a
//     heartbeat is overdue, and then for every tick.
//   - The only voter of a quorum has no timeouts to check, and does not wake up at all.
//
// As with a time.Ticker, ticks that the loop has missed are dropped. A controller that was paused therefore reads its
// pending messages before it can reach its election timeout.
type raftClock struct {
	interval time.Duration
	timer    deadlineTimer
	// last is the time of the last delivered tick, and batch is the number of ticks that the timer waits for.
	last  time.Time
	batch int
}

func newRaftClock(electionTimeout time.Duration) *raftClock {
	c := &raftClock{timer: newDeadlineTimer()}
	c.setElectionTimeout(electionTimeout)
	return c
}

func (c *raftClock) setElectionTimeout(timeout time.Duration) {
	c.interval = max(timeout/raftTicksPerElection, time.Millisecond)
}

// after returns a channel that receives a value when batch ticks are due. A batch of 0 stops the clock.
func (c *raftClock) after(now time.Time, batch int) <-chan time.Time {
	if c.batch == 0 {
		c.last = now
	}
	c.batch = batch
	var at time.Time
	if batch > 0 {
		at = c.last.Add(time.Duration(batch) * c.interval)
	}
	c.timer.set(now, at)
	return c.timer.C
}

// take returns the number of ticks to deliver now.
func (c *raftClock) take(now time.Time) int {
	elapsed := now.Sub(c.last) / c.interval
	c.last = c.last.Add(elapsed * c.interval)
	return min(int(elapsed), c.batch)
}

// electionTimeout returns the timeout that applies now.
func (q *Quorum) electionTimeout() time.Duration {
	if q.o.FirstElectionTimeout > 0 && q.node.BasicStatus().HardState.GetTerm() == 0 {
		return q.o.FirstElectionTimeout
	}
	return q.o.ElectionTimeout
}

// tickBatch returns how many ticks may pass before the loop must wake up, or 0 if raft needs no ticks.
func (q *Quorum) tickBatch() int {
	switch {
	case q.blockedWrite != nil || q.transfer != nil || q.joining != nil:
		return 1
	case q.elected && q.isOnlyVoter() && len(q.learners()) == 0:
		return 0
	case q.elected:
		return raftTicksPerHeartbeat
	case q.heardLeader:
		return raftTicksPerHeartbeat + 2
	default:
		return 1
	}
}

// deliverTicks passes the ticks that are due to raft.
func (q *Quorum) deliverTicks(clock *raftClock) error {
	for range clock.take(time.Now()) {
		if err := q.tick(); err != nil {
			return err
		}
	}
	return nil
}
