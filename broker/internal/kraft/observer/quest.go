package observer

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
)

const (
	// The pause between two questions to controllers that lead nothing.
	minPause = 10 * time.Millisecond
	maxPause = 50 * time.Millisecond
	// The pause before a controller is asked again that did not answer.
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

// claim is what a controller says of the quorum.
type claim struct {
	leader kafka.NodeID // kafka.NoNode if it knows none.
	epoch  kafka.LeaderEpoch
	// leads says that the controller has answered as the leader.
	leads bool
	// late says that the question was of an epoch that was over when the answer came: a leader
	// had to refuse it.
	late bool
}

// quest knows who leads the quorum, as far as that is known, and whom to ask next. It is a
// core: its owner sends the questions and tells the time.
type quest struct {
	leader kafka.NodeID
	epoch  kafka.LeaderEpoch
	// trusted says that the leader is asked and nobody else. It ends with the first question
	// that the leader does not answer as such.
	trusted  bool
	contacts map[kafka.NodeID]*contact
	turn     int // Counts the questions to those who do not lead, to take turns.
	pause    time.Duration
	next     time.Time // Of the next such question.
}

// contact is what came of the questions to one controller.
type contact struct {
	asked bool // There is no answer yet.
	// told is the epoch as of which it has said what it knows: the next answer may wait for news.
	told     kafka.LeaderEpoch
	failures int // Since the last answer.
	retry    time.Time
}

// newQuest begins with who led last, as far as that is known. That one is asked first, and the
// others as well.
func newQuest(leader kafka.NodeID, epoch kafka.LeaderEpoch) *quest {
	return &quest{leader: leader, epoch: epoch, contacts: map[kafka.NodeID]*contact{}, pause: minPause}
}

func (q *quest) contact(id kafka.NodeID) *contact {
	c := q.contacts[id]
	if c == nil {
		c = &contact{told: kafka.NoLeaderEpoch}
		q.contacts[id] = c
	}
	return c
}

// ask gives whom to ask now, kafka.NoNode if nobody, and after which time there may be
// somebody without an answer. others are the controllers that may know the leader. Each has
// one question at a time.
//
// Differs from Kafka: its brokers ask again as soon as they are answered, hundreds of times a
// second, while the quorum elects a leader.
func (q *quest) ask(now time.Time, others []kafka.NodeID) (kafka.NodeID, time.Duration) {
	wait := maxBackoff
	due := func(id kafka.NodeID) bool {
		c := q.contact(id)
		if c.asked {
			return false
		}
		if rest := c.retry.Sub(now); rest > 0 {
			wait = min(wait, rest)
			return false
		}
		c.asked = true
		return true
	}
	if q.leader != kafka.NoNode && due(q.leader) {
		return q.leader, 0
	}
	if q.trusted {
		return kafka.NoNode, wait
	}
	if rest := q.next.Sub(now); rest > 0 {
		return kafka.NoNode, min(wait, rest)
	}
	for range others {
		q.turn++
		if id := others[q.turn%len(others)]; id != q.leader && due(id) {
			q.next = now.Add(q.pause)
			q.pause = min(2*q.pause, maxPause)
			return id, 0
		}
	}
	return kafka.NoNode, wait
}

// backoff returns the pause after so many failures before this one.
func backoff(failures int) time.Duration { return min(minBackoff<<min(failures, 10), maxBackoff) }

// failed notes that a controller did not answer, or nothing that makes sense.
func (q *quest) failed(now time.Time, id kafka.NodeID) {
	c := q.contact(id)
	c.asked = false
	c.retry = now.Add(backoff(c.failures))
	c.failures++
	if id == q.leader && q.trusted {
		q.doubt(now)
	}
}

// waits reports whether the answer of a controller may wait until it has news.
func (q *quest) waits(id kafka.NodeID) bool { return q.contact(id).told == q.epoch }

// rest keeps a controller that has answered from being asked again for a while.
func (q *quest) rest(now time.Time, id kafka.NodeID, pause time.Duration) {
	q.contact(id).retry = now.Add(pause)
}

// doubt lets the others be asked as well.
func (q *quest) doubt(now time.Time) { q.trusted, q.pause, q.next = false, minPause, now }

// answered takes in what a controller says, and reports whether it is news who leads. What
// is said of an epoch that is over, or against what is known of this one, is ignored.
func (q *quest) answered(now time.Time, id kafka.NodeID, said claim) (news bool) {
	c := q.contact(id)
	c.asked, c.failures, c.retry, c.told = false, 0, time.Time{}, said.epoch
	switch {
	case said.epoch > q.epoch, said.epoch == q.epoch && q.leader == kafka.NoNode && said.leader != kafka.NoNode:
		q.leader, q.epoch = said.leader, said.epoch
		q.doubt(now)
		q.trusted = said.leader != kafka.NoNode
		return true
	case said.epoch == q.epoch && said.leads:
		q.trusted = true
	case id == q.leader && !said.late: // It has resigned, or does not know yet that it leads.
		if q.trusted {
			q.doubt(now)
		}
		c.retry = now.Add(maxPause)
	}
	return false
}
