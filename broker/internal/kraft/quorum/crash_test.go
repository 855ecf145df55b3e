package quorum

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// steppedQuorum is a Quorum without a running loop, which the test drives one operation at a time.
type steppedQuorum struct {
	t *testing.T
	*Quorum
}

func open(t *testing.T, o Options) *steppedQuorum {
	t.Helper()
	q, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return &steppedQuorum{t, q}
}

// becomeLeader makes the only voter the active controller.
func (q *steppedQuorum) becomeLeader() error {
	if err := q.start(); err != nil {
		return err
	}
	return q.processReady(context.Background())
}

// do submits one controller operation, runs one iteration of the quorum loop, and returns the operation's error.
func (q *steppedQuorum) do(op Operation) error {
	o := &operation{decide: op, done: make(chan struct{})}
	if err := q.admit(o); err != nil {
		return err
	}
	if err := q.processReady(context.Background()); err != nil {
		return err
	}
	select {
	case <-o.done:
		return o.err
	default:
		return fmt.Errorf("the operation is still pending: active %v tail %d applied %+v log %+v until %d waiting %d",
			q.active, q.proposedEnd, q.applied, q.log.end, o.commitOffset, len(q.waiting))
	}
}

func smallSegments(o Options) Options {
	o.SegmentBytes = 1_500
	o.SnapshotBytes = 1_000
	o.RetentionBytes = 4_000
	return o
}

// runBackgroundWork runs the pending snapshot downloads, snapshot writes and retention once.
func (q *steppedQuorum) runBackgroundWork() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case m := <-q.offered:
			q.receiveSnapshot(context.Background(), m)
		default:
		}
		q.Snapshots.Maintain(context.Background(), retention{q.Quorum})
	}()
	for {
		select {
		case f := <-q.calls:
			f()
		case <-done:
			return
		}
	}
}

// A single voter crashes after random numbers of operations, and the disk keeps, loses or tears the unsynced data at
// random. No acknowledged operation may be lost.
func TestAcknowledgedOperationsSurviveCrashes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	fsys := newFormattedFS(t)
	var acked []string
	for round := range testtier.Pick(40, 120) {
		q := open(t, smallSegments(testOptions(t, fsys)))
		if err := q.becomeLeader(); err != nil {
			t.Fatal(err)
		}
		for i, name := range acked {
			if configOf(q.Metadata.Image(), name) != "v" {
				t.Fatalf("round %d: lost %s, operation %d of %d", round, name, i, len(acked))
			}
		}
		for i := range random.IntN(6) {
			name := fmt.Sprintf("r%d-%d", round, i)
			if err := q.do(setConfig(name, "v")); err != nil {
				t.Fatal(err)
			}
			acked = append(acked, name)
			if random.IntN(3) == 0 {
				q.runBackgroundWork()
			}
		}
		// In half of the runs, simulate a crash between an append and its fsync.
		if random.IntN(2) == 0 {
			writeUnsynced(t, q)
		}
		fsys = fsys.CrashClone(memfs.CrashOptions{
			Seed:        random.Uint64(),
			KeepPercent: random.IntN(101),
			TearPercent: random.IntN(101),
		})
	}
	if len(acked) == 0 {
		t.Fatal("nothing was acknowledged")
	}
}

// writeUnsynced appends a batch without syncing it.
func writeUnsynced(t *testing.T, q *steppedQuorum) {
	t.Helper()
	result := setConfig("unsynced", "x")(nil, time.Time{})
	for range 200 {
		result.Records = append(result.Records, result.Records[0])
	}
	batches, err := encodeResult(result, q.log.end.offset, q.log.end.epoch, 5)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := q.log.records.AppendAsFollower(slices.Concat(batches...), kafka.NoLeaderEpoch); err != nil {
		t.Fatal(err)
	}
}

// The test fails the n-th disk operation for n = 1, 2, 3 and so on, until a run has fewer operations. After each
// failure, the node must open again and have all acknowledged operations.
func TestEachDiskFaultKeepsAcknowledgedOperations(t *testing.T) {
	failure := errors.New("the disk failed")
	for n := 1; ; n++ {
		if n > 1000 {
			t.Fatal("the run never completes without a fault")
		}
		inner := newFormattedFS(t)
		fsys := faultfs.New(inner)
		injected := fsys.FailNth(n, failure)
		acked := runUntilFailure(t, fsys)
		if injected.Hits() == 0 {
			if len(acked) != 6 {
				t.Fatalf("%d operations acknowledged without a fault", len(acked))
			}
			t.Logf("%d operations on the disk failed in turn", n-1)
			return
		}
		q := open(t, smallSegments(testOptions(t, inner.CrashClone(memfs.CrashOptions{}))))
		if err := q.becomeLeader(); err != nil {
			t.Fatalf("n=%d: %v", n, err)
		}
		for _, name := range acked {
			if configOf(q.Metadata.Image(), name) != "v" {
				t.Fatalf("n=%d: lost %s", n, name)
			}
		}
	}
}

// runUntilFailure opens a node and runs up to six operations. It returns the names of the acknowledged ones.
func runUntilFailure(t *testing.T, fsys vfs.FS) (acked []string) {
	q, err := Open(smallSegments(testOptions(t, fsys)))
	if err != nil {
		return nil
	}
	s := &steppedQuorum{t, q}
	defer func() { _ = q.Close() }() // Ignore the error, because the injected disk fault may also make Close fail.
	if err := s.becomeLeader(); err != nil {
		return nil
	}
	for i := range 6 {
		name := fmt.Sprintf("k%d", i)
		if err := s.do(setConfig(name, "v")); err != nil {
			return acked
		}
		acked = append(acked, name)
		s.runBackgroundWork()
	}
	return acked
}

// After a failed fsync, no operation is acknowledged even if the disk works again.
func TestNothingIsAcknowledgedAfterFailedSync(t *testing.T) {
	fsys := faultfs.New(newFormattedFS(t))
	q := open(t, testOptions(t, fsys))
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	failure := errors.New("fsync failed")
	injected := fsys.FailNth(1, failure, faultfs.Sync)
	if err := q.do(setConfig("a", "1")); !errors.Is(err, failure) {
		t.Fatalf("err %v", err)
	}
	injected.Remove()
	again := record.NewControlBatch(q.log.end.offset, q.log.end.epoch, 1,
		record.ControlRecord{Type: record.ControlSnapshotFooter})
	if err := q.log.append(t.Context(), []record.Batch{again}); !errors.Is(err, failure) {
		t.Fatalf("append after a failed fsync: %v", err)
	}
	if configOf(q.Metadata.Image(), "a") != "" {
		t.Fatal("the operation was committed")
	}
}

// A voter does not vote for two candidates in one epoch, even across a crash.
func TestVoteSurvivesCrash(t *testing.T) {
	fsys := memfs.New()
	if err := errors.Join(fsys.MkdirAll(testDir, 0o755), fsys.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	voters := simVoters()
	format(t, fsys, voters...)
	options := func(fsys vfs.FS, sent *[]*raftpb.Message) Options {
		o := testOptions(t, fsys)
		o.DirectoryID = voters[0].DirectoryID
		o.Transport = recordingTransport{sent: sent}
		return o
	}
	vote := func(q *steppedQuorum, from Voter) {
		q.step(&raftpb.Message{
			Type: raftpb.MsgVote.Enum(), To: new(q.id), From: new(raftIDOf(from)), Term: new(uint64(7)),
			Index: new(uint64(math.MaxUint32)), LogTerm: new(uint64(6)),
		})
		if err := q.processReady(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	var sent []*raftpb.Message
	q := open(t, options(fsys, &sent))
	vote(q, voters[1])
	if len(sent) != 1 || sent[0].GetType() != raftpb.MsgVoteResp || sent[0].GetReject() {
		t.Fatalf("the first vote: %v", sent)
	}
	sent = nil
	q = open(t, options(fsys.CrashClone(memfs.CrashOptions{}), &sent))
	vote(q, voters[2])
	if len(sent) != 1 || !sent[0].GetReject() {
		t.Fatalf("the second vote in the same epoch: %v", sent)
	}
	vote(q, voters[1])
	if len(sent) != 2 || sent[1].GetReject() {
		t.Fatalf("the same vote again: %v", sent)
	}
}

// recordingTransport records the messages that are sent.
type recordingTransport struct {
	Transport
	sent *[]*raftpb.Message
}

func (r recordingTransport) Send(_ Voter, m *raftpb.Message) { *r.sent = append(*r.sent, m) }

// An atomic result that needs several batches is written as a transaction. A crash between the batches leaves none of
// its records visible.
func TestLargeAtomicChangeIsWrittenAsMetadataTransaction(t *testing.T) {
	fsys := newFormattedFS(t)
	q := open(t, testOptions(t, fsys))
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	result := setConfig("big", "v")(nil, time.Time{})
	for len(result.Records) < maxBatchRecords+5 {
		result.Records = append(result.Records, result.Records[0])
	}
	result.Atomic = true
	batches, err := encodeResult(result, q.proposedEnd, q.leadership.epoch, 5)
	if err != nil || len(batches) != 2 {
		t.Fatalf("%d batches, %v", len(batches), err)
	}
	if err := q.log.append(t.Context(), batches[:1]); err != nil {
		t.Fatal(err)
	}
	q = open(t, testOptions(t, fsys.CrashClone(memfs.CrashOptions{})))
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	if got := configOf(q.Metadata.Image(), "big"); got != "" {
		t.Fatalf("a partial transaction is visible: big=%q", got)
	}
	if q.Metadata.Image().InTransaction() {
		t.Fatal("the transaction is still open")
	}
	if err := q.do(setConfig("after", "v")); err != nil {
		t.Fatal(err)
	}
}

// A log whose first segment is missing causes an error, and is not treated as an empty cluster.
func TestOpenRejectsLogWithMissingFirstSegment(t *testing.T) {
	fsys := newFormattedFS(t)
	o := smallSegments(testOptions(t, fsys))
	o.RetentionBytes = -1
	q := open(t, o)
	if err := q.becomeLeader(); err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		if err := q.do(setConfig(fmt.Sprintf("k%d", i), "v")); err != nil {
			t.Fatal(err)
		}
	}
	segments := q.log.records.Segments()
	if len(segments) < 2 {
		t.Fatal("the log was not rolled")
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	for _, suffix := range []string{".log", ".index", ".timeindex"} {
		if err := vfs.RemoveIfExists(fsys, strings.TrimSuffix(segments[0].Path, ".log")+suffix); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Open(o); err == nil {
		t.Fatal("opened a log that has lost its first segment")
	}
}

// A new leader overwrites an uncommitted Voters record with a different one at the same offset. Raft must use the new
// voter set.
func TestOverwrittenVotersRecordUpdatesRaftVoterSet(t *testing.T) {
	fsys := memfs.New()
	if err := errors.Join(fsys.MkdirAll(testDir, 0o755), fsys.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	voters := simVoters()
	format(t, fsys, voters...)
	o := testOptions(t, fsys)
	o.DirectoryID = voters[0].DirectoryID
	o.Transport = recordingTransport{sent: new([]*raftpb.Message)}
	q := open(t, o)
	lead := func(leader Voter, epoch kafka.LeaderEpoch, joined kafka.NodeID) {
		message := &raftpb.Message{
			Type:    raftpb.MsgApp.Enum(),
			To:      new(q.id),
			From:    new(raftIDOf(leader)),
			Term:    new(uint64(epoch)),
			Index:   new(uint64(0)),
			LogTerm: new(uint64(0)),
		}
		records := [][]record.ControlRecord{
			{{Type: record.ControlLeaderChange, Value: (&record.LeaderChange{LeaderID: leader.ID}).Value()}},
			{{
				Type:  record.ControlVoters,
				Value: (&record.Voters{Voters: append(simVoters(), simVoter(joined, 0))}).Value(),
			}},
		}
		for i, r := range records {
			b := record.NewControlBatch(kafka.Offset(i), epoch, 1, r...)
			message.Entries = append(message.Entries, &raftpb.Entry{
				Index: new(uint64(i + 1)),
				Term:  new(uint64(epoch)),
				Data:  b,
			})
		}
		q.step(message)
		if err := q.processReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		counted := q.node.Status().Config.Voters.IDs()
		if _, ok := counted[raftIDOf(simVoter(joined, 0))]; !ok || len(counted) != 4 {
			t.Errorf("under leader %d raft counts %v, without node %d", leader.ID, counted, joined)
		}
	}
	lead(voters[1], 2, 4)
	lead(voters[2], 3, 5)
}
