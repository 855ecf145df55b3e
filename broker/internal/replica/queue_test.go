package replica

import (
	"maps"
	"testing"
)

func TestWorkQueueRetryDoesNotOverwriteNewerValue(t *testing.T) {
	q := newWorkQueue[int]()
	a, b := new(Replica), new(Replica)
	q.put(1, a, b)
	failed := q.take()
	q.put(2, a)
	q.putBack(failed)
	if got, want := q.take(), map[*Replica]int{a: 2, b: 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestWorkQueueSignalsWhileWorkRemains(t *testing.T) {
	q := newWorkQueue[int]()
	q.put(0, new(Replica), new(Replica), new(Replica))
	for _, want := range []int{2, 1} {
		select {
		case <-q.wake:
		default:
			t.Fatal("work is pending, but the queue did not signal")
		}
		if got := len(q.takeAtMost(2)); got != want {
			t.Fatalf("took %d replicas, want %d", got, want)
		}
	}
	if len(q.wake) != 0 {
		t.Error("the empty queue signaled")
	}
}
