package fetchsession

import (
	"sync/atomic"
	"testing"
)

func TestIdlePartitionsAreSkippedUntilTheyChange(t *testing.T) {
	c := NewCache(10)
	id, epoch := start(t, c, "a", "b", "c"), int32(0)
	var b, other Watchers
	next := func(r Request) *Fetch {
		t.Helper()
		epoch++
		r.SessionID, r.Epoch = id, epoch
		f, err := begin(c, r, now)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	markIdle := func(f *Fetch, i int, w *Watchers) {
		t.Helper()
		f.Watch(i, w)
		if !f.MarkIdle(i) {
			t.Fatalf("partition %d was not marked idle", i)
		}
	}
	woken := func(w *Watchers) (sessions int) {
		w.Changed(func(*Session) { sessions++ })
		return sessions
	}
	f := next(Request{})
	f.Watch(1, &b)
	if woken(&b) != 1 || f.MarkIdle(1) {
		t.Fatal("a change after Watch must wake the session and prevent MarkIdle")
	}
	markIdle(f, 1, &b)
	f = next(Request{})
	if names(f.Partitions()) != "ac" || !f.HasIdle() {
		t.Fatalf("%q", names(f.Partitions()))
	}
	if woken(&other) != 0 || woken(&b) != 1 || woken(&b) != 0 || !f.Refresh() || names(f.Partitions()) != "acb" {
		t.Fatalf("%q after the change", names(f.Partitions()))
	}
	markIdle(f, 2, &b)
	f = next(Request{Partitions: partitionsNamed("b")})
	if names(f.Partitions()) != "acb" {
		t.Fatalf("got partitions %q after the client listed b, want acb", names(f.Partitions()))
	}
	markIdle(f, 2, &b)
	markIdle(f, 0, &other)
	old := f
	f = next(Request{Forgotten: []Key{{Topic: "b"}}})
	if names(f.Partitions()) != "c" || woken(&b) != 0 {
		t.Fatalf("got partitions %q after the client removed b, want c", names(f.Partitions()))
	}
	if old.Refresh() || old.MarkIdle(0) {
		t.Fatal("a superseded request can still use the session")
	}
	if _, err := begin(c, Request{SessionID: id, Epoch: FinalEpoch}, now); err != nil || woken(&other) != 0 {
		t.Fatalf("closing the session failed (%v) or left it watching a partition", err)
	}
}

// Partitions change concurrently while a session checks them. Each change must either wake the session or be seen by
// its check.
func TestConcurrentPartitionChangesAreNotMissed(t *testing.T) {
	const changes = 20_000
	c := NewCache(10)
	id := start(t, c, "a", "b", "c")
	var watchers [3]Watchers
	var values [3]atomic.Int64
	wake := make(chan struct{}, 1)
	for i := range values {
		go func() {
			for range changes {
				values[i].Add(1)
				watchers[i].Changed(func(*Session) {
					select {
					case wake <- struct{}{}:
					default:
					}
				})
			}
		}()
	}
	f, err := begin(c, Request{SessionID: id, Epoch: 1}, now)
	if err != nil {
		t.Fatal(err)
	}
	var seen [3]int64
	for seen != [3]int64{changes, changes, changes} {
		f.Refresh()
		if len(f.Partitions()) == 0 {
			<-wake
			continue
		}
		for i, p := range f.Partitions() {
			n := p.Topic[0] - 'a'
			f.Watch(i, &watchers[n])
			if value := values[n].Load(); value != seen[n] {
				seen[n] = value
			} else {
				f.MarkIdle(i)
			}
		}
	}
}

func TestFetchMayWaitLongOnlyWhileAllPartitionsAreIdle(t *testing.T) {
	c := NewCache(10)
	full, _ := begin(c, Request{}, now)
	if full.IsIncremental() || full.FinishEmpty() != NoSession {
		t.Fatal("a full fetch has a session before Finish")
	}
	id := start(t, c, "a", "b")
	f, _ := begin(c, Request{SessionID: id, Epoch: 1}, now)
	var watchers [2]Watchers
	wakeups := 0
	wake := func(*Session) { wakeups++ }
	markIdle := func(i int) {
		f.Watch(i, &watchers[i])
		f.MarkIdle(i)
	}
	check := func(step string, hasIdle, mayWait bool) {
		t.Helper()
		if !f.IsIncremental() || f.HasIdle() != hasIdle || f.WaitIdle(wake) != mayWait {
			t.Fatalf("%s: HasIdle is %t, and WaitIdle is %t", step, f.HasIdle(), f.WaitIdle(wake))
		}
	}
	check("at first", false, false)
	markIdle(0)
	check("with one idle partition", true, false)
	markIdle(1)
	check("with two idle partitions", true, true)
	watchers[0].Activate()
	check("after Activate", true, false)
	if f.FinishEmpty() != id {
		t.Fatal("an empty response lacks the session ID")
	}
	check("after an empty response", false, false)
	markIdle(0)
	markIdle(1)
	c.close(id)
	check("after the end of the session", true, false)
	if wakeups != 1 {
		t.Errorf("the waiting fetch was woken %d times", wakeups)
	}
}
