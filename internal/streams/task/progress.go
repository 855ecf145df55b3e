package task

import (
	"cmp"
	"slices"
	"time"
)

// Snapshot says how far an application and the applications before it have processed their input. The shell must read
// all committed offsets before it reads any end offset, so that the output of all committed work is below the ends.
type Snapshot struct {
	// Time is the wall time before the first of these requests.
	Time time.Time
	// Flows holds the flows that lead to the application's source topics.
	Flows []Flow
	// Committed has the offset of each partition of the inputs of these flows, and of the application's source topics.
	Committed map[Subscription][]Offset
	// Ends has the high watermark of each partition of the same topics. It lacks a topic that does not exist.
	// The value is Unavailable for a partition whose leader has not responded.
	Ends map[string][]int64
	// Limit, if not nil, is the lowest event time of the records on their way that the other fields do not show.
	Limit *int64
	// CutTopics holds the topics whose Ends are fixed. No task waits for their writers, because Limit covers them.
	CutTopics []string
}

// Unavailable stands for an end offset that is unknown.
const Unavailable = -1

// Subscription identifies a source topic of an application.
type Subscription struct{ Application, Topic string }

// Progress is the decoded form of a Snapshot. It is immutable.
type Progress struct {
	time      time.Time
	ends      map[string][]int64
	committed map[Subscription][]partitionProgress
	limit     int64
	// writers has the flows into each topic. They have no cycles.
	writers map[nameHash][]writer
	mixing  map[nameHash]mixing
}

// partitionProgress is the decoded form of a committed offset.
type partitionProgress struct {
	Offset
	time  int64
	facts map[string]int64
}

// oldestHeldFrom returns the oldest timestamp that the operators of the task hold back from an output, or maxTimestamp.
// An earlier version may have announced the output with another order.
func (p partitionProgress) oldestHeldFrom(output nameHash) int64 {
	for _, prefix := range outputFacts {
		if held, ok := p.facts[prefix+string(output)]; ok {
			return held
		}
	}
	return maxTimestamp
}

// writer is a flow with its place in the graph.
type writer struct {
	Flow
	// waitsForItself indicates that the flow waits for a table or a sorter that depends on the flow's own output.
	waitsForItself bool
	// isRetimed indicates that the event time at the start of the graph says nothing about the time of the output.
	isRetimed bool
}

// NewProgress decodes a snapshot. It leaves out the flows in a cycle, whose tasks would wait for each other. A
// cycle ends at its unmanaged flows if it has any, so no group can remove a managed flow by announcing a way back.
func NewProgress(s Snapshot) *Progress {
	p := &Progress{
		time: s.Time, ends: s.Ends, limit: maxTimestamp,
		committed: map[Subscription][]partitionProgress{}, writers: map[nameHash][]writer{},
		mixing: findMixed(s.Flows, s.Ends),
	}
	s.Flows = slices.DeleteFunc(slices.Clone(s.Flows), func(f Flow) bool {
		return slices.ContainsFunc(s.CutTopics, f.Writes)
	})
	if s.Limit != nil {
		p.limit = *s.Limit
	}
	for subscription, offsets := range s.Committed {
		for _, o := range offsets {
			m, _ := parseMetadata(o) // The task that owns the partition reports malformed metadata.
			p.committed[subscription] = append(p.committed[subscription], partitionProgress{o, m.time, m.facts()})
		}
	}
	all := findCycles(s.Flows)
	trusted := findCycles(slices.DeleteFunc(slices.Clone(s.Flows), func(f Flow) bool {
		return !f.IsManaged && all.ofDependencies.has(f)
	}))
	isRetimed := findRetimed(s.Flows)
	for _, flow := range s.Flows {
		found := all
		if flow.IsManaged {
			found = trusted
		}
		if !found.ofInputs.has(flow) {
			p.writers[flow.output] = append(p.writers[flow.output], writer{
				Flow: flow, waitsForItself: found.ofDependencies.has(flow), isRetimed: isRetimed(flow),
			})
		}
	}
	return p
}

func (p *Progress) writersOf(topic string) []writer { return p.writers[hashOf(topic)] }

// partition returns what an application has committed for a partition.
func (p *Progress) partition(s Subscription, partition int) partitionProgress {
	if committed := p.committed[s]; partition < len(committed) && committed[partition].Next >= 0 {
		return committed[partition]
	}
	return partitionProgress{time: noTime}
}

// round follows the records that existed at one moment along the flows, until their effects have reached a topic.
//
// A target is an offset that the readers of a partition must reach in the round. An origin is a topic that no flow
// writes. Its targets are its end offsets at the start of the round. The targets of any other topic are its end offsets
// in the first Progress in which all its writers have committed their own targets. A round therefore needs one Progress
// if there is no backlog, and otherwise up to one for each topic along the way.
//
// The owner calls step with each new Progress. The round is complete when the targets of the owner's inputs are known.
// Each effect of the followed records is then below the target, or has a timestamp of at least bound.
type round struct {
	// The goal and began never change.
	roundGoal
	began time.Time

	// targets holds the targets of each topic by partition. A topic gets an entry only after the inputs of its writers.
	targets map[string][]int64
	// bound is an event time, and never rises. Two things lower it: results that an operator holds back, and a backlog
	// that the round skips.
	bound int64
	// hasSkipped is set, and stays set, if the round has skipped a backlog, or if an upstream sorter was about to
	// release records. A later round may then reach a higher bound without any new input.
	hasSkipped bool
	// hasMetOutage is set, and stays set, if a partition that the round needs was unavailable.
	hasMetOutage bool
	// originEnds is the sum of the targets of the origins, and originTime is their highest committed time.
	originEnds, originTime int64

	// blocked holds the topics that got no target in the current step. lagging holds the reasons for that, and holding
	// holds the lasting delays that any step has found.
	blocked map[string]bool
	lagging []laggard
	holding map[Subscription]laggard
	// slow has the unmanaged applications that delay the round by more than holdTimeout, although they may move.
	slow map[string]bool
}

// roundKind says what a round waits for. A round that skips a backlog takes the time of that backlog as its bound.
//
//	Kind          Owner                 Ordered backlog  Upstream sorters  Flows that wait for themselves
//	clockRound    alignment             skipped          lower the bound   followed
//	historyRound  tableHistory          awaited          lower the bound   followed
//	quickRound    sorter                skipped          lower the bound   ignored
//	fullRound     sorter, tableBarrier  awaited          awaited           ignored
type roundKind int8

const (
	clockRound roundKind = iota
	historyRound
	quickRound
	fullRound
)

// skipsBacklog reports whether the round skips the backlog of a topic that is in the order of time. That keeps the
// windows of a long backlog closing.
func (k roundKind) skipsBacklog() bool { return k == clockRound || k == quickRound }

// awaitsSorters reports whether the round waits until upstream sorters have released their records.
func (k roundKind) awaitsSorters() bool { return k == fullRound }

// holdsRecords reports whether records wait for the round. It must then ignore the flows that wait for those records.
func (k roundKind) holdsRecords() bool { return k == quickRound || k == fullRound }

// roundGoal is what the owner of a round asks for.
type roundGoal struct {
	kind roundKind
	// wanted is the bound that the owner needs, or noTime. It serves only to report the applications that prevent it.
	wanted int64
	// isRetimed indicates that the event time of the origins says nothing about that of the owner's inputs.
	isRetimed bool
}

// skipsOrigins reports whether the round skips the backlog of an ordered origin.
func (g roundGoal) skipsOrigins() bool { return g.kind.skipsBacklog() && !g.isRetimed }

func newRound(p *Progress, goal roundGoal) *round {
	r := &round{
		roundGoal: goal, began: p.time, targets: map[string][]int64{}, bound: p.limit, originTime: noTime,
		holding: map[Subscription]laggard{}, slow: map[string]bool{},
	}
	if goal.kind.holdsRecords() {
		r.bound++ // Snapshot.Limit may be the time of the last record that will ever arrive.
	}
	return r
}

// maySkip reports whether the round can be complete although the owner has not read an input up to its target.
func (r *round) maySkip(in *Input) bool { return r.kind.skipsBacklog() && !in.isUnordered }

// skip takes the time of an input as a bound, instead of waiting until the owner has read it up to its target.
func (r *round) skip(in *Input) {
	r.bound = min(r.bound, in.time)
	r.hasSkipped = true
}

// step continues the round. It returns the target of the input's partition, and reports whether that is known.
func (r *round) step(p *Progress, in *Input) (target int64, ok bool) {
	r.blocked = map[string]bool{}
	r.lagging = nil
	if !r.findTarget(p, in.Topic, in.step.node.builder.application) {
		return 0, false
	}
	if int(in.partition) >= min(len(r.targets[in.Topic]), len(p.ends[in.Topic])) {
		delete(r.targets, in.Topic) // The partition is newer than the target.
		return 0, false
	}
	return r.target(p, in.Topic, int(in.partition))
}

// target returns the offset that the readers of a partition must reach in this round, and reports whether it is known.
// The topic must have an entry in r.targets. If the partition's leader was unavailable when that entry was made, the
// target is the first end offset that a later Progress shows.
func (r *round) target(p *Progress, topic string, partition int) (int64, bool) {
	target, end := r.targets[topic][partition], p.ends[topic][partition]
	switch {
	case target == Unavailable && end == Unavailable:
		r.hasMetOutage = true
		r.lagging = append(r.lagging, laggard{Subscription: Subscription{Topic: topic}, partition: partition})
		return 0, false
	case target == Unavailable:
		r.targets[topic] = slices.Clone(r.targets[topic])
		r.targets[topic][partition] = end
		return end, true
	case end == Unavailable:
		return target, true
	}
	return min(target, end), true // The log may have been truncated.
}

// findTarget reports whether the target of a topic is known. self is the application of the task.
func (r *round) findTarget(p *Progress, topic, self string) bool {
	if r.targets[topic] != nil || r.blocked[topic] {
		return !r.blocked[topic]
	}
	writers, bound, isKnown := p.writersOf(topic), int64(maxTimestamp), p.ends[topic] != nil
	for _, w := range writers {
		if r.kind.holdsRecords() && w.waitsForItself {
			continue
		}
		if p.ends[w.Input] == nil && w.Application != self {
			r.lagging = append(r.lagging, laggard{Subscription: Subscription{w.Application, w.Input}})
		}
		if !r.findTarget(p, w.Input, self) {
			isKnown = false
			continue
		}
		writerBound, isDone := r.check(p, w, self)
		bound = min(bound, writerBound)
		isKnown = isKnown && isDone
	}
	if !isKnown {
		r.blocked[topic] = true
		return false
	}
	r.targets[topic] = p.ends[topic]
	r.bound = min(r.bound, bound)
	if len(writers) == 0 {
		for _, end := range p.ends[topic] {
			r.originEnds += max(end, 0)
		}
	}
	return true
}

// check reports whether a writer has done its part of the round, and returns the lowest timestamp that it has yet to
// write for the records of the round.
func (r *round) check(p *Progress, w writer, self string) (bound int64, isDone bool) {
	subscription, isOrigin := Subscription{w.Application, w.Input}, len(p.writersOf(w.Input)) == 0
	bound = maxTimestamp
	isDone = true
	var behind, holding laggard
	for i := range min(len(r.targets[w.Input]), len(p.ends[w.Input])) {
		committed := p.partition(subscription, i)
		held := committed.oldestHeldFrom(w.output)
		if first, ok := committed.facts[unsortedFact]; ok && r.kind.awaitsSorters() {
			committed.Next = first
		} else if ok {
			held = min(held, committed.facts[bufferedFact])
			r.hasSkipped = r.hasSkipped || committed.facts[awaitsFact] != 0
		}
		bound = min(bound, held)
		if held < r.wanted {
			holding = cmp.Or(holding, laggard{subscription, i, committed.Offset})
		}
		if isOrigin {
			r.originTime = max(r.originTime, committed.time)
		}
		target, isKnown := r.target(p, w.Input, i)
		isDone = isDone && isKnown
		if !isKnown || committed.Next >= target {
			continue
		}
		behind = cmp.Or(behind, laggard{subscription, i, Offset{Next: committed.Next}})
		if r.skipsOrigins() && isOrigin && committed.facts[unorderedFact] == 0 {
			bound = min(bound, committed.time)
			r.hasSkipped = true
		} else {
			isDone = false
		}
	}
	if w.Application == self {
		return bound, isDone
	}
	if behind != (laggard{}) {
		r.lagging = append(r.lagging, behind)
	} else if holding != (laggard{}) {
		r.holding[subscription] = holding
	}
	isLate := !isDone && p.time.Sub(r.began) >= holdTimeout
	if !w.IsManaged && (isLate || bound < r.wanted-holdTimeout.Milliseconds()) {
		r.slow[w.Application] = true
	}
	return bound, isDone
}
