package placement

import (
	"cmp"
	"slices"
)

// SpreadLeaders balances the number of preferred leaderships within each topic, and then across all topics. It changes
// only partitions that have a replica on one of the given brokers. It only reorders replicas, which moves no data.
func (p *Plan) SpreadLeaders(brokers []int32) []Change {
	before := slices.Clone(p.partitions)
	isListed := func(id int32) bool { return slices.Contains(brokers, id) }
	s := leaderSearch{plan: p, ofTopic: map[*topic]load{}}
	var movable []int
	for _, t := range p.topics {
		first := len(movable)
		for _, i := range t.partitions {
			if p.isMovable(i) && slices.ContainsFunc(p.partitions[i].Replicas, isListed) {
				movable = append(movable, i)
			}
		}
		if len(t.partitions) > 1 {
			s.spread(movable[first:], s.topicLeaders(t), func(int, int32) bool { return true })
		}
	}
	s.spread(movable, p.leaders, func(i int, to int32) bool {
		ofTopic := s.topicLeaders(p.topicOf[i])
		return ofTopic[p.partitions[i].Replicas[0]] > ofTopic[to]
	})
	return p.changesSince(before)
}

// ledBy returns a copy of replicas in which leader has changed places with the first replica.
func ledBy(replicas []int32, leader int32) []int32 {
	reordered := replaced(replicas, slices.Index(replicas, leader), replicas[0])
	reordered[0] = leader
	return reordered
}

// leaderSearch holds the state of Plan.SpreadLeaders.
type leaderSearch struct {
	plan    *Plan
	ofTopic map[*topic]load
	// candidates lists, for a leader and a follower, the partitions whose leadership may pass between them. Entries
	// become outdated, and are dropped when they are next looked at.
	candidates map[[2]int32][]int
}

// topicLeaders returns the number of partitions of a topic that each broker leads. Later changes update the result.
func (s *leaderSearch) topicLeaders(t *topic) load {
	if s.ofTopic[t] == nil {
		leaders := load{}
		for _, i := range t.partitions {
			if replicas := s.plan.partitions[i].Replicas; len(replicas) > 0 {
				leaders[replicas[0]]++
			}
		}
		s.ofTopic[t] = leaders
	}
	return s.ofTopic[t]
}

// spread changes the leaders of the given partitions until no broker can pass a leadership to one whose count is lower
// by two. allowed reports whether a broker may become the leader of partition i.
func (s *leaderSearch) spread(partitions []int, counts load, allowed func(i int, to int32) bool) {
	e := equalizer{loads: counts, sources: s.plan.eligible, targets: s.plan.eligible}
	for changed := true; changed && e.hasGap(2); {
		s.candidates = map[[2]int32][]int{}
		for _, i := range partitions {
			s.addCandidate(i)
		}
		changed = false
		for s.shift(counts, allowed) {
			changed = true
		}
	}
}

func (s *leaderSearch) addCandidate(i int) {
	replicas := s.plan.partitions[i].Replicas
	for _, follower := range replicas[1:] {
		pair := [2]int32{replicas[0], follower}
		s.candidates[pair] = append(s.candidates[pair], i)
	}
}

// candidate returns a partition whose leadership may pass between two brokers.
func (s *leaderSearch) candidate(from, to int32, allowed func(i int, to int32) bool) (int, bool) {
	pair := [2]int32{from, to}
	for list := s.candidates[pair]; len(list) > 0; list = list[1:] {
		if i := list[0]; s.plan.partitions[i].Replicas[0] == from && allowed(i, to) {
			s.candidates[pair] = list
			return i, true
		}
	}
	delete(s.candidates, pair)
	return 0, false
}

// leaderMove is a candidate change of a partition's preferred leader. The field from is the broker that would lose the
// leadership.
type leaderMove struct {
	partition int
	from      int32
}

// shift moves the preferred leadership of one partition to a less loaded broker, and reports whether it succeeded. The
// receiving broker must lead at least two fewer partitions than the giving broker. If the two brokers share no
// partition, a breadth-first search finds a chain of such moves through other brokers.
func (s *leaderSearch) shift(counts load, allowed func(i int, to int32) bool) bool {
	order := slices.Clone(s.plan.eligible)
	slices.SortStableFunc(order, func(a, b int32) int { return cmp.Compare(counts[a], counts[b]) })
	for _, most := range slices.Backward(order) {
		if counts[most]-counts[order[0]] < 2 {
			break
		}
		reached := map[int32]leaderMove{most: {}}
		for queue := []int32{most}; len(queue) > 0; queue = queue[1:] {
			for _, to := range order {
				if _, again := reached[to]; again {
					continue
				}
				i, ok := s.candidate(queue[0], to, allowed)
				if !ok {
					continue
				}
				reached[to] = leaderMove{i, queue[0]}
				if counts[most]-counts[to] < 2 {
					queue = append(queue, to)
					continue
				}
				for ; to != most; to = reached[to].from {
					s.lead(reached[to].partition, to)
				}
				return true
			}
		}
	}
	return false
}

// lead makes a broker the preferred leader of partition i.
func (s *leaderSearch) lead(i int, broker int32) {
	replicas := s.plan.partitions[i].Replicas
	ofTopic := s.topicLeaders(s.plan.topicOf[i])
	ofTopic[replicas[0]]--
	ofTopic[broker]++
	s.plan.assign(i, ledBy(replicas, broker))
	s.addCandidate(i)
}
