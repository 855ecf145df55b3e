package doctor_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/doctor"
)

// BenchmarkExamineMillionReplicas measures the checks for 100 brokers and 3,334 topics of 100 partitions.
func BenchmarkExamineMillionReplicas(b *testing.B) {
	const brokers, topics, partitions = 100, 3334, 100
	f := production()
	broker, topic := f.Nodes[0], f.Topics[0]
	f.Nodes, f.Topics = nil, nil
	for id := range int32(brokers) {
		broker.NodeID, broker.Rack = id, new(fmt.Sprint(id%3))
		broker.Dirs = []kadm.DescribedLogDir{{
			Broker: id, Dir: "/data", TotalBytes: 1000 * gib, UsableBytes: 300 * gib,
			Topics: kadm.DescribedLogDirTopics{},
		}}
		f.Nodes = append(f.Nodes, broker)
	}
	for i := range topics {
		t := admin.TopicInventory{Name: fmt.Sprint("t", i), Settings: topic.Settings}
		for id := range int32(partitions) {
			p := topic.Partitions[0]
			p.Replicas = []int32{id % brokers, (id + 1) % brokers, (id + 2) % brokers}
			t.Partitions = append(t.Partitions, p)
			for _, replica := range p.Replicas {
				logs := f.Nodes[replica].Dirs[0].Topics
				if logs[t.Name] == nil {
					logs[t.Name] = map[int32]kadm.DescribedLogDirPartition{}
				}
				logs[t.Name][id] = kadm.DescribedLogDirPartition{Topic: t.Name, Partition: id, Size: 1 << 20}
			}
		}
		f.Topics = append(f.Topics, t)
	}
	for b.Loop() {
		doctor.Examine(f, nil)
	}
}
