package consumer

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
)

// pool holds the partitions of all topics that have the same subscribers. Any of them can be assigned to any of these
// subscribers.
type pool struct {
	shares []memberShare
	size   int
	free   []common.Partition
}

// memberShare holds the partitions of one pool that a member has, and the number that it should have.
type memberShare struct {
	member int
	has    []common.Partition
	quota  int
}

// maxRounds limits the passes that the uniform assignor makes to balance members with different subscriptions. With
// identical subscriptions, one pass suffices.
const maxRounds = 32

// assignUniform implements the "uniform" assignor. Its goals, in order of priority, are:
//
//  1. No member has two partitions more than another member that could take one of them.
//  2. Partitions stay with their current members.
//  3. A partition that moves goes to a member in the rack of one of its replicas.
//
// Differs from Kafka: the uniform assignor prefers to move a partition to a member in the rack of one of its replicas.
// Kafka's uniform assignor ignores racks.
func assignUniform(p *assignorInput) [][]common.Partition {
	pools, loads := poolsOf(p), make([]int, len(p.members))
	for _, pl := range pools {
		for _, s := range pl.shares {
			loads[s.member] += s.quota
		}
	}
	for round, moved := 0, true; moved && round < maxRounds; round++ {
		moved = false
		for _, pl := range pools {
			moved = pl.balanceQuotas(loads) || moved
		}
	}
	parts := make([][]common.Partition, len(p.members))
	for _, pl := range pools {
		pl.freeExcess(p)
		pl.distribute(p)
		for _, s := range pl.shares {
			parts[s.member] = append(parts[s.member], s.has...)
		}
	}
	return parts
}

// poolsOf groups the partitions into pools, one for each distinct set of subscribers. Each partition initially belongs
// to its owner in the previous target assignment. Pools with fewer subscribers come first.
func poolsOf(p *assignorInput) []*pool {
	owners := make(map[common.Partition]int)
	for i, m := range p.members {
		for _, partition := range m.previous {
			owners[partition] = i
		}
	}
	var pools []*pool
	var key []byte
	bySubscribers := make(map[string]*pool)
	for _, t := range p.topics {
		key = key[:0]
		for _, m := range t.subscribers {
			key = binary.AppendUvarint(key, uint64(m))
		}
		pl := bySubscribers[string(key)]
		if pl == nil {
			pl = &pool{shares: make([]memberShare, len(t.subscribers))}
			for i, m := range t.subscribers {
				pl.shares[i].member = m
			}
			bySubscribers[string(key)] = pl
			pools = append(pools, pl)
		}
		pl.size += t.partitions
		for index := range int32(t.partitions) {
			partition := common.Partition{TopicID: t.id, Index: index}
			owner, owned := owners[partition]
			if i, subscribes := slices.BinarySearch(t.subscribers, owner); owned && subscribes {
				pl.shares[i].has = append(pl.shares[i].has, partition)
				pl.shares[i].quota++
			} else {
				pl.free = append(pl.free, partition)
			}
		}
	}
	slices.SortStableFunc(pools, func(a, b *pool) int { return cmp.Compare(len(a.shares), len(b.shares)) })
	return pools
}

// balanceQuotas decides how many partitions of a pool each member gets. A pool is a set of topics with the same
// subscribers. Members with the fewest partitions in total are served first (water-filling). balanceQuotas reports
// whether any member's partition count changed.
func (pl *pool) balanceQuotas(loads []int) (moved bool) {
	baseLoad := func(s memberShare) int { return loads[s.member] - s.quota }
	volume := func(height int) (n int) {
		for _, s := range pl.shares {
			n += max(height-baseLoad(s), 0)
		}
		return n
	}
	height := sort.Search(baseLoad(pl.shares[0])+pl.size, func(h int) bool { return volume(h+1) > pl.size })
	// The partitions may not divide evenly. To minimize movement, give the remainder first to members that already have
	// more than the even share.
	left, above := pl.size-volume(height), 0
	isAbove := func(s memberShare) bool { return baseLoad(s) <= height && loads[s.member] > height }
	for _, s := range pl.shares {
		if isAbove(s) {
			above++
		}
	}
	toAbove, toOthers := min(left, above), max(left-above, 0)
	for i, s := range pl.shares {
		quota := max(height-baseLoad(s), 0)
		switch {
		case isAbove(s) && toAbove > 0:
			quota++
			toAbove--
		case baseLoad(s) <= height && toOthers > 0:
			quota++
			toOthers--
		}
		moved = moved || quota != s.quota
		loads[s.member] += quota - s.quota
		pl.shares[i].quota = quota
	}
	return moved
}

// freeExcess unassigns partitions from each member that has more than its quota. It first unassigns partitions that
// have no replica in the member's rack, and spreads the removals across topics.
func (pl *pool) freeExcess(p *assignorInput) {
	for i := range pl.shares {
		s := &pl.shares[i]
		if len(s.has) <= s.quota {
			continue
		}
		slices.SortStableFunc(s.has, func(a, b common.Partition) int { return cmp.Compare(a.Index, b.Index) })
		var near, far []common.Partition
		for _, partition := range s.has {
			if rack := p.members[s.member].rack; rack == "" || slices.Contains(p.racks(partition), rack) {
				near = append(near, partition)
			} else {
				far = append(far, partition)
			}
		}
		all := slices.Concat(near, far)
		s.has = all[:s.quota]
		pl.free = append(pl.free, all[s.quota:]...)
	}
}

// distribute assigns the pool's unassigned partitions round-robin, which spreads each topic across members. It first
// assigns partitions to members in the rack of a replica, and then assigns the rest to any member.
func (pl *pool) distribute(p *assignorInput) {
	const anywhere = ""
	queues := make(map[string][]*memberShare)
	for i := range pl.shares {
		s := &pl.shares[i]
		queues[anywhere] = append(queues[anywhere], s)
		if rack := p.members[s.member].rack; rack != anywhere {
			queues[rack] = append(queues[rack], s)
		}
	}
	give := func(partition common.Partition, rack string) bool {
		for len(queues[rack]) > 0 {
			s := queues[rack][0]
			queues[rack] = queues[rack][1:]
			if len(s.has) < s.quota {
				s.has = append(s.has, partition)
				queues[rack] = append(queues[rack], s)
				return true
			}
		}
		return false
	}
	var remaining []common.Partition
	for n, partition := range pl.free {
		var racks []string
		if len(queues) > 1 {
			racks = p.racks(partition)
		}
		given := false
		for i := 0; i < len(racks) && !given; i++ {
			given = give(partition, racks[(n+i)%len(racks)])
		}
		if !given {
			remaining = append(remaining, partition)
		}
	}
	for _, partition := range remaining {
		give(partition, anywhere)
	}
}
