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
	// Rack is broker.rack; empty if the broker is in none.
	Rack string
	// Eligible says that the broker may get replicas: it is up, and wanted.
	Eligible bool
	// Draining says that it is to have none.
	Draining bool
}

// Partition is where a partition has its replicas, the preferred leader first.
type Partition struct {
	Topic    string
	ID       int32
	Replicas []int32
	// Fixed partitions stay where they are, and count.
	Fixed bool
}

// Cluster is what there is.
type Cluster struct {
	Brokers    []Broker
	Partitions []Partition
}

// Change is the new place of a partition.
type Change struct {
	Topic    string
	ID       int32
	From, To []int32
}

// Added are the brokers that get a replica.
func (c *Change) Added() []int32 { return without(c.To, c.From) }

// Removed are the brokers that lose one.
func (c *Change) Removed() []int32 { return without(c.From, c.To) }

func without(ids, gone []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(gone, id) })
}

// Move takes all replicas from the brokers that are to have none, and gives each partition
// that many replicas; 0 leaves the number as it is.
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

// Balance spreads the replicas and the preferred leaders of each topic, and then of all
// topics together, evenly over the brokers that take replicas, and keeps the racks apart.
func Balance(c Cluster) []Change {
	p := newPlan(c)
	p.separateRacks()
	p.spreadReplicas()
	p.spreadLeaders()
	return p.changes()
}

// load counts something per broker.
type load map[int32]int

// plan is a cluster on its way to a better one.
type plan struct {
	before     []Partition
	partitions []Partition
	racks      map[int32]string
	takers     []int32 // The brokers that may get replicas, sorted.
	leaves     map[int32]bool
	replicas   load
	ofTopic    map[string]load // Replicas by topic.
}

func newPlan(c Cluster) *plan {
	p := &plan{
		before: slices.Clone(c.Partitions), partitions: slices.Clone(c.Partitions),
		racks: map[int32]string{}, leaves: map[int32]bool{}, replicas: load{}, ofTopic: map[string]load{},
	}
	slices.SortFunc(p.before, compare)
	slices.SortFunc(p.partitions, compare)
	for _, b := range c.Brokers {
		p.racks[b.ID], p.leaves[b.ID] = b.Rack, b.Draining
		if b.Eligible && !b.Draining {
			p.takers = append(p.takers, b.ID)
		}
	}
	slices.Sort(p.takers)
	for i := range p.partitions {
		partition := &p.partitions[i]
		partition.Replicas = slices.Clone(partition.Replicas)
		if p.ofTopic[partition.Topic] == nil {
			p.ofTopic[partition.Topic] = load{}
		}
		for _, id := range partition.Replicas {
			p.count(i, id, 1)
		}
	}
	return p
}

func compare(a, b Partition) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID))
}

func (p *plan) count(i int, broker int32, n int) {
	p.replicas[broker] += n
	p.ofTopic[p.partitions[i].Topic][broker] += n
}

// replace puts another broker into a place among the replicas of a partition.
func (p *plan) replace(i, place int, broker int32) {
	p.count(i, p.partitions[i].Replicas[place], -1)
	p.partitions[i].Replicas[place] = broker
	p.count(i, broker, 1)
}

// neighbours counts the replicas of a partition that share a broker's rack, but for the one in
// that place; place -1 is none.
func (p *plan) neighbours(i, place int, broker int32) int {
	count := 0
	for other, id := range p.partitions[i].Replicas {
		if other != place && p.racks[id] != "" && p.racks[id] == p.racks[broker] {
			count++
		}
	}
	return count
}

// best returns the broker that a replica of the partition is best put on instead of the one in
// that place: in a rack of its own, then where the fewest others are.
func (p *plan) best(i, place int) (int32, bool) {
	topic := p.ofTopic[p.partitions[i].Topic]
	best, found := int32(0), false
	for _, id := range p.takers {
		if slices.Contains(p.partitions[i].Replicas, id) {
			continue
		}
		if !found || cmp.Or(
			cmp.Compare(p.neighbours(i, place, id), p.neighbours(i, place, best)),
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
		place := p.leastNeeded(i)
		p.count(i, partition.Replicas[place], -1)
		partition.Replicas = slices.Delete(partition.Replicas, place, place+1)
	}
	for place, id := range partition.Replicas {
		if !p.leaves[id] {
			continue
		}
		other, ok := p.best(i, place)
		if !ok {
			return p.tooFew(replicas)
		}
		p.replace(i, place, other)
	}
	for len(partition.Replicas) < replicas {
		other, ok := p.best(i, -1)
		if !ok {
			return p.tooFew(replicas)
		}
		partition.Replicas = append(partition.Replicas, other)
		p.count(i, other, 1)
	}
	return nil
}

func (p *plan) tooFew(replicas int) error {
	return fmt.Errorf("%d replicas need as many brokers, and only %d may have them", replicas, len(p.takers))
}

// leastNeeded returns the place of the replica that is best given up: one that has to go anyway,
// then one that shares its rack, then one on the fullest broker; the preferred leader last.
func (p *plan) leastNeeded(i int) int {
	replicas, least := p.partitions[i].Replicas, 0
	for place, id := range replicas {
		if place > 0 && (least == 0 && !p.leaves[replicas[0]] || cmp.Or(
			compareBool(p.leaves[id], p.leaves[replicas[least]]),
			cmp.Compare(p.neighbours(i, place, id), p.neighbours(i, least, replicas[least])),
			cmp.Compare(p.replicas[id], p.replicas[replicas[least]]),
		) > 0) {
			least = place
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

// separateRacks moves replicas that share a rack with another of their partition while there
// is a rack with fewer.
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
	for place, id := range replicas {
		if !slices.Contains(p.takers, id) || p.neighbours(i, place, id) == 0 {
			continue // Who is down comes back.
		}
		if crowded < 0 || cmp.Or(cmp.Compare(p.neighbours(i, place, id), p.neighbours(i, crowded, replicas[crowded])),
			cmp.Compare(p.replicas[id], p.replicas[replicas[crowded]])) > 0 {
			crowded = place
		}
	}
	if crowded < 0 {
		return false
	}
	other, ok := p.best(i, crowded)
	if !ok || p.neighbours(i, crowded, other) >= p.neighbours(i, crowded, replicas[crowded]) {
		return false
	}
	p.replace(i, crowded, other)
	return true
}

// spreadReplicas evens out each topic, and then the sum. The second step moves replicas only
// from where their topic has more of them, so that it undoes nothing of the first.
func (p *plan) spreadReplicas() {
	for first := 0; first < len(p.partitions); {
		end := first
		for end < len(p.partitions) && p.partitions[end].Topic == p.partitions[first].Topic {
			end++
		}
		topic := p.ofTopic[p.partitions[first].Topic]
		for p.shiftReplica(first, end, topic, func(int, int32, int32) bool { return true }) {
		}
		first = end
	}
	for p.shiftReplica(0, len(p.partitions), p.replicas, func(i int, from, to int32) bool {
		topic := p.ofTopic[p.partitions[i].Topic]
		return topic[from] > topic[to]
	}) {
	}
}

// shiftReplica moves one replica of some partitions from a broker to one with at least two
// fewer.
func (p *plan) shiftReplica(first, end int, of load, may func(i int, from, to int32) bool) bool {
	order := slices.Clone(p.takers)
	slices.SortStableFunc(order, func(a, b int32) int {
		return cmp.Or(cmp.Compare(of[a], of[b]), cmp.Compare(p.replicas[a], p.replicas[b]))
	})
	for _, from := range slices.Backward(order) {
		for _, to := range order {
			if of[from]-of[to] < 2 {
				break
			}
			for i := first; i < end; i++ {
				place := slices.Index(p.partitions[i].Replicas, from)
				if place >= 0 && !p.partitions[i].Fixed && !slices.Contains(p.partitions[i].Replicas, to) && may(i, from, to) &&
					p.neighbours(i, place, to) <= p.neighbours(i, place, from) {
					p.replace(i, place, to)
					return true
				}
			}
		}
	}
	return false
}

// changes gives what is not as it was.
func (p *plan) changes() []Change {
	var changes []Change
	for i, partition := range p.partitions {
		if before := p.before[i].Replicas; !slices.Equal(before, partition.Replicas) {
			changes = append(changes, Change{partition.Topic, partition.ID, before, partition.Replicas})
		}
	}
	return changes
}
