package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// Three voters elect a leader and commit records. The statistics of each node must match its role.
func TestStatsMatchRoleOfEachNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}}
		for _, v := range simVoters() {
			disk := memfs.New()
			if err := disk.MkdirAll(testDir, 0o755); err != nil {
				t.Fatal(err)
			}
			format(t, disk, simVoters()...)
			n.start(t, v, disk)
		}
		leader := n.leader(t)
		mustDo(t, leader, setConfig("a", "1"))
		time.Sleep(time.Minute)
		votes := 0
		for _, v := range simVoters() {
			synctest.Wait() // A periodic commit may be due at this very instant.
			q := n.node(v.ID)
			s := q.Stats()
			if s.Vote == leader.o.NodeID {
				votes++
			}
			if s.MetadataErrors != 0 || time.Since(s.LastApplied) > time.Second {
				t.Errorf("node %d: %+v", v.ID, s)
			}
			if q == leader {
				// The leader's statistics must include the appended records and a commit latency of at most one second.
				if s.State != "leader" || s.AppendedRecords < 100 || s.Commits.Count < 100 ||
					s.Commits.Max > time.Second || s.Elections.Count != 1 {
					t.Errorf("leader %d: %+v", v.ID, s)
				}
				if again := q.Stats(); again.Commits.Count != s.Commits.Count || again.Commits.Max != 0 {
					t.Errorf("then: %+v", again)
				}
			} else if s.State != "follower" || s.AppendedRecords != 0 || s.FetchedRecords < 100 ||
				s.Commits.Count != 0 || s.Elections.Count != 0 {
				t.Errorf("follower %d: %+v", v.ID, s)
			}
			n.stop(t, q)
		}
		if votes < 2 {
			// Expect only two of the three votes for the leader, because the third voter may have voted for itself in
			// the same epoch.
			t.Errorf("the leader has %d votes", votes)
		}
	})
}
