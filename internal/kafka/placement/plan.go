package placement

import (
	"cmp"
	"slices"
	"strings"
)

// Plan is an assignment that is improved step by step. It is not safe for concurrent use.
type Plan struct {
	// partitions is sorted by topic and ID. A list of replicas is never modified, because the caller's Cluster and the
	// returned steps share it.
	partitions []Partition
	// topicOf holds the topic of each element of partitions.
	topicOf  []*topic
	topics   []*topic
	racks    map[int32]string
	eligible []int32 // eligible lists the brokers that may receive replicas, sorted by ID.
	draining map[int32]bool

	replicas, leaders load
	// received holds the bytes that the plan copies to each broker, and limits holds the limits set by LimitBytes.
	received, limits load
	// steps holds the steps that the running method has made.
	steps []Change
}

// load maps a broker ID to an amount, such as the number of replicas on that broker.
type load map[int32]int64

// topic holds the partitions of one topic.
type topic struct {
	partitions []int // partitions holds indexes into Plan.partitions.
	replicas   load  // replicas is nil until Plan.topicLoad has counted them.
}

// NewPlan returns a plan that starts from the cluster's assignment. The plan does not modify c.
func NewPlan(c Cluster) *Plan {
	p := &Plan{
		partitions: slices.Clone(c.Partitions),
		topicOf:    make([]*topic, len(c.Partitions)),
		racks:      map[int32]string{},
		draining:   map[int32]bool{},
		replicas:   load{},
		leaders:    load{},
		received:   load{},
		limits:     load{},
	}
	for _, b := range c.Brokers {
		p.racks[b.ID], p.draining[b.ID] = b.Rack, b.Draining
		if b.Eligible && !b.Draining {
			p.eligible = append(p.eligible, b.ID)
		}
	}
	slices.Sort(p.eligible)
	slices.SortFunc(p.partitions, func(a, b Partition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
	})
	for i := range p.partitions {
		if i == 0 || p.partitions[i].Topic != p.partitions[i-1].Topic {
			p.topics = append(p.topics, &topic{})
		}
		t := p.topics[len(p.topics)-1]
		t.partitions = append(t.partitions, i)
		p.topicOf[i] = t
		p.count(i, 1)
	}
	return p
}

// Eligible returns the brokers that may receive replicas, sorted by ID. The caller must not modify the slice.
func (p *Plan) Eligible() []int32 { return p.eligible }

// LimitBytes makes later steps keep the total size of the replicas that the plan copies to a broker below limit. By
// default there is no limit.
func (p *Plan) LimitBytes(broker int32, limit int64) { p.limits[broker] = limit }

// count adds n to the counters of the brokers that have a replica of partition i.
func (p *Plan) count(i int, n int64) {
	ofTopic := p.topicOf[i].replicas
	for slot, id := range p.partitions[i].Replicas {
		p.replicas[id] += n
		if ofTopic != nil {
			ofTopic[id] += n
		}
		if slot == 0 {
			p.leaders[id] += n
		}
	}
}

// topicLoad returns the number of replicas of a topic on each broker. Later steps update the result.
func (p *Plan) topicLoad(t *topic) load {
	if t.replicas == nil {
		t.replicas = load{}
		for _, i := range t.partitions {
			for _, id := range p.partitions[i].Replicas {
				t.replicas[id]++
			}
		}
	}
	return t.replicas
}

// assign replaces the replicas of partition i.
func (p *Plan) assign(i int, replicas []int32) {
	p.count(i, -1)
	p.partitions[i].Replicas = replicas
	p.count(i, 1)
}

// step replaces the replicas of partition i, and records that as a step.
func (p *Plan) step(i int, replicas []int32) {
	partition := &p.partitions[i]
	p.steps = append(p.steps, Change{partition.Topic, partition.ID, partition.Replicas, replicas})
	p.assign(i, replicas)
}

// takeSteps returns the steps that have been made since its last call.
func (p *Plan) takeSteps() []Change {
	steps := p.steps
	p.steps = nil
	return steps
}

// relocate moves the replica at index slot of partition i to a broker. If that replica is the preferred leader, the
// eligible replica with the fewest leaderships takes over. Otherwise a new broker could become the leader of every
// partition that it receives.
func (p *Plan) relocate(i, slot int, broker int32) {
	replicas := replaced(p.partitions[i].Replicas, slot, broker)
	if slot == 0 {
		for other, id := range replicas {
			if p.leaders[id] < p.leaders[replicas[0]] && p.isEligible(id) {
				replicas[0], replicas[other] = id, replicas[0]
			}
		}
	}
	p.received[broker] += p.partitions[i].Size
	p.step(i, replicas)
}

// replaced returns a copy of replicas that has broker at index slot.
func replaced(replicas []int32, slot int, broker int32) []int32 {
	replicas = slices.Clone(replicas)
	replicas[slot] = broker
	return replicas
}

func (p *Plan) isEligible(broker int32) bool {
	_, found := slices.BinarySearch(p.eligible, broker)
	return found
}

// isMovable reports whether partition i may be moved to improve the balance.
func (p *Plan) isMovable(i int) bool { return !p.partitions[i].Fixed && !p.partitions[i].Pinned }

// accepts reports whether a broker has no replica of partition i yet, and has room for one.
func (p *Plan) accepts(i int, broker int32) bool {
	limit, limited := p.limits[broker]
	return !slices.Contains(p.partitions[i].Replicas, broker) &&
		(!limited || p.received[broker]+p.partitions[i].Size < limit)
}

// canRelocate reports whether a replica of partition i can move between two brokers without making the spread over
// racks worse. slot is the index of that replica.
func (p *Plan) canRelocate(i int, from, to int32) (slot int, ok bool) {
	slot = slices.Index(p.partitions[i].Replicas, from)
	return slot, slot >= 0 && p.accepts(i, to) && p.countInRack(i, slot, to) <= p.countInRack(i, slot, from)
}

// countInRack counts the replicas of partition i that are in the rack of broker and will stay there. It excludes the
// replica at index slot. A slot of -1 excludes none.
func (p *Plan) countInRack(i, slot int, broker int32) int {
	rack := p.racks[broker]
	if rack == "" {
		return 0
	}
	count := 0
	for other, id := range p.partitions[i].Replicas {
		if other != slot && p.racks[id] == rack && !p.draining[id] {
			count++
		}
	}
	return count
}

// bestBroker returns the best of the candidates for the replica at index slot of partition i. It prefers a rack without
// other replicas of the partition, and then the broker with the fewest replicas.
func (p *Plan) bestBroker(i, slot int, candidates []int32) (int32, bool) {
	topic := p.topicLoad(p.topicOf[i])
	best, found := int32(0), false
	for _, id := range candidates {
		if !p.accepts(i, id) {
			continue
		}
		if !found || cmp.Or(
			cmp.Compare(p.countInRack(i, slot, id), p.countInRack(i, slot, best)),
			cmp.Compare(topic[id], topic[best]), cmp.Compare(p.replicas[id], p.replicas[best]),
		) < 0 {
			best, found = id, true
		}
	}
	return best, found
}

// all returns the indexes of all partitions.
func (p *Plan) all() []int {
	all := make([]int, len(p.partitions))
	for i := range all {
		all[i] = i
	}
	return all
}
