package placement

import (
	"cmp"
	"slices"
)

// SpreadReplicas moves replicas from the sources to the targets until no source has two replicas more than a target.
// Both lists must hold eligible brokers. It evens out each topic first, and then the totals. The second pass moves a
// replica only to a broker with fewer replicas of its topic, so each topic stays balanced.
func (p *Plan) SpreadReplicas(sources, targets []int32) []Change {
	for _, t := range p.topics {
		p.spreadTopic(t, 2, sources, targets)
	}
	totals := equalizer{loads: p.replicas, minGap: 2, sources: sources, targets: targets, partitions: p.all()}
	p.equalize(totals, func(i int, from, to int32) bool {
		ofTopic := p.topicLoad(p.topicOf[i])
		return ofTopic[from] > ofTopic[to] && p.tryRelocate(i, from, to)
	})
	return p.takeSteps()
}

// SpreadTopics evens out the number of replicas per broker within each topic. It tolerates a difference of one replica,
// or of the given fraction of the average.
func (p *Plan) SpreadTopics(tolerance float64) []Change {
	for _, t := range p.topics {
		if len(t.partitions) > 1 {
			p.spreadTopic(t, max(2, p.gapOf(p.topicLoad(t), tolerance)), p.eligible, p.eligible)
		}
	}
	return p.takeSteps()
}

// spreadTopic moves replicas of a topic while a source has at least minGap more of them than a target.
func (p *Plan) spreadTopic(t *topic, minGap int64, sources, targets []int32) {
	if int64(len(t.partitions)) >= minGap {
		p.equalize(equalizer{p.topicLoad(t), minGap, sources, targets, t.partitions}, p.tryRelocate)
	}
}

// tryRelocate moves a replica of partition i between two brokers if that is possible, and reports whether it did.
func (p *Plan) tryRelocate(i int, from, to int32) bool {
	slot, ok := p.canRelocate(i, from, to)
	if ok {
		p.relocate(i, slot, to)
	}
	return ok
}

// gapOf returns the smallest amount that exceeds the given fraction of the average load of the eligible brokers.
func (p *Plan) gapOf(loads load, fraction float64) int64 {
	var sum int64
	for _, id := range p.eligible {
		sum += loads[id]
	}
	return int64(fraction*float64(sum)/float64(max(len(p.eligible), 1))) + 1
}

// equalizer describes a load that Plan.equalize evens out.
type equalizer struct {
	loads load
	// minGap is the smallest difference between the loads of two brokers that causes a step. It must be positive.
	minGap           int64
	sources, targets []int32
	// partitions lists the partitions to consider, in order of preference.
	partitions []int
}

// equalize moves load from the most loaded source to the least loaded target that can take some, until no pair of them
// is left. shift tries to make a step with one partition that has a replica on the source, and reports whether it did.
// Each step must update e.loads and reduce the difference between the two brokers, which guarantees termination.
//
// A round offers each partition to each pair of brokers at most once, so its cost is linear in the number of
// partitions. A step can make a rejected partition suitable again, so rounds repeat until one makes no step.
func (p *Plan) equalize(e equalizer, shift func(i int, from, to int32) bool) {
	for e.hasGap(e.minGap) {
		r := round{equalizer: e, hosted: map[int32][]int{}, offered: map[[2]int32]int{}}
		r.sources, r.targets = slices.Clone(e.sources), slices.Clone(e.targets)
		for _, i := range e.partitions {
			if !p.isMovable(i) {
				continue
			}
			for _, id := range p.partitions[i].Replicas {
				r.hosted[id] = append(r.hosted[id], i)
			}
		}
		before := len(p.steps)
		for p.shiftOnce(&r, shift) {
		}
		if len(p.steps) == before {
			return
		}
	}
}

// hasGap reports whether the load of a source exceeds that of a target by at least gap.
func (e *equalizer) hasGap(gap int64) bool {
	if len(e.sources) == 0 || len(e.targets) == 0 {
		return false
	}
	byLoad := func(a, b int32) int { return cmp.Compare(e.loads[a], e.loads[b]) }
	return e.loads[slices.MaxFunc(e.sources, byLoad)]-e.loads[slices.MinFunc(e.targets, byLoad)] >= gap
}

// round is the state of one round of Plan.equalize.
type round struct {
	equalizer
	// hosted lists the movable partitions that each broker had at the start of the round.
	hosted map[int32][]int
	// offered counts, for each source and target, how many of the source's partitions have been offered.
	offered map[[2]int32]int
}

// shiftOnce makes the next step of a round, and returns false if there is none.
func (p *Plan) shiftOnce(r *round, shift func(i int, from, to int32) bool) bool {
	byLoad := func(a, b int32) int {
		return cmp.Or(cmp.Compare(r.loads[a], r.loads[b]), cmp.Compare(p.replicas[a], p.replicas[b]), cmp.Compare(a, b))
	}
	slices.SortFunc(r.sources, byLoad)
	slices.SortFunc(r.targets, byLoad)
	for _, from := range slices.Backward(r.sources) {
		hosted := r.hosted[from]
		for _, to := range r.targets {
			if r.loads[from]-r.loads[to] < r.minGap {
				break
			}
			pair := [2]int32{from, to}
			for next := r.offered[pair]; next < len(hosted); next++ {
				if shift(hosted[next], from, to) {
					r.offered[pair] = next + 1
					return true
				}
			}
			r.offered[pair] = len(hosted)
		}
	}
	return false
}
