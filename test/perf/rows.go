package main

import "slices"

// groups of rows, in the order in which they run.
const (
	groupProduce      = "produce"
	groupFetch        = "fetch"
	groupRequests     = "requests"
	groupFlush        = "flush"
	groupEndToEnd     = "e2e"
	groupTransactions = "transactions"
	groupRegistry     = "registry"
	groupStart        = "start"
	groupIdle         = "idle"
	groupPartitions   = "partitions"
	groupCompaction   = "compaction"
	groupUnused       = "unused"
	groupKeys         = "keys"
	groupMembers      = "groups"
	groupConsuming    = "consuming"
	groupCluster      = "cluster"
	groupReplicated   = "replicated"
	groupFailover     = "failover"
	groupTLS          = "tls"
)

// row is one line of the table.
type row struct {
	group string
	// metric is its name in the raw data.
	metric string
	title  string
	unit   string
	target target
}

// target is what Moldau has to reach.
type target struct {
	// times is how many times better than Apache Kafka; 0 is no such target.
	times float64
	// most is the largest value allowed; 0 is no such target.
	most float64
	// least is the smallest value allowed; 0 is no such target.
	least float64
	// higher says that more is better.
	higher bool
}

// rows is the table.
var rows = []row{
	{groupProduce, "produce-8", "broker CPU per GB produced: 1 KiB records, 64 KiB batches, acks=all, 8 partitions", "s/GB", target{times: 4}},
	{groupProduce, "produce-64", "the same, 64 partitions", "s/GB", target{times: 4}},
	{groupFetch, "fetch-1", "broker CPU per GB fetched, hot: 1 consumer", "s/GB", target{times: 1.5}},
	{groupFetch, "fetch-8", "the same, 8 consumers", "s/GB", target{times: 1.5}},
	{groupFetch, "fetch-100", "the same, 100 consumers", "s/GB", target{times: 1.5}},
	{groupRequests, "requests-1", "one-record produce requests (100 B, acks=all) per CPU-second: 1 connection", "1/s", target{times: 3, higher: true}},
	{groupRequests, "requests-100", "the same, 100 connections", "1/s", target{times: 3, higher: true}},
	{groupRequests, "requests-1000", "the same, 1,000 connections", "1/s", target{times: 3, higher: true}},
	{groupRequests, "requests-1-p50", "their p50 at 1 connection", "µs", target{times: 2}},
	{groupFlush, "flush", "flush.messages=1, 64 connections on 8 partitions, 100 B: requests per second", "1/s", target{times: 8, higher: true}},
	{groupEndToEnd, "e2e-10000-p99", "end to end at 10,000 records/s of 1 KiB: p99", "ms", target{times: 5}},
	{groupEndToEnd, "e2e-10000-p99.9", "the same: p99.9", "ms", target{times: 10}},
	{groupEndToEnd, "e2e-30000-p99", "end to end at 30,000 records/s: p99", "ms", target{times: 5}},
	{groupEndToEnd, "e2e-30000-p99.9", "the same: p99.9", "ms", target{times: 10}},
	{groupTransactions, "exactly-once", "throughput in transactions of 100 ms, of that without: 1 KiB records, 64 KiB batches, 8 partitions", "%", target{least: 90, higher: true}},
	{groupTransactions, "transactions", "transactions of one record (100 B) per second, 64 producers", "1/s", target{times: 3, higher: true}},
	{groupTransactions, "transactions-cpu", "the same per CPU-second", "1/s", target{times: 3, higher: true}},
	{groupTLS, "tls-produce", "TLS 1.3 with AES-256-GCM: broker CPU per GB produced, 8 partitions", "s/GB", target{times: 2}},
	{groupTLS, "tls-fetch", "the same per GB fetched, hot, 8 consumers", "s/GB", target{times: 2}},
	{groupStart, "start", "exec to the first acknowledged produce", "ms", target{most: 100}},
	{groupIdle, "idle-rss", "idle: resident memory", "MiB", target{most: 32}},
	{groupIdle, "idle-cpu", "idle: CPU", "% of a core", target{most: 0.3}},
	{groupUnused, "unused-rss", "registry, REST proxy and console, unused, beside a binary without them: more resident memory", "MiB", target{most: 2}},
	{groupUnused, "unused-start", "the same: later first acknowledged produce", "ms", target{most: 5}},
	{groupUnused, "unused-binary", "the same: larger binary", "MB", target{most: 12}},
	{groupKeys, "keys-first", "a key among 10 million records (1 GiB, 8 partitions), by HTTP: first search", "s", target{most: 3}},
	{groupKeys, "keys-again", "the same: searches for other keys after it", "ms", target{most: 50}},
	{groupPartitions, "partitions-create", "1,000 topics of 10 partitions created, and one record in each", "s", target{most: 5}},
	{groupPartitions, "partitions-rss", "with them: resident memory", "MiB", target{most: 150}},
	{groupPartitions, "partitions-stop", "with them: clean stop", "s", target{most: 2}},
	{groupPartitions, "partitions-restart", "with them: restart after a clean stop until all answer", "s", target{most: 2}},
	{groupPartitions, "partitions-killed", "with them: restart after kill -9 until all answer", "s", target{most: 4}},
	{groupCompaction, "compaction-cpu", "compaction of 10 million keys, each twice with 100 B: broker CPU per GB", "s/GB", target{times: 1.5}},
	{groupCompaction, "compaction-rss", "meanwhile, with log.cleaner.dedupe.buffer.size of 128 MiB: the most resident memory", "MiB", target{most: 192}},
	{groupMembers, "groups-restart", "100 classic groups of 5 members: all stable after a restart of the broker", "s", target{times: 2}},
	{groupConsuming, "join-classic", "500 members join a classic group, default timers: until each has its partition", "s", target{times: 2}},
	{groupConsuming, "join-consumer", "the same, KIP-848", "s", target{times: 2}},
	{groupConsuming, "join-classic-brisk", "the same, classic, with heartbeats every 100 ms and no initial delay", "s", target{times: 2}},
	{groupConsuming, "join-consumer-brisk", "the same, KIP-848, with heartbeats and assignments every 100 ms", "s", target{times: 2}},
	{groupConsuming, "share-1024", "share group, 8 consumers on 8 partitions, 500 records a fetch: records of 1 KiB accepted", "1/s", target{times: 2, higher: true}},
	{groupConsuming, "share-100", "the same, 100 B", "1/s", target{times: 2, higher: true}},
	{groupConsuming, "groups-idle", "1,000 idle groups of 5 members, half classic and half KIP-848: broker CPU", "% of a core", target{times: 3}},
	{groupRegistry, "registry-ready", "10,000 schemas, one processor: exec until the last one is served", "ms", target{most: 300}},
	{groupRegistry, "registry-reads", "with them: reads by id per CPU-second", "1/s", target{least: 20_000, higher: true}},
	{groupRegistry, "registry-produce", "broker CPU to produce with schema ids checked, of that without: 1 KiB records, 64 KiB batches", "times", target{most: 1.2}},
	{groupRegistry, "registry-produce-lz4", "the same, lz4", "times", target{most: 1.6}},
	{groupCluster, "cluster-leader-killed", "three nodes, a leader killed with kill -9: until the next record is acknowledged", "ms", target{most: 500}},
	{groupCluster, "cluster-controller-killed", "the same, and it was the active controller", "ms", target{most: 1000}},
	{groupCluster, "cluster-leader-paused", "a leader paused with SIGSTOP: until the next record is acknowledged", "ms", target{times: 1}},
	{groupCluster, "cluster-metadata", "active controller killed: until a topic is created", "ms", target{most: 1000}},
	{groupCluster, "cluster-stop-gap", "a leader stopped in order: the longest that a record waits for its acknowledgement", "ms", target{most: 50}},
	{groupCluster, "cluster-idle-rss", "idle: resident memory of a node", "MiB", target{most: 40}},
	{groupCluster, "cluster-idle-cpu", "idle: CPU of a node", "% of a core", target{most: 0.5}},
	{groupReplicated, "replicated-produce", "three replicas, acks=all: CPU of all brokers per GB produced", "s/GB", target{times: 2.5}},
	{groupReplicated, "replicated-e2e-p99", "three replicas, acks=all, end to end at 5,000 records/s of 1 KiB: p99", "ms", target{times: 4}},
	{groupFailover, "failover-led", "10,000 partitions with three replicas, a node killed: until all answer again", "s", target{most: 2}},
	{groupFailover, "failover-in-sync", "it starts again: until all replicas are in sync", "s", target{times: 10}},
}

// groupNames are the names of all groups.
func groupNames() []string {
	var names []string
	for _, r := range rows {
		if !slices.Contains(names, r.group) {
			names = append(names, r.group)
		}
	}
	return names
}
