package main

import (
	"flag"
	"slices"
	"time"

	"moldau.dev/moldau/internal/client/loadgen"
)

// workload is a benchmark of the group realistic or openmessaging. Its producers write to one topic while consumers
// read the new records.
type workload struct {
	name, title string
	// load describes the producers and the consumers of the new records.
	load loadgen.EndToEndOptions
	// backlogRate, if not zero, adds a consumer that reads this many bytes per second of the topic's old records.
	backlogRate float64
	// isCold limits each broker's page cache to a fraction of the backlog.
	isCold bool
	// hasRetention makes the brokers delete old segments as fast as the producers fill new ones.
	hasRetention bool
}

// These sizes are in bytes. The flag -shrink divides them.
const (
	backlogSize   = 1 << 30
	coldCacheSize = 256 << 20
)

// A workload with retention keeps two segments of this size in each partition.
const retentionSegmentSize = 8 << 20

// realisticWorkloads lists the benchmarks of the group realistic.
var realisticWorkloads = []workload{
	{
		name: "keyed", title: "50 producers, keyed records in small batches",
		load: loadgen.EndToEndOptions{
			Topic: loadgen.Topic{Partitions: 12}, Producers: 50, Consumers: 3, Rate: 5000, RecordSize: 512,
			Keys: 100_000, Linger: 100 * time.Millisecond, BatchSize: 16 << 10,
		},
	},
	{name: "backlog", title: "A consumer drains a cached backlog", load: steadyTraffic, backlogRate: 100e6},
	{name: "cold", title: "Data four times the page cache", load: steadyTraffic, backlogRate: 50e6, isCold: true},
	{name: "retention", title: "Retention deletes segments", load: steadyTraffic, hasRetention: true},
}

// steadyTraffic is the traffic that a backlog or retention may disturb.
var steadyTraffic = loadgen.EndToEndOptions{
	Topic: loadgen.Topic{Partitions: 2}, Producers: 4, Consumers: 1, Rate: 10_000, RecordSize: 1 << 10,
	Linger: 5 * time.Millisecond, BatchSize: 64 << 10,
}

// openMessagingRate is the rate of the OpenMessaging workloads in records per second. Their own rates are 50,000 to
// 200,000, for brokers with many cores. A broker has one core here.
const openMessagingRate = 10_000

// openMessagingWorkloads lists the benchmarks of the group openmessaging. They have the names of the files in the
// directory workloads of github.com/openmessaging/benchmark.
var openMessagingWorkloads = []workload{
	openMessaging("1-topic-1-partition-100b", 1, 100, 1, openMessagingRate),
	openMessaging("1-topic-1-partition-1kb", 1, 1<<10, 1, openMessagingRate),
	openMessaging("1-topic-16-partitions-1kb", 16, 1<<10, 1, openMessagingRate),
	openMessaging("1-topic-100-partitions-1kb-4p-4c-200k", 100, 1<<10, 4, openMessagingRate),
	openMessaging("backlog-1-topic-16-partitions-1kb", 16, 1<<10, 1, openMessagingRate).withColdBacklog(),
	openMessaging("max-rate-1-topic-16-partitions-1kb", 16, 1<<10, 1, 0),
	openMessaging("max-rate-1-topic-100-partitions-1kb", 100, 1<<10, 1, 0),
}

// openMessaging returns a workload with as many producers as consumers. The client settings are those of the
// benchmark's file driver-kafka/kafka-latency.yaml.
func openMessaging(name string, partitions, recordSize, clients int, rate float64) workload {
	return workload{name: name, title: name, load: loadgen.EndToEndOptions{
		Topic: loadgen.Topic{Partitions: partitions}, Producers: clients, Consumers: clients, Rate: rate,
		RecordSize: recordSize, Linger: time.Millisecond, BatchSize: 128 << 10, FetchBytes: 10 << 20,
	}}
}

func (w workload) withColdBacklog() workload {
	w.backlogRate, w.isCold = 50e6, true
	return w
}

// workloadGroups lists the groups that consist of workloads.
var workloadGroups = []struct {
	name      string
	workloads []workload
}{{groupRealistic, realisticWorkloads}, {groupOpenMessaging, openMessagingWorkloads}}

// workloadRows returns the rows of all workloads. The target of each row is to be better than Apache Kafka.
func workloadRows() []row {
	var rows []row
	for _, g := range workloadGroups {
		for _, w := range g.workloads {
			add := func(suffix, title, unit string) {
				metric := g.name + "-" + w.name + suffix
				rows = append(rows, row{g.name, metric, w.title + title, unit, target{speedup: 1}})
			}
			add("", ": throughput per core", "MB/s")
			add("-p99", ": p99 latency", "ms")
			if w.load.Rate == 0 {
				add("-rate", ": throughput", "MB/s")
			}
		}
	}
	return rows
}

// workloadOptions holds the names of the selected workloads of each element of workloadGroups.
type workloadOptions [2][]string

func (o *workloadOptions) addFlags(flags *flag.FlagSet) {
	for i, g := range workloadGroups {
		var names []string
		for _, w := range g.workloads {
			names = append(names, w.name)
		}
		addSelectionFlag(flags, g.name, &o[i], names)
	}
}

// includes reports whether a workload is selected.
func (o *workloadOptions) includes(w workload) bool {
	return slices.Contains(slices.Concat(o[:]...), w.name)
}
