package balancer

import (
	"bytes"
	"cmp"
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// index holds counters over all partitions, so that the balancer can tell without a scan whether it has work.
type index struct {
	// brokersChanged is set when a broker's registration has changed, until the next call of followBrokers.
	brokersChanged bool
	brokers        map[kafka.NodeID]*metadata.Broker
	// racks lists the racks of the cluster. It is empty unless every broker has a rack, because the balancer must not
	// move partitions while an operator is still assigning racks.
	racks []string

	// replicas counts the replicas of each broker. lagging counts those that could be in sync but are not.
	replicas, lagging map[kafka.NodeID]int
	rackViolations    int
	// moving holds the partitions that the balancer is moving, and userMoves counts all other reassignments.
	moving    map[partitionKey]*metadata.Partition
	userMoves int
}

func newIndex(image *metadata.Image) *index {
	x := &index{
		replicas: map[kafka.NodeID]int{},
		lagging:  map[kafka.NodeID]int{},
		moving:   map[partitionKey]*metadata.Partition{},
	}
	x.brokers, x.racks = registrations(image)
	for topic := range image.Topics() {
		for id, partition := range topic.Partitions() {
			x.replace(partitionKey{topic.ID, id}, nil, partition)
		}
	}
	return x
}

// registrations returns the values for index.brokers and index.racks.
func registrations(image *metadata.Image) (brokers map[kafka.NodeID]*metadata.Broker, racks []string) {
	brokers = map[kafka.NodeID]*metadata.Broker{}
	for b := range image.Brokers() {
		brokers[b.ID] = b
		racks = append(racks, rackOf(b))
	}
	if slices.Contains(racks, "") {
		return brokers, nil
	}
	sorts.Sort(racks)
	return brokers, slices.Compact(racks)
}

// followBrokers adopts the registrations in image. It returns false if the counters depend on something that has
// changed, so that the index must be built again. They do not depend on whether a broker is fenced or has restarted.
func (x *index) followBrokers(image *metadata.Image) bool {
	brokers, racks := registrations(image)
	if !slices.Equal(racks, x.racks) {
		return false
	}
	for id, replicas := range x.replicas {
		before, after := x.brokers[id], brokers[id]
		if replicas == 0 || before == after {
			continue
		}
		if before == nil || after == nil || rackOf(before) != rackOf(after) ||
			!slices.Equal(before.Directories, after.Directories) {
			return false
		}
	}
	x.brokers = brokers
	x.brokersChanged = false
	return true
}

// rackOf returns the rack of a broker. It is empty if the broker has none or is nil.
func rackOf(b *metadata.Broker) string {
	if b == nil || b.Rack == nil {
		return ""
	}
	return *b.Rack
}

// replace updates the index for the change of a partition. before or after may be nil.
func (x *index) replace(key partitionKey, before, after *metadata.Partition) {
	if before != nil {
		x.count(before, -1)
		delete(x.moving, key)
	}
	if after != nil {
		x.count(after, 1)
		if after.MoveReason != metadata.NoMoveReason && after.IsReassigning() {
			x.moving[key] = after
		}
	}
}

func (x *index) count(p *metadata.Partition, n int) {
	for _, id := range p.Replicas {
		x.replicas[id] += n
		if len(p.ISR) < len(p.Replicas) && x.isLagging(p, id) {
			x.lagging[id] += n
		}
	}
	if p.IsReassigning() && p.MoveReason == metadata.NoMoveReason {
		x.userMoves += n
	}
	if len(x.racks) > 1 && x.violatesRacks(targetOf(p)) {
		x.rackViolations += n
	}
}

// isLagging reports whether a replica is out of sync although it has a leader to copy from and a disk to write to. A
// replica that a reassignment is adding does not count.
func (x *index) isLagging(p *metadata.Partition, id kafka.NodeID) bool {
	if p.Leader == kafka.NoNode || slices.Contains(p.ISR, id) || slices.Contains(p.AddingReplicas, id) {
		return false
	}
	dir, _ := p.Directory(id)
	return x.brokers[id] != nil && x.brokers[id].HasOnlineDirectory(dir)
}

// violatesRacks reports whether one rack has at least two more of the replicas than another rack.
func (x *index) violatesRacks(replicas []kafka.NodeID) bool {
	fewest, most := len(replicas), 0
	for _, rack := range x.racks {
		n := 0
		for _, id := range replicas {
			if rackOf(x.brokers[id]) == rack {
				n++
			}
		}
		fewest = min(fewest, n)
		most = max(most, n)
	}
	return most-fewest >= 2
}

// movingKeys returns the partitions that the balancer is moving, in a deterministic order.
func (x *index) movingKeys() []partitionKey {
	return sorts.SortedKeysFunc(x.moving, func(a, b partitionKey) int {
		return cmp.Or(bytes.Compare(a.topicID[:], b.topicID[:]), cmp.Compare(a.id, b.id))
	})
}
