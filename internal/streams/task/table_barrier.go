package task

import (
	"slices"
	"time"
)

// tableBarrier keeps the streams of a task from overtaking the rows that other tasks write to a table.
//
// The barrier moves in rounds. When a round is complete, the rows that were on their way at its start are below its
// target. The streams may then be read up to the end offsets that they had at the start.
//
// The table is read up to the target first, and its tableHistory hides the rows that are newer than a record. Without a
// history, a table that another application writes is merged with the streams by time, and a backlog is joined with the
// latest rows of a repartitioned table.
//
// Differs from ksqlDB: if the table of a stream-table join has to be repartitioned, each row of the stream waits until
// the earlier changes of the table have arrived, which takes about a second. ksqlDB rejects most such joins,
// and otherwise misses the rows that are on their way.
//
// Differs from ksqlDB: if another query writes the table of a stream-table join, each row of the stream waits until
// that query has processed its earlier input. ksqlDB misses the rows that are on their way.
type tableBarrier struct {
	table *Input
	// isOpen indicates that the streams need not wait, because no other task is known to write the table. Only a
	// Progress from checkedAt or later can open the barrier. checkedAt is zero until the next call of Align.
	isOpen    bool
	checkedAt time.Time

	// round is nil between two rounds, and start is its first Progress.
	round *round
	start *Progress
	stall stall
	// passes has the offset up to which each stream may be read.
	passes map[*Input]int64
}

// minRowsForTrust is the number of rows without a misplaced one after which a table's producer counts as using murmur2.
const minRowsForTrust = 20

// lookupSources returns the sources that fill the tables of stream-table joins, and that send no records to such a join
// as a stream.
func (s *Subtopology) lookupSources() []*Node {
	var tables, streams []*Node
	for _, n := range s.nodes {
		if n.Kind == joinTableKind {
			tables = append(tables, n.inputs[1].sources()...)
			streams = append(streams, n.senders()...)
		}
	}
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *Node) bool {
		return !slices.Contains(tables, n) || slices.Contains(streams, n)
	})
}

func (t *Task) addBarrier(table *Input) {
	table.isLookedUp = true
	t.barriers = append(t.barriers, &tableBarrier{table: table, passes: map[*Input]int64{}})
}

func (b *tableBarrier) checkAgain() {
	b.isOpen = false
	b.checkedAt = time.Time{}
}

// readsTableFirst reports whether the tables are read without regard to time while a stream waits. The topic of
// Relocate usually stays empty, so that is necessary only after this task has written or read a record of it.
func (b *tableBarrier) readsTableFirst() bool {
	in, n := b.table, b.table.step.node
	if n.isRelocation {
		return in.hasUnorderedRecords()
	}
	hasUnorderedHistory := n.builder.keepsHistory && in.isUnordered
	return (n.Topic.Repartition || hasUnorderedHistory) && !b.isOpen
}

// prefersTables reports whether the next record must be a row of a table. In an unordered table, a newer row can hide
// an older one that the streams need.
func (b *tableBarrier) prefersTables() bool {
	in := b.table
	if in.step.node.builder.keepsHistory && in.isUnordered && len(in.queue) > 0 {
		return true
	}
	return b.readsTableFirst() && slices.ContainsFunc(in.step.task.inputs, b.holds)
}

// hasMissed reports whether the streams have passed the next row of an input, because the barrier has trusted the
// table's producer to use murmur2.
func (b *tableBarrier) hasMissed(in *Input) bool {
	return b.table == in && b.isOpen && slices.ContainsFunc(in.step.task.inputs, func(stream *Input) bool {
		return !stream.isTable() && stream.time >= in.head.Timestamp
	})
}

// isClosed reports whether the streams need a pass.
func (b *tableBarrier) isClosed() bool {
	switch {
	case b.readsTableFirst():
		return true
	case b.isOpen:
		return false
	case b.table.step.node.isRelocation:
		// The round waits until all tasks have read their tables. A task with unread rows must therefore go on.
		return !slices.ContainsFunc(b.table.step.task.inputs, func(in *Input) bool {
			return in.isTable() && len(in.queue) > 0
		})
	}
	return true
}

// lacksPass reports whether the next record of an input must wait for a round.
func (b *tableBarrier) lacksPass(in *Input) bool {
	return !in.isTable() && len(in.queue) > 0 && b.isClosed() && in.Position() >= b.passes[in]
}

// holds reports whether the next record of an input must wait.
func (b *tableBarrier) holds(in *Input) bool {
	if b.lacksPass(in) {
		return true
	}
	return !in.isTable() && len(in.queue) > 0 && b.table.firstUnprocessed() < b.table.minEnd && b.readsTableFirst()
}

func (b *tableBarrier) needsProgress() bool {
	isUnchecked := !b.isOpen && (b.checkedAt.IsZero() || b.start == nil || b.start.time.Before(b.checkedAt))
	return isUnchecked || slices.ContainsFunc(b.table.step.task.inputs, b.lacksPass)
}

// continueRound starts a round if necessary, and reports whether it has completed one.
func (b *tableBarrier) continueRound(now time.Time, p *Progress) bool {
	if b.isOpen && !b.table.step.node.isRelocation && b.hasWriter(p) {
		b.checkAgain()
	}
	if b.checkedAt.IsZero() {
		b.checkedAt = now
	}
	if b.round == nil {
		if !b.needsProgress() || p.time.Before(b.checkedAt) {
			return false
		}
		b.round = newRound(p, roundGoal{kind: fullRound, wanted: noTime})
		b.start = p
	}
	r, in := b.round, b.table
	target, ok := r.step(p, in)
	b.stall.update(r, p.time, ok)
	if !ok {
		return false
	}
	b.round = nil
	in.minEnd = target
	for _, stream := range in.step.task.inputs {
		if ends := b.start.ends[stream.Topic]; int(stream.partition) < len(ends) {
			b.passes[stream] = max(ends[stream.partition], 0)
		}
	}
	b.isOpen = !b.start.time.Before(b.checkedAt) && !b.expectsRows(p, r)
	return true
}

// expectsRows reports whether other tasks may write to the table's topic.
func (b *tableBarrier) expectsRows(p *Progress, r *round) bool {
	if b.table.step.node.isRelocation && r.originEnds >= minRowsForTrust {
		return !r.showsNoRelocation(b.table)
	}
	return b.hasWriter(p)
}

// showsNoRelocation reports whether a complete round has followed many records, and the input is a topic of Relocate
// that has stayed empty.
func (r *round) showsNoRelocation(in *Input) bool {
	return in.step.node.isRelocation && r.originEnds >= minRowsForTrust &&
		!slices.ContainsFunc(r.targets[in.Topic], func(end int64) bool { return end != 0 })
}

func (b *tableBarrier) hasWriter(p *Progress) bool {
	return slices.ContainsFunc(p.writersOf(b.table.Topic), func(w writer) bool { return !w.waitsForItself })
}
