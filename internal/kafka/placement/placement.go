package placement

import (
	"cmp"
	"fmt"
	"slices"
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
	// Pinned is true if only Plan.Evacuate and Plan.Shed may move the partition.
	Pinned bool
	// Size is the size of one replica in bytes, and Traffic is the bytes per second that clients produce and consume.
	// They are 0 if they are unknown.
	Size, Traffic int64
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
	p := NewPlan(c)
	before := slices.Clone(p.partitions)
	for i, partition := range before {
		if partition.Fixed {
			continue
		}
		if wanted := cmp.Or(replicas, len(partition.Replicas)); !p.resize(i, wanted) {
			return nil, fmt.Errorf("%s-%d: the replication factor %d exceeds the number of eligible brokers (%d)",
				partition.Topic, partition.ID, wanted, len(p.eligible))
		}
	}
	return p.changesSince(before), nil
}

// Balance spreads replicas and preferred leaders evenly over the eligible brokers, first within each topic and then
// across all topics. It places the replicas of a partition in different racks where possible, and ignores their size.
func Balance(c Cluster) []Change {
	p := NewPlan(c)
	before := slices.Clone(p.partitions)
	p.SeparateRacks()
	p.SpreadReplicas(p.eligible, p.eligible)
	p.SpreadLeaders(p.eligible)
	return p.changesSince(before)
}

// resize changes partition i to the wanted number of replicas, none on a draining broker. It returns false if there
// are too few eligible brokers.
func (p *Plan) resize(i, wanted int) bool {
	partition := &p.partitions[i]
	for len(partition.Replicas) > wanted {
		slot := p.replicaToRemove(i)
		p.assign(i, slices.Delete(slices.Clone(partition.Replicas), slot, slot+1))
	}
	for slot, id := range partition.Replicas {
		if !p.draining[id] {
			continue
		}
		other, ok := p.bestBroker(i, slot, p.eligible)
		if !ok {
			return false
		}
		p.assign(i, replaced(partition.Replicas, slot, other))
	}
	for len(partition.Replicas) < wanted {
		other, ok := p.bestBroker(i, -1, p.eligible)
		if !ok {
			return false
		}
		p.assign(i, append(slices.Clip(partition.Replicas), other))
	}
	return true
}

// replicaToRemove returns the index of the replica that partition i should lose first. It prefers a replica on a
// draining broker, then one in the same rack as another replica, and then one on the most loaded broker. The preferred
// leader is removed last.
func (p *Plan) replicaToRemove(i int) int {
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

// changesSince returns the partitions whose assignment differs from that in before, an earlier copy of p.partitions.
func (p *Plan) changesSince(before []Partition) []Change {
	var changes []Change
	for i, partition := range p.partitions {
		if from := before[i].Replicas; !slices.Equal(from, partition.Replicas) {
			changes = append(changes, Change{partition.Topic, partition.ID, from, partition.Replicas})
		}
	}
	return changes
}
