package coordinator

import "slices"

// Journal remembers how records that are not committed have changed a shard's
// maps. With it they are taken back when they cannot be written, and left out
// while somebody reads. It belongs to one shard, like the maps.
type Journal struct {
	changes []change
	// committed counts the changes that are forgotten. A position in the journal
	// is the number of changes before it, these included.
	committed int
	// silent says that nothing is remembered: the log is being loaded.
	silent bool
}

// change is one entry of a map or one field, as it was before or as it will be again.
type change interface{ swap() }

type entry[K comparable, V any] struct {
	of      map[K]V
	key     K
	value   V
	present bool
}

// Set puts a value into one of the shard's maps. It must be a value that nobody
// changes any more, or a map that is changed by Set and Delete in its turn.
func Set[K comparable, V any](j *Journal, m map[K]V, key K, value V) {
	remember(j, m, key)
	m[key] = value
}

// Delete takes a key out of one of the shard's maps.
func Delete[K comparable, V any](j *Journal, m map[K]V, key K) {
	if _, ok := m[key]; ok {
		remember(j, m, key)
		delete(m, key)
	}
}

// Assign changes a field of the shard, or of something in its maps.
func Assign[V any](j *Journal, to *V, value V) {
	if !j.silent {
		j.changes = append(j.changes, &field[V]{to, *to})
	}
	*to = value
}

type field[V any] struct {
	at    *V
	value V
}

func (f *field[V]) swap() { *f.at, f.value = f.value, *f.at }

func remember[K comparable, V any](j *Journal, m map[K]V, key K) {
	if !j.silent {
		value, present := m[key]
		j.changes = append(j.changes, &entry[K, V]{of: m, key: key, value: value, present: present})
	}
}

// swap exchanges what is in the map with what is remembered.
func (e *entry[K, V]) swap() {
	value, present := e.of[e.key]
	if e.present {
		e.of[e.key] = e.value
	} else {
		delete(e.of, e.key)
	}
	e.value, e.present = value, present
}

// Len is the number of changes that are not committed.
func (j *Journal) Len() int { return len(j.changes) }

// End is the position after the last change.
func (j *Journal) End() int { return j.committed + len(j.changes) }

// Commit forgets the changes before a position: they are for ever.
func (j *Journal) Commit(position int) {
	n := position - j.committed
	j.committed = position
	clear(j.changes[:n])
	if j.changes = j.changes[n:]; len(j.changes) == 0 {
		j.changes = nil // A burst's memory is not kept.
	}
}

// Rollback takes back the changes from a position on.
func (j *Journal) Rollback(position int) {
	from := position - j.committed
	j.swapBack(from)
	clear(j.changes[from:])
	j.changes = j.changes[:from]
}

// Read runs f on what is committed. f must not change anything.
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
