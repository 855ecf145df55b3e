package task

import (
	"slices"
	"strings"
)

// alignment keeps the results of a topology independent of how fast its tasks run.
//
// Several tasks write to each partition of a repartition topic. While they work through a backlog, one of them can be
// hours of event time ahead of another. Without alignment, its records would close the windows that the other one has
// yet to fill.
//
// Tasks learn about each other through the committed offsets, whose metadata has the time of each partition. The shell
// reads them into a Progress. From it, a task derives its time limit: the lowest time of all input partitions that have
// unprocessed records. Everything that was produced before that time is below the end offsets of the Progress. The task
// therefore first reads up to these offsets, and then lets its clocks advance to the limit. Records are not held back,
// only the clocks are.
//
// The time limit corresponds to a watermark in Apache Flink. Kafka Streams has no counterpart.
type alignment struct {
	topology *Topology
	// timeLimit is the stream time beyond which no record moves a clock. It is nil if the task needs no limit.
	timeLimit *int64
	// pending is the Progress up to which the task is reading. It might never reach one if it always took the latest.
	pending Progress
	// upstream holds the repartition topics that earlier subtopologies read.
	upstream []string
}

// limitCounter is the name under which a task commits its time limit.
const limitCounter = privateCounter + "/limit"

// seenSuffix ends the name under which an aligned clock commits the highest timestamp of its records.
const seenSuffix = "/seen"

// AwaitsAlignment reports whether the time limit held back a clock of the task that committed the offset. That task may
// close more windows without further input.
func (o Offset) AwaitsAlignment() bool {
	m, _ := parseMetadata(o.Metadata) // The task that owns the partition reports malformed metadata.
	for name, seen := range m.counters {
		if strings.HasSuffix(name, seenSuffix) && seen > m.counters[limitCounter] {
			return true
		}
	}
	return false
}

// Progress maps each source topic of a topology, including the repartition topics, to the state of all its partitions.
// The shell must read all committed offsets before it reads any end offset. A Progress is immutable.
type Progress map[string][]PartitionProgress

// PartitionProgress says how much of a partition the application has processed.
type PartitionProgress struct {
	next, end, time, timeLimit int64
}

// NewPartitionProgress describes a partition with the given end offset. committed.Next is negative if nothing has been
// committed.
func NewPartitionProgress(committed Offset, end int64) PartitionProgress {
	m, _ := parseMetadata(committed.Metadata) // The task that owns the partition reports malformed metadata.
	limit, ok := m.counters[limitCounter]
	if !ok {
		limit = noTime
	}
	return PartitionProgress{next: max(committed.Next, 0), end: end, time: m.time, timeLimit: limit}
}

func (t *Task) startAlignment(sub *Subtopology) {
	a := &t.alignment
	a.topology, a.upstream = sub.topology, sub.upstreamTopics()
	for _, in := range t.inputs {
		switch {
		case !in.step.node.Topic.Repartition:
		case in.isTable():
			t.barrier.tables = append(t.barrier.tables, in)
		case sub.topology.hasWindows():
			a.timeLimit = t.counter(limitCounter, noTime)
		}
	}
}

// NeedsProgress reports whether the task is waiting for other tasks, so that the shell must call Align.
func (t *Task) NeedsProgress() bool {
	limit := t.alignment.timeLimit
	return slices.ContainsFunc(t.inputs, func(in *Input) bool {
		return t.barrier.holds(in) || limit != nil && !in.isTable() && in.time > *limit
	})
}

// Align tells the task how far the other tasks are. It may close windows, and it may change the offsets' metadata. The
// error is like that of Process.
//
// Differs from ksqlDB: a window or a join that follows a repartition closes only when all input partitions have reached
// its end, or have no more records. In ksqlDB, the fastest partition closes it. A query that works through a backlog
// then drops many rows as late.
func (t *Task) Align(latest Progress) error {
	a := &t.alignment
	if slices.ContainsFunc(t.inputs, func(in *Input) bool { return len(latest[in.Topic]) != int(in.partitions) }) {
		return t.err // A topic has got more partitions. Either the task or the Progress will be replaced.
	}
	t.moveBarrier(latest)
	if a.timeLimit == nil {
		return t.err
	}
	if a.pending != nil && t.hasReached(a.pending) {
		t.raiseTimeLimit(a.limitAt(a.pending))
		a.pending = nil
	}
	if t.hasReached(latest) {
		t.raiseTimeLimit(a.limitAt(latest))
	} else if a.pending == nil {
		a.pending = latest
	}
	return t.err
}

func (t *Task) hasReached(p Progress) bool {
	return !slices.ContainsFunc(t.inputs, func(in *Input) bool {
		return in.step.node.Topic.Repartition && in.Position() < p[in.Topic][t.partition].end
	})
}

// limitAt returns the time limit for a task that has read its repartition topics up to the end offsets of progress.
func (a *alignment) limitAt(progress Progress) int64 {
	highest, limit := int64(noTime), int64(maxTimestamp)
	for _, n := range a.topology.sources {
		if n.source.IsTable {
			continue
		}
		isUpstream := slices.Contains(a.upstream, n.Topic.Name)
		for _, p := range progress[n.Topic.Name] {
			highest = max(highest, p.time)
			switch hasBacklog := p.next < p.end; {
			case !n.Topic.Repartition && hasBacklog:
				limit = min(limit, p.time)
			case isUpstream && (hasBacklog || p.time > p.timeLimit):
				// The input of that task is out of order, so only its own limit says what it has emitted.
				limit = min(limit, p.timeLimit)
			}
		}
	}
	return min(limit, highest)
}

func (t *Task) raiseTimeLimit(limit int64) {
	*t.alignment.timeLimit = max(*t.alignment.timeLimit, limit)
	for _, c := range t.clocks {
		if now := min(*c.seen, limit); now > *c.now {
			*c.now, c.base = now, max(c.base, now)
			c.owner.advance()
		}
	}
}

// hasWindows reports whether the topology has a windowed aggregation or a join of streams.
func (t *Topology) hasWindows() bool {
	return slices.ContainsFunc(t.Subtopologies, func(sub *Subtopology) bool {
		return slices.ContainsFunc(sub.Stores, func(s *Store) bool {
			_, ok := s.Layout.(windowLayout)
			return ok
		})
	})
}

// upstreamTopics returns the repartition topics of the subtopologies whose output reaches s. It leaves out those that s
// reaches too, because tasks in a cycle would wait for each other.
func (s *Subtopology) upstreamTopics() (topics []string) {
	for _, other := range s.topology.Subtopologies {
		if !other.reaches(s) || s.reaches(other) {
			continue
		}
		for _, n := range other.nodes {
			if n.source != nil && n.Topic.Repartition {
				topics = append(topics, n.Topic.Name)
			}
		}
	}
	return topics
}

// reaches reports whether target is s, or whether a chain of topics leads from s to it.
func (s *Subtopology) reaches(target *Subtopology) bool {
	reached := []*Subtopology{s}
	for i := 0; i < len(reached); i++ {
		for _, next := range s.topology.Subtopologies {
			if !slices.Contains(reached, next) && slices.ContainsFunc(reached[i].nodes, next.readsOutputOf) {
				reached = append(reached, next)
			}
		}
	}
	return slices.Contains(reached, target)
}

func (s *Subtopology) readsOutputOf(sink *Node) bool {
	return sink.source == nil && sink.Topic != nil && slices.ContainsFunc(s.nodes, func(n *Node) bool {
		return n.source != nil && n.Topic.Name == sink.Topic.Name
	})
}
