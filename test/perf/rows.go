package main

import (
	"slices"
	"strings"
)

// These constants name the benchmark groups that can be selected on the command line.
const (
	groupProduction   = "production"
	groupMaxRate      = "max-rate"
	groupProduce      = "produce"
	groupFetch        = "fetch"
	groupRequests     = "requests"
	groupFlush        = "flush"
	groupTransactions = "transactions"
	groupRegistry     = "registry"
	groupStart        = "start"
	groupIdle         = "idle"
	groupPartitions   = "partitions"
	groupCompaction   = "compaction"
	groupKeys         = "keys"
	groupConsuming    = "consuming"
	groupExpiry       = "share-expiry"
	groupCluster      = "cluster"
	groupFailover     = "failover"
	groupFrozen       = "frozen"
	groupGrowth       = "scale-growth"
	groupClients      = "scale-clients"
	groupTLS          = "tls"
	groupTier         = "tier"
	groupTierCold     = "tier-cold"
	groupTables       = "tables"
	groupConnect      = "connect"
	groupStreams      = "streams"
	groupSQL          = "sql"
	groupNexmark      = "nexmark"
	groupMirror       = "mirror"
	groupDiskless     = "diskless"
	groupDelays       = "delays"
	groupBackground   = "background"
	groupPerfTest     = "perf-test"
)

// row describes one benchmark in a table of results.
type row struct {
	group string
	// metric is the name of the row's measurements in the result files.
	metric string
	title  string
	unit   string
	target target
}

// higherIsBetter reports whether the row measures a benefit, such as throughput, and not a cost.
func (r row) higherIsBetter() bool { return strings.HasSuffix(r.unit, "/s") || r.target.atLeast > 0 }

// rival returns the kind of broker that the row compares Moldau with.
func (r row) rival() string {
	switch r.group {
	case groupBackground:
		return alone
	case groupDiskless:
		return ordinary
	}
	return kafka
}

// target is the performance goal of a row. At most one field is nonzero.
type target struct {
	// speedup is the factor by which Moldau must be better than the rival. Below 1, it may be that much worse.
	speedup float64
	// atMost and atLeast are the largest and the smallest acceptable value.
	atMost, atLeast float64
}

var noTarget target

func speedup(factor float64) target { return target{speedup: factor} }
func atMost(value float64) target   { return target{atMost: value} }
func atLeast(value float64) target  { return target{atLeast: value} }

// summaryRows are the rows of README.md, with the anchor that explains each. Their groups run by default.
var summaryRows = []struct{ metric, title, anchor string }{
	{"production-cpu", "Brokers' CPU time", "production-load"},
	{"production-p99", "p99 latency from producer to consumer", "production-load"},
	{"production-p99.9", "p99.9 latency", "production-load"},
	{"production-exactly-once-cpu", "Brokers' CPU time with transactions and compaction", "production-load"},
	{"production-leader-killed", "Failover after a leader's process is killed", "failover"},
	{"start", "Start until the first acknowledged record", "startup-memory-and-cpu"},
	{"idle-rss", "Memory of an idle node", "startup-memory-and-cpu"},
}

// sections lists the rows of each table of docs/performance.md, by the name of its section.
var sections = []struct {
	name string
	// rival is the heading of the column with the rival's results.
	rival string
	rows  []row
}{
	{"production", "Kafka", []row{
		{groupProduction, "production-cpu", "Brokers' CPU time", "s/GB", speedup(3)},
		{groupProduction, "production-busy", "Use of the machine, with the clients", "%", noTarget},
		{groupProduction, "production-p50", "p50 latency", "ms", noTarget},
		{groupProduction, "production-p99", "p99 latency", "ms", speedup(2)},
		{groupProduction, "production-p99.9", "p99.9 latency", "ms", speedup(2)},
		{groupProduction, "production-stalls", "Stalls", "count", noTarget},
		{groupProduction, "production-own-stalls", "Stalls that the machine did not cause", "count", noTarget},
		{groupProduction, "production-exactly-once-cpu", "Transactions and compaction: CPU time", "s/GB", speedup(3)},
	}},
	{"broker", "Kafka", []row{
		{groupProduce, "produce-none", "Produce without compression", "s/GB", speedup(4)},
		{groupProduce, "produce-lz4", "Produce with lz4", "s/GB", speedup(1 / 0.7)},
		{groupProduce, "produce-snappy", "Produce with snappy", "s/GB", speedup(1 / 0.7)},
		{groupProduce, "produce-gzip", "Produce with gzip", "s/GB", speedup(1 / 0.7)},
		{groupProduce, "produce-zstd", "Produce with zstd", "s/GB", speedup(1 / 0.7)},
		{groupTLS, "tls-produce", "Produce with TLS", "s/GB", speedup(2)},
		{groupFetch, "fetch-8", "Consume", "s/GB", noTarget},
		{groupTLS, "tls-fetch", "Consume with TLS", "s/GB", speedup(1 / 0.6)},
		{groupRequests, "requests-100", "Unbatched records of 100 producers, per CPU-second", "1/s", speedup(3)},
		{groupFlush, "flush", "Unbatched records of 64 producers, with `flush.messages=1`", "1/s", speedup(8)},
		{groupTransactions, "transactions-cpu", "Transactions of one record, per CPU-second", "1/s", speedup(3)},
		{groupTransactions, "exactly-once", "Throughput in transactions of 100 ms, relative to none", "%", atLeast(90)},
		{groupPerfTest, "perf-test-produce", "`kafka-producer-perf-test.sh`", "records/s", noTarget},
		{groupPerfTest, "perf-test-consume", "`kafka-consumer-perf-test.sh`", "records/s", noTarget},
	}},
	{"max-rate", "Kafka", []row{
		{groupMaxRate, "max-rate", "Maximum rate", "MB/s", noTarget},
		{groupMaxRate, "max-rate-70-p99", "p99 latency at 70% of Kafka's maximum rate", "ms", noTarget},
		{groupMaxRate, "max-rate-equal-p99", "p99 latency at Kafka's maximum rate", "ms", speedup(1)},
		{groupMaxRate, "max-rate-p99", "p99 latency, each at its own maximum rate", "ms", speedup(1)},
	}},
	{"failover", "Kafka", []row{
		{groupCluster, "cluster-stop-gap", "The leader shuts down cleanly", "ms", atMost(50)},
		{groupProduction, "production-leader-killed", "The leader's process is killed", "ms", atMost(500)},
		{groupCluster, "cluster-controller-killed", "The killed leader is also the controller", "ms", atMost(1000)},
		{groupFailover, "failover-led", "A node with 10,000 replicas is killed", "s", atMost(2)},
		{groupFrozen, "frozen-franz-go-producer", "The leader hangs: franz-go producer", "ms", atMost(5000)},
		{groupFrozen, "frozen-franz-go-consumer", "The leader hangs: franz-go consumer", "ms", atMost(5000)},
		{groupFrozen, "frozen-java-producer", "The leader hangs: Java producer", "ms", atMost(31_000)},
		{groupFrozen, "frozen-java-consumer", "The leader hangs: Java consumer", "ms", atMost(5000)},
		{groupFrozen, "frozen-librdkafka-producer", "The leader hangs: librdkafka producer", "ms", atMost(5000)},
		{groupFrozen, "frozen-librdkafka-consumer", "The leader hangs: librdkafka consumer", "ms", atMost(5000)},
	}},
	{"resources", "Kafka", []row{
		{groupStart, "start", "Start until the first acknowledged record", "ms", atMost(100)},
		{groupIdle, "idle-rss", "Memory of an idle node", "MiB", atMost(48)},
		{groupIdle, "idle-cpu", "CPU of an idle node", "%", atMost(0.3)},
		{groupCluster, "cluster-idle-cpu", "CPU of an idle node in a cluster of three", "%", atMost(0.5)},
		{groupPartitions, "partitions-create", "10,000 partitions: create and write to each", "s", atMost(5)},
		{groupPartitions, "partitions-rss", "10,000 partitions: memory", "MiB", atMost(150)},
		{groupPartitions, "partitions-stop", "10,000 partitions: clean shutdown", "s", atMost(2)},
		{groupPartitions, "partitions-restart", "10,000 partitions: start after a clean shutdown", "s", atMost(2)},
		{groupPartitions, "partitions-killed", "10,000 partitions: start after kill -9", "s", atMost(4)},
	}},
	{"clients", "Kafka", []row{
		{groupConsuming, "join-classic-brisk", "500 members join a classic group", "s", speedup(2)},
		{groupConsuming, "join-consumer-brisk", "500 members join a KIP-848 group", "s", speedup(2)},
		{groupConsuming, "groups-idle", "CPU for 1,000 idle groups of 5 members", "%", speedup(3)},
		{groupConsuming, "share-1024", "Share group of 8 consumers: records of 1 KiB accepted", "1/s", speedup(2)},
		{groupExpiry, "share-expiry-1024", "The same with back-off and expiry", "times", atLeast(0.9)},
		{groupDelays, "delays-lateness", "Delayed records: p99 lateness at 1,000 per second", "ms", atMost(200)},
		{groupDelays, "delays-memory", "Ten million waiting records: additional memory", "MiB", atMost(200)},
	}},
	{"storage", "Kafka", []row{
		{groupKeys, "keys-first", "Key search over HTTP in 10 million records (1 GiB)", "s", atMost(3)},
		{groupCompaction, "compaction-cpu", "Compaction of 10 million keys, each written twice", "s/GB", speedup(1.5)},
		{groupTier, "tier-1", "Fetch remote records from a warm cache", "s/GB", speedup(4)},
		{groupTierCold, "tier-cold", "One partition from S3 (50 ms and 50 MB/s per request)", "MB/s", atLeast(200)},
		{groupTables, "tables-convert", "Iceberg: Avro converted to Parquet, per CPU-second", "MB/s", atLeast(40)},
		{groupTables, "tables-visible-max", "100 active tables: longest time until visible", "s", atMost(60)},
		{groupTables, "tables-rss-peak", "100 active tables: additional peak memory", "MiB", atMost(256)},
	}},
	{"diskless", "Ordinary topic", []row{
		{groupDiskless, "diskless-p50", "p50 produce latency at 20 MB/s", "ms", atMost(150)},
		{groupDiskless, "diskless-p99", "p99 produce latency", "ms", atMost(350)},
		{groupDiskless, "diskless-traffic", "Traffic between racks per byte produced", "bytes", atMost(0.02)},
		{groupDiskless, "diskless-cost", "Cost of requests and traffic", "$/TB", speedup(10)},
		{groupDiskless, "diskless-low-cost-cost", "Cost with an upload interval of 400 ms", "$/TB", speedup(10)},
		{groupDiskless, "diskless-low-cost-p50", "p50 produce latency with that interval", "ms", atMost(150)},
	}},
	{"mirror", "MirrorMaker", []row{
		{groupMirror, "mirror-cpu", "CPU time of the standby", "s/GB", speedup(5)},
		{groupMirror, "mirror-lag-p99", "50 ms round trip: p99 lag at 10,000 records/s", "ms", atMost(200)},
		{groupMirror, "mirror-catch-up", "50 ms round trip: catching up", "MB/s", atLeast(60)},
		{groupMirror, "mirror-failover", "Failover of 1,000 partitions and 100 groups", "s", atMost(3)},
	}},
	{"services", "Debezium", []row{
		{groupConnect, "connect-capture-cpu", "PostgreSQL change capture: worker CPU per event", "µs", speedup(4)},
		{groupConnect, "connect-capture-memory", "PostgreSQL change capture: peak memory", "MiB", speedup(8)},
		{groupConnect, "connect-latency-p99", "p99 from commit to consumer at 1,000 changes/s", "ms", atMost(20)},
		{groupConnect, "connect-failover-source", "Outage of a source after kill -9 of its worker", "s", atMost(10)},
		{groupConnect, "connect-mqtt-memory", "10,000 MQTT devices that publish every second", "MiB", atMost(400)},
		{groupConnect, "connect-parquet", "S3 sink: Avro written as Parquet, per CPU-second", "MB/s", atLeast(40)},
		{groupRegistry, "registry-ready", "Registry with 10,000 schemas: startup", "ms", atMost(300)},
		{groupRegistry, "registry-reads", "Registry: reads by ID per CPU-second", "1/s", atLeast(20_000)},
		{groupRegistry, "registry-produce", "Broker CPU with schema ID validation", "times", atMost(1.2)},
		{groupRegistry, "registry-produce-lz4", "The same with lz4", "times", atMost(1.6)},
	}},
	{"streams", "Kafka Streams", []row{
		{groupStreams, "streams-filter", "Filter and map, per CPU-second", "records/s", speedup(3)},
		{groupStreams, "streams-count", "Count over a million keys, per CPU-second", "records/s", speedup(2)},
		{groupStreams, "streams-join", "Join with a million rows, per CPU-second", "records/s", speedup(2)},
		{groupStreams, "streams-memory", "200 stateful tasks: peak memory", "MiB", speedup(5)},
		{groupStreams, "streams-restart", "10 million keys: first result after kill -9", "s", atMost(2)},
	}},
	{"sql", "Flink", []row{
		{groupSQL, "sql-memory", "200 idle queries: memory of the SQL process", "MiB", atMost(100)},
		{groupSQL, "sql-pull-p99", "1,000 pull queries by key per second: p99 latency", "ms", atMost(5)},
		{groupSQL, "sql-distinct", "`COUNT(DISTINCT)` of a million values: CPU relative to 1,000", "times", atMost(5)},
		{groupSQL, "sql-distinct-memory", "A million distinct values: peak memory", "MiB", atMost(512)},
		{groupNexmark, "nexmark-mean", "Nexmark beside Flink: events per CPU-second", "1/s", speedup(1)},
	}},
	{"background", "Without the work", slices.Concat(
		backgroundRows("sql", "50 busy SQL queries"), backgroundRows("iceberg", "An Iceberg backlog"),
		backgroundRows("tier", "A consumer on S3"), backgroundRows("drain", "A drain"),
	)},
	{"scale", "Kafka", []row{
		{groupGrowth, "growth-100-rack-write", "100 brokers: writable after the loss of a rack", "s", atMost(104)},
		{groupClients, "clients-join", "10,000 groups with 50,000 connections become stable", "s", atMost(60)},
	}},
}

func backgroundRows(name, title string) []row {
	return []row{
		{groupBackground, "background-" + name + "-p99", title + ": produce p99", "ms", speedup(0.5)},
		{groupBackground, "background-" + name + "-rate", title + ": share of full speed", "times", atLeast(0.1)},
	}
}

// allRows returns the rows of all sections.
func allRows() (rows []row) {
	for _, section := range sections {
		rows = append(rows, section.rows...)
	}
	return rows
}

// rowOf returns the row of a metric, which must exist.
func rowOf(metric string) row {
	rows := allRows()
	return rows[slices.IndexFunc(rows, func(r row) bool { return r.metric == metric })]
}

// groupsOf returns the names of the benchmark groups that measure the rows.
func groupsOf(rows []row) []string {
	var names []string
	for _, r := range rows {
		if !slices.Contains(names, r.group) {
			names = append(names, r.group)
		}
	}
	return names
}

// defaultGroups returns the groups that measure the table of README.md.
func defaultGroups() []string {
	var rows []row
	for _, r := range summaryRows {
		rows = append(rows, rowOf(r.metric))
	}
	return groupsOf(rows)
}
