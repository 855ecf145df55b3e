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
// An origin is a topic that no flow writes. Its target is its end offsets at the start of the round. The target of any
// other topic is its end offsets in the first Progress in which all its writers have committed their own targets. A
// round therefore needs one Progress if there is no backlog, and otherwise up to one for each topic along the way.
//
// When the round is complete, each effect of those records is below the target, or has a timestamp of at least bound.
// Two things lower the bound: results that an operator holds back, and the backlog of an origin that the round skips.
type round struct {
	began time.Time
	// skipsBacklog makes the round take the committed time of an ordered origin as a bound, instead of waiting for its
	// backlog. That keeps the windows of a long backlog closing.
	skipsBacklog bool
	// isWaitedFor indicates that records wait for the round, so it must ignore the flows that wait for themselves.
	isWaitedFor bool
	// awaitsSorters makes the round wait until upstream sorters have released their records, instead of taking the
	// times of these records as a bound.
	awaitsSorters bool
	// wanted is the bound that the task needs. It is noTime in the round of a table.
	wanted int64

	targets map[string][]int64
	bound   int64
	// hasSkipped indicates that an origin had a backlog, or that a sorter was about to release records.
	hasSkipped bool
	// originEnds is the sum of the targets of the origins, and originTime is their highest committed time.
	originEnds, originTime int64

	// hasMetOutage indicates that a partition that the round needs was unavailable.
	hasMetOutage bool

	// blocked holds the topics that got no target in the current step. lagging holds the reasons for that, and holding
	// holds the lasting delays that any step has found.
	blocked map[string]bool
	lagging []laggard
	holding map[Subscription]laggard
	// slow has the unmanaged applications that delay the round by more than holdTimeout, although they may move.
	slow map[string]bool
}

func newRound(p *Progress) *round {
	return &round{
		began: p.time, targets: map[string][]int64{}, bound: p.limit, wanted: noTime, originTime: noTime,
		holding: map[Subscription]laggard{}, slow: map[string]bool{},
	}
}

// step continues the round. It returns the target of the input's partition, and reports whether that is known.
func (r *round) step(p *Progress, in *Input) (target int64, ok bool) {
	r.blocked, r.lagging = map[string]bool{}, nil
	if !r.findTarget(p, in.Topic, in.step.node.builder.application) {
		return 0, false
	}
	if int(in.partition) >= min(len(r.targets[in.Topic]), len(p.ends[in.Topic])) {
		delete(r.targets, in.Topic) // The partition is newer than the target.
		return 0, false
	}
	return r.target(p, in.Topic, int(in.partition))
}

// target returns the target of one partition, and reports whether it is known. If the partition was unavailable when
// its topic got a target, the next known end takes its place.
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
		if r.isWaitedFor && w.waitsForItself {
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
		bound, isKnown = min(bound, writerBound), isKnown && isDone
	}
	if !isKnown {
		r.blocked[topic] = true
		return false
	}
	r.targets[topic], r.bound = p.ends[topic], min(r.bound, bound)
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
	bound, isDone = maxTimestamp, true
	var behind, holding laggard
	for i := range min(len(r.targets[w.Input]), len(p.ends[w.Input])) {
		committed := p.partition(subscription, i)
		held := committed.oldestHeldFrom(w.output)
		if first, ok := committed.facts[unsortedFact]; ok && r.awaitsSorters {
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
		if r.skipsBacklog && isOrigin && committed.facts[unorderedFact] == 0 {
			bound, r.hasSkipped = min(bound, committed.time), true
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
