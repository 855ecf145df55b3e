package consumer

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// alike is a problem of members that all subscribe to all topics. A partition is in rack 0, 1 or 2.
func alike(members int, partitions ...int) *problem {
	p := &problem{members: make([]candidate, members), racks: func(p common.Partition) []string { return []string{fmt.Sprint(p.Index % 3)} }}
	for i, n := range partitions {
		t := subscribed{id: kafka.UUID{byte(i)}, partitions: n}
		for m := range members {
			t.by = append(t.by, m)
		}
		p.topics = append(p.topics, t)
	}
	return p
}

// settle solves a problem, makes that what the members had, and counts the partitions that have come to them.
func settle(p *problem, solve func(*problem) [][]common.Partition) (moved int) {
	for i, part := range solve(p) {
		for _, partition := range part {
			if !p.members[i].had.Has(partition) {
				moved++
			}
		}
		p.members[i].had = common.NewAssignment(part)
	}
	return moved
}

func TestAssignorsGiveEachPartitionToOneSubscriber(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p, n := alike(6), 6
		for range 4 {
			p.topics = alike(n, rapid.SliceOfN(rapid.IntRange(1, 20), 1, 5).Draw(t, "partitions")...).topics
			for i := range p.topics {
				p.topics[i].by = slices.Sorted(slices.Values(rapid.SliceOfNDistinct(rapid.IntRange(0, n-1), 1, n, rapid.ID).Draw(t, "by")))
				p.members[i].rack = rapid.SampledFrom([]string{"", "0", "1"}).Draw(t, "rack")
			}
			even, solve := rapid.Bool().Draw(t, "uniform"), ranges
			if even {
				solve = uniform
			}
			if settle(p, solve); settle(p, solve) > 0 {
				t.Fatal("partitions move although nothing has changed")
			}
			surplus := 0
			for _, m := range p.members {
				surplus += len(m.had)
			}
			for _, topic := range p.topics {
				surplus -= topic.partitions
				for index := range int32(topic.partitions) {
					owner := slices.IndexFunc(p.members, func(m candidate) bool { return m.had.Has(common.Partition{TopicID: topic.id, Index: index}) })
					if !slices.Contains(topic.by, owner) {
						t.Fatalf("a partition of %v goes to %d", topic.by, owner)
					}
					if even && slices.ContainsFunc(topic.by, func(m int) bool { return len(p.members[m].had)+1 < len(p.members[owner].had) }) {
						t.Fatalf("%d has too many", owner)
					}
				}
			}
			if surplus != 0 {
				t.Fatalf("%d partitions too many are assigned", surplus)
			}
		}
	})
}

func TestUniformMovesOnlyWhatANewMemberGets(t *testing.T) {
	var members []candidate
	for n := 1; n < 40; n++ {
		p := alike(n, 7, 11, 13)
		copy(p.members[1:], members)
		if moved := settle(p, uniform); moved != 31/n {
			t.Errorf("%d partitions move for member %d", moved, n)
		}
		members = p.members
	}
}

func TestUniformPrefersTheRacksOfReplicas(t *testing.T) {
	p := alike(3, 6, 9)
	p.members[0].rack, p.members[1].rack, p.members[2].rack = "2", "0", "1"
	p.members[0].had = uniform(alike(1, 6, 9))[0]
	settle(p, uniform)
	for _, m := range p.members {
		if len(m.had) != 5 || slices.ContainsFunc(m.had, func(q common.Partition) bool { return p.racks(q)[0] != m.rack }) {
			t.Errorf("rack %s has %v", m.rack, m.had)
		}
	}
}

func TestRangesAreAlikeInAllTopicsAndBeginWithStaticMembers(t *testing.T) {
	p := alike(3, 5, 5)
	p.members[1].instanceID, p.members[2].instanceID = "b", "a"
	settle(p, ranges)
	for i, want := range [][]int32{{4}, {2, 3}, {0, 1}} {
		for _, got := range p.members[i].had.Topics() {
			if !slices.Equal(got, want) {
				t.Errorf("member %d has %v, want %v", i, got, want)
			}
		}
	}
}

func BenchmarkUniform(b *testing.B) {
	p := alike(500, slices.Repeat([]int{100}, 100)...)
	for b.Loop() {
		p.members[0].had = nil
		settle(p, uniform)
	}
}
