package placement

import (
	"cmp"
	"slices"
)

// Even an empty and idle partition uses files, memory and requests. These amounts are added to its size and to its
// traffic, so that such partitions are spread by their number.
const (
	baseSize    = 1 << 20
	baseTraffic = 4 << 10
)

// Tolerance limits the difference between the loads of two brokers, as a fraction of the average load. Balancing starts
// if a difference exceeds Start, and ends when none exceeds Stop.
type Tolerance struct{ Start, Stop float64 }

// SpreadSize evens out the bytes per broker. It keeps the replicas of each topic evenly spread, by exchanging a large
// replica for a small one of the same topic where necessary.
func (p *Plan) SpreadSize(tolerance Tolerance) []Change {
	weight := func(i int) int64 { return p.partitions[i].Size + baseSize }
	sizes := load{}
	for i := range p.partitions {
		for _, id := range p.partitions[i].Replicas {
			sizes[id] += weight(i)
		}
	}
	e, needed := p.weightedEqualizer(sizes, weight, tolerance)
	if !needed {
		return nil
	}
	move := func(i int, from, to int32) {
		p.relocate(i, slices.Index(p.partitions[i].Replicas, from), to)
		sizes[from] -= weight(i)
		sizes[to] += weight(i)
	}
	// lightest holds the movable partitions of each topic, the smallest first.
	lightest := map[*topic][]int{}
	for _, i := range slices.Backward(e.partitions) {
		if p.isMovable(i) {
			lightest[p.topicOf[i]] = append(lightest[p.topicOf[i]], i)
		}
	}
	p.equalize(e, func(i int, from, to int32) bool {
		if _, ok := p.canRelocate(i, from, to); !ok {
			return false
		}
		net, back := weight(i), -1
		if ofTopic := p.topicLoad(p.topicOf[i]); ofTopic[from] <= ofTopic[to] {
			back = p.firstRelocatable(lightest[p.topicOf[i]], to, from)
			if back < 0 {
				return false
			}
			net -= weight(back)
		}
		if !isWorthwhile(net, sizes[from]-sizes[to], sizes[from]/max(p.replicas[from], 1)) {
			return false
		}
		move(i, from, to)
		if back >= 0 {
			move(back, to, from)
		}
		return true
	})
	return p.takeSteps()
}

// maxExchangeCandidates limits the search for a replica to exchange, which would otherwise take quadratic time in a
// large topic.
const maxExchangeCandidates = 256

// firstRelocatable returns the first of the partitions whose replica can move between two brokers, or -1.
func (p *Plan) firstRelocatable(partitions []int, from, to int32) int {
	for _, i := range partitions[:min(len(partitions), maxExchangeCandidates)] {
		if _, ok := p.canRelocate(i, from, to); ok {
			return i
		}
	}
	return -1
}

// SpreadTraffic evens out the traffic of the partitions that each broker leads. It only reorders replicas, which moves
// no data.
func (p *Plan) SpreadTraffic(tolerance Tolerance) []Change {
	weight := func(i int) int64 { return p.partitions[i].Traffic + baseTraffic }
	traffic := load{}
	for i := range p.partitions {
		if replicas := p.partitions[i].Replicas; len(replicas) > 0 {
			traffic[replicas[0]] += weight(i)
		}
	}
	e, needed := p.weightedEqualizer(traffic, weight, tolerance)
	if !needed {
		return nil
	}
	p.equalize(e, func(i int, from, to int32) bool {
		replicas := p.partitions[i].Replicas
		if replicas[0] != from || !slices.Contains(replicas, to) ||
			!isWorthwhile(weight(i), traffic[from]-traffic[to], traffic[from]/p.leaders[from]) {
			return false
		}
		p.step(i, ledBy(replicas, to))
		traffic[from] -= weight(i)
		traffic[to] += weight(i)
		return true
	})
	return p.takeSteps()
}

// weightedEqualizer returns an equalizer that tries the heaviest partitions first. It returns false if the loads are
// within the tolerance.
func (p *Plan) weightedEqualizer(loads load, weight func(i int) int64, tolerance Tolerance) (equalizer, bool) {
	e := equalizer{loads: loads, minGap: p.gapOf(loads, tolerance.Stop), sources: p.eligible, targets: p.eligible}
	if !e.hasGap(p.gapOf(loads, tolerance.Start)) {
		return e, false
	}
	e.partitions = p.all()
	slices.SortFunc(e.partitions, func(i, j int) int {
		return cmp.Or(cmp.Compare(weight(j), weight(i)), cmp.Compare(i, j))
	})
	return e, true
}

// isWorthwhile reports whether to move an amount of load between two brokers whose loads differ by gap. average is the
// load of an average partition on the source.
//
// The upper bound leaves a margin, so that a small change of the load does not reverse the move. The lower bound keeps
// a broker with one huge partition from giving away all its small ones, which would gain nothing.
func isWorthwhile(amount, gap, average int64) bool { return amount > average/10 && amount <= gap/3*2 }
