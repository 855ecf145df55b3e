package consumer

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"moldau.dev/moldau/broker/internal/group/common"
)

// pool is the partitions of all topics with the same subscribers: any can go to any of them.
type pool struct {
	seats []seat
	size  int
	free  []common.Partition
}

// seat is one member's share of a pool.
type seat struct {
	member int
	has    []common.Partition
	quota  int
}

// maxRounds bounds how often the pools are levelled. One pool needs one round.
const maxRounds = 32

// uniform is the assignor "uniform". What counts is, in this order: that no member has two partitions
// more than another that could take one of them; that partitions stay where they are; and that
// those that move go to the rack of one of their replicas.
//
// Differs from Kafka: its uniform assignor does not look at racks.
func uniform(p *problem) [][]common.Partition {
	pools, loads := poolsOf(p), make([]int, len(p.members))
	for _, pl := range pools {
		for _, s := range pl.seats {
			loads[s.member] += s.quota
		}
	}
	for round, moved := 0, true; moved && round < maxRounds; round++ {
		moved = false
		for _, pl := range pools {
			moved = pl.level(loads) || moved
		}
	}
	parts := make([][]common.Partition, len(p.members))
	for _, pl := range pools {
		pl.collect(p)
		pl.deal(p)
		for _, s := range pl.seats {
			parts[s.member] = append(parts[s.member], s.has...)
		}
	}
	return parts
}

// poolsOf returns the pools as the last target left them, those with the least choice first.
func poolsOf(p *problem) []*pool {
	owners := make(map[common.Partition]int)
	for i, m := range p.members {
		for _, partition := range m.had {
			owners[partition] = i
		}
	}
	var pools []*pool
	var key []byte
	bySubscribers := make(map[string]*pool)
	for _, t := range p.topics {
		key = key[:0]
		for _, m := range t.by {
			key = binary.AppendUvarint(key, uint64(m))
		}
		pl := bySubscribers[string(key)]
		if pl == nil {
			pl = &pool{seats: make([]seat, len(t.by))}
			for i, m := range t.by {
				pl.seats[i].member = m
			}
			bySubscribers[string(key)], pools = pl, append(pools, pl)
		}
		pl.size += t.partitions
		for index := range int32(t.partitions) {
			partition := common.Partition{TopicID: t.id, Index: index}
			owner, owned := owners[partition]
			if i, subscribes := slices.BinarySearch(t.by, owner); owned && subscribes {
				pl.seats[i].has = append(pl.seats[i].has, partition)
				pl.seats[i].quota++
			} else {
				pl.free = append(pl.free, partition)
			}
		}
	}
	slices.SortStableFunc(pools, func(a, b *pool) int { return cmp.Compare(len(a.seats), len(b.seats)) })
	return pools
}

// level sets the quotas as water fills a basin whose ground is what the members have of other
// pools. It reports whether any has changed.
func (pl *pool) level(loads []int) (moved bool) {
	ground := func(s seat) int { return loads[s.member] - s.quota }
	volume := func(height int) (n int) {
		for _, s := range pl.seats {
			n += max(height-ground(s), 0)
		}
		return n
	}
	height := sort.Search(ground(pl.seats[0])+pl.size, func(h int) bool { return volume(h+1) > pl.size })
	// What is left over stays with those that are above the water now, as far as they go.
	left, above := pl.size-volume(height), 0
	isAbove := func(s seat) bool { return ground(s) <= height && loads[s.member] > height }
	for _, s := range pl.seats {
		if isAbove(s) {
			above++
		}
	}
	toAbove, toOthers := min(left, above), max(left-above, 0)
	for i, s := range pl.seats {
		quota := max(height-ground(s), 0)
		switch {
		case isAbove(s) && toAbove > 0:
			quota, toAbove = quota+1, toAbove-1
		case ground(s) <= height && toOthers > 0:
			quota, toOthers = quota+1, toOthers-1
		}
		moved = moved || quota != s.quota
		loads[s.member] += quota - s.quota
		pl.seats[i].quota = quota
	}
	return moved
}

// collect frees what members have beyond their quotas, first what is in other racks, and some of each topic.
func (pl *pool) collect(p *problem) {
	for i := range pl.seats {
		s := &pl.seats[i]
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
		s.has, pl.free = all[:s.quota], append(pl.free, all[s.quota:]...)
	}
}

// deal hands out what is free in turns, which spreads each topic: first within racks, then the rest.
func (pl *pool) deal(p *problem) {
	const anywhere = ""
	turns := make(map[string][]*seat)
	for i := range pl.seats {
		s := &pl.seats[i]
		turns[anywhere] = append(turns[anywhere], s)
		if rack := p.members[s.member].rack; rack != anywhere {
			turns[rack] = append(turns[rack], s)
		}
	}
	give := func(partition common.Partition, rack string) bool {
		for len(turns[rack]) > 0 {
			s := turns[rack][0]
			if turns[rack] = turns[rack][1:]; len(s.has) < s.quota {
				s.has, turns[rack] = append(s.has, partition), append(turns[rack], s)
				return true
			}
		}
		return false
	}
	var rest []common.Partition
	for n, partition := range pl.free {
		var racks []string
		if len(turns) > 1 {
			racks = p.racks(partition)
		}
		given := false
		for i := 0; i < len(racks) && !given; i++ {
			given = give(partition, racks[(n+i)%len(racks)])
		}
		if !given {
			rest = append(rest, partition)
		}
	}
	for _, partition := range rest {
		give(partition, anywhere)
	}
}
