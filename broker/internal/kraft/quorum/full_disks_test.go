package quorum

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
)

// upkeep is an operation that writes about 30 KB of records with the same disk space priority as ISR changes
// (metadatalog.PriorityUpkeep).
func upkeep(*controller.Core, time.Time) controller.Result {
	remove := &metadata.ClientQuotaRecord{Name: string(make([]byte, 30_000)), Remove: true}
	return controller.Result{Records: []metadata.Record{remove}}
}

var growth = setConfig("large", string(make([]byte, 30_000)))

// advance advances the clock by d, runs each node's periodic work, and delivers all messages.
func (s *simulation) advance(d time.Duration) {
	s.t.Helper()
	s.now = s.now.Add(d)
	for range raftTicksPerHeartbeat {
		for _, id := range s.ids {
			if err := s.nodes[id].q.tick(); err != nil {
				s.t.Fatal(err)
			}
			s.runPendingWork(s.nodes[id])
		}
		s.deliverAll()
	}
	for _, id := range s.ids {
		if err := s.nodes[id].q.runTimers(); err != nil {
			s.t.Fatal(err)
		}
		s.runBackgroundWork(s.nodes[id])
		s.runPendingWork(s.nodes[id])
	}
	s.deliverAll()
}

func (s *simulation) deliverAll() {
	for len(s.inFlight) > 0 {
		m := s.inFlight[0]
		s.inFlight = s.inFlight[1:]
		s.deliverTo(m)
	}
}

// try runs an operation on the leader, and returns its error.
func (s *simulation) try(decide Operation) error {
	s.t.Helper()
	leader, op := s.leader(), &operation{decide: decide, done: make(chan struct{})}
	if leader == nil {
		s.t.Fatal("there is no leader")
	}
	if err := leader.q.admit(op); err != nil {
		s.t.Fatal(err)
	}
	s.runPendingWork(leader)
	s.deliverAll()
	if !isFinished(op) {
		s.t.Fatal("the operation was neither committed nor rejected")
	}
	return op.err
}

// The test fills the disks, and then lets clients and brokers retry for ten days. During that time, segments are due to
// roll both by metadata.log.segment.ms and by size.
func TestQuorumRecoversAfterDisksAreFullForDays(t *testing.T) {
	testtier.RequireFull(t)
	for name, fillsLeader := range map[string]bool{"all disks": true, "the disks of the followers": false} {
		t.Run(name, func(t *testing.T) {
			s := newSimulation(t, 1, 3, 3)
			s.converge()
			s.advance(time.Second)
			leader := s.leader()
			for _, n := range s.nodes {
				if n != leader || fillsLeader {
					// Set the capacity to 0, so that even space that the metadata log frees is not available again.
					// This simulates partition logs that use up all free space.
					n.fs.SetCapacity(0)
				}
			}
			for _, op := range []Operation{growth, upkeep} {
				for tries := 0; s.try(op) == nil; tries++ {
					s.advance(time.Second)
					if tries > 1000 {
						t.Fatal("no operation was rejected on a full disk")
					}
				}
			}
			end, elections := leader.q.LogEndOffset(), len(s.leaders)
			for range 10 * 24 {
				s.advance(time.Hour)
				if err := s.try(growth); !errors.Is(err, kerr.KafkaStorageError) {
					t.Fatalf("growth on full disks: %v", err)
				}
			}
			if got := leader.q.LogEndOffset(); got != end || len(s.leaders) != elections {
				t.Errorf("%d records and %d elections on full disks", got-end, len(s.leaders)-elections)
			}

			for _, id := range s.ids {
				s.markStopped(s.nodes[id])
				s.open(s.nodes[id])
			}
			for tries := 0; s.leader() == nil && tries < 100; tries++ {
				s.advance(time.Second)
			}
			for range 20 {
				if err := errors.Join(s.try(removeConfig), s.try(setConfig("retention.ms", "1"))); err != nil {
					t.Fatalf("freeing space after a restart: %v", err)
				}
			}

			s.converge() // converge frees disk space, and then runs the cluster until it is idle.
			end = s.leader().q.LogEndOffset()
			s.advance(time.Second)
			if s.leader().q.LogEndOffset() == end {
				t.Error("no NoOp record is written with space again")
			}
			if err := s.try(growth); err != nil {
				t.Errorf("growth with space again: %v", err)
			}
		})
	}
}

func TestLeaderWritesNoNoOpRecordsWhileBrokerDiskIsFull(t *testing.T) {
	s := newSimulation(t, 1, 3, 3)
	s.converge()
	q := s.leader().q
	_, epoch := q.Leader()
	commit := func(r metadata.Record) {
		result := controller.Result{Records: []metadata.Record{r}}
		if err := s.try(func(*controller.Core, time.Time) controller.Result { return result }); err != nil {
			t.Fatal(err)
		}
	}
	writesNoOps := func() bool {
		end := q.LogEndOffset()
		s.advance(time.Second)
		return q.LogEndOffset() > end
	}
	commit(&metadata.RegisterBrokerRecord{BrokerID: 9, BrokerEpoch: 1, Fenced: true})
	var written []bool
	const free, full = metadatalog.PriorityIdle, metadatalog.PriorityGrowth
	for _, p := range []metadatalog.Priority{free, full, free, full} {
		q.fetch(FetchOptions{Node: 9, Epoch: epoch, MinPriority: p})
		written = append(written, writesNoOps())
	}
	if want := []bool{true, false, true, false}; !slices.Equal(written, want) {
		t.Errorf("NoOp records written: %v, want %v", written, want)
	}
	commit(&metadata.UnregisterBrokerRecord{BrokerID: 9, BrokerEpoch: 1})
	if !writesNoOps() {
		t.Error("no NoOp record is written after the broker was unregistered")
	}
}
