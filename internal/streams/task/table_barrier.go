package task

import "slices"

// tableBarrier keeps a stream from overtaking a table whose rows pass through a repartition topic. A record of the
// stream is joined with all rows that were written before it, and possibly with later ones.
//
// The barrier moves in rounds. A round starts with a Progress, whose end offsets are its target. It ends when a later
// Progress shows that the tables' source topics are committed up to the target. Their rows are then below the end
// offsets of that later Progress. The task reads the repartition topics up to there, and the streams up to the target.
//
// Differs from ksqlDB: if the table of a stream-table join has to be repartitioned, each row of the stream waits until
// the earlier changes of the table have arrived, which takes about a second. A backlog of the stream is therefore
// joined with the current rows of the table. ksqlDB rejects most such joins, and otherwise misses the rows that are on
// their way.
type tableBarrier struct {
	// tables holds the repartitioned tables that the streams wait for. Without any, the barrier has no effect.
	tables []*Input
	// target is nil between two rounds.
	target Progress
}

// holds reports whether the next record of an input must wait.
func (b *tableBarrier) holds(in *Input) bool {
	if in.isTable() || len(in.queue) == 0 || !slices.ContainsFunc(b.tables, (*Input).isInUse) {
		return false
	}
	return in.Position() >= in.barrier ||
		slices.ContainsFunc(b.tables, func(table *Input) bool { return table.Position() < table.barrier })
}

// moveBarrier starts a round if necessary, and ends it if possible.
func (t *Task) moveBarrier(latest Progress) {
	b := &t.barrier
	isWaiting := func(in *Input) bool { return b.holds(in) && in.Position() >= in.barrier }
	if b.target == nil && slices.ContainsFunc(t.inputs, isWaiting) {
		b.target = latest
	}
	if b.target == nil || !t.alignment.topology.hasCommittedTables(latest, b.target) {
		return
	}
	for _, in := range t.inputs {
		if in.isTable() {
			in.barrier = latest[in.Topic][t.partition].end
		} else {
			in.barrier = b.target[in.Topic][t.partition].end
		}
	}
	b.target = nil
}

// hasCommittedTables reports whether the source topics of all tables are committed up to the end offsets of target.
func (t *Topology) hasCommittedTables(latest, target Progress) bool {
	for _, n := range t.sources {
		if !n.source.IsTable || n.Topic.Repartition {
			continue
		}
		wanted := target[n.Topic.Name]
		for i, p := range latest[n.Topic.Name] {
			if i < len(wanted) && p.next < min(wanted[i].end, p.end) {
				return false
			}
		}
	}
	return true
}
