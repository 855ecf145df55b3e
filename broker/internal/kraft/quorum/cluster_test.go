package quorum

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// testTransport is an in-process Transport that connects several Quorum instances.
type testTransport struct {
	mu    sync.Mutex // Guards nodes.
	nodes map[kafka.NodeID]*runningQuorum

	firstElectionTimeout time.Duration
}

func (n *testTransport) node(id kafka.NodeID) *runningQuorum {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.nodes[id]
}

func (n *testTransport) set(id kafka.NodeID, q *runningQuorum) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[id] = q
}

// Send implements Transport. A node that is not set can neither send nor receive.
func (n *testTransport) Send(to Voter, m *raftpb.Message) {
	if q := n.node(to.ID); q != nil && n.node(nodeOf(m.GetFrom())) != nil {
		q.Step(proto.Clone(m).(*raftpb.Message))
	}
}

// FetchSnapshot implements Transport.
func (n *testTransport) FetchSnapshot(_ context.Context, from Voter, id snapshot.ID, at int64, w io.Writer) error {
	q := n.node(from.ID)
	if q == nil {
		return errors.New("the voter is down")
	}
	r, err := q.Snapshots.Open(id)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, io.NewSectionReader(r, at, r.Size()-at))
	return errors.Join(err, r.Close())
}

func (n *testTransport) start(t *testing.T, voter Voter, fsys *memfs.FS) *runningQuorum {
	t.Helper()
	q := start(t, Options{
		FS: fsys, Dir: testDir, NodeID: voter.ID, DirectoryID: voter.DirectoryID, Core: testCore(t, voter.ID),
		Bootstrap: metadata.BootstrapRecords(metadata.NewestMetadataVersion), Transport: n,
		SegmentBytes: 2_000, SnapshotBytes: 3_000, RetentionBytes: 4_000, MaxIdleInterval: 500 * time.Millisecond,
		FirstElectionTimeout: n.firstElectionTimeout,
	})
	n.set(voter.ID, q)
	return q
}

// startThreeVoters starts a quorum, and returns its transport and its active controller.
func startThreeVoters(t *testing.T) (*testTransport, *runningQuorum) {
	t.Helper()
	n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}}
	return n, n.startVoters(t)
}

// startVoters formats and starts three voters, and returns the active controller.
func (n *testTransport) startVoters(t *testing.T) *runningQuorum {
	t.Helper()
	for _, v := range simVoters() {
		disk := memfs.New()
		must.OK(t, disk.MkdirAll(testDir, 0o755))
		format(t, disk, simVoters()...)
		n.start(t, v, disk)
		time.Sleep(time.Millisecond) // Clocks that tick at the same instant could split the votes.
	}
	return n.leader(t)
}

// leader waits until a running node is the active controller, and returns it.
func (n *testTransport) leader(t *testing.T) *runningQuorum {
	t.Helper()
	for range 1000 {
		for _, v := range simVoters() {
			if q := n.node(v.ID); q != nil && q.IsActive() {
				return q
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("no leader was elected")
	return nil
}

func (n *testTransport) stop(t *testing.T, q *runningQuorum) {
	t.Helper()
	n.set(q.o.NodeID, nil)
	q.stop(t)
}

// Three voters elect a leader, transfer leadership, and lose their leader. The lost node then catches up from a
// snapshot, because the log that it missed has been deleted.
func TestThreeVotersFailOverAndCatchUpFromSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}}
		disks := map[kafka.NodeID]*memfs.FS{}
		for _, v := range simVoters() {
			disks[v.ID] = memfs.New()
			if err := disks[v.ID].MkdirAll(testDir, 0o755); err != nil {
				t.Fatal(err)
			}
			format(t, disks[v.ID], simVoters()...)
			n.start(t, v, disks[v.ID])
		}
		leader := n.leader(t)
		mustDo(t, leader, setConfig("a", "1"))
		for _, v := range simVoters() {
			if q := n.node(v.ID); q != leader {
				if _, err := q.Do(t.Context(), time.Second, setConfig("x", "1")); !errors.Is(err, kerr.NotController) {
					t.Fatalf("Do on node %d: %v", v.ID, err)
				}
			}
		}

		// A leadership transfer takes less than an election timeout.
		leader.Shutdown(t.Context())
		time.Sleep(300 * time.Millisecond)
		second := n.leader(t)
		if second == leader {
			t.Fatal("the leadership was not transferred")
		}
		mustDo(t, second, setConfig("b", "2"))

		// The leader stops without a transfer, and the other two voters continue.
		n.stop(t, second)
		third := n.leader(t)
		fillLog(t, third, 100)
		time.Sleep(time.Second)
		if third.log.records.LogStartOffset() == 0 {
			t.Fatal("the start of the log was not deleted")
		}

		// The old leader restarts and needs a snapshot.
		voter, _ := newVoterSet(1, simVoters(), -1).byNode(second.o.NodeID)
		back := n.start(t, voter, disks[voter.ID])
		if err := back.Metadata.WaitOffset(t.Context(), third.HighWatermark()-1); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"a", "b", "k0", "k99"} {
			if configOf(back.Metadata.Image(), name) == "" {
				t.Errorf("the restarted node is missing %s", name)
			}
		}
		status, err := third.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if len(status.Voters) != 3 || status.Leader != third.o.NodeID {
			t.Fatalf("status %+v", status)
		}

		// Stop all voters except the leader. The leader then has no majority, so the write must fail.
		for _, v := range simVoters() {
			if q := n.node(v.ID); q != nil && q != third {
				n.stop(t, q)
			}
		}
		if _, err := third.Do(t.Context(), 30*time.Second, setConfig("c", "3")); err == nil {
			t.Fatal("a minority committed")
		}
		n.stop(t, third)
	})
}

// Operations that were proposed but not committed fail with NOT_CONTROLLER when the node loses its leadership.
func TestLostLeadershipFailsUncommittedOperations(t *testing.T) {
	s := newSimulation(t, 3, 3, 3)
	s.converge()
	n := s.leader()
	op := &operation{decide: setConfig("a", "1"), done: make(chan struct{})}
	if err := n.q.admit(op); err != nil {
		t.Fatal(err)
	}
	s.runPendingWork(n)
	s.inFlight = nil // Drop the leader's raft messages, so that no follower receives the record.
	other := s.nodes[1]
	if other == n {
		other = s.nodes[2]
	}
	n.q.step(&raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(),
		From: new(other.q.id),
		To:   new(n.q.id),
		Term: new(uint64(100)),
	})
	s.runPendingWork(n)
	select {
	case <-op.done:
		if !errors.Is(op.err, kerr.NotController) {
			t.Fatalf("err %v", op.err)
		}
	default:
		t.Fatal("the operation is still pending")
	}
	// Reload the controller state from the committed metadata, as a node does when it is elected again. That must
	// discard the uncommitted records.
	n.q.core().Load(n.q.Metadata.Image())
	if got := configOf(n.q.core().Image(), "a"); got != "" {
		t.Fatalf("the core still has a=%q", got)
	}
}

// The test grows a single-voter quorum, attempts invalid changes, and shuts the leader down while another voter is
// dead.
func TestQuorumSurvivesVoterChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}}
		newcomer := func(v Voter, o FormatOptions) *runningQuorum {
			fsys := memfs.New()
			if err := errors.Join(fsys.MkdirAll(testDir, 0o755), Format(fsys, testDir, o, time.Now())); err != nil {
				t.Fatal(err)
			}
			return n.start(t, v, fsys)
		}
		voters := simVoters()
		first := newcomer(voters[0], FormatOptions{Voters: voters[:1]})
		mustDo(t, first, setConfig("a", "1"))

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := first.AddVoter(ctx, voters[1]); !errors.Is(err, kerr.RequestTimedOut) {
			t.Fatalf("adding an unreachable controller: %v", err)
		}
		mustDo(t, first, setConfig("b", "2"))
		for _, v := range voters[1:] {
			newcomer(v, FormatOptions{NoInitialVoters: true})
			if err := first.AddVoter(t.Context(), v); err != nil {
				t.Fatal(err)
			}
		}
		if err := first.AddVoter(t.Context(), voters[1]); !errors.Is(err, kerr.DuplicateVoter) {
			t.Fatalf("adding an existing voter: %v", err)
		}

		// A leader that is asked to remove itself from the voter set transfers its leadership instead.
		if err := first.RemoveVoter(t.Context(), 1, voters[0].DirectoryID); !errors.Is(err, kerr.NotController) {
			t.Fatalf("the leader removes itself: %v", err)
		}
		second := n.leader(t)
		if err := second.RemoveVoter(t.Context(), 1, voters[0].DirectoryID); err != nil {
			t.Fatal(err)
		}
		if err := second.AddVoter(t.Context(), voters[0]); err != nil {
			t.Fatal(err)
		}

		// Stop one follower just before the leader shuts down. That follower still appears alive, so the leadership
		// transfer must try another voter when it gets no response.
		time.Sleep(time.Second)
		for _, v := range voters {
			if q := n.node(v.ID); q != second {
				n.stop(t, q)
				break
			}
		}
		second.Shutdown(t.Context())
		third := n.leader(t)
		if third == second {
			t.Error("the leadership was not transferred")
		}
		mustDo(t, third, setConfig("c", "3"))
		for _, v := range voters {
			if q := n.node(v.ID); q != nil {
				n.stop(t, q)
			}
		}
	})
}

// In a static quorum (controller.quorum.voters), the leader replicates the log again to a voter whose disk was
// replaced.
func TestVoterWithNewDiskCatchesUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}}
		begin := func(id kafka.NodeID) *runningQuorum {
			fsys := memfs.New()
			err := errors.Join(fsys.MkdirAll(testDir, 0o755), Format(fsys, testDir, FormatOptions{}, time.Now()))
			if err != nil {
				t.Fatal(err)
			}
			q := start(t, Options{
				FS:          fsys,
				Dir:         testDir,
				NodeID:      id,
				DirectoryID: kafka.NewUUID(),
				Core:        testCore(t, id),
				Voters:      simVoters(),
				Bootstrap:   metadata.BootstrapRecords(metadata.NewestMetadataVersion),
				Transport:   n,
			})
			n.set(id, q)
			return q
		}
		for id := range kafka.NodeID(3) {
			begin(id + 1)
		}
		leader := n.leader(t)
		for i := range 10 {
			mustDo(t, leader, setConfig(fmt.Sprint("k", i), "v"))
		}
		time.Sleep(time.Second)
		replaced := leader.o.NodeID%3 + 1
		n.stop(t, n.node(replaced))
		again := begin(replaced)
		if err := again.Metadata.WaitOffset(t.Context(), leader.HighWatermark()-1); err != nil {
			t.Fatal(err)
		}
		if configOf(again.Metadata.Image(), "k9") == "" {
			t.Error("the voter is missing records")
		}
		for {
			_, err := n.leader(t).Do(t.Context(), time.Second, setConfig("after", "v"))
			if err == nil {
				break
			}
			if !errors.Is(err, kerr.NotController) {
				// NOT_CONTROLLER is expected from a leader that has just transferred its leadership.
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		for _, v := range simVoters() {
			n.stop(t, n.node(v.ID))
		}
	})
}

// Voters that were formatted by mistake must not start an election sooner than a voter that has the metadata.
func TestEmptyVotersWaitForTheElectionTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		startThreeVoters(t)
		if took := time.Since(began); took < defaultElectionTimeout {
			t.Errorf("the first leader is active after only %v", took)
		}
	})
}

func TestFirstElectionTimeoutAppliesOnlyToTheFirstElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		n := &testTransport{nodes: map[kafka.NodeID]*runningQuorum{}, firstElectionTimeout: 200 * time.Millisecond}
		leader := n.startVoters(t)
		if took := time.Since(began); took >= defaultElectionTimeout {
			t.Errorf("the first leader is active after %v", took)
		}
		for _, v := range simVoters() {
			if v.ID != leader.o.NodeID {
				n.stop(t, n.node(v.ID))
			}
		}
		time.Sleep(3 * n.firstElectionTimeout)
		if !leader.IsActive() {
			t.Error("the leader has resigned before its election timeout")
		}
		n.stop(t, leader)
	})
}

// When the leader's process is reported as down, the other voters elect a new leader before their election timeouts
// expire. Reporting a follower as down causes no election.
func TestFastFailoverWhenLeaderIsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, _ := startThreeVoters(t)
		for range 2 {
			leader := n.leader(t)
			time.Sleep(150 * time.Millisecond) // Let the followers receive a heartbeat from the leader.
			n.set(leader.o.NodeID, nil)
			before := time.Now()
			for next := (*runningQuorum)(nil); next == nil; time.Sleep(10 * time.Millisecond) {
				for _, v := range simVoters() {
					q := n.node(v.ID)
					if q == nil {
						continue
					}
					q.ReportVoterDown(t.Context(), leader.o.NodeID)
					if q.IsActive() {
						next = q
					}
				}
			}
			if took := time.Since(before); took > 2*campaignStagger {
				t.Errorf("the next leader is active after %v", took)
			}
			n.set(leader.o.NodeID, leader)
			time.Sleep(5 * time.Second)
		}
		leader := n.leader(t)
		_, epoch := leader.Leader()
		for _, v := range simVoters() {
			if v.ID != leader.o.NodeID {
				leader.ReportVoterDown(t.Context(), v.ID) // Reporting a follower as down must not start an election.
			}
		}
		time.Sleep(5 * time.Second)
		if _, now := leader.Leader(); now != epoch {
			t.Errorf("leader epoch %d became %d", epoch, now)
		}
		for _, v := range simVoters() {
			n.stop(t, n.node(v.ID))
		}
	})
}
