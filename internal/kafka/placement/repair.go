package placement

import (
	"cmp"
	"slices"
)

// Stranded is a replica for which no other broker was found.
type Stranded struct {
	Topic  string
	ID     int32
	Broker int32
	// NoRoom is true if a broker could take the replica but for its limit (see Plan.LimitBytes). Otherwise every
	// eligible broker has a replica of the partition already.
	NoRoom bool
}

// Evacuate moves all replicas off the given brokers, which must be draining, except those of fixed partitions. It also
// returns the replicas that no broker can take.
func (p *Plan) Evacuate(brokers []int32) (steps []Change, stranded []Stranded) {
	for i := range p.partitions {
		partition := &p.partitions[i]
		for _, id := range partition.Replicas {
			if partition.Fixed || !slices.Contains(brokers, id) {
				continue
			}
			slot := slices.Index(partition.Replicas, id)
			if other, ok := p.bestBroker(i, slot, p.eligible); ok {
				p.relocate(i, slot, other)
				continue
			}
			noRoom := len(without(p.eligible, partition.Replicas)) > 0
			stranded = append(stranded, Stranded{partition.Topic, partition.ID, id, noRoom})
		}
	}
	return p.takeSteps(), stranded
}

// Shed moves replicas with a total of at least size bytes from a broker to the targets, which must be eligible. It
// takes the largest replicas first, and only those for which selected returns true. left is the number of bytes that
// it could not move.
func (p *Plan) Shed(
	broker int32, size int64, targets []int32, selected func(*Partition) bool,
) (steps []Change, left int64) {
	if size <= 0 || len(targets) == 0 {
		return nil, max(size, 0)
	}
	candidates := slices.DeleteFunc(p.all(), func(i int) bool {
		partition := &p.partitions[i]
		return partition.Fixed || partition.Size == 0 || !slices.Contains(partition.Replicas, broker) ||
			!selected(partition)
	})
	slices.SortStableFunc(candidates, func(i, j int) int {
		return cmp.Compare(p.partitions[j].Size, p.partitions[i].Size)
	})
	for _, i := range candidates {
		if size <= 0 {
			break
		}
		other, found := p.bestBroker(i, slices.Index(p.partitions[i].Replicas, broker), targets)
		if slot, ok := p.canRelocate(i, broker, other); found && ok {
			p.relocate(i, slot, other)
			size -= p.partitions[i].Size
		}
	}
	return p.takeSteps(), max(size, 0)
}

// SeparateRacks repairs rack violations. If two replicas of a partition are in the same rack, it moves one of them to a
// rack that has fewer replicas of that partition.
func (p *Plan) SeparateRacks() []Change {
	for i := range p.partitions {
		for p.isMovable(i) && p.separate(i) {
		}
	}
	return p.takeSteps()
}

func (p *Plan) separate(i int) bool {
	replicas, crowded := p.partitions[i].Replicas, -1
	for slot, id := range replicas {
		if p.countInRack(i, slot, id) == 0 || !p.isEligible(id) {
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
	other, ok := p.bestBroker(i, crowded, p.eligible)
	if !ok || p.countInRack(i, crowded, other) >= p.countInRack(i, crowded, replicas[crowded]) {
		return false
	}
	p.relocate(i, crowded, other)
	return true
}
