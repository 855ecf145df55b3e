package task

// FilterTable adds a table with the rows of a table for which keep is true. A row that stops passing is deleted. A
// change is not forwarded if the key has no row before or after it.
//
// The table has no store. keep is called again for old values and for lookups, so its result must depend only on the
// key and the value. It is not called for a deletion.
//
// In Apache Kafka: KTableFilter.
func (b *Builder) FilterTable(in *Node, keep Predicate) *Node {
	n := b.addDerivedTable("FilterTable", in, derivedTable{skipsAbsent: true, mapper: func(r Record) (any, error) {
		if kept, err := keep(r); !kept || err != nil {
			return nil, err
		}
		return r.Value, nil
	}})
	n.requireOld()
	return n
}

// MapTable adds a table that replaces the value of each row of a table. A nil result deletes the row. The mapper is
// called like the predicate of FilterTable.
//
// In Apache Kafka: KTableMapValues.
func (b *Builder) MapTable(in *Node, mapper Mapper) *Node {
	return b.addDerivedTable("MapTable", in, derivedTable{mapper: mapper})
}

func (b *Builder) addDerivedTable(kind string, in *Node, template derivedTable) *Node {
	b.requireTables(kind, in)
	n := b.add(kind, "", in)
	n.isTable = true
	n.open = func(s *step) processor {
		t := template
		t.step = s
		t.input = s.inputTable(0)
		return &t
	}
	return n
}

// derivedTable computes each row from the row of the same key in another table.
type derivedTable struct {
	step   *step
	input  table
	mapper Mapper
	// skipsAbsent indicates that the deletion of a key without a row is not forwarded.
	skipsAbsent bool
}

func (t *derivedTable) process(_ int, r Record) (err error) {
	out := r.withValue(nil)
	if out.Value, err = t.apply(r.withValue(r.Value)); err != nil {
		return err
	}
	if t.step.node.sendsOld {
		if out.Old, err = t.apply(r.withValue(r.Old)); err != nil {
			return err
		}
	}
	if !t.skipsAbsent || out.Value != nil || out.Old != nil {
		t.step.forward(out)
	}
	return nil
}

func (t *derivedTable) get(key any) (stamped, error) {
	row, err := t.input.get(key)
	if err != nil {
		return stamped{}, err
	}
	value, err := t.apply(Record{Key: key, Value: row.value, Timestamp: row.timestamp})
	if value == nil || err != nil {
		return stamped{}, err
	}
	return stamped{value, row.timestamp}, nil
}

func (t *derivedTable) apply(r Record) (any, error) {
	if r.Value == nil {
		return nil, nil
	}
	return t.mapper(r)
}
