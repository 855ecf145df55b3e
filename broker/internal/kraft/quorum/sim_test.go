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
	"strconv"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// simulation runs controllers in one goroutine: every step is one tick, one message,
// one operation, one background job, one change of the voters, one stop or one
// crash, chosen by a seed.
type simulation struct {
	t      *testing.T
	random *rand.Rand
	ids    []kafka.NodeID // The nodes there are, in order.
	nodes  map[kafka.NodeID]*simNode
	now    time.Time
	flight []simMessage
	// static is controller.quorum.voters. It is empty if the log names the voters.
	static []Voter
	// unreliable has the transport lose messages and say so.
	unreliable bool
	pending    map[*operation]simOperation
	acked      []string
	next       int
	change     *simChange // The change of the voters that somebody waits for.
	changed    int
	history    map[kafka.Offset][]byte // Committed batches by base offset.
	leaders    map[kafka.LeaderEpoch]kafka.NodeID
}

type simNode struct {
	id      kafka.NodeID
	fs      *memfs.FS
	q       *Quorum
	applied kafka.Offset
	voter   Voter
	disks   byte // How many it has had.
	// end is where the log ended when the node went down: all of it had been synced.
	end logPosition
	// leaving is closed when the node may stop; at the latest it does at leaveBy.
	leaving chan struct{}
	leaveBy time.Time
	full    bool // Its disk.
}

func (n *simNode) makeSpace() {
	n.full = false
	n.fs.SetCapacity(-1)
}

// simOperation is an operation that a node was given, and the name of the config it sets.
type simOperation struct {
	node *simNode
	name string
}

// simChange is a call of AddVoter or RemoveVoter whose caller has patience until a time.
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
	if t.s.nodes[to.ID] == nil || t.s.unreliable && t.s.random.IntN(20) == 0 {
		t.s.nodes[t.from].q.ReportUnreachable(to)
		return
	}
	data, err := proto.Marshal(m)
	if err != nil {
		t.s.t.Fatal(err)
	}
	t.s.flight = append(t.s.flight, simMessage{to: to.ID, data: data})
}

func (t simTransport) FetchSnapshot(_ context.Context, from Voter, id snapshot.ID, w io.Writer) error {
	n := t.s.nodes[from.ID]
	if n == nil || n.q == nil {
		return errors.New("the voter is down")
	}
	r, err := n.q.Snapshots.Open(id)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, r.Close())
}

func simVoter(id kafka.NodeID, disk byte) Voter {
	return StandaloneVoter(id, kafka.UUID{0: 7, 1: disk, 15: byte(id)}, Endpoint{Name: "CONTROLLER", Host: "localhost", Port: uint16(9000 + id)})
}

func simVoters() []Voter { return []Voter{simVoter(1, 0), simVoter(2, 0), simVoter(3, 0)} }

// newSimulation starts so many nodes, of which the first are the voters.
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
	cryptotest.SetGlobalRandom(t, seed) // Raft's election jitter.
	return &simulation{
		t: t, random: rand.New(rand.NewPCG(seed, 1)), nodes: map[kafka.NodeID]*simNode{},
		now: time.UnixMilli(1_000_000), pending: map[*operation]simOperation{}, history: map[kafka.Offset][]byte{},
		leaders: map[kafka.LeaderEpoch]kafka.NodeID{},
	}
}

// replaceDisk returns a node an empty disk, with which it can join.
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
		logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", int(n.id))
	}
	q, err := Open(Options{
		FS: n.fs, Dir: testDir, NodeID: n.id, DirectoryID: n.voter.DirectoryID, Voters: s.static,
		Core: testCore(s.t, n.id), Bootstrap: metadata.BootstrapRecords(metadata.NewestMetadataVersion),
		Transport: simTransport{s, n.id}, Logger: logger, Now: func() time.Time { return s.now },
		SegmentBytes: 2_000, SnapshotBytes: 4_000, RetentionBytes: 6_000, MaxIdleInterval: 500 * time.Millisecond,
		entryBytes: []uint64{0, 1, 300}[s.random.IntN(3)],
	})
	if err != nil {
		s.t.Fatalf("open node %d: %v", n.id, err)
	}
	if q.log.end != n.end && n.end != (logPosition{}) {
		s.t.Fatalf("the log of node %d ends at %+v, and ended at %+v when it went down", n.id, q.log.end, n.end)
	}
	n.q, n.applied = q, 0
	if err := q.start(); err != nil {
		s.t.Fatal(err)
	}
	s.settle(n)
}

// settle lets a node finish its work and looks at what it has applied.
func (s *simulation) settle(n *simNode) {
	s.t.Helper()
	if err := n.q.settle(context.Background()); err != nil {
		s.t.Fatalf("node %d: %v", n.id, err)
	}
	for op, what := range s.pending {
		if finished(op) {
			delete(s.pending, op)
			if op.err == nil {
				s.acked = append(s.acked, what.name)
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

// checkVoters compares whom raft counts with whom the log names.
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

func finished(op *operation) bool {
	select {
	case <-op.done:
		return true
	default:
		return false
	}
}

// checkCommitted compares the newly committed batches with what other nodes have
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
		if known, ok := s.history[b.BaseOffset()]; ok && !bytes.Equal(known, b) {
			s.t.Fatalf("node %d committed another batch at offset %d", n.id, b.BaseOffset())
		}
		s.history[b.BaseOffset()] = b.Clone()
	}
}

func (s *simulation) step() {
	s.now = s.now.Add(time.Duration(s.random.IntN(10)) * time.Millisecond)
	n := s.nodes[s.ids[s.random.IntN(len(s.ids))]]
	switch p := s.random.IntN(1000); {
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
		if err := n.q.due(); err != nil {
			s.t.Fatal(err)
		}
	case p < 970:
		s.background(n)
	case p < 976:
		s.crash(n)
		return
	case p < 982:
		s.beginStop(n)
	case p < 995:
		s.changeVoters()
	case p < 998 && !n.full:
		n.full = true
		fill(s.t, n.fs)
	case n.full:
		n.makeSpace()
	}
	s.settle(n)
	s.endStop(n)
}

// deliver takes one message off the network: mostly the oldest, sometimes any,
// sometimes twice, sometimes never.
func (s *simulation) deliver() {
	if len(s.flight) == 0 {
		return
	}
	i := 0
	if s.random.IntN(5) == 0 {
		i = s.random.IntN(len(s.flight))
	}
	m := s.flight[i]
	if s.random.IntN(20) != 0 {
		s.flight = slices.Delete(s.flight, i, i+1)
	}
	if s.random.IntN(20) != 0 {
		s.hand(m)
	}
}

// hand returns a message to its receiver, if that is up.
func (s *simulation) hand(m simMessage) {
	n := s.nodes[m.to]
	if n.q == nil {
		return
	}
	message := &raftpb.Message{}
	if err := proto.Unmarshal(m.data, message); err != nil {
		s.t.Fatal(err)
	}
	n.q.step(message)
	s.settle(n)
}

func (s *simulation) propose(n *simNode) {
	for range 1 + s.random.IntN(3) {
		name := fmt.Sprintf("k%d", s.next)
		s.next++
		op := &operation{decide: repeated(setConfig(name, "v"), 1+s.random.IntN(4)), done: make(chan struct{})}
		s.pending[op] = simOperation{n, name}
		if err := n.q.admit(op); err != nil {
			s.t.Fatal(err)
		}
	}
}

// repeated has an operation write its records so many times, in one batch.
func repeated(op Operation, times int) Operation {
	return func(c *controller.Core, now time.Time) controller.Result {
		result := op(c, now)
		result.Records = slices.Repeat(result.Records, times)
		return result
	}
}

// background does what a node has to do beside the loop.
func (s *simulation) background(n *simNode) {
	s.t.Helper()
	(&stepped{s.t, n.q}).background()
}

func (s *simulation) crash(n *simNode) {
	n.fs = n.fs.CrashClone(memfs.CrashOptions{Seed: s.random.Uint64(), KeepPercent: s.random.IntN(101), TearPercent: s.random.IntN(50)})
	s.down(n)
}

// down forgets a node that has stopped, and what it was asked.
func (s *simulation) down(n *simNode) {
	n.end = n.q.log.end
	n.q, n.leaving = nil, nil
	maps.DeleteFunc(s.pending, func(_ *operation, what simOperation) bool { return what.node == n })
}

// beginStop asks a node to hand over what it leads. Somebody may think better of
// it before the node has stopped.
func (s *simulation) beginStop(n *simNode) {
	if n.leaving != nil {
		return
	}
	n.leaving, n.leaveBy = make(chan struct{}), s.now.Add(time.Duration(s.random.IntN(10_000))*time.Millisecond)
	leaving := n.leaving
	n.q.handOver(func() { close(leaving) })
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
	if s.random.IntN(2) == 0 {
		return
	}
	n.q.failAll()
	if err := n.q.Close(); err != nil {
		s.t.Fatalf("close node %d: %v", n.id, err)
	}
	s.down(n)
}

// changeVoters asks the leader for a change of the voters, sensible or not: the
// newcomer may be down, or not exist.
func (s *simulation) changeVoters() {
	s.t.Helper()
	if s.change != nil {
		if finished(s.change.op) {
			if s.change.op.err == nil {
				s.changed++
			}
			s.change = nil
		} else if s.now.After(s.change.until) {
			s.change.op.taken.CompareAndSwap(false, true)
			s.change = nil
		}
		return
	}
	leader := s.leader()
	if leader == nil {
		return
	}
	id := kafka.NodeID(1 + s.random.IntN(len(s.ids)+1))
	n := s.nodes[id]
	voter, member := leader.q.conf.byNode(id)
	op := &operation{done: make(chan struct{})}
	s.change = &simChange{op: op, until: s.now.Add(time.Duration(s.random.IntN(20_000)) * time.Millisecond)}
	switch {
	case member:
		leader.q.removeVoter(op, id, voter.DirectoryID)
	case n == nil:
		leader.q.addVoter(op, simVoter(id, 0))
	default:
		if s.random.IntN(3) == 0 && leader.q.conf.offset < leader.q.applied.offset {
			if n.q != nil {
				s.down(n)
			}
			s.replaceDisk(n)
			s.open(n)
		}
		leader.q.addVoter(op, n.voter)
	}
	s.settle(leader)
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

// converge heals everything and lets the cluster come to rest.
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
	for round := range int(2 * resignInterval / step) { // A hand-over that failed is repeated after resignInterval.
		s.now = s.now.Add(step)
		for _, id := range s.ids {
			n := s.nodes[id]
			if round%10 == 0 {
				if err := n.q.tick(); err != nil {
					s.t.Fatal(err)
				}
			}
			s.background(n)
			s.settle(n)
		}
		for len(s.flight) > 0 {
			m := s.flight[0]
			s.flight = s.flight[1:]
			s.hand(m)
		}
		if round > 500 && s.atRest() {
			return
		}
	}
	for _, n := range s.nodes {
		s.t.Logf("node %d: leader %d elected %v active %v applied %+v log %+v voters %+v", n.id, n.q.leadership.leader, n.q.elected, n.q.active, n.q.applied, n.q.log.end, n.q.conf)
	}
	s.t.Fatal("the cluster did not come to rest")
}

// atRest reports whether there is a leader and all its voters have all it has.
func (s *simulation) atRest() bool {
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

// members returns the nodes that the leader has as voters; nil for one that is not there.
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

// checkEnd has the cluster do one more operation, and looks for all that was acknowledged.
func (s *simulation) checkEnd() {
	s.t.Helper()
	leader := s.leader()
	s.propose(leader)
	s.settle(leader)
	s.converge()
	for _, what := range s.pending {
		if what.node == leader {
			s.t.Fatalf("the leader never answered %s", what.name)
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

// TestControllersAgree runs random schedules of ticks, lost, repeated and
// reordered messages, joins, leaves, stops, disks that are full for a while, crashes that lose and
// tear what was not synced, snapshots and retention. No acknowledged operation may be lost, no node
// may go back, all must have the same bytes at the same offsets, and when all nodes
// are up again there must be a quorum that works.
func TestControllersAgree(t *testing.T) {
	seeds := uint64(30)
	if n, err := strconv.ParseUint(os.Getenv("SIM_SEEDS"), 10, 64); err == nil {
		seeds = n
	} else if testing.Short() {
		seeds = 6
	}
	acked, snapshots, epochs, changed := 0, 0, 0, 0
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
	t.Logf("%d operations acknowledged, %d nodes with a snapshot, %d leader epochs, %d changes of the voters", acked, snapshots, epochs, changed)
	if !t.Failed() && (acked == 0 || snapshots == 0 || changed == 0) {
		t.Error("the simulation does not reach what it is to check")
	}
}
