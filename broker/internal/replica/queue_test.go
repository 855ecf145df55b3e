package replica

import (
	"maps"
	"testing"
)

func TestWorkQueueRetryDoesNotOverwriteNewerValue(t *testing.T) {
	q := newWorkQueue[int]()
	a, b := new(Replica), new(Replica)
	putWork(q, 1, a, b)
	failed := takeWork(q)
	putWork(q, 2, a)
	putWorkBack(q, failed)
	if got, want := takeWork(q), map[*Replica]int{a: 2, b: 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestWorkQueueSignalsWhileWorkRemains(t *testing.T) {
	q := newWorkQueue[int]()
	putWork(q, 0, new(Replica), new(Replica), new(Replica))
	for _, want := range []int{2, 1} {
		select {
		case <-q.wake:
		default:
			t.Fatal("work is pending, but the queue did not signal")
		}
		if got := len(takeSomeWork(q, 2)); got != want {
			t.Fatalf("took %d replicas, want %d", got, want)
		}
	}
	if len(q.wake) != 0 {
		t.Error("the empty queue signaled")
	}
}
