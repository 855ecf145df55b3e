package planner

import (
	"slices"

	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/streams/task"
)

// join adds a join. The name is the prefix of its stores and topics.
func (b *builder) join(left, right *flow, j *join, name string) *flow {
	b.placeSides(left, right, j, name)
	b.explain("Join %s with %s on %s (%s, %s)", left.label, right.label, syntax.Format(j.On), j.Kind, j.method)
	result := *left
	result.label, result.columns = left.label+"+"+right.label, slices.Concat(left.columns, right.columns)
	rows := &rowJoiner{builder: b, join: j, rightSlots: slotsOf(right.columns), keySlot: noSlot}
	if b.joinKey != nil && j == b.joins[len(b.joins)-1] {
		result.columns, rows.keySlot = append(result.columns, b.joinKey), b.joinKey.slot
	}
	kind, joiner := task.InnerJoin, task.Joiner(rows.combine)
	switch j.Kind {
	case syntax.LeftJoin:
		kind = task.LeftJoin
	case syntax.FullJoin:
		kind = task.OuterJoin
	case syntax.RightJoin:
		kind, left, right = task.LeftJoin, right, left
		joiner = func(key, first, second any) (any, error) { return rows.combine(key, second, first) }
	}
	switch j.method {
	case streamStream:
		spec := b.streamJoin(j)
		spec.Name, spec.Kind, spec.Join, spec.Left, spec.Right = name, kind, joiner, b.codecs(left), b.codecs(right)
		result.node = b.graph.JoinStreams(left.node, right.node, spec)
	case streamTable:
		result.node = b.graph.JoinTable(left.node, right.node, kind, joiner)
	case tableTable:
		result.node = b.graph.JoinTables(left.node, right.node, kind, joiner)
	case foreignKey:
		reference := []expr.Compiled{j.left.value}
		result.node = b.graph.JoinForeignKey(left.node, right.node, task.ForeignKeyJoin{
			Name: name, Kind: kind, Join: joiner, Left: b.codecs(left), Right: b.codecs(right),
			Result:     b.codecs(&result),
			ForeignKey: func(r task.Record) (any, error) { return b.keyOf(reference, r.Value) },
		})
	}
	return &result
}

// placeSides brings the matching rows of both sides into the same task.
func (b *builder) placeSides(left, right *flow, j *join, name string) {
	if j.method == foreignKey {
		b.place(left, b.choosePlacement(left), name+"-left")
		b.place(right, b.choosePlacement(right), name+"-right")
		if !b.isSingleTask {
			b.explain("Repartition the lookups in %s and their responses, because %s is not the key of %s",
				right.label, syntax.Format(j.left.expr), left.label)
		}
		return
	}
	if !j.left.isKey || j.clearsKey() {
		b.keyBy(left, j.left)
	}
	if !j.right.isKey {
		b.keyBy(right, j.right)
	}
	target := b.choosePlacement(left, right)
	if j.method == streamTable {
		// The rows of a repartitioned table could arrive after the stream rows that need them.
		target = b.choosePlacement(right, left)
	}
	b.place(left, target, name+"-left")
	b.place(right, target, name+"-right")
}

// keyBy makes one side of the join condition the key of a stream.
func (b *builder) keyBy(f *flow, side joinSide) {
	value := []expr.Compiled{side.value}
	f.node = b.graph.Rewrite(f.node, "SelectKey", func(r task.Record) (task.Record, bool, error) {
		key, err := b.keyOf(value, r.Value)
		r.Key = inWindowOf(r.Key, key)
		return r, true, err
	})
	if !side.isKey {
		f.placement = placement{obstacle: syntax.Format(side.expr) + " is not its key"}
	}
}

// streamJoin returns the window and the limit of a join of two streams.
//
// Differs from ksqlDB: WITHIN (before, after) always describes the time of the right row relative to the left row.
// ksqlDB reverses the meaning in a RIGHT JOIN, which then matches other pairs than the same INNER JOIN.
func (b *builder) streamJoin(j *join) task.StreamJoin {
	w := j.Within
	spec := task.StreamJoin{
		Before: w.Before, After: w.After, Grace: max(day-w.Before-w.After, 0), IsEager: w.Grace == nil,
		HasStrictGrace: true, Limit: b.limitMatches(j),
	}
	if w.Grace != nil {
		spec.Grace = *w.Grace
	}
	if j.Kind == syntax.RightJoin {
		spec.Before, spec.After = spec.After, spec.Before
	}
	return spec
}

// rowJoiner combines the rows of the two sides of a join.
type rowJoiner struct {
	builder    *builder
	join       *join
	rightSlots []int
	// keySlot is the slot of the generated key column, or noSlot.
	keySlot int
}

func (r *rowJoiner) combine(key, left, right any) (any, error) {
	leftRow, _ := left.([]any)
	rightRow, _ := right.([]any)
	if j := r.join; j.left.mayBeAbsent && leftRow != nil {
		switch value, err := r.builder.eval(&j.left.value, leftRow); {
		case err != nil || value == nil && j.Kind == syntax.InnerJoin:
			return nil, err
		case value == nil && j.Kind == syntax.LeftJoin:
			rightRow = nil
		case value == nil && j.Kind == syntax.RightJoin:
			leftRow = nil
		}
	}
	row := make([]any, r.builder.width)
	copy(row, leftRow)
	if rightRow != nil {
		for _, slot := range r.rightSlots {
			row[slot] = rightRow[slot]
		}
	}
	if r.keySlot != noSlot && key != nil {
		row[r.keySlot] = keyParts(key)[0]
	}
	return row, nil
}
