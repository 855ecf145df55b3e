package task

// Panes let overlapping windows share their work (Li et al., "No pane, no gain", 2005). A pane is the time between two
// consecutive starts or ends of windows, so all its records belong to the same windows. A record is added only to its
// pane. When the first of those windows closes, the pane is merged into all of them and deleted. A record that arrives
// after that is added to each window that is still open.
//
// Invariant: a window is emitted only after all its panes have been merged.

// addToPane adds a record whose windows are all open.
func (a *windowAggregator) addToPane(r Record) error {
	at := slot{time: a.paneOf(r.Timestamp)}
	add := func(aggregate any) (any, error) { return a.Add(r, aggregate) }
	_, err := a.updateEntry(a.panes, a.key, at, r.Timestamp, add)
	return err
}

// firstWindowOf returns the start of the first window that includes an instant.
func (a *windowAggregator) firstWindowOf(instant int64) int64 {
	first, _ := a.span(instant)
	return a.instant(first)
}

// oldestPaneWindow returns the start of the first window that lacks a pane, and reports whether there is one.
func (a *windowAggregator) oldestPaneWindow() (int64, bool) {
	if a.panes == nil {
		return 0, false
	}
	at, ok := a.panes.oldest.due(maxTimestamp)
	return a.firstWindowOf(at), ok
}

// mergePanes merges the panes of the windows that start at limit or earlier, as far as Task.spend allows. It reports
// whether it has merged all.
func (a *windowAggregator) mergePanes(limit int64) bool {
	for {
		if start, ok := a.oldestPaneWindow(); !ok || start > limit {
			return true
		}
		if !a.step.task.spend() {
			return false
		}
		key, at := a.panes.layout.splitIndexKey(a.panes.oldest.next(maxTimestamp))
		a.step.attempt(key, func() error { return a.mergePane(key, at) })
	}
}

func (a *windowAggregator) mergePane(key []byte, at slot) error {
	pane, err := a.panes.read(key, at)
	merge := func(aggregate any) (any, error) { return a.Merge(pane.Key, aggregate, pane.Value) }
	var windows, total int
	for start, last := a.span(at.time); start <= last && err == nil; start += a.hop {
		var size int
		if size, err = a.updateEntry(a.store, key, slot{time: a.instant(start)}, pane.Timestamp, merge); err == nil {
			windows++
			total += size
			err = a.Limit.check(windows, total)
		}
		a.step.task.spend()
	}
	a.panes.remove(key, at)
	return err
}

// updateEntry replaces an aggregate in a store, and forwards nothing. It returns the size of the entry in bytes. The
// result of update must not be nil.
func (a *windowAggregator) updateEntry(
	store *windowStore, key []byte, at slot, timestamp int64, update func(aggregate any) (any, error),
) (int, error) {
	old, err := store.decodeStamped(store.get(key, at))
	if err != nil {
		return 0, err
	}
	aggregate, err := update(old.value)
	if err != nil {
		return 0, err
	}
	data, err := store.encode(key, stamped{aggregate, max(old.timestamp, timestamp)})
	switch {
	case err != nil:
		return 0, err
	case old.value == nil:
		store.insert(key, at, data)
	default:
		store.replace(key, at, data)
	}
	return len(key) + len(data), nil
}
