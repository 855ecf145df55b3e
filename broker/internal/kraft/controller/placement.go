package controller

import (
	"cmp"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// placer spreads the replicas of new partitions over racks, and over the brokers within each rack, both round robin
// from a random start. Each partition spans as many racks as possible. Fenced brokers are used only when a rack has no
// other broker left, and never for the first replica, which becomes the leader.
type placer struct {
	random   *rand.Rand
	racks    []*rack
	total    int
	unfenced int
	// round counts the partitions that have been placed. It must never repeat a value. A brokerRing that sees the
	// same round again assumes that the partition is the same, and skips the brokers that it has already returned.
	round int
	// offset is the index in racks of the rack that gets the first replica of the next partition.
	offset int
}

type rack struct {
	name             *string
	unfenced, fenced brokerRing
}

// brokerRing iterates over brokers in round-robin order for replica placement. The starting position advances by one
// broker for each new partition.
type brokerRing struct {
	brokers              []kafka.NodeID
	index, offset, round int
}

func (r *brokerRing) init(random *rand.Rand) {
	sorts.Sort(r.brokers)
	if len(r.brokers) > 0 {
		r.offset = random.IntN(len(r.brokers))
	}
}

func (r *brokerRing) next(round int) (kafka.NodeID, bool) {
	if len(r.brokers) == 0 {
		return kafka.NoNode, false
	}
	if r.round != round {
		r.round = round
		r.index = 0
		r.offset = (r.offset + 1) % len(r.brokers)
	}
	if r.index >= len(r.brokers) {
		return kafka.NoNode, false
	}
	broker := r.brokers[(r.index+r.offset)%len(r.brokers)]
	r.index++
	return broker, true
}

func (r *rack) next(round int) (kafka.NodeID, bool) {
	if broker, ok := r.unfenced.next(round); ok {
		return broker, true
	}
	return r.fenced.next(round)
}

// newPlacer returns a placer for the brokers that are not in controlled shutdown and accept new replicas. It treats
// a demoted broker like a fenced one, unless no other broker can lead.
func newPlacer(random *rand.Rand, image *metadata.Image) *placer {
	p := &placer{random: random}
	canLead := func(b *metadata.Broker) bool { return b.IsActive() && image.AcceptsReplicas(b) }
	hasPreferred := false
	for b := range image.Brokers() {
		if canLead(b) && !image.IsDemoted(b.ID) {
			hasPreferred = true
		}
	}
	for b := range image.Brokers() {
		isShuttingDown := b.InControlledShutdown && !b.Fenced
		if isShuttingDown || !image.AcceptsReplicas(b) {
			continue
		}
		r := p.rack(b.Rack)
		p.total++
		isAvoided := hasPreferred && image.IsDemoted(b.ID)
		if b.Fenced || isAvoided {
			r.fenced.brokers = append(r.fenced.brokers, b.ID)
		} else {
			p.unfenced++
			r.unfenced.brokers = append(r.unfenced.brokers, b.ID)
		}
	}
	sorts.SortFunc(p.racks, func(a, b *rack) int { return compareRacks(a.name, b.name) })
	for _, r := range p.racks {
		r.unfenced.init(random)
		r.fenced.init(random)
	}
	if len(p.racks) > 0 {
		p.offset = random.IntN(len(p.racks))
	}
	return p
}

func (p *placer) rack(name *string) *rack {
	for _, r := range p.racks {
		if compareRacks(r.name, name) == 0 {
			return r
		}
	}
	r := &rack{name: name}
	p.racks = append(p.racks, r)
	return r
}

func compareRacks(a, b *string) int {
	switch {
	case a == nil && b == nil:
		return 0
	case a == nil:
		return -1
	case b == nil:
		return 1
	default:
		return cmp.Compare(*a, *b)
	}
}

// place returns the replica lists for the given number of new partitions, or INVALID_REPLICATION_FACTOR.
func (p *placer) place(partitions, replicationFactor int) ([][]kafka.NodeID, error) {
	switch {
	case replicationFactor <= 0:
		return nil, kafka.Errorf(kerr.InvalidReplicationFactor,
			"Invalid replication factor %d: the replication factor must be positive.", replicationFactor)
	case p.unfenced == 0:
		return nil, kafka.Errorf(kerr.InvalidReplicationFactor,
			"All brokers are currently fenced, or have all their log directories cordoned.")
	case replicationFactor > p.total:
		return nil, kafka.Errorf(kerr.InvalidReplicationFactor,
			"The target replication factor of %d cannot be reached because only %d broker(s) are registered or some "+
				"brokers have all their log directories cordoned.",
			replicationFactor, p.total)
	}
	assignments := make([][]kafka.NodeID, partitions)
	for i := range assignments {
		assignments[i] = p.placeOne(replicationFactor)
	}
	return assignments, nil
}

// placeOne places one partition. The replication factor must not exceed the number of brokers, and at least one broker
// must be unfenced.
func (p *placer) placeOne(replicationFactor int) []kafka.NodeID {
	if p.round > 0 && p.round%p.unfenced == 0 && p.unfenced > 1 {
		// Every unfenced broker has been chosen as a partition leader once. Shuffle the brokers, so that the next
		// partitions do not get the same replica assignments.
		p.shuffle()
	}
	if p.offset == len(p.racks) {
		p.offset = 0
	}
	leaderRack := p.offset
	replicas := make([]kafka.NodeID, 0, replicationFactor)
	for len(replicas) == 0 {
		if broker, ok := p.racks[leaderRack].unfenced.next(p.round); ok {
			replicas = append(replicas, broker)
			break
		}
		leaderRack = (leaderRack + 1) % len(p.racks)
	}
	for at := p.offset; len(replicas) < replicationFactor; at = (at + 1) % len(p.racks) {
		if at == leaderRack {
			// Skip the leader's rack in the first pass over the racks, because it already holds a replica of this
			// partition.
			leaderRack = -1
			continue
		}
		if broker, ok := p.racks[at].next(p.round); ok {
			replicas = append(replicas, broker)
		}
	}
	p.round++
	p.offset++
	return replicas
}

func (p *placer) shuffle() {
	p.random.Shuffle(len(p.racks), func(i, j int) { p.racks[i], p.racks[j] = p.racks[j], p.racks[i] })
	for _, r := range p.racks {
		for _, ring := range []*brokerRing{&r.unfenced, &r.fenced} {
			p.random.Shuffle(len(ring.brokers), func(i, j int) {
				ring.brokers[i], ring.brokers[j] = ring.brokers[j], ring.brokers[i]
			})
		}
	}
}
