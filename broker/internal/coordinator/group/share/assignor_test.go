package share

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
)

func TestAssignmentsAreCompleteBalancedAndSticky(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		var members []*subscriber
		var all common.Assignment
		reassign := func() {
			for _, m := range members {
				m.previous, m.assigned = m.assigned, nil
			}
			assign(members, all)
		}
		for range 8 {
			members = members[rapid.IntRange(0, len(members)).Draw(t, "leave"):]
			for range rapid.IntRange(1, 9).Draw(t, "join") {
				members = append(members, &subscriber{topics: []kafka.UUID{{}}})
			}
			for range rapid.IntRange(1, 3).Draw(t, "grow") {
				all = append(all, common.Partition{Index: int32(len(all))})
			}
			reassign()
			reassign()
			var loads []int
			var assigned common.Assignment
			for _, m := range members {
				loads, assigned = append(loads, len(m.assigned)), union(assigned, m.assigned)
				if len(without(m.previous, m.assigned)) > 0 {
					t.Fatalf("the assignment changed from %v to %v although the input did not", m.previous, m.assigned)
				}
			}
			if least := slices.Min(loads); least == 0 || slices.Max(loads) > least+1 || len(assigned) != len(all) {
				t.Fatalf("%d of %d partitions are assigned, with member loads %v", len(assigned), len(all), loads)
			}
		}
	})
}
