package observer

import (
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// simulateDiscovery runs leader discovery for the given duration against controllers that respond immediately. It
// returns the times of the requests to each controller.
func simulateDiscovery(
	q *leaderDiscovery,
	from time.Time,
	spent time.Duration,
	others []kafka.NodeID,
	respond func(id kafka.NodeID, at time.Duration) (leaderHint, bool),
) map[kafka.NodeID][]time.Duration {
	requests := map[kafka.NodeID][]time.Duration{}
	for now := from; now.Sub(from) < spent; {
		to, wait := q.nextTarget(now, others)
		if to == kafka.NoNode {
			now = now.Add(wait)
			continue
		}
		at := now.Sub(from)
		requests[to] = append(requests[to], at)
		if hint, ok := respond(to, at); ok {
			q.onResponse(now, to, hint)
			if hint.fromLeader {
				q.delayNext(now, to, maxWait) // Simulate long polling, in which the leader delays its next response.
			}
		} else {
			q.onFailure(now, to)
		}
	}
	return requests
}

// The leader of three controllers dies. The others report it as the leader for two more seconds, hold an election for
// one second, and then report the new leader. The request rate must stay low throughout.
func TestDiscoveryLimitsRequestRateWithoutLeader(t *testing.T) {
	start := time.Unix(1000, 0)
	q := newLeaderDiscovery(1, 7)
	q.nextTarget(start, nil)
	q.onFailure(start, 1)
	found := time.Duration(-1)
	requests := simulateDiscovery(q, start, 3100*time.Millisecond, []kafka.NodeID{1, 2, 3, -2},
		func(id kafka.NodeID, at time.Duration) (leaderHint, bool) {
			switch {
			case id == 1:
				return leaderHint{}, false
			case at < 2*time.Second:
				return leaderHint{leader: 1, epoch: 7}, true
			case at < 3*time.Second:
				return leaderHint{leader: kafka.NoNode, epoch: 8}, true
			case found < 0:
				found = at
			}
			return leaderHint{leader: 3, epoch: 9, fromLeader: id == 3}, true
		})
	if q.leader != 3 || q.epoch != 9 || !q.leaderTrusted || found > 3*time.Second+maxPause {
		t.Errorf("discovery ended with %+v after %v", q, found)
	}
	before := func(id kafka.NodeID) int {
		return len(slices.DeleteFunc(slices.Clone(requests[id]),
			func(at time.Duration) bool { return at >= 3*time.Second }))
	}
	if n := before(2) + before(3) + before(-2); n > 70 || n < 50 {
		t.Errorf("the other controllers got %d requests in 3 s, want 50 to 70", n)
	}
	if n := before(1); n > 10 || n < 3 {
		t.Errorf("the dead leader was tried %d times in 3 s", n)
	}
}

// The observer loses its connection to the quorum leader, but no election follows. The observer must reconnect to the
// same leader without waiting for a leader change.
func TestUnreachableLeaderIsRetried(t *testing.T) {
	start := time.Unix(1000, 0)
	q := newLeaderDiscovery(1, 7)
	q.nextTarget(start, nil)
	q.onFailure(start, 1)
	requests := simulateDiscovery(q, start, 100*time.Millisecond, []kafka.NodeID{1, 2},
		func(id kafka.NodeID, _ time.Duration) (leaderHint, bool) {
			return leaderHint{leader: 1, epoch: 7, fromLeader: id == 1}, true
		})
	if !q.leaderTrusted || requests[1][0] != minBackoff {
		t.Errorf("got requests at %v", requests)
	}
}

// The observer changes its known leader only if a Fetch response has a newer epoch, or is the first to name a leader
// for the current epoch.
func TestStaleLeaderHintsAreIgnored(t *testing.T) {
	now := time.Unix(1000, 0)
	for name, test := range map[string]struct {
		hint    leaderHint
		changed bool
		leader  kafka.NodeID
		epoch   kafka.LeaderEpoch
	}{
		"an old epoch":                     {leaderHint{leader: 2, epoch: 6, fromLeader: true}, false, 1, 7},
		"another leader of the same epoch": {leaderHint{leader: 2, epoch: 7}, false, 1, 7},
		"a new epoch":                      {leaderHint{leader: 2, epoch: 8}, true, 2, 8},
		"a new epoch without a leader":     {leaderHint{leader: kafka.NoNode, epoch: 8}, true, kafka.NoNode, 8},
		"the known leader":                 {leaderHint{leader: 1, epoch: 7, fromLeader: true}, false, 1, 7},
		"no leader in the current epoch":   {leaderHint{leader: kafka.NoNode, epoch: 7}, false, 1, 7},
	} {
		q := newLeaderDiscovery(1, 7)
		changed := q.onResponse(now, 3, test.hint)
		if changed != test.changed || q.leader != test.leader || q.epoch != test.epoch {
			t.Errorf("%s: got changed=%v, leader %d, epoch %d", name, changed, q.leader, q.epoch)
		}
	}
	q := newLeaderDiscovery(kafka.NoNode, 7)
	if !q.onResponse(now, 3, leaderHint{leader: 2, epoch: 7}) || q.leader != 2 || !q.leaderTrusted {
		t.Errorf("the first leader of an epoch: %+v", q)
	}
}

// The quorum leader rejects a Fetch request that has an old epoch. The rejection does not mean that the leader has
// resigned, so the observer retries on the same leader immediately.
func TestFetchWithStaleEpochIsRetriedOnSameLeaderWithoutBackoff(t *testing.T) {
	now := time.Unix(1000, 0)
	for stale, want := range map[bool]time.Duration{true: 0, false: maxPause} {
		q := newLeaderDiscovery(1, 7)
		if to, _ := q.nextTarget(now, nil); to != 1 {
			t.Fatalf("got target %d, want 1", to)
		}
		q.onResponse(now, 1, leaderHint{leader: 1, epoch: 7, staleRequest: stale})
		_, wait := q.nextTarget(now, nil)
		if to := q.stateOf(1); to.inFlight != (want == 0) || want > 0 && wait != want {
			t.Errorf("stale request %v: in flight %v, retry after %v", stale, to.inFlight, wait)
		}
	}
}
