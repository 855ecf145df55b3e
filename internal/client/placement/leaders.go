package placement

import (
	"cmp"
	"slices"
)

// spreadLeaders balances the preferred leaders within each topic, and then across all topics. It only reorders
// replicas, which moves no data.
func (p *plan) spreadLeaders() {
	all, ofTopic := load{}, map[string]load{}
	byTopic := map[string][]int{}
	var topics []string
	var movable []int
	for i, partition := range p.partitions {
		if len(partition.Replicas) == 0 {
			continue
		}
		if ofTopic[partition.Topic] == nil {
			ofTopic[partition.Topic] = load{}
			topics = append(topics, partition.Topic)
		}
		all[partition.Replicas[0]]++
		ofTopic[partition.Topic][partition.Replicas[0]]++
		if !partition.Fixed {
			byTopic[partition.Topic] = append(byTopic[partition.Topic], i)
			movable = append(movable, i)
		}
	}
	lead := func(i int, to int32) {
		replicas, topic := p.partitions[i].Replicas, ofTopic[p.partitions[i].Topic]
		place, from := slices.Index(replicas, to), replicas[0]
		all[from]--
		topic[from]--
		replicas[0], replicas[place] = to, from
		all[to]++
		topic[to]++
	}
	for _, topic := range topics {
		for p.shiftLeader(byTopic[topic], ofTopic[topic], func(int, int32) bool { return true }, lead) {
		}
	}
	for p.shiftLeader(movable, all, func(i int, to int32) bool {
		topic := ofTopic[p.partitions[i].Topic]
		return topic[p.partitions[i].Replicas[0]] > topic[to]
	}, lead) {
	}
}

// leaderMove is a candidate change of a partition's preferred leader. The field from is the broker that would lose the
// leadership.
type leaderMove struct {
	partition int
	from      int32
}

// shiftLeader moves the preferred leadership of one partition to a less loaded broker, and reports whether it
// succeeded. The receiving broker must lead at least two fewer partitions than the giving broker. If the two brokers
// share no partition, a breadth-first search finds a chain of such moves through other brokers.
func (p *plan) shiftLeader(
	partitions []int, counts load, allowed func(i int, to int32) bool, lead func(i int, to int32),
) bool {
	led := map[int32][]int{} // led maps each broker to the partitions that it leads.
	for _, i := range partitions {
		leader := p.partitions[i].Replicas[0]
		led[leader] = append(led[leader], i)
	}
	order := slices.Clone(p.eligible)
	slices.SortStableFunc(order, func(a, b int32) int { return cmp.Compare(counts[b], counts[a]) })
	for _, most := range order {
		reached := map[int32]leaderMove{most: {}}
		for queue := []int32{most}; len(queue) > 0; queue = queue[1:] {
			from := queue[0]
			for _, i := range led[from] {
				for _, to := range p.partitions[i].Replicas[1:] {
					if _, again := reached[to]; again || !slices.Contains(p.eligible, to) || !allowed(i, to) {
						continue
					}
					reached[to] = leaderMove{i, from}
					if counts[most]-counts[to] < 2 {
						queue = append(queue, to)
						continue
					}
					for to != most {
						h := reached[to]
						lead(h.partition, to)
						to = h.from
					}
					return true
				}
			}
		}
	}
	return false
}
