package observer

import (
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// questions plays a quest for some time against controllers that answer at once, and gives
// when each was asked.
func questions(q *quest, from time.Time, spent time.Duration, others []kafka.NodeID, answer func(id kafka.NodeID, at time.Duration) (claim, bool)) map[kafka.NodeID][]time.Duration {
	asked := map[kafka.NodeID][]time.Duration{}
	for now := from; now.Sub(from) < spent; {
		to, wait := q.ask(now, others)
		if to == kafka.NoNode {
			now = now.Add(wait)
			continue
		}
		at := now.Sub(from)
		asked[to] = append(asked[to], at)
		if said, ok := answer(to, at); ok {
			if q.answered(now, to, said); said.leads {
				q.rest(now, to, maxWait) // It waits for news.
			}
		} else {
			q.failed(now, to)
		}
	}
	return asked
}

// TestLeaderlessQuorumIsNotHammered lets the leader of three die; the others name it for
// another two seconds, elect for one, and then have a new one.
func TestLeaderlessQuorumIsNotHammered(t *testing.T) {
	start := time.Unix(1000, 0)
	q := newQuest(1, 7)
	q.ask(start, nil)
	q.failed(start, 1)
	found := time.Duration(-1)
	asked := questions(q, start, 3100*time.Millisecond, []kafka.NodeID{1, 2, 3, -2}, func(id kafka.NodeID, at time.Duration) (claim, bool) {
		switch {
		case id == 1:
			return claim{}, false
		case at < 2*time.Second:
			return claim{leader: 1, epoch: 7}, true
		case at < 3*time.Second:
			return claim{leader: kafka.NoNode, epoch: 8}, true
		case found < 0:
			found = at
		}
		return claim{leader: 3, epoch: 9, leads: id == 3}, true
	})
	if q.leader != 3 || q.epoch != 9 || !q.trusted || found > 3*time.Second+maxPause {
		t.Errorf("the quest ended with %+v, after %v", q, found)
	}
	before := func(id kafka.NodeID) int {
		return len(slices.DeleteFunc(slices.Clone(asked[id]), func(at time.Duration) bool { return at >= 3*time.Second }))
	}
	if n := before(2) + before(3) + before(-2); n > 70 || n < 50 {
		t.Errorf("the others were asked %d times in 3 s", n)
	}
	if n := before(1); n > 10 || n < 3 {
		t.Errorf("the dead leader was tried %d times in 3 s", n)
	}
}

// TestLeaderThatIsOnlyFarIsFoundAgain loses the connection to a leader that goes on leading:
// nobody has news, and it must be asked again all the same.
func TestLeaderThatIsOnlyFarIsFoundAgain(t *testing.T) {
	start := time.Unix(1000, 0)
	q := newQuest(1, 7)
	q.ask(start, nil)
	q.failed(start, 1)
	asked := questions(q, start, 100*time.Millisecond, []kafka.NodeID{1, 2}, func(id kafka.NodeID, _ time.Duration) (claim, bool) {
		return claim{leader: 1, epoch: 7, leads: id == 1}, true
	})
	if !q.trusted || asked[1][0] != minBackoff {
		t.Errorf("asked at %v", asked)
	}
}

// TestOldNewsAreNoNews shows which claims change what is known.
func TestOldNewsAreNoNews(t *testing.T) {
	now := time.Unix(1000, 0)
	for name, test := range map[string]struct {
		said   claim
		news   bool
		leader kafka.NodeID
		epoch  kafka.LeaderEpoch
	}{
		"an old epoch":                         {claim{leader: 2, epoch: 6, leads: true}, false, 1, 7},
		"another leader of the same epoch":     {claim{leader: 2, epoch: 7}, false, 1, 7},
		"a new epoch":                          {claim{leader: 2, epoch: 8}, true, 2, 8},
		"a new epoch without a leader":         {claim{leader: kafka.NoNode, epoch: 8}, true, kafka.NoNode, 8},
		"the leader that is known":             {claim{leader: 1, epoch: 7, leads: true}, false, 1, 7},
		"nobody leads in the epoch of a known": {claim{leader: kafka.NoNode, epoch: 7}, false, 1, 7},
	} {
		q := newQuest(1, 7)
		if news := q.answered(now, 3, test.said); news != test.news || q.leader != test.leader || q.epoch != test.epoch {
			t.Errorf("%s: news %v, then %d leads in %d", name, news, q.leader, q.epoch)
		}
	}
	q := newQuest(kafka.NoNode, 7)
	if !q.answered(now, 3, claim{leader: 2, epoch: 7}) || q.leader != 2 || !q.trusted {
		t.Errorf("the first leader of an epoch: %+v", q)
	}
}

// A leader refuses a question that was sent before its epoch was known here. It is asked again
// at once: it has not resigned.
func TestLateRefusalIsNoResignation(t *testing.T) {
	now := time.Unix(1000, 0)
	for late, want := range map[bool]time.Duration{true: 0, false: maxPause} {
		q := newQuest(1, 7)
		if to, _ := q.ask(now, nil); to != 1 {
			t.Fatalf("%d is asked", to)
		}
		q.answered(now, 1, claim{leader: 1, epoch: 7, late: late})
		_, wait := q.ask(now, nil)
		if to := q.contact(1); to.asked != (want == 0) || want > 0 && wait != want {
			t.Errorf("late %v: asked %v, again after %v", late, to.asked, wait)
		}
	}
}
