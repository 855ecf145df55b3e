package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// brokers parses a list such as "1 2/rack -3 4!", in which broker 3 is draining and broker 4 is down.
func brokers(text string) []Broker {
	var all []Broker
	for word := range strings.FieldsSeq(text) {
		b := Broker{Eligible: !strings.HasSuffix(word, "!"), Draining: strings.HasPrefix(word, "-")}
		id, rack, _ := strings.Cut(strings.Trim(word, "-!"), "/")
		_, _ = fmt.Sscan(id, &b.ID)
		b.Rack = rack
		all = append(all, b)
	}
	return all
}

// partitions parses a list such as "a:1,2 a:2,3 =b:1". Each word is the topic and replicas of one partition, and "="
// marks a fixed partition.
func partitions(text string) []Partition {
	var all []Partition
	next := map[string]int32{}
	for word := range strings.FieldsSeq(text) {
		topic, replicas, _ := strings.Cut(strings.TrimPrefix(word, "="), ":")
		p := Partition{Topic: topic, ID: next[topic], Fixed: strings.HasPrefix(word, "=")}
		next[topic]++
		for id := range strings.SplitSeq(replicas, ",") {
			var n int32
			_, _ = fmt.Sscan(id, &n)
			p.Replicas = append(p.Replicas, n)
		}
		all = append(all, p)
	}
	return all
}

func describe(changes []Change) string {
	var all []string
	for _, c := range changes {
		all = append(all,
			fmt.Sprintf("%s%d:%s", c.Topic, c.ID, strings.ReplaceAll(strings.Trim(fmt.Sprint(c.To), "[]"), " ", ",")))
	}
	return strings.Join(all, " ")
}

func TestMoveDrainsBrokersAndChangesReplicationFactor(t *testing.T) {
	for name, test := range map[string]struct {
		brokers, partitions string
		replicas            int
		want                string
	}{
		"nothing to do": {"1 2 3", "a:1,2 a:2,3", 0, ""},
		"a drained broker is replaced at the same index":   {"1 2 -3 4", "a:3,1 a:1,2 a:2,3", 0, "a0:4,1 a2:2,4"},
		"drained replicas are spread over several brokers": {"-1 2 3 4", "a:1 a:1 a:1", 0, "a0:2 a1:3 a2:4"},
		"a fixed partition stays":                          {"-1 2", "a:1 =a:1", 0, "a0:2"},
		"a broker that is down gets nothing":               {"-1 2! 3", "a:1 a:1", 0, "a0:3 a1:3"},
		"a broker that is down keeps its replicas":         {"-1 2! 3", "a:1,2", 0, "a0:3,2"},
		"racks are kept apart":                             {"-1/x 2/y 3/y 4/x", "a:1,2 b:3,1", 0, "a0:4,2 b0:3,4"},
		"a rack is shared if there is no alternative":      {"-1/x 2/y 3/y", "a:1,2", 0, "a0:3,2"},
		"too few brokers remain": {
			"-1 2", "a:1,2", 0, "a-0: the replication factor 2 exceeds the number of eligible brokers (1)",
		},
		"more replicas": {"1/x 2/x 3/y", "a:1 a:3", 2, "a0:1,3 a1:3,2"},
		"fewer replicas, and the same leaders": {
			"1 2 3", "a:1,2,3 a:1,2,3 a:3,2,1", 2, "a0:1,3 a1:1,2 a2:3,2",
		},
		"replicas on draining brokers are removed first": {"-1 2 3", "a:1,2,3 a:2,1,3", 2, "a0:2,3 a1:2,3"},
		"more replicas than brokers": {
			"1 2", "a:1", 3, "a-0: the replication factor 3 exceeds the number of eligible brokers (2)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			changes, err := Move(Cluster{brokers(test.brokers), partitions(test.partitions)}, test.replicas)
			got := describe(changes)
			if err != nil {
				got = err.Error()
			}
			if got != test.want {
				t.Errorf("%s, want %s", got, test.want)
			}
		})
	}
}

func TestBalanceSpreadsReplicasAndLeaders(t *testing.T) {
	for name, test := range map[string]struct{ brokers, partitions, want string }{
		"balanced already":                         {"1 2 3", "a:1,2 a:2,3 a:3,1", ""},
		"a difference of one is balanced":          {"1 2", "a:1 a:2 a:1", ""},
		"a new broker gets its share, and no more": {"1 2 3", "a:1 a:2 a:1 a:2 a:1 a:2", "a0:3 a1:3"},
		"each topic is spread":                     {"1 2", "a:1 a:1 b:2 b:2", "a0:2 b0:1"},
		"single-partition topics are spread":       {"1 2", "a:1 b:1 c:1 d:1", "a0:2 b0:2"},
		"leaders move without data":                {"1 2 3", "a:1,2,3 a:1,2,3 a:1,2,3", "a0:2,1,3 a1:3,2,1"},
		"leadership moves along a chain": {
			"1 2 3", "a:1,2 b:1,2 =c:1,3 d:2,3 =e:3,1 =f:2,3", "a0:2,1 d0:3,2",
		},
		"replicas of a rack are separated":             {"1/x 2/x 3/y", "a:1,2", "a0:3,2"},
		"rack awareness takes precedence over balance": {"1/x 2/x 3/y", "a:1,3 a:2,3 a:3,1 a:3,2", ""},
		"a broker that is down is left alone":          {"1 2 3!", "a:3,1 a:3,2 a:3,1", ""},
		"a fixed partition stays, and counts":          {"1 2", "=a:1 =a:1 a:1 a:1", "a2:2 a3:2"},
		"a draining broker gets no replicas":           {"1 2 -3", "a:1 a:1 a:1 a:2", "a0:2"},
		"nothing is moved where there is one broker":   {"1", "a:1 a:1 b:1", ""},
		"all replicas are on unknown brokers":          {"1 2", "a:8,9", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := describe(Balance(Cluster{brokers(test.brokers), partitions(test.partitions)})); got != test.want {
				t.Errorf("%s, want %s", got, test.want)
			}
		})
	}
}

// For random clusters, Balance must produce an even, valid and rack-aware assignment that a second call does not
// change.
func TestBalanceRandomClusters(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := Cluster{}
		racks := 1 + random.IntN(3)
		// Give all racks the same number of brokers. Otherwise an assignment cannot always be both even and rack-aware.
		size := racks * (1 + random.IntN(3))
		for id := range size {
			c.Brokers = append(c.Brokers, Broker{ID: int32(id), Rack: fmt.Sprint("r", id%racks), Eligible: true})
		}
		for topic := range 1 + random.IntN(5) {
			replicas := 1 + random.IntN(min(3, size))
			for id := range 1 + random.IntN(12) {
				p := Partition{Topic: fmt.Sprint("t", topic), ID: int32(id)}
				for _, broker := range random.Perm(1 + random.IntN(size-replicas+1) + replicas - 1)[:replicas] {
					p.Replicas = append(p.Replicas, int32(broker))
				}
				c.Partitions = append(c.Partitions, p)
			}
		}
		changes := Balance(c)
		after := Cluster{c.Brokers, slices.Clone(c.Partitions)}
		for i, p := range after.Partitions {
			for _, change := range changes {
				if change.Topic == p.Topic && change.ID == p.ID {
					after.Partitions[i].Replicas = change.To
				}
			}
			replicas, inRack := after.Partitions[i].Replicas, map[int32]int{}
			for _, id := range replicas {
				inRack[id%int32(racks)]++
			}
			most := slices.Max(slices.Collect(maps.Values(inRack)))
			fair := (len(replicas) + racks - 1) / racks
			if len(replicas) != len(p.Replicas) || most > fair ||
				len(slices.Compact(slices.Sorted(slices.Values(replicas)))) != len(replicas) {
				t.Fatalf("seed %d: %s-%d has %v, and had %v", seed, p.Topic, p.ID, replicas, p.Replicas)
			}
		}
		if again := Balance(after); len(again) > 0 {
			t.Fatalf("seed %d: a second Balance made changes: %s", seed, describe(again))
		}
		count, leaders := load{}, load{}
		for _, p := range after.Partitions {
			leaders[p.Replicas[0]]++
			for _, id := range p.Replicas {
				count[id]++
			}
		}
		// After balancing, the number of replicas per broker may differ by at most one. The number of leaders per
		// broker may differ by two, because leaders are also balanced within each topic.
		for what, l := range map[string]load{"replicas": count, "leaders": leaders} {
			low, high := l[0], l[0]
			for _, b := range c.Brokers {
				low, high = min(low, l[b.ID]), max(high, l[b.ID])
			}
			if high-low > map[string]int64{"replicas": 1, "leaders": 2}[what] {
				t.Errorf("seed %d: the brokers have %v %s", seed, l, what)
			}
		}
	}
}

func BenchmarkBalance(b *testing.B) {
	c := Cluster{Brokers: brokers("1/a 2/b 3/c 4/a 5/b 6/c")}
	for i := range int32(10_000) { // The cluster starts unbalanced, with all replicas on brokers 1 to 3.
		c.Partitions = append(c.Partitions, Partition{
			Topic:    fmt.Sprint("t", i/10),
			ID:       i % 10,
			Replicas: []int32{1 + i%3, 1 + (i+1)%3, 1 + (i+2)%3},
		})
	}
	for b.Loop() {
		Balance(c)
	}
}
