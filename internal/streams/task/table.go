package task

import (
	"slices"

	"moldau.dev/moldau/internal/streams/plan"
)

// table is the processor of a node that is a table. A join reads the current value of a key through it.
//
// In Apache Kafka: KTableValueGetter.
type table interface {
	get(key any) (stamped, error)
}

// inputTable returns the table that is the step's input with the given index.
func (s *step) inputTable(port int) table { return s.inputs[port].processor.(table) }

// requireTables adds an error for each node that is not a table.
func (b *Builder) requireTables(operator string, nodes ...*Node) {
	for _, n := range nodes {
		if !n.isTable {
			b.Errorf("%s needs a table, but %s is a stream; convert it with ToTable or an aggregation without windows",
				operator, n.Label())
		}
	}
}

// isDerived reports whether the node is a table without a store, which computes its rows from those of its inputs.
func (n *Node) isDerived() bool { return n.isTable && len(n.stores) == 0 }

// requireOld makes a table set Record.Old. A derived table computes it from the old values of its inputs.
//
// In Apache Kafka: KTableImpl.enableSendingOldValues.
func (n *Node) requireOld() {
	if n.sendsOld {
		return
	}
	n.sendsOld = true
	if n.isDerived() {
		for _, in := range n.inputs {
			in.requireOld()
		}
	}
}

// addStoredTable adds a table with a store of the given name.
func (b *Builder) addStoredTable(kind, name string, c Codecs, open func(storedTable) processor, inputs ...*Node) *Node {
	store := b.newStore(name, plan.KeyValueStore, keyValueLayout{}, c)
	n := b.addKeyed(kind, name, inputs, store)
	n.isTable = true
	n.open = func(s *step) processor {
		rows := s.keyValues(store)
		return open(storedTable{s, rows, s.openHistory(rows)})
	}
	return n
}

// storedTable is the part of a processor that keeps a table in a store.
type storedTable struct {
	step  *step
	store *keyValues
	// history may be nil.
	history *tableHistory
}

func (t storedTable) get(key any) (stamped, error) {
	if at := t.step.task.lookupTime; t.history != nil && at != noTime {
		return t.history.get(key, at)
	}
	return t.store.get(key)
}

// update stores the record's value and forwards the change. It reads the old value from the store again, because the
// user's function may have modified the copy that it received. The new row has at least the timestamp
// minTime.
func (t storedTable) update(r Record, minTime int64) error {
	if t.history != nil {
		if err := t.history.save(r.Key, r.Timestamp); err != nil {
			return err
		}
	}
	r.Old = nil
	r.Timestamp = max(r.Timestamp, minTime)
	if t.step.node.sendsOld {
		old, err := t.get(r.Key)
		if err != nil {
			return err
		}
		r.Old = old.value
	}
	// Deferred calls run in reverse, so each join finishes before the joins that read it.
	for _, join := range slices.Backward(t.step.selfJoins) {
		defer join.finish(join.begin(r))
	}
	if err := t.store.put(r.Key, stamped{r.Value, r.Timestamp}); err != nil {
		return err
	}
	t.step.forward(r)
	return nil
}

const tableKind = "Table"

// ToTable adds a table that holds the latest value of each key of a stream. A null value deletes the key, and a record
// with a null key is dropped.
//
// In Apache Kafka: KTableSource.
func (b *Builder) ToTable(in *Node, name string, codecs Codecs) *Node {
	return b.addStoredTable(tableKind, name, codecs, func(t storedTable) processor { return latestValues{t} }, in)
}

// Materialize adds a table that keeps the rows of a derived table in a store, so that queries can read them.
//
// In Apache Kafka: Materialized.as.
func (b *Builder) Materialize(in *Node, name string, codecs Codecs) *Node {
	b.requireTables("Materialize", in)
	return b.ToTable(in, name, codecs)
}

type latestValues struct{ storedTable }

func (t latestValues) process(_ int, r Record) error {
	if r.Key == nil {
		return t.step.drop(NullKey)
	}
	return t.update(r, noTime)
}
