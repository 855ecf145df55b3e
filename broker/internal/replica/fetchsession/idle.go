package fetchsession

import (
	"sync"
	"sync/atomic"
)

// Watchers is the set of sessions to notify of the next change in a partition. The code that changes the partition must
// call Changed afterwards. The zero value is an empty set.
//
// Watchers lets sessions skip idle partitions, so that a fetch in a session with ten thousand unchanged partitions
// costs almost nothing.
type Watchers struct {
	count atomic.Int64 // count is the number of sessions that watch the partition. Changed reads it without holding mu.
	// mu guards the linked list of watching sessions. It is acquired after Session.mu.
	mu    sync.Mutex
	first *entry
}

// Changed notifies all subscribed fetch sessions that the partition has changed, and unsubscribes them. Their next
// fetches read the partition again. Changed calls wake for each session, without holding a lock.
func (w *Watchers) Changed(wake func(*Session)) {
	if w.count.Load() == 0 {
		return
	}
	var few [16]*entry
	for _, e := range w.appendEntries(few[:0]) {
		if e.session.onPartitionChange(e, w) {
			wake(e.session)
		}
	}
}

// Activate makes the next fetches of all subscribed sessions read the partition. It neither wakes nor unsubscribes the
// sessions, so the caller must still call Changed, but may do so much later.
func (w *Watchers) Activate() {
	var few [16]*entry
	for _, e := range w.appendEntries(few[:0]) {
		e.session.mu.Lock()
		if e.watches == w {
			e.session.activate(e)
		}
		e.session.mu.Unlock()
	}
}

// appendEntries appends the subscriptions to all. Callers work on this copy, so that they do not visit a session twice
// if it subscribes again meanwhile.
func (w *Watchers) appendEntries(all []*entry) []*entry {
	w.mu.Lock()
	defer w.mu.Unlock()
	for e := w.first; e != nil; e = e.nextWatcher {
		all = append(all, e)
	}
	return all
}

func (s *Session) onPartitionChange(e *entry, in *Watchers) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.watches != in {
		// No wake-up is needed, because another goroutine has already unsubscribed this session from the partition's
		// changes.
		return false
	}
	e.unwatch()
	s.activate(e)
	return true
}

func (e *entry) watch(w *Watchers) {
	if e.watches == w {
		return
	}
	e.unwatch()
	w.mu.Lock()
	defer w.mu.Unlock()
	e.nextWatcher = w.first
	if w.first != nil {
		w.first.prevWatcher = e
	}
	e.watches = w
	w.first = e
	w.count.Add(1)
}

func (e *entry) unwatch() {
	w := e.watches
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.prevWatcher != nil {
		e.prevWatcher.nextWatcher = e.nextWatcher
	} else {
		w.first = e.nextWatcher
	}
	if e.nextWatcher != nil {
		e.nextWatcher.prevWatcher = e.prevWatcher
	}
	e.watches = nil
	e.prevWatcher = nil
	e.nextWatcher = nil
	w.count.Add(-1)
}

// Session returns the session of the fetch, or nil if it has none yet.
func (f *Fetch) Session() *Session { return f.session }

// Watch registers the session to be woken by the next change of partition i. Earlier changes cause no wake-up, so the
// caller must check the partition after calling Watch.
func (f *Fetch) Watch(i int, w *Watchers) {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if e := f.entry(i); e != nil {
		e.watch(w)
	}
}

// MarkIdle omits partition i from the session's fetches until the partition changes or the client lists it again. It
// returns false if the partition has changed since Watch.
func (f *Fetch) MarkIdle(i int) bool {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	e := f.entry(i)
	if e == nil || e.watches == nil {
		return false
	}
	if e.prev != nil {
		e.unlink()
		f.session.numIdle++
	}
	return true
}

// entry returns the session's state for the i-th partition of this fetch. It returns nil if the session is closed or
// has received a later request.
func (f *Fetch) entry(i int) *entry {
	if f.session.closed || f.session.epoch != f.epoch {
		return nil
	}
	return f.session.byKey[f.partitions[i].Key]
}

// Refresh updates Partitions to the partitions that are currently not idle. It returns false if the session is closed
// or a later request has superseded this fetch.
func (f *Fetch) Refresh() bool {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if f.session.closed || f.session.epoch != f.epoch {
		return false
	}
	f.session.listActive(f)
	return true
}

// HasIdle reports whether the session has partitions that fetches currently skip because they have not changed.
func (f *Fetch) HasIdle() bool {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	return f.session.numIdle > 0
}

// WaitIdle reports whether all partitions of the session are idle. If so, the fetch may wait for a long time, and the
// session calls wake when it is closed. Without that call, the fetch would miss the changes until its deadline.
func (f *Fetch) WaitIdle(wake func(*Session)) bool {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.numIdle < len(s.byKey) {
		return false
	}
	s.wakeOnClose = wake
	return true
}
