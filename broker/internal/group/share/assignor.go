package share

import (
	"encoding/binary"
	"slices"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// subscriber is a member as the assignor sees it.
type subscriber struct {
	topics    []kafka.UUID
	had, gets common.Assignment
}

// assign is the assignor "simple". Topics that have the same subscribers are a pool. Every
// partition of a pool goes to as many of them as it takes to give each something; they get
// equally many, and keep what they can.
func assign(members []*subscriber, partitions common.Assignment) {
	subscribers, names := map[kafka.UUID][]*subscriber{}, map[kafka.UUID][]byte{}
	for i, m := range members {
		for _, id := range m.topics {
			subscribers[id], names[id] = append(subscribers[id], m), binary.AppendUvarint(names[id], uint64(i))
		}
	}
	var order []string
	pools := map[string]common.Assignment{}
	for _, p := range partitions {
		name := string(names[p.TopicID])
		if pools[name] == nil && name != "" {
			order = append(order, name)
		}
		pools[name] = append(pools[name], p)
	}
	for _, name := range order {
		deal(subscribers[pools[name][0].TopicID], pools[name])
	}
	for _, m := range members {
		m.gets = common.NewAssignment(m.gets)
	}
}

func deal(members []*subscriber, pool common.Assignment) {
	sharing := (len(members) + len(pool) - 1) / len(pool)
	quota, has, holders := common.NewQuota(sharing*len(pool), len(members)), make([]int, len(members)), make([][]int, len(pool))
	give := func(p, m int) {
		quota.Give(has[m])
		has[m]++
		holders[p], members[m].gets = append(holders[p], m), append(members[m].gets, pool[p])
	}
	for p := range pool {
		for m := 0; m < len(members) && len(holders[p]) < sharing; m++ {
			if quota.Allows(has[m]) && members[m].had.Has(pool[p]) {
				give(p, m)
			}
		}
	}
	for p := range pool {
		for len(holders[p]) < sharing {
			idlest := -1
			for m := range members {
				if quota.Allows(has[m]) && (idlest < 0 || has[m] < has[idlest]) && !slices.Contains(holders[p], m) {
					idlest = m
				}
			}
			if idlest < 0 { // Those with room have it already.
				break
			}
			give(p, idlest)
		}
	}
}
