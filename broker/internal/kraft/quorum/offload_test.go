package quorum

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
)

// slow returns an operation that takes the given time.
func slow(d time.Duration, op Operation) Operation {
	return func(c *controller.Core, now time.Time) controller.Result {
		time.Sleep(d)
		return op(c, now)
	}
}

func TestLongOperationCausesNoElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, leader := startThreeVoters(t)
		_, epoch := leader.Leader()
		if _, err := leader.Do(t.Context(), 0, slow(time.Minute, setConfig("a", "1"))); err != nil {
			t.Fatal(err)
		}
		if id, now := leader.Leader(); id != leader.o.NodeID || now != epoch {
			t.Errorf("node %d leads in epoch %d, want node %d in epoch %d", id, now, leader.o.NodeID, epoch)
		}
	})
}

// The first operation of a long queue must not wait for the last one, or its caller would time out and send it again.
func TestQueuedOperationsCompleteOneAfterAnother(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, leader := startThreeVoters(t)
		const operations, each = 30, time.Second
		began := time.Now()
		finished := make(chan error, operations)
		for range operations {
			go func() {
				_, err := leader.Do(t.Context(), 0, slow(each, setConfig("a", "1")))
				finished <- err
			}()
		}
		for i := range operations {
			must.OK(t, <-finished)
			if took, limit := time.Since(began), time.Duration(i+3)*each; took > limit {
				t.Errorf("operation %d completed after %v, want at most %v", i, took, limit)
			}
		}
	})
}

func TestLeadershipLostDuringOperationFailsIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, leader := startThreeVoters(t)
		finished := make(chan error, 1)
		go func() {
			_, err := leader.Do(t.Context(), 0, slow(time.Minute, setConfig("lost", "1")))
			finished <- err
		}()
		synctest.Wait()
		n.set(leader.o.NodeID, nil) // The leader receives no messages, and steps down.
		must.OK(t, leader.AwaitNoLeader(t.Context()))
		n.set(leader.o.NodeID, leader)
		if err := <-finished; !errors.Is(err, kerr.NotController) {
			t.Errorf("Do = %v, want NOT_CONTROLLER", err)
		}
		next := n.leader(t)
		mustDo(t, next, func(c *controller.Core, _ time.Time) controller.Result {
			if configOf(c.Image(), "lost") != "" {
				t.Error("the controller has the record of the failed operation")
			}
			return controller.Result{}
		})
	})
}

func TestFollowerServesRaftWhileItAppliesRecords(t *testing.T) {
	s := newSimulation(t, 3, 3, 3)
	s.converge()
	leader := s.leader()
	follower := s.nodes[leader.id%3+1]
	served := false
	follower.q.serveRaft = func(<-chan struct{}) error {
		served = true
		return nil
	}
	s.propose(leader)
	s.runPendingWork(leader)
	s.converge()
	if !served {
		t.Error("the follower has applied the records on the goroutine that serves raft")
	}
}
