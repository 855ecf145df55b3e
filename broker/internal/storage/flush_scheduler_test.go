package storage

import (
	"slices"
	"testing"

	"moldau.dev/moldau/internal/kafka"
)

// stateWithWaiters returns the group commit state of a log that has one pending sync request for each of the given
// offsets.
func stateWithWaiters(offsets ...kafka.Offset) *commitState {
	s := new(commitState)
	for _, offset := range offsets {
		s.addWaiter(syncWaiter{offset: offset})
		s.request(offset)
	}
	return s
}

func checkWaiters(t *testing.T, name string, waiters []syncWaiter, want ...kafka.Offset) {
	t.Helper()
	var got []kafka.Offset
	for _, w := range waiters {
		got = append(got, w.offset)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %s waiters %v, want %v", name, got, want)
	}
}

func TestSyncRequestQueuesLogOnlyIfNoSyncIsPending(t *testing.T) {
	var s commitState
	if !s.request(5) || s.request(3) {
		t.Fatal("want only the first request to queue the log")
	}
	if target := s.begin(); target != 5 {
		t.Errorf("got target %d, want 5", target)
	}
	if s.request(8) {
		t.Error("a request during a sync queued the log")
	}
	if !s.finish(5, 8, false).requeue {
		t.Error("the request made during the sync was lost")
	}
	s.begin()
	if s.finish(8, 8, false).requeue {
		t.Error("the log was queued again without pending work")
	}
	if !s.request(9) {
		t.Error("a request did not queue the idle log")
	}
}

func TestSyncNotifiesOnlyCallersWhoseRecordsItSynced(t *testing.T) {
	type offsets = []kafka.Offset
	for _, test := range []struct {
		name                          string
		recoveryPoint, logEnd         kafka.Offset
		failed, requeue               bool
		completed, truncated, waiting offsets
	}{
		{name: "all records synced", recoveryPoint: 6, logEnd: 9, completed: offsets{2, 4, 6}},
		{
			name: "some records synced", recoveryPoint: 4, logEnd: 6,
			completed: offsets{2, 4}, waiting: offsets{6}, requeue: true,
		},
		{name: "no records synced", logEnd: 6, waiting: offsets{2, 4, 6}, requeue: true},
		{name: "permanent error", recoveryPoint: 2, logEnd: 6, failed: true, completed: offsets{2, 4, 6}},
		{name: "waiter beyond log end", recoveryPoint: 4, logEnd: 4, completed: offsets{2, 4}, truncated: offsets{6}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := stateWithWaiters(2, 4, 6)
			s.begin()
			got := s.finish(test.recoveryPoint, test.logEnd, test.failed)
			checkWaiters(t, "completed", got.completed, test.completed...)
			checkWaiters(t, "truncated", got.truncated, test.truncated...)
			checkWaiters(t, "remaining", s.waiters, test.waiting...)
			if got.requeue != test.requeue || s.scheduled != test.requeue {
				t.Errorf("got requeue=%t and scheduled=%t, want both %t", got.requeue, s.scheduled, test.requeue)
			}
		})
	}
}

func TestFlushOfTruncatedRecordsFailsEvenIfOffsetsAreReused(t *testing.T) {
	s := stateWithWaiters(2, 6)
	if s.truncate(2) {
		t.Error("the truncation queued a log that was already scheduled")
	}
	if target := s.begin(); target != 2 {
		t.Errorf("got target %d, want 2", target)
	}
	// The caller that waits for offset 6 must get an error, because its records were truncated. This holds even though
	// new records have since been appended and synced beyond that offset.
	got := s.finish(10, 10, false)
	checkWaiters(t, "completed", got.completed, 2)
	checkWaiters(t, "truncated", got.truncated, 6)
	checkWaiters(t, "repeated", s.finish(10, 10, false).truncated)
}

func TestTruncateAndCloseQueueLogOnlyIfSyncRequestsArePending(t *testing.T) {
	for name, event := range map[string]func(*commitState) bool{
		"truncate": func(s *commitState) bool { return s.truncate(0) },
		"close":    (*commitState).close,
	} {
		var s commitState
		if event(&s) || s.scheduled {
			t.Errorf("%s scheduled a log without waiters", name)
		}
		s.addWaiter(syncWaiter{offset: 1})
		if !event(&s) || event(&s) {
			t.Errorf("%s did not queue a log with a waiter exactly once", name)
		}
	}
}

func TestGroupCommitIsPostponedOnceToCollectMoreRequests(t *testing.T) {
	s := stateWithWaiters(1, 2, 3)
	if s.shouldDefer() {
		t.Error("the first sync was deferred")
	}
	s.begin()
	s.request(4)
	if !s.shouldDefer() || s.shouldDefer() {
		t.Error("want a sync with one of three expected requests to be deferred exactly once")
	}
	s.request(5)
	s.request(6)
	if s.shouldDefer() {
		t.Error("a sync with as many requests as the previous one was deferred")
	}
}

func newNode(name string) *syncNode {
	return &syncNode{log: &Log{tp: kafka.TopicPartition{Topic: name}}}
}

// checkWorkerSyncs checks that a worker receives the given logs in order and is then told to exit.
func checkWorkerSyncs(t *testing.T, s *flushScheduler, want ...string) {
	t.Helper()
	var got []string
	for n := s.next(); n != nil; n = s.next() {
		got = append(got, n.log.tp.Topic)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got logs %q, want %q", got, want)
	}
}

func TestFlushSchedulerRunsHighPrioritySyncsFirst(t *testing.T) {
	var s flushScheduler
	s.enqueue(newNode("background 1"), background)
	s.enqueue(newNode("foreground 1"), foreground)
	s.enqueue(newNode("background 2"), background)
	s.enqueue(newNode("foreground 2"), foreground)
	checkWorkerSyncs(t, &s, "foreground 1", "foreground 2", "background 1", "background 2")
	if !s.enqueue(newNode("background 3"), background) {
		t.Error("no worker was started after the last one had exited")
	}
}

func TestForegroundRequestPromotesLogFromBackgroundQueue(t *testing.T) {
	var state commitState
	for i, priority := range []syncPriority{background, background, foreground, foreground} {
		if got, want := state.prioritize(priority, state.request(1)), i == 2; got != want {
			t.Errorf("request %d: got promote %t, want %t", i, got, want)
		}
	}
	var s flushScheduler
	queued, overtaken := newNode("queued"), newNode("overtaken")
	s.enqueue(newNode("background 1"), background)
	s.enqueue(queued, background)
	s.enqueue(newNode("background 2"), background)
	s.promote(queued)
	s.promote(overtaken)
	s.enqueue(overtaken, background)
	checkWorkerSyncs(t, &s, "queued", "overtaken", "background 1", "background 2")
}

func TestFlushSchedulerAddsWorkersOnlyWhileSyncsAreSlow(t *testing.T) {
	var s flushScheduler
	started := 0
	check := func(name string, want int) {
		t.Helper()
		for range 2 * maxFlushWorkers {
			if s.enqueue(newNode("log"), foreground) {
				started++
			}
		}
		if started != want {
			t.Errorf("%s: got %d workers, want %d", name, started, want)
		}
	}
	check("before the first sync", 1)
	s.observe(2 * slowSync)
	check("after one slightly slow sync", 1)
	s.observe(16 * slowSync)
	check("after a very slow sync", maxFlushWorkers)
}

func TestSyncIsPostponedOnlyIfAnotherHighPrioritySyncIsQueued(t *testing.T) {
	var s flushScheduler
	s.enqueue(newNode("a"), foreground)
	s.enqueue(newNode("c"), background)
	a := s.next()
	if s.deferSync(a) {
		t.Fatal("a sync was deferred although no other foreground log is queued")
	}
	s.enqueue(newNode("b"), foreground)
	if !s.deferSync(a) {
		t.Fatal("a sync was not deferred behind a foreground log")
	}
	checkWorkerSyncs(t, &s, "b", "a", "c")
}

func TestOnlyHighPrioritySyncsStartDuringFileSystemSync(t *testing.T) {
	var s flushScheduler
	atLeastTwo := func(logs int) bool { return logs >= 2 }
	a, b := newNode("a"), newNode("b")
	s.enqueue(a, background)
	if got := s.beginWholeDisk(atLeastTwo); got != nil {
		t.Fatalf("got a whole-disk sync of %d logs, want none for a single log", len(got))
	}
	s.enqueue(b, foreground)
	if got := s.beginWholeDisk(atLeastTwo); !slices.Equal(got, []*Log{b.log, a.log}) {
		t.Fatalf("got a whole-disk sync of %d logs, want b and then a", len(got))
	}

	if s.enqueue(newNode("c"), background) {
		t.Error("a background request started a worker during the whole-disk sync")
	}
	if !s.enqueue(newNode("d"), foreground) {
		t.Error("a foreground request did not start a worker during the whole-disk sync")
	}
	if got := s.beginWholeDisk(atLeastTwo); got != nil {
		t.Errorf("got a second concurrent whole-disk sync of %d logs", len(got))
	}
	checkWorkerSyncs(t, &s, "d")

	s.endWholeDisk()
	checkWorkerSyncs(t, &s, "c")
	if s.workers != 0 {
		t.Errorf("got %d workers at the end, want 0", s.workers)
	}
}
