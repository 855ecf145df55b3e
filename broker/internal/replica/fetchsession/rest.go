package fetchsession

import (
	"sync"
	"sync/atomic"
)

// Watchers are the sessions that are to hear of the next change in a partition. Whoever
// changes it calls Changed afterwards. The zero value has none.
//
// A session with ten thousand partitions, in which nothing happens, so costs nothing: those
// of which there is nothing to tell rest until they change.
type Watchers struct {
	number atomic.Int64 // Read without mu by Changed, as in package purgatory.
	mu     sync.Mutex   // Guards the list that begins with first; below a session's.
	first  *entry
}

// Changed has the sessions that watch look at the partition again, and calls wake for each,
// without locks. They watch no more.
func (w *Watchers) Changed(wake func(*Session)) {
	if w.number.Load() == 0 {
		return
	}
	var few [16]*entry
	all := few[:0] // Of now: who looks again, finds nothing and watches anew is not woken anew.
	w.mu.Lock()
	for e := w.first; e != nil; e = e.nextWatcher {
		all = append(all, e)
	}
	w.mu.Unlock()
	for _, e := range all {
		if e.session.changed(e, w) {
			wake(e.session)
		}
	}
}

func (s *Session) changed(e *entry, in *Watchers) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.watches != in {
		return false // Somebody else was faster.
	}
	e.unwatch()
	s.rouse(e)
	return true
}

func (e *entry) watch(w *Watchers) {
	if e.watches == w {
		return
	}
	e.unwatch()
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.nextWatcher = w.first; w.first != nil {
		w.first.prevWatcher = e
	}
	e.watches, w.first = w, e
	w.number.Add(1)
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
	e.watches, e.prevWatcher, e.nextWatcher = nil, nil, nil
	w.number.Add(-1)
}

// Session names the session to wake, nil if there is none yet.
func (f *Fetch) Session() *Session { return f.session }

// Watch has the session woken by the next change of partition i. What has changed before
// wakes nobody, so that the caller looks at the partition afterwards.
func (f *Fetch) Watch(i int, w *Watchers) {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if e := f.entry(i); e != nil {
		e.watch(w)
	}
}

// Rest leaves partition i out of this session's fetches until it changes or the client names
// it again. It returns false if it has changed since Watch.
func (f *Fetch) Rest(i int) bool {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	e := f.entry(i)
	if e == nil || e.watches == nil {
		return false
	}
	if e.prev != nil {
		e.unlink()
		f.session.resting++
	}
	return true
}

// entry gives partition i while this is the session's last fetch: a later one may want
// something else of it.
func (f *Fetch) entry(i int) *entry {
	if f.session.closed || f.session.epoch != f.epoch {
		return nil
	}
	return f.session.byKey[f.partitions[i].Key]
}

// Again has Partitions be what does not rest now. It returns false if a later request has
// overtaken this one.
func (f *Fetch) Again() bool {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if f.session.epoch != f.epoch {
		return false
	}
	f.session.list(f)
	return true
}

// Resting reports whether there are partitions that may have something to tell later.
func (f *Fetch) Resting() bool {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	return f.session.resting > 0
}
