package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Broker is a broker of the cluster.
type Broker struct {
	ID int32
	// Rack is the broker's broker.rack, or empty if it has none.
	Rack string
	// Eligible indicates that the broker is up and may receive replicas.
	Eligible bool
	// Draining indicates that all replicas must be moved off the broker.
	Draining bool
}

// Partition is the replica assignment of a partition. The first replica is the preferred leader.
type Partition struct {
	Topic    string
	ID       int32
	Replicas []int32
	// Fixed is true if the partition must not be moved. Its replicas still count toward the load of their brokers.
	Fixed bool
}

// Cluster is the current set of brokers and replica assignments.
type Cluster struct {
	Brokers    []Broker
	Partitions []Partition
}

// Change is the reassignment of one partition.
type Change struct {
	Topic    string
	ID       int32
	From, To []int32
}

// Added returns the brokers that gain a replica.
func (c *Change) Added() []int32 { return without(c.To, c.From) }

// Removed returns the brokers from which the change removes the partition's replica.
func (c *Change) Removed() []int32 { return without(c.From, c.To) }

func without(ids, gone []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(gone, id) })
}

// Move moves all replicas off the draining brokers and sets the replication factor of each partition to replicas. If
// replicas is 0, the replication factor is unchanged. Move returns an error if there are too few eligible brokers.
func Move(c Cluster, replicas int) ([]Change, error) {
	p := newPlan(c)
	for i := range p.partitions {
		if p.partitions[i].Fixed {
			continue
		}
		if err := p.move(i, replicas); err != nil {
			return nil, fmt.Errorf("%s-%d: %w", p.partitions[i].Topic, p.partitions[i].ID, err)
		}
	}
	return p.changes(), nil
}

// Balance spreads replicas and preferred leaders evenly over the eligible brokers, first within each topic and then
// across all topics. It places the replicas of a partition in different racks where possible.
func Balance(c Cluster) []Change {
	p := newPlan(c)
	p.separateRacks()
	p.spreadReplicas()
	p.spreadLeaders()
	return p.changes()
}

// load maps a broker ID to the number of replicas, or of partition leaders, on that broker.
type load map[int32]int

// plan holds the original and the proposed assignment while a reassignment is computed.
type plan struct {
	before     []Partition
	partitions []Partition
	racks      map[int32]string
	eligible   []int32 // eligible lists the brokers that may receive replicas, sorted by ID.
	draining   map[int32]bool
	replicas   load
	topicLoad  map[string]load // topicLoad holds the replica counts of each topic.
}

func newPlan(c Cluster) *plan {
	p := &plan{
		before: slices.Clone(c.Partitions), partitions: slices.Clone(c.Partitions),
		racks: map[int32]string{}, draining: map[int32]bool{}, replicas: load{}, topicLoad: map[string]load{},
	}
	slices.SortFunc(p.before, compare)
	slices.SortFunc(p.partitions, compare)
	for _, b := range c.Brokers {
		p.racks[b.ID], p.draining[b.ID] = b.Rack, b.Draining
		if b.Eligible && !b.Draining {
			p.eligible = append(p.eligible, b.ID)
		}
	}
	slices.Sort(p.eligible)
	for i := range p.partitions {
		partition := &p.partitions[i]
		partition.Replicas = slices.Clone(partition.Replicas)
		if p.topicLoad[partition.Topic] == nil {
			p.topicLoad[partition.Topic] = load{}
		}
		for _, id := range partition.Replicas {
			p.adjustLoad(i, id, 1)
		}
	}
	return p
}

func compare(a, b Partition) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
}

func (p *plan) adjustLoad(i int, broker int32, n int) {
	p.replicas[broker] += n
	p.topicLoad[p.partitions[i].Topic][broker] += n
}

// replace assigns the replica at index slot of partition i to broker.
func (p *plan) replace(i, slot int, broker int32) {
	p.adjustLoad(i, p.partitions[i].Replicas[slot], -1)
	p.partitions[i].Replicas[slot] = broker
	p.adjustLoad(i, broker, 1)
}

// countInRack counts the replicas of partition i that are in the rack of broker, excluding the replica at index slot. A
// slot of -1 excludes none.
func (p *plan) countInRack(i, slot int, broker int32) int {
	count := 0
	for other, id := range p.partitions[i].Replicas {
		if other != slot && p.racks[id] != "" && p.racks[id] == p.racks[broker] {
			count++
		}
	}
	return count
}

// bestBroker returns the best broker for the replica at index slot of partition i. It prefers a rack without other
// replicas of the partition, and then the broker with the fewest replicas.
func (p *plan) bestBroker(i, slot int) (int32, bool) {
	topic := p.topicLoad[p.partitions[i].Topic]
	best, found := int32(0), false
	for _, id := range p.eligible {
		if slices.Contains(p.partitions[i].Replicas, id) {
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

func (p *plan) move(i, replicas int) error {
	partition := &p.partitions[i]
	if replicas == 0 {
		replicas = len(partition.Replicas)
	}
	for len(partition.Replicas) > replicas {
		slot := p.replicaToRemove(i)
		p.adjustLoad(i, partition.Replicas[slot], -1)
		partition.Replicas = slices.Delete(partition.Replicas, slot, slot+1)
	}
	for slot, id := range partition.Replicas {
		if !p.draining[id] {
			continue
		}
		other, ok := p.bestBroker(i, slot)
		if !ok {
			return p.errTooFewBrokers(replicas)
		}
		p.replace(i, slot, other)
	}
	for len(partition.Replicas) < replicas {
		other, ok := p.bestBroker(i, -1)
		if !ok {
			return p.errTooFewBrokers(replicas)
		}
		partition.Replicas = append(partition.Replicas, other)
		p.adjustLoad(i, other, 1)
	}
	return nil
}

func (p *plan) errTooFewBrokers(replicas int) error {
	return fmt.Errorf("the replication factor %d exceeds the number of eligible brokers (%d)",
		replicas, len(p.eligible))
}

// replicaToRemove returns the index of the replica that partition i should lose first. It prefers a replica on a
// draining broker, then one in the same rack as another replica, and then one on the most loaded broker. The preferred
// leader is removed last.
func (p *plan) replicaToRemove(i int) int {
	replicas, least := p.partitions[i].Replicas, 0
	for slot, id := range replicas {
		if slot > 0 && (least == 0 && !p.draining[replicas[0]] || cmp.Or(
			compareBool(p.draining[id], p.draining[replicas[least]]),
			cmp.Compare(p.countInRack(i, slot, id), p.countInRack(i, least, replicas[least])),
			cmp.Compare(p.replicas[id], p.replicas[replicas[least]]),
		) > 0) {
			least = slot
		}
	}
	return least
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

// separateRacks improves rack awareness. If two replicas of a partition are in the same rack, it moves one of them to a
// rack that has fewer replicas of that partition.
func (p *plan) separateRacks() {
	for i := range p.partitions {
		if p.partitions[i].Fixed {
			continue
		}
		for p.separate(i) {
		}
	}
}

func (p *plan) separate(i int) bool {
	replicas, crowded := p.partitions[i].Replicas, -1
	for slot, id := range replicas {
		if !slices.Contains(p.eligible, id) || p.countInRack(i, slot, id) == 0 {
			continue // Leave replicas on offline brokers in place, because those brokers are expected to return.
		}
		if crowded < 0 || cmp.Or(cmp.Compare(p.countInRack(i, slot, id), p.countInRack(i, crowded, replicas[crowded])),
			cmp.Compare(p.replicas[id], p.replicas[replicas[crowded]])) > 0 {
			crowded = slot
		}
	}
	if crowded < 0 {
		return false
	}
	other, ok := p.bestBroker(i, crowded)
	if !ok || p.countInRack(i, crowded, other) >= p.countInRack(i, crowded, replicas[crowded]) {
		return false
	}
	p.replace(i, crowded, other)
	return true
}

// spreadReplicas balances replicas across brokers in two steps: first for each topic, and then by total replica count.
// The second step moves a replica only to a broker with fewer replicas of its topic, so each topic stays balanced.
func (p *plan) spreadReplicas() {
	for first := 0; first < len(p.partitions); {
		end := first
		for end < len(p.partitions) && p.partitions[end].Topic == p.partitions[first].Topic {
			end++
		}
		topic := p.topicLoad[p.partitions[first].Topic]
		for p.shiftReplica(first, end, topic, func(int, int32, int32) bool { return true }) {
		}
		first = end
	}
	for p.shiftReplica(0, len(p.partitions), p.replicas, func(i int, from, to int32) bool {
		topic := p.topicLoad[p.partitions[i].Topic]
		return topic[from] > topic[to]
	}) {
	}
}

// shiftReplica moves one replica to a broker that has at least two fewer replicas than its current broker. It considers
// only p.partitions[first:end], and reports whether it found such a move.
func (p *plan) shiftReplica(first, end int, counts load, allowed func(i int, from, to int32) bool) bool {
	order := slices.Clone(p.eligible)
	slices.SortStableFunc(order, func(a, b int32) int {
		return cmp.Or(cmp.Compare(counts[a], counts[b]), cmp.Compare(p.replicas[a], p.replicas[b]))
	})
	for _, from := range slices.Backward(order) {
		for _, to := range order {
			if counts[from]-counts[to] < 2 {
				break
			}
			for i := first; i < end; i++ {
				slot := slices.Index(p.partitions[i].Replicas, from)
				if slot >= 0 && !p.partitions[i].Fixed && !slices.Contains(p.partitions[i].Replicas, to) &&
					allowed(i, from, to) &&
					p.countInRack(i, slot, to) <= p.countInRack(i, slot, from) {
					p.replace(i, slot, to)
					return true
				}
			}
		}
	}
	return false
}

// changes returns the partitions whose assignment differs from the original.
func (p *plan) changes() []Change {
	var changes []Change
	for i, partition := range p.partitions {
		if before := p.before[i].Replicas; !slices.Equal(before, partition.Replicas) {
			changes = append(changes, Change{partition.Topic, partition.ID, before, partition.Replicas})
		}
	}
	return changes
}
