package quorum

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// simulation runs several controllers in one goroutine. Each step, chosen by a seeded RNG, is one tick, message,
// operation, background job, voter change, shutdown or crash.
type simulation struct {
	t        *testing.T
	rng      *rand.Rand
	ids      []kafka.NodeID // The IDs of all nodes, in order.
	nodes    map[kafka.NodeID]*simNode
	now      time.Time
	inFlight []simMessage
	// static is controller.quorum.voters. It is empty if the log names the voters.
	static []Voter
	// unreliable makes the transport drop some messages and report them as lost.
	unreliable bool
	pending    map[*operation]simOperation
	acked      []string
	next       int
	change     *simChange // The AddVoter or RemoveVoter call in progress, or nil.
	changed    int
	committed  map[kafka.Offset][]byte // Committed batches by base offset.
	leaders    map[kafka.LeaderEpoch]kafka.NodeID
}

type simNode struct {
	id      kafka.NodeID
	fs      *memfs.FS
	q       *Quorum
	applied kafka.Offset
	voter   Voter
	disks   byte // The number of disks that the simulated node has had, which rises with each disk replacement.
	// end is the log end at the time the node went down. The whole log was synced at that point.
	end logPosition
	// leaving is closed when the node's leadership transfer has ended. leaveBy is the deadline of the transfer.
	leaving chan struct{}
	leaveBy time.Time
	full    bool
}

func (n *simNode) makeSpace() {
	n.full = false
	n.fs.SetCapacity(-1)
}

// simOperation holds the node to which an operation was submitted, and the name of the config that it sets.
type simOperation struct {
	node *simNode
	name string
}

// simChange is a call of AddVoter or RemoveVoter with its deadline.
type simChange struct {
	op    *operation
	until time.Time
}

type simMessage struct {
	to   kafka.NodeID
	data []byte
}

// simTransport queues the messages of one node.
type simTransport struct {
	s    *simulation
	from kafka.NodeID
}

func (t simTransport) Send(to Voter, m *raftpb.Message) {
	if t.s.nodes[to.ID] == nil || t.s.unreliable && t.s.rng.IntN(20) == 0 {
		t.s.nodes[t.from].q.ReportUnreachable(to)
		return
	}
	data, err := proto.Marshal(m)
	if err != nil {
		t.s.t.Fatal(err)
	}
	t.s.inFlight = append(t.s.inFlight, simMessage{to: to.ID, data: data})
}

func (t simTransport) FetchSnapshot(_ context.Context, from Voter, id snapshot.ID, at int64, w io.Writer) error {
	n := t.s.nodes[from.ID]
	if n == nil || n.q == nil {
		return errors.New("the voter is down")
	}
	r, err := n.q.Snapshots.Open(id)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, io.NewSectionReader(r, at, r.Size()-at))
	return errors.Join(err, r.Close())
}

func simVoter(id kafka.NodeID, disk byte) Voter {
	return StandaloneVoter(id, kafka.UUID{0: 7, 1: disk, 15: byte(id)}, Endpoint{
		Name: "CONTROLLER",
		Host: "localhost",
		Port: uint16(9000 + id),
	})
}

func simVoters() []Voter { return []Voter{simVoter(1, 0), simVoter(2, 0), simVoter(3, 0)} }

// newSimulation starts the given number of nodes. The nodes with the lowest IDs are the initial voters.
func newSimulation(t *testing.T, seed uint64, nodes, voters int) *simulation {
	s := emptySimulation(t, seed)
	var first []Voter
	for id := range kafka.NodeID(voters) {
		first = append(first, simVoter(id+1, 0))
	}
	for i := range nodes {
		n := &simNode{id: kafka.NodeID(i + 1)}
		s.ids = append(s.ids, n.id)
		s.nodes[n.id] = n
		s.replaceDisk(n)
		if i < voters {
			format(t, n.fs, first...)
		}
		s.open(n)
	}
	return s
}

// emptySimulation returns a simulation without nodes.
func emptySimulation(t *testing.T, seed uint64) *simulation {
	cryptotest.SetGlobalRandom(t, seed) // Seed raft's election jitter.
	return &simulation{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), nodes: map[kafka.NodeID]*simNode{},
		now: time.UnixMilli(1_000_000), pending: map[*operation]simOperation{}, committed: map[kafka.Offset][]byte{},
		leaders: map[kafka.LeaderEpoch]kafka.NodeID{},
	}
}

// replaceDisk equips a node with an empty disk that is formatted for joining the quorum.
func (s *simulation) replaceDisk(n *simNode) {
	s.t.Helper()
	*n = simNode{id: n.id, fs: memfs.New(), voter: simVoter(n.id, n.disks), disks: n.disks + 1}
	if err := errors.Join(n.fs.MkdirAll(testDir, 0o755), n.fs.SyncDir("/")); err != nil {
		s.t.Fatal(err)
	}
	if err := Format(n.fs, testDir, FormatOptions{NoInitialVoters: len(s.static) == 0}, s.now); err != nil {
		s.t.Fatal(err)
	}
}

func (s *simulation) open(n *simNode) {
	s.t.Helper()
	logger := slog.New(slog.DiscardHandler)
	if os.Getenv("SIM_LOG") != "" {
		logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).
			With("node", int(n.id))
	}
	q, err := Open(Options{
		FS: n.fs, Dir: testDir, NodeID: n.id, DirectoryID: n.voter.DirectoryID, Voters: s.static,
		Core: testCore(s.t, n.id), Bootstrap: metadata.BootstrapRecords(metadata.NewestMetadataVersion),
		Transport: simTransport{s, n.id}, Logger: logger, Now: func() time.Time { return s.now },
		SegmentBytes: 2_000, SnapshotBytes: 4_000, RetentionBytes: 6_000, MaxIdleInterval: 500 * time.Millisecond,
		entryBytes: []uint64{0, 1, 300}[s.rng.IntN(3)],
	})
	if err != nil {
		s.t.Fatalf("open node %d: %v", n.id, err)
	}
	if q.log.end != n.end && n.end != (logPosition{}) {
		s.t.Fatalf("the log of node %d ends at %+v, and ended at %+v when it went down", n.id, q.log.end, n.end)
	}
	n.q, n.applied = q, 0
	q.serveRaft = s.interleave
	if err := q.start(); err != nil {
		s.t.Fatal(err)
	}
	s.runPendingWork(n)
}

// interleave sometimes lets raft run on all nodes before a node continues after its offloaded work. The node may lose
// its leadership meanwhile.
func (s *simulation) interleave(done <-chan struct{}) error {
	<-done
	if !s.unreliable || s.rng.IntN(20) != 0 {
		return nil
	}
	for range s.rng.IntN(60) {
		n := s.nodes[s.ids[s.rng.IntN(len(s.ids))]]
		if n.q == nil || s.rng.IntN(2) == 0 {
			s.deliver()
			continue
		}
		if err := n.q.tick(); err != nil {
			return err
		}
		s.runPendingWork(n)
	}
	return nil
}

// runPendingWork lets a node finish its pending work, and then checks the invariants.
func (s *simulation) runPendingWork(n *simNode) {
	s.t.Helper()
	if n.q.isOffloading {
		if err := n.q.handleNextReady(context.Background()); err != nil {
			s.t.Fatalf("node %d: %v", n.id, err)
		}
		return
	}
	if err := n.q.processReady(context.Background()); err != nil {
		s.t.Fatalf("node %d: %v", n.id, err)
	}
	for op, pendingOp := range s.pending {
		if isFinished(op) {
			delete(s.pending, op)
			if op.err == nil {
				s.acked = append(s.acked, pendingOp.name)
			}
		}
	}
	if n.q.applied.offset < n.applied {
		s.t.Fatalf("node %d went back from offset %d to %d", n.id, n.applied, n.q.applied.offset)
	}
	if epoch := n.q.leadership.epoch; n.q.elected {
		if other, ok := s.leaders[epoch]; ok && other != n.id {
			s.t.Fatalf("nodes %d and %d both lead in epoch %d", other, n.id, epoch)
		}
		s.leaders[epoch] = n.id
	}
	s.checkVoters(n)
	s.checkCommitted(n)
	n.applied = n.q.applied.offset
}

// checkVoters checks that raft's voter set matches the latest one in the log.
func (s *simulation) checkVoters(n *simNode) {
	s.t.Helper()
	counted := n.q.node.Status().Config.Voters.IDs()
	named := n.q.log.voters.latest()
	for _, v := range named.voters {
		if _, ok := counted[raftIDOf(v)]; !ok || len(counted) != len(named.voters) {
			s.t.Fatalf("raft on node %d counts %v, the log names %v", n.id, counted, named.voters)
		}
	}
}

func isFinished(op *operation) bool {
	select {
	case <-op.done:
		return true
	default:
		return false
	}
}

// checkCommitted compares the newly committed batches with the batches that other nodes have
// committed at these offsets.
func (s *simulation) checkCommitted(n *simNode) {
	s.t.Helper()
	floor := n.q.log.floor
	if n.q.applied == floor || n.applied == n.q.applied.offset {
		return
	}
	batches, err := n.q.log.read(floor.offset, n.q.applied.offset, 1<<30)
	if err != nil {
		s.t.Fatalf("node %d: %v", n.id, err)
	}
	for _, b := range batches {
		if known, ok := s.committed[b.BaseOffset()]; ok && !bytes.Equal(known, b) {
			s.t.Fatalf("node %d committed another batch at offset %d", n.id, b.BaseOffset())
		}
		s.committed[b.BaseOffset()] = b.Clone()
	}
}

func (s *simulation) step() {
	s.now = s.now.Add(time.Duration(s.rng.IntN(10)) * time.Millisecond)
	n := s.nodes[s.ids[s.rng.IntN(len(s.ids))]]
	switch p := s.rng.IntN(1000); {
	case p < 500:
		s.deliver()
		return
	case n.q == nil:
		if p < 600 {
			s.open(n)
		}
		return
	case p < 760:
		if err := n.q.tick(); err != nil {
			s.t.Fatal(err)
		}
	case p < 890:
		s.propose(n)
	case p < 910:
		if err := n.q.runTimers(); err != nil {
			s.t.Fatal(err)
		}
	case p < 970:
		s.runBackgroundWork(n)
	case p < 976:
		s.crash(n)
		return
	case p < 982:
		s.beginStop(n)
	case p < 995:
		s.changeVoters()
	case p < 998 && !n.full:
		n.full = true
		fillDisk(s.t, n.fs)
	case n.full:
		n.makeSpace()
	}
	s.runPendingWork(n)
	s.endStop(n)
}

// deliver delivers one message, usually the oldest. It sometimes reorders, duplicates or drops messages.
func (s *simulation) deliver() {
	if len(s.inFlight) == 0 {
		return
	}
	i := 0
	if s.rng.IntN(5) == 0 {
		i = s.rng.IntN(len(s.inFlight))
	}
	m := s.inFlight[i]
	if s.rng.IntN(20) != 0 {
		s.inFlight = slices.Delete(s.inFlight, i, i+1)
	}
	if s.rng.IntN(20) != 0 {
		s.deliverTo(m)
	}
}

// deliverTo passes a message to its receiver, if that node is running.
func (s *simulation) deliverTo(m simMessage) {
	n := s.nodes[m.to]
	if n.q == nil {
		return
	}
	message := &raftpb.Message{}
	if err := proto.Unmarshal(m.data, message); err != nil {
		s.t.Fatal(err)
	}
	n.q.step(message)
	if err := n.q.otherHistory; err != nil {
		s.t.Fatalf("node %d: %v", n.id, err)
	}
	s.runPendingWork(n)
}

func (s *simulation) propose(n *simNode) {
	for range 1 + s.rng.IntN(3) {
		name := fmt.Sprintf("k%d", s.next)
		s.next++
		op := &operation{decide: repeated(setConfig(name, "v"), 1+s.rng.IntN(4)), done: make(chan struct{})}
		s.pending[op] = simOperation{n, name}
		if err := n.q.admit(op); err != nil {
			s.t.Fatal(err)
		}
	}
}

// repeated returns an operation that writes the records of op several times in one batch.
func repeated(op Operation, times int) Operation {
	return func(c *controller.Core, now time.Time) controller.Result {
		result := op(c, now)
		result.Records = slices.Repeat(result.Records, times)
		return result
	}
}

// runBackgroundWork runs a node's pending snapshot and retention work.
func (s *simulation) runBackgroundWork(n *simNode) {
	s.t.Helper()
	(&steppedQuorum{s.t, n.q}).runBackgroundWork()
}

func (s *simulation) crash(n *simNode) {
	n.fs = n.fs.CrashClone(memfs.CrashOptions{
		Seed:        s.rng.Uint64(),
		KeepPercent: s.rng.IntN(101),
		TearPercent: s.rng.IntN(50),
	})
	s.markStopped(n)
}

// markStopped marks a node as stopped and discards its pending operations.
func (s *simulation) markStopped(n *simNode) {
	n.end = n.q.log.end
	n.q, n.leaving = nil, nil
	maps.DeleteFunc(s.pending, func(_ *operation, pendingOp simOperation) bool { return pendingOp.node == n })
}

// beginStop starts a graceful shutdown of n by transferring its leadership. The node keeps running until endStop
// completes or cancels the shutdown.
func (s *simulation) beginStop(n *simNode) {
	if n.leaving != nil {
		return
	}
	n.leaving = make(chan struct{})
	n.leaveBy = s.now.Add(time.Duration(s.rng.IntN(10_000)) * time.Millisecond)
	leaving := n.leaving
	n.q.transferLeadership(func() { close(leaving) })
}

func (s *simulation) endStop(n *simNode) {
	s.t.Helper()
	if n.leaving == nil {
		return
	}
	select {
	case <-n.leaving:
	default:
		if s.now.Before(n.leaveBy) {
			return
		}
	}
	n.leaving = nil
	if s.rng.IntN(2) == 0 {
		return
	}
	n.q.failAll()
	if err := n.q.Close(); err != nil {
		s.t.Fatalf("close node %d: %v", n.id, err)
	}
	s.markStopped(n)
}

// changeVoters asks the leader to add or remove a random voter. The node to add may be down or may not exist.
func (s *simulation) changeVoters() {
	s.t.Helper()
	if s.change != nil {
		if isFinished(s.change.op) {
			if s.change.op.err == nil {
				s.changed++
			}
			s.change = nil
		} else if s.now.After(s.change.until) {
			s.change.op.claimed.CompareAndSwap(false, true)
			s.change = nil
		}
		return
	}
	leader := s.leader()
	if leader == nil {
		return
	}
	id := kafka.NodeID(1 + s.rng.IntN(len(s.ids)+1))
	n := s.nodes[id]
	voter, member := leader.q.conf.byNode(id)
	op := &operation{done: make(chan struct{})}
	s.change = &simChange{op: op, until: s.now.Add(time.Duration(s.rng.IntN(20_000)) * time.Millisecond)}
	switch {
	case member:
		leader.q.removeVoter(op, id, voter.DirectoryID)
	case n == nil:
		leader.q.addVoter(op, simVoter(id, 0))
	default:
		if s.rng.IntN(3) == 0 && leader.q.conf.offset < leader.q.applied.offset {
			if n.q != nil {
				s.markStopped(n)
			}
			s.replaceDisk(n)
			s.open(n)
		}
		leader.q.addVoter(op, n.voter)
	}
	s.runPendingWork(leader)
}

// leader returns the node that leads in the newest epoch, nil if there is none.
func (s *simulation) leader() (leader *simNode) {
	for _, id := range s.ids {
		n := s.nodes[id]
		if n.q != nil && n.q.active && (leader == nil || n.q.leadership.epoch > leader.q.leadership.epoch) {
			leader = n
		}
	}
	return leader
}

// converge removes all faults and runs the cluster until it is idle.
func (s *simulation) converge() {
	s.t.Helper()
	s.unreliable = false
	for _, id := range s.ids {
		n := s.nodes[id]
		n.makeSpace()
		if n.q == nil {
			s.open(n)
		}
	}
	const step = 10 * time.Millisecond
	for round := range int(2 * resignInterval / step) {
		// The simulation runs for up to twice resignInterval, because a leader waits that long before it retries a
		// failed leadership transfer.
		s.now = s.now.Add(step)
		for _, id := range s.ids {
			n := s.nodes[id]
			if round%10 == 0 {
				if err := n.q.tick(); err != nil {
					s.t.Fatal(err)
				}
			}
			s.runBackgroundWork(n)
			s.runPendingWork(n)
		}
		for len(s.inFlight) > 0 {
			m := s.inFlight[0]
			s.inFlight = s.inFlight[1:]
			s.deliverTo(m)
		}
		if round > 500 && s.isConverged() {
			return
		}
	}
	for _, n := range s.nodes {
		s.t.Logf("node %d: leader %d elected %v active %v applied %+v log %+v voters %+v",
			n.id, n.q.leadership.leader, n.q.elected, n.q.active, n.q.applied, n.q.log.end, n.q.conf)
	}
	s.t.Fatal("the cluster did not converge")
}

// isConverged reports whether there is a leader and all voters have applied its whole log.
func (s *simulation) isConverged() bool {
	leader := s.leader()
	if leader == nil || leader.q.log.end != leader.q.applied {
		return false
	}
	for _, n := range s.members(leader) {
		if n == nil || n.q.applied != leader.q.applied || n.q.log.end != n.q.applied {
			return false
		}
	}
	return true
}

// members returns the simulated node of each voter in the leader's voter set. The entry is nil if no node has the
// voter's node ID and directory ID.
func (s *simulation) members(leader *simNode) (members []*simNode) {
	for _, v := range leader.q.conf.voters {
		n := s.nodes[v.ID]
		if n != nil && len(s.static) == 0 && n.voter.DirectoryID != v.DirectoryID {
			n = nil
		}
		members = append(members, n)
	}
	return members
}

// checkEnd ends a simulation. It proposes more writes, waits for the nodes to converge, and checks that every voter has
// every acknowledged write.
func (s *simulation) checkEnd() {
	s.t.Helper()
	leader := s.leader()
	s.propose(leader)
	s.runPendingWork(leader)
	s.converge()
	for _, pendingOp := range s.pending {
		if pendingOp.node == leader {
			s.t.Fatalf("the leader never completed %s", pendingOp.name)
		}
	}
	for _, n := range s.members(s.leader()) {
		image := n.q.Metadata.Image()
		for _, name := range s.acked {
			if configOf(image, name) != "v" {
				s.t.Fatalf("node %d lost the acknowledged %s", n.id, name)
			}
		}
	}
}

// TestControllersHaveSameMetadataAfterRandomFaults runs random schedules with lost, duplicated and reordered messages,
// voter changes, shutdowns, temporarily full disks, crashes that lose or tear unsynced data, snapshots and retention.
// No acknowledged operation may be lost, no node's applied offset may decrease, and all nodes must have the same bytes
// at the same offsets. When all nodes are running again, the quorum must work.
func TestControllersHaveSameMetadataAfterRandomFaults(t *testing.T) {
	seeds := testtier.Pick[uint64](2, 30)
	acked := 0
	snapshots := 0
	epochs := 0
	changed := 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newSimulation(t, seed, 5, int(1+2*(seed%2)))
			s.unreliable = true
			for range 4000 {
				s.step()
			}
			s.converge()
			s.checkEnd()
			acked += len(s.acked)
			epochs += len(s.leaders)
			changed += s.changed
			for _, n := range s.nodes {
				if n.q.Snapshots.Newest().ID != snapshot.Bootstrap {
					snapshots++
				}
			}
		})
	}
	t.Logf("%d operations acknowledged, %d nodes with a snapshot, %d leader epochs, %d changes of the voters",
		acked, snapshots, epochs, changed)
	if !t.Failed() && (acked == 0 || snapshots == 0 || changed == 0) {
		t.Error("the simulation acknowledged no operation, wrote no snapshot or changed no voter")
	}
}
