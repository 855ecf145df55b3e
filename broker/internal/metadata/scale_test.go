package metadata

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	scaleBrokers         = 100
	scaleTopicPartitions = 100
)

func scaleTopicID(n int) kafka.UUID { return kafka.UUID{byte(n * 131), byte(n >> 8), byte(n), 15: 1} }

func scaleReplicas(topic int, partition int32) (replicas []kafka.NodeID) {
	for i := range 3 {
		replicas = append(replicas, kafka.NodeID((topic+int(partition)+i)%scaleBrokers))
	}
	return replicas
}

// largeImage returns an Image with topics of 100 partitions that have three replicas.
func largeImage(t testing.TB, topics int) *Image {
	d := NewDelta(EmptyImage())
	for n := range topics {
		records := []Record{&TopicRecord{Name: fmt.Sprint("topic-", n), TopicID: scaleTopicID(n)}}
		for id := range int32(scaleTopicPartitions) {
			replicas := scaleReplicas(n, id)
			records = append(records, &PartitionRecord{
				TopicID: scaleTopicID(n), PartitionID: id, Replicas: replicas, ISR: replicas, Leader: replicas[0],
				Directories: []kafka.UUID{{1}, {2}, {3}},
			})
		}
		for _, r := range records {
			if err := d.Replay(r); err != nil {
				t.Fatal(err)
			}
		}
	}
	return d.Apply(0, 0)
}

func TestPartitionsTakeLittleMemory(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	image := largeImage(t, 200)
	if each := (heap() - before) / int64(image.NumPartitions()); each > 150 {
		t.Errorf("a partition takes %d bytes, want at most 150", each)
	}
}

func TestReadingPartitionsDoesNotAllocate(t *testing.T) {
	image, leaders := largeImage(t, 1), kafka.NodeID(0)
	allocations := testing.AllocsPerRun(10, func() {
		for id, p := range image.Topic("topic-0").Partitions() {
			leaders += p.Leader + image.Partition(kafka.TopicPartition{Topic: "topic-0", Partition: id}).Leader
		}
	})
	if allocations > 0 {
		t.Errorf("reading %d partitions allocates %v times", image.NumPartitions(), allocations)
	}
}

// TestBlocksMatchSeparatePartitions replays random records for partitions with sparse IDs, and compares every Image
// with a map of separate Partition values. It does so at the end, to detect a change of an Image that was published.
func TestBlocksMatchSeparatePartitions(t *testing.T) {
	type model map[int32]*Partition
	random := rand.New(rand.NewPCG(1, 2))
	nodes := func() []kafka.NodeID {
		list := make([]kafka.NodeID, random.IntN(5))
		for i := range list {
			list[i] = kafka.NodeID(random.IntN(100))
		}
		return list
	}
	directories := func(replicas []kafka.NodeID) []kafka.UUID {
		list := make([]kafka.UUID, len(replicas))
		for i := range list {
			list[i] = kafka.UUID{1, byte(random.IntN(3))}
		}
		return list
	}
	topicID, d, want := scaleTopicID(0), NewDelta(EmptyImage()), model{}
	replay := func(r Record) {
		if err := d.Replay(r); err != nil {
			t.Fatal(err)
		}
	}
	replay(&TopicRecord{Name: "t", TopicID: topicID})
	published := map[*Topic]model{}
	var beforeTransaction model
	for range 5000 {
		id := int32(random.IntN(40)) + []int32{0, 0, -20, 1 << 30}[random.IntN(4)]
		change := NewPartitionChange(2, id, topicID)
		for _, list := range []*[]kafka.NodeID{
			&change.ISR, &change.RemovingReplicas, &change.AddingReplicas, &change.LastKnownELR, &change.FormerISR,
		} {
			*list = nodes()
		}
		switch choice := random.IntN(20); {
		case choice == 0 && !d.InTransaction():
			published[d.Apply(0, 0).Topic("t")] = maps.Clone(want)
		case choice == 1 && d.InTransaction():
			replay(&AbortTransactionRecord{})
			want = beforeTransaction
		case choice == 2 && !d.InTransaction():
			replay(&BeginTransactionRecord{})
			beforeTransaction = maps.Clone(want)
		case choice < 5 && d.InTransaction():
			replay(&EndTransactionRecord{})
		case want[id] == nil:
			r := &PartitionRecord{TopicID: topicID, PartitionID: id, Replicas: nodes(), ISR: nodes(), ELR: nodes()}
			r.Directories = directories(r.Replicas)
			replay(r)
			want[id] = new(Partition)
			_ = want[id].set(r)
		case choice < 10:
			change.Replicas, change.Leader = nodes(), kafka.NodeID(choice)
			change.Directories = directories(change.Replicas)
			fallthrough
		default:
			replay(change)
			want[id], _ = want[id].Merge(change)
		}
	}
	for topic, want := range published {
		var ids []int32
		for id, p := range topic.Partitions() {
			ids = append(ids, id)
			if !p.Equal(want[id]) || !topic.Partition(id).Equal(p) {
				t.Fatalf("partition %d is %+v, want %+v", id, p, want[id])
			}
		}
		if !slices.Equal(ids, slices.Sorted(maps.Keys(want))) || topic.NumPartitions() != len(want) {
			t.Fatalf("the topic has %d partitions with the IDs %v, want %d", topic.NumPartitions(), ids, len(want))
		}
	}
}

func batchOf(values ...[]byte) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	for _, value := range values {
		b.Append(1, nil, value)
	}
	return b.Build()
}

// ReplayBatch reuses one PartitionChangeRecord, whose fields must not carry over to the next record.
func TestReplayBatchMatchesReplay(t *testing.T) {
	image := largeImage(t, 1)
	first, second := NewPartitionChange(2, 0, scaleTopicID(0)), NewPartitionChange(2, 1, scaleTopicID(0))
	first.Leader, first.ISR, first.Directories = 1, []kafka.NodeID{1}, []kafka.UUID{{4}, {5}, {6}}
	second.ELR = []kafka.NodeID{2}
	got, want := NewDelta(image), NewDelta(image)
	err := errors.Join(got.ReplayBatch(batchOf(Encode(first), Encode(second))), want.Replay(first), want.Replay(second))
	if err != nil || !got.Apply(1, 0).Equal(want.Apply(1, 0)) {
		t.Errorf("the images differ, error: %v", err)
	}
}

// BenchmarkReplayRackFailure decodes and replays the records that remove a third of the brokers from all ISRs.
func BenchmarkReplayRackFailure(b *testing.B) {
	const topics = 1000
	image := largeImage(b, topics)
	var records [][]byte
	for broker := kafka.NodeID(0); broker < scaleBrokers; broker += 3 {
		for topic := range image.Topics() {
			for id, p := range topic.Partitions() {
				if p.HasReplica(broker) {
					change := NewPartitionChange(2, id, topic.ID)
					change.ISR, change.FormerISR = p.Replicas[1:], p.Replicas[:1]
					records = append(records, Encode(change))
				}
			}
		}
	}
	var batches []record.Batch
	for values := range slices.Chunk(records, 10_000) {
		batches = append(batches, batchOf(values...))
	}
	b.ReportAllocs()
	for b.Loop() {
		next := image
		for _, batch := range batches {
			d := NewDelta(next)
			if err := d.ReplayBatch(batch); err != nil {
				b.Fatal(err)
			}
			next = d.Apply(0, 0)
			d.Topics()
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(records)), "ns/record")
}

func BenchmarkScanPartitions(b *testing.B) {
	image, led := largeImage(b, 1000), 0
	for b.Loop() {
		for topic := range image.Topics() {
			for _, p := range topic.Partitions() {
				if p.HasPreferredLeader() {
					led++
				}
			}
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(led), "ns/partition")
}
