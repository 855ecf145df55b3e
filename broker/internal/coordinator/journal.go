package coordinator

import "slices"

// Journal is an undo log of the changes that uncommitted records have made to a shard's maps. The runtime uses it to
// roll back a failed write and to hide uncommitted changes from reads. Each shard has its own Journal.
type Journal struct {
	changes []change
	// committed is the number of changes that have been committed and removed from the journal. Journal positions count
	// from the first change ever recorded, so changes[i] has the position committed+i.
	committed int
	// disabled stops the journal from recording changes. It is set while the partition's log is replayed at load time.
	disabled bool
}

// change holds the previous value of a map entry or field. Calling swap undoes the change, and calling it again redoes
// it.
type change interface{ swap() }

type entry[K comparable, V any] struct {
	of      map[K]V
	key     K
	value   V
	present bool
}

// Set stores a value in the map m and records the previous entry in the journal, so that the change can be rolled back.
// Afterwards, the value must be modified only through the journal.
func Set[K comparable, V any](j *Journal, m map[K]V, key K, value V) {
	recordEntry(j, m, key)
	m[key] = value
}

// Delete removes a key from one of the shard's maps and records the change.
func Delete[K comparable, V any](j *Journal, m map[K]V, key K) {
	if _, ok := m[key]; ok {
		recordEntry(j, m, key)
		delete(m, key)
	}
}

// Assign sets *to to value, and records the old value in the journal so that the change can be undone. to must point
// into the coordinator's state.
func Assign[V any](j *Journal, to *V, value V) {
	if !j.disabled {
		j.changes = append(j.changes, &field[V]{to, *to})
	}
	*to = value
}

type field[V any] struct {
	at    *V
	value V
}

func (f *field[V]) swap() { *f.at, f.value = f.value, *f.at }

func recordEntry[K comparable, V any](j *Journal, m map[K]V, key K) {
	if !j.disabled {
		value, present := m[key]
		j.changes = append(j.changes, &entry[K, V]{of: m, key: key, value: value, present: present})
	}
}

// swap exchanges the map's current value for the key with the value saved in e. This undoes the change, or redoes it.
func (e *entry[K, V]) swap() {
	value, present := e.of[e.key]
	if e.present {
		e.of[e.key] = e.value
	} else {
		delete(e.of, e.key)
	}
	e.value = value
	e.present = present
}

// Len returns the number of uncommitted changes.
func (j *Journal) Len() int { return len(j.changes) }

// End returns the position after the journal's last change, which is the number of committed and uncommitted changes.
func (j *Journal) End() int { return j.committed + len(j.changes) }

// Commit makes the journal's changes before the given position permanent, so that they can no longer be undone.
func (j *Journal) Commit(position int) {
	n := position - j.committed
	j.committed = position
	clear(j.changes[:n])
	j.changes = j.changes[n:]
	if len(j.changes) == 0 {
		j.changes = nil // Release the memory that a burst of writes allocated.
	}
}

// Rollback undoes all state changes at or after the given position in the journal.
func (j *Journal) Rollback(position int) {
	from := position - j.committed
	j.swapBack(from)
	clear(j.changes[from:])
	j.changes = j.changes[:from]
}

// Read temporarily rolls back all uncommitted changes and calls f, so that f sees only committed state. f must not
// modify that state.
func (j *Journal) Read(f func()) {
	j.swapBack(0)
	defer func() {
		for _, c := range j.changes {
			c.swap()
		}
	}()
	f()
}

func (j *Journal) swapBack(from int) {
	for _, c := range slices.Backward(j.changes[from:]) {
		c.swap()
	}
}
