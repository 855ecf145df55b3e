package task

import (
	"iter"
	"math"

	"moldau.dev/moldau/internal/streams/plan"
)

// Elements is one partition of a store for the collections of an aggregation. A collection is a map of byte strings
// whose entries are read, written and logged one by one. An aggregate holds only the ID of its collection, so the cost
// of a record does not depend on the size of the collection. The keys of the store are:
//
//	'n'                     the last ID that was given to a collection
//	'e' | ID int64 | key    an element
//	'd' | ID int64          a dropped collection that still has elements
//
// A change takes effect at once, so the failure of a record could leave it half applied. Every failure of an operator
// with Elements therefore stops the task, whatever the ErrorPolicy says.
//
// In Apache Flink: MapState.
type Elements struct {
	task  *Task
	store *Store
	bytes *loggedBytes
	// dropped is at the collection that is being deleted. deleting, if not nil, is at its first element.
	dropped, deleting *indexCursor
	// key is a buffer.
	key []byte
}

const (
	lastCollectionKey = "n"
	elementPrefix     = 'e'
	droppedPrefix     = 'd'
)

// addElements adds the store that openElements opens.
func (b *Builder) addElements(n *Node, a Aggregation) {
	if a.WithElements == nil {
		return
	}
	n.elements = b.newStore(a.Store+"-elements", plan.InternalStore, keyValueLayout{}, a.Codecs)
	n.elements.Formats = plan.Formats{Key: "element", Value: "element"}
	n.addStore(n.elements)
	n.stopsOnFailure = true
}

// openElements returns the aggregation that the task runs.
func (s *step) openElements(a Aggregation) Aggregation {
	if s.node.elements == nil {
		return a
	}
	e := &Elements{task: s.task, store: s.node.elements, bytes: s.loggedBytes(s.node.elements)}
	e.dropped = newCursorWithPrefix(e.bytes.Bytes, droppedPrefix)
	s.task.elements = append(s.task.elements, e)
	return a.WithElements(e)
}

// NewCollection returns the ID of an empty collection.
func (e *Elements) NewCollection() int64 {
	var id int64
	if last := e.bytes.get([]byte(lastCollectionKey)); last != nil {
		id = readInt64(last) + 1
	} else {
		// If this store has been lost, aggregates may still have earlier IDs. The wall time in microseconds is higher.
		id = e.task.wallTime()*1000 + 1
	}
	e.bytes.set([]byte(lastCollectionKey), appendInt64(nil, id))
	return id
}

// Get returns the value of an element, or nil. The result is valid until the next call of any store.
func (e *Elements) Get(collection int64, key []byte) []byte {
	return e.bytes.get(e.keyOf(elementPrefix, collection, key))
}

// Set stores a copy of an element. It fails if the element does not fit into a changelog record.
func (e *Elements) Set(collection int64, key, value []byte) error {
	key = e.keyOf(elementPrefix, collection, key)
	err := e.task.checkSize(e.store.Changelog, len(key)+len(value))
	if err == nil {
		e.bytes.set(key, value)
	}
	return err
}

// Delete removes an element.
func (e *Elements) Delete(collection int64, key []byte) {
	e.bytes.Delete(e.keyOf(elementPrefix, collection, key))
}

// All yields the keys and the values of a collection in the order of the keys. A value is valid until the next call of
// any store. The caller may change other collections meanwhile.
func (e *Elements) All(collection int64) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for cursor := e.newCursor(collection); !cursor.isEmpty(); {
			if key := cursor.next(collection); !yield(key[indexHeaderSize:], e.bytes.get(key)) {
				return
			}
		}
	}
}

// Drop deletes a collection, which must not be used again. A large one is deleted in pieces between later records.
func (e *Elements) Drop(collection int64) {
	key := e.keyOf(droppedPrefix, collection, nil)
	e.bytes.set(key, nil)
	e.dropped.added(key)
	e.deleting = nil // This collection may now be the first.
	e.deleteDropped()
}

// deleteDropped deletes the elements of dropped collections, as far as Task.spend allows.
func (e *Elements) deleteDropped() {
	for {
		collection, ok := e.dropped.due(math.MaxInt64)
		if !ok || !e.task.spend() {
			return
		}
		if e.deleting == nil {
			e.deleting = e.newCursor(collection)
		}
		if key := e.deleting.next(collection); key != nil {
			e.bytes.Delete(key)
		} else {
			e.bytes.Delete(e.dropped.next(collection))
			e.deleting = nil
		}
	}
}

// newCursor returns a cursor over the keys of a collection. The ID takes the place of the time.
func (e *Elements) newCursor(collection int64) *indexCursor {
	start := string(e.keyOf(elementPrefix, collection, nil))
	return &indexCursor{store: e.bytes.Bytes, end: start, limit: string(e.keyOf(elementPrefix, collection+1, nil))}
}

func (e *Elements) keyOf(prefix byte, collection int64, key []byte) []byte {
	e.key = append(appendInt64(append(e.key[:0], prefix), collection), key...)
	return e.key
}
