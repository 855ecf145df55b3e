package consumer

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
)

// homogeneousInput returns an input in which every member subscribes to every topic. Each partition is in rack 0, 1 or
// 2.
func homogeneousInput(members int, partitions ...int) *assignorInput {
	p := &assignorInput{
		members: make([]candidate, members),
		racks:   func(p common.Partition) []string { return []string{fmt.Sprint(p.Index % 3)} },
	}
	for i, n := range partitions {
		t := subscribedTopic{id: kafka.UUID{byte(i)}, partitions: n}
		for m := range members {
			t.subscribers = append(t.subscribers, m)
		}
		p.topics = append(p.topics, t)
	}
	return p
}

// reassign runs an assignor, stores the result as the previous assignment, and returns the number of partitions that
// moved.
func reassign(p *assignorInput, solve func(*assignorInput) [][]common.Partition) (moved int) {
	for i, part := range solve(p) {
		for _, partition := range part {
			if !p.members[i].previous.Has(partition) {
				moved++
			}
		}
		p.members[i].previous = common.NewAssignment(part)
	}
	return moved
}

func TestAssignorsGiveEachPartitionToOneSubscriber(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		p, n := homogeneousInput(6), 6
		for range 4 {
			p.topics = homogeneousInput(n, rapid.SliceOfN(rapid.IntRange(1, 20), 1, 5).Draw(t, "partitions")...).topics
			for i := range p.topics {
				p.topics[i].subscribers = slices.Sorted(slices.Values(rapid.SliceOfNDistinct(rapid.IntRange(0, n-1), 1,
					n, rapid.ID).Draw(t, "by")))
				p.members[i].rack = rapid.SampledFrom([]string{"", "0", "1"}).Draw(t, "rack")
			}
			even, solve := rapid.Bool().Draw(t, "uniform"), assignRanges
			if even {
				solve = assignUniform
			}
			reassign(p, solve)
			if reassign(p, solve) > 0 {
				t.Fatal("partitions move although nothing has changed")
			}
			surplus := 0
			for _, m := range p.members {
				surplus += len(m.previous)
			}
			for _, topic := range p.topics {
				surplus -= topic.partitions
				for index := range int32(topic.partitions) {
					owner := slices.IndexFunc(p.members, func(m candidate) bool {
						return m.previous.Has(common.Partition{TopicID: topic.id, Index: index})
					})
					if !slices.Contains(topic.subscribers, owner) {
						t.Fatalf("a partition with subscribers %v was assigned to member %d", topic.subscribers, owner)
					}
					if even &&
						slices.ContainsFunc(topic.subscribers, func(m int) bool {
							return len(p.members[m].previous)+1 < len(p.members[owner].previous)
						}) {
						t.Fatalf("member %d has too many partitions", owner)
					}
				}
			}
			if surplus != 0 {
				t.Fatalf("%d partitions too many are assigned", surplus)
			}
		}
	})
}

func TestUniformAssignorMovesPartitionsOnlyToNewMember(t *testing.T) {
	var members []candidate
	for n := 1; n < 40; n++ {
		p := homogeneousInput(n, 7, 11, 13)
		copy(p.members[1:], members)
		if moved := reassign(p, assignUniform); moved != 31/n {
			t.Errorf("%d partitions move for member %d", moved, n)
		}
		members = p.members
	}
}

func TestUniformAssignorPrefersRacksOfReplicas(t *testing.T) {
	p := homogeneousInput(3, 6, 9)
	p.members[0].rack = "2"
	p.members[1].rack = "0"
	p.members[2].rack = "1"
	p.members[0].previous = assignUniform(homogeneousInput(1, 6, 9))[0]
	reassign(p, assignUniform)
	for _, m := range p.members {
		if len(m.previous) != 5 ||
			slices.ContainsFunc(m.previous, func(q common.Partition) bool { return p.racks(q)[0] != m.rack }) {
			t.Errorf("rack %s has %v", m.rack, m.previous)
		}
	}
}

func TestRangeAssignorCopartitionsTopicsAndOrdersStaticMembersFirst(t *testing.T) {
	p := homogeneousInput(3, 5, 5)
	p.members[1].instanceID, p.members[2].instanceID = "b", "a"
	reassign(p, assignRanges)
	for i, want := range [][]int32{{4}, {2, 3}, {0, 1}} {
		for _, got := range p.members[i].previous.Topics() {
			if !slices.Equal(got, want) {
				t.Errorf("member %d has %v, want %v", i, got, want)
			}
		}
	}
}

func BenchmarkUniform(b *testing.B) {
	p := homogeneousInput(500, slices.Repeat([]int{100}, 100)...)
	for b.Loop() {
		p.members[0].previous = nil
		reassign(p, assignUniform)
	}
}
