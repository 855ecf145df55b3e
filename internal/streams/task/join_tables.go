package task

import "slices"

// JoinTables adds a table that joins the rows of the same key in two tables. A result has the later of the timestamps
// of its rows. The table has no store. The joiner is called again for old values and for lookups, so its result must
// depend only on its arguments. A nil result deletes the row.
//
// Differs from Kafka: if a table is joined with itself or with a table that is computed from it, package streams emits
// one result for each change. Kafka Streams emits one for each side and pairs old rows with new ones, so it can lose a
// deletion, and an aggregation of the result can subtract values that it never added.
//
// In Apache Kafka: KTableKTableInnerJoin, KTableKTableLeftJoin, KTableKTableRightJoin, KTableKTableOuterJoin.
func (b *Builder) JoinTables(left, right *Node, kind JoinKind, join Joiner) *Node {
	b.requireTables("JoinTables", left, right)
	n := b.addKeyed("JoinTables", "", []*Node{left, right})
	b.describeJoin(n, kind)
	n.isTable = true
	// A side that has a result without a partner must know whether a deletion removes a row.
	if kind != InnerJoin {
		left.requireOld()
	}
	if kind == OuterJoin {
		right.requireOld()
	}
	n.open = func(s *step) processor {
		j := &tableJoin{step: s, sides: [2]table{s.inputTable(0), s.inputTable(1)}, kind: kind, join: join}
		shared := sharedTables(s.inputs[0], s.inputs[1])
		if len(shared) == 0 {
			return j
		}
		self := &selfJoin{tableJoin: j, keys: shared[0].node.Store(), pending: map[string]*pendingChange{}}
		for _, stored := range shared {
			stored.selfJoins = append(stored.selfJoins, self)
		}
		return self
	}
	return n
}

// hasResult reports whether a join of two tables has a row for the given values, which may be nil.
func (k JoinKind) hasResult(left, right any) bool {
	if left == nil {
		return right != nil && k == OuterJoin
	}
	return right != nil || k != InnerJoin
}

type tableJoin struct {
	step  *step
	sides [2]table
	kind  JoinKind
	join  Joiner
}

func (j *tableJoin) process(port int, r Record) error {
	other, err := j.sides[1-port].get(r.Key)
	if err != nil {
		return err
	}
	after, before := [2]any{other.value, other.value}, [2]any{other.value, other.value}
	after[port] = r.Value
	before[port] = r.Old
	if other.value == nil && !j.kind.hasResult(after[0], after[1]) && !j.kind.hasResult(before[0], before[1]) {
		if r.Value != nil {
			j.step.reportUnjoinedRow()
		}
		return nil
	}
	r.Old = nil
	r.Timestamp = max(r.Timestamp, other.timestamp)
	if r.Value, err = j.result(r.Key, after[0], after[1]); err != nil {
		return err
	}
	if j.step.node.sendsOld {
		if r.Old, err = j.result(r.Key, before[0], before[1]); err != nil {
			return err
		}
	}
	j.step.forward(r)
	return nil
}

func (j *tableJoin) get(key any) (stamped, error) {
	left, err := j.sides[0].get(key)
	if err != nil {
		return stamped{}, err
	}
	right, err := j.sides[1].get(key)
	if err != nil {
		return stamped{}, err
	}
	value, err := j.result(key, left.value, right.value)
	if value == nil || err != nil {
		return stamped{}, err
	}
	return stamped{value, max(left.timestamp, right.timestamp)}, nil
}

func (j *tableJoin) result(key, left, right any) (any, error) {
	if !j.kind.hasResult(left, right) {
		return nil, nil
	}
	return j.join(key, left, right)
}

// selfJoin is a join in which one write to a store can change both sides.
//
// A tableJoin pairs the change of one side with the current row of the other. That is correct only if the join has
// already received every change of the other side. Here it has not, because a lookup sees the write at once. So the
// stored table calls begin before it writes a key, and finish after it has forwarded the change. In between, the join
// only notes the changes of that key. finish then emits the difference between the two results.
type selfJoin struct {
	*tableJoin
	// keys encodes the keys of pending.
	keys    *Store
	pending map[string]*pendingChange
}

// pendingChange is a write to a shared table that is being forwarded.
type pendingChange struct {
	key string
	// record has the result before the write in Old.
	record Record
	// failed indicates that the old result could not be computed, and received that a side has changed.
	failed, received bool
}

// begin notes the result for a key that is about to be written. It returns nil if finish has nothing to do.
func (j *selfJoin) begin(r Record) (change *pendingChange) {
	j.step.guard(func() error {
		key, err := j.keys.EncodeKey(nil, r.Key)
		if err != nil || j.pending[string(key)] != nil {
			return err
		}
		change = &pendingChange{key: string(key), record: r, failed: true}
		j.pending[change.key] = change
		old, err := j.get(r.Key)
		change.record.Old = old.value
		change.failed = err != nil
		return err
	})
	return change
}

func (j *selfJoin) process(port int, r Record) error {
	key, err := j.keys.EncodeKey(nil, r.Key)
	if err != nil {
		return err
	}
	change := j.pending[string(key)]
	if change == nil {
		return j.tableJoin.process(port, r)
	}
	change.received = true
	change.record.Timestamp = max(change.record.Timestamp, r.Timestamp)
	return nil
}

func (j *selfJoin) finish(change *pendingChange) {
	if change == nil {
		return
	}
	delete(j.pending, change.key)
	if change.failed || !change.received {
		return
	}
	j.step.guard(func() error {
		r := change.record
		row, err := j.get(r.Key)
		if err == nil && (row.value != nil || r.Old != nil) {
			r.Value = row.value
			r.Timestamp = max(r.Timestamp, row.timestamp)
			j.step.forward(r)
		}
		return err
	})
}

// sharedTables returns the stored tables that a lookup in one side reads, and whose changes also reach the other side.
func sharedTables(left, right *step) []*step {
	readInputs := func(s *step) []*step {
		if s.node.isDerived() {
			return s.inputs
		}
		return nil
	}
	var shared []*step
	for _, sides := range [][2]*step{{left, right}, {right, left}} {
		senders := reachable(sides[1], (*step).sendingInputs)
		for _, s := range reachable(sides[0], readInputs) {
			if !s.node.isDerived() && slices.Contains(senders, s) && !slices.Contains(shared, s) {
				shared = append(shared, s)
			}
		}
	}
	return shared
}

// reachable returns start and all steps to which next leads from it, directly or indirectly.
func reachable(start *step, next func(*step) []*step) []*step {
	found := []*step{start}
	for i := 0; i < len(found); i++ {
		for _, s := range next(found[i]) {
			if !slices.Contains(found, s) {
				found = append(found, s)
			}
		}
	}
	return found
}
