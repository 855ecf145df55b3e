package share

import (
	"encoding/binary"
	"slices"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// subscriber holds the data that the assignor needs about one member.
type subscriber struct {
	topics             []kafka.UUID
	previous, assigned common.Assignment
}

// assign implements the "simple" assignor. Topics with the same subscribers are assigned together. If there are more
// members than partitions, members share partitions, so that each member gets at least one. Members get equal numbers
// of partitions and keep their previous ones where possible.
func assign(members []*subscriber, partitions common.Assignment) {
	subscribers, names := map[kafka.UUID][]*subscriber{}, map[kafka.UUID][]byte{}
	for i, m := range members {
		for _, id := range m.topics {
			subscribers[id] = append(subscribers[id], m)
			names[id] = binary.AppendUvarint(names[id], uint64(i))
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
		assignPool(subscribers[pools[name][0].TopicID], pools[name])
	}
	for _, m := range members {
		m.assigned = common.NewAssignment(m.assigned)
	}
}

func assignPool(members []*subscriber, pool common.Assignment) {
	sharing := (len(members) + len(pool) - 1) / len(pool)
	quota := common.NewQuota(sharing*len(pool), len(members))
	has := make([]int, len(members))
	holders := make([][]int, len(pool))
	give := func(p, m int) {
		quota.RecordAssigned(has[m])
		has[m]++
		holders[p] = append(holders[p], m)
		members[m].assigned = append(members[m].assigned, pool[p])
	}
	for p := range pool {
		for m := 0; m < len(members) && len(holders[p]) < sharing; m++ {
			if quota.Allows(has[m]) && members[m].previous.Has(pool[p]) {
				give(p, m)
			}
		}
	}
	for p := range pool {
		for len(holders[p]) < sharing {
			leastLoaded := -1
			for m := range members {
				if quota.Allows(has[m]) && (leastLoaded < 0 || has[m] < has[leastLoaded]) &&
					!slices.Contains(holders[p], m) {
					leastLoaded = m
				}
			}
			if leastLoaded < 0 {
				// No other member can be assigned this partition, because every member with room for more partitions
				// already has it.
				break
			}
			give(p, leastLoaded)
		}
	}
}
