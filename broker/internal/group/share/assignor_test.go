package share

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
)

func TestAssignmentsAreCompleteEvenAndStay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var members []*subscriber
		var all common.Assignment
		again := func() {
			for _, m := range members {
				m.had, m.gets = m.gets, nil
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
			again()
			again()
			var loads []int
			var assigned common.Assignment
			for _, m := range members {
				if loads, assigned = append(loads, len(m.gets)), union(assigned, m.gets); len(without(m.had, m.gets)) > 0 {
					t.Fatalf("without a reason %v has become %v", m.had, m.gets)
				}
			}
			if least := slices.Min(loads); least == 0 || slices.Max(loads) > least+1 || len(assigned) != len(all) {
				t.Fatalf("%d of %d partitions are assigned, so many to each: %v", len(assigned), len(all), loads)
			}
		}
	})
}
