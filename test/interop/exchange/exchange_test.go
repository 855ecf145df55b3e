//go:build e2e

package exchange

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/offline"
	mkafka "moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// multiSegmentBytes is an amount of data that fills several segments of a topic with the smallSegments configuration.
const multiSegmentBytes = 2_300_000

// chain passes one data directory back and forth between Apache Kafka and Moldau.
type chain struct {
	t *testing.T
	scenario
	root string
	dirs []string // dirs holds the log directories, which are all inside root.
	node *apachekafka.Node

	// last is the state that clients saw just before the previous broker stopped. It is nil before the first broker has
	// run.
	last *brokerState
	// producerIDs holds all producer IDs that Apache Kafka and Moldau have allocated so far.
	producerIDs map[int64]bool
	pinned      pinnedProducer
	round       int
}

func TestDataDirectorySurvivesBrokerSwitch(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	for _, c := range []scenario{
		{name: "standalone quorum stopped", snapshots: true, release: "4.0"},
		{name: "static quorum killed", static: true, kill: true},
		{name: "Moldau's standalone quorum killed", byMoldau: true, kill: true, snapshots: true},
		{name: "Moldau's static quorum stopped", byMoldau: true, static: true, dirs: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			ch := newChain(t, c)
			if c.byMoldau {
				ch.runBroker("moldau", func(ctx context.Context, w *writer) {
					ch.writeInitialData(ctx, w)
					ch.recreateTopic(ctx, w)
				})
			} else {
				ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
				defer cancel()
				id := mkafka.NewUUID().String()
				check(t, ch.node.Format(ctx, id, c.release), "format")
				ch.runBroker("kafka", func(ctx context.Context, w *writer) {
					ch.writeInitialData(ctx, w)
					ch.writeKafkaOnlyData(ctx, w)
				})
				ch.runBroker("moldau", func(ctx context.Context, w *writer) {
					ch.writeMore(ctx, w)
					ch.recreateTopic(ctx, w)
					if ch.kill {
						// Joining with the classic protocol converts the KIP-848 consumer group to a classic group. The
						// group is converted back the next time that Apache Kafka runs on this data directory.
						w.consume(ctx, consumerGroup, "codec-zstd")
					} else {
						w.consume(ctx, consumerGroup, "codec-zstd", kgo.ServerSideBalancer(),
							kgo.Balancers(kgo.RangeBalancer()))
					}
				})
				if ch.last.ClusterID != id {
					t.Errorf("got cluster ID %s, want %s", ch.last.ClusterID, id)
				}
			}
			ch.dump()
			ch.runBroker("kafka", func(ctx context.Context, w *writer) {
				ch.writeMore(ctx, w)
				ch.writeKafkaOnlyData(ctx, w)
			})
			ch.runBroker("moldau", ch.writeMore)
			ch.dump()
		})
	}
}

// scenario configures one test in which Apache Kafka and Moldau take turns running on the same data directory.
type scenario struct {
	name string
	// byMoldau makes Moldau, rather than Apache Kafka, format the data directory and run on it first.
	byMoldau bool
	// static selects a static quorum (controller.quorum.voters).
	static bool
	// kill, if true, stops Apache Kafka and Moldau with SIGKILL instead of a clean shutdown.
	kill bool
	// snapshots, if true, makes Apache Kafka and Moldau write metadata snapshots frequently.
	snapshots bool
	// dirs is the number of log directories. The zero value means 1.
	dirs int
	// release is the Apache Kafka release whose feature levels the directory is formatted with.
	release string
	// properties holds additional settings for both Apache Kafka and Moldau.
	properties map[string]string
	// afterStart, if not nil, runs before the state of a broker is compared with that of the previous one.
	afterStart func(ctx context.Context, w *writer)
}

func newChain(t *testing.T, c scenario) *chain {
	t.Helper()
	ch := &chain{t: t, root: t.TempDir(), scenario: c, producerIDs: map[int64]bool{}}
	for i := range max(c.dirs, 1) {
		dir := filepath.Join(ch.root, fmt.Sprintf("data%d", i))
		check(t, os.Mkdir(dir, 0o755), "make the data directory")
		ch.dirs = append(ch.dirs, dir)
	}
	properties := map[string]string{
		"log.cleaner.backoff.ms": "200", "log.initial.task.delay.ms": "200",
		// Apache Kafka only lets a killed broker register again after its session has expired, so keep the session
		// short.
		"broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "3000",
	}
	maps.Copy(properties, c.properties)
	if c.snapshots {
		properties["metadata.log.max.record.bytes.between.snapshots"] = "3000"
	}
	var err error
	ch.node, err = kafka.NewNode(apachekafka.Options{
		LogDirs:      ch.dirs,
		WorkDir:      t.TempDir(),
		StaticVoters: c.static,
		Properties:   properties,
	})
	check(t, err, "settings")
	return ch
}

// runBroker starts Apache Kafka or Moldau on the shared data directory. It checks that the broker serves the same state
// as the previous broker did. It then calls work and stops the broker.
func (ch *chain) runBroker(kind string, work func(ctx context.Context, w *writer)) {
	ch.t.Helper()
	began := time.Now()
	ch.round++
	b := ch.start(kind)
	defer func() { _ = b.Kill() }() // Kill the broker if the test fails before the regular stop.
	defer func() {
		if ch.t.Failed() {
			ch.t.Logf("%s logged:\n%s", kind, excerpt(b.Output()))
		}
	}()
	ctx, cancel := context.WithTimeout(ch.t.Context(), 120*time.Second)
	defer cancel()
	w := newWriter(ch.t, ch.node.Addr(), fmt.Sprintf("%d-%s", ch.round, kind))
	if ch.afterStart != nil {
		ch.afterStart(ctx, w)
	}
	if ch.last != nil {
		now := capture(ctx, ch.t, ch.node.Addr())
		ch.compareWithLast(now)
	}
	started := time.Since(began)
	work(ctx, w)
	ch.last = capture(ctx, ch.t, ch.node.Addr())
	w.cl.Close()
	ch.stopBroker(b)
	ch.checkLog(kind, b.Output())
	ch.t.Logf("round %s: %.1f s for startup and comparison, %.1f s in total",
		w.round, started.Seconds(), time.Since(began).Seconds())
	if ch.t.Failed() {
		// Stop the test, because every later broker on this data directory would report the same failure.
		ch.t.FailNow()
	}
}

func (ch *chain) start(kind string) broker {
	ch.t.Helper()
	ctx, cancel := context.WithTimeout(ch.t.Context(), startTimeout)
	defer cancel()
	var b broker
	var err error
	if kind == "kafka" {
		b, err = ch.node.Start(ctx)
	} else {
		b, err = startMoldau(ctx, ch.node.PropertiesFile())
	}
	check(ch.t, err, "start "+kind)
	return b
}

func (ch *chain) stopBroker(b broker) {
	ch.t.Helper()
	if ch.kill {
		check(ch.t, b.Kill(), "kill")
		return
	}
	ctx, cancel := context.WithTimeout(ch.t.Context(), stopTimeout)
	defer cancel()
	check(ch.t, b.Stop(ctx), "stop")
	for _, dir := range ch.dirs {
		if countFiles(ch.t, dir, ".kafka_cleanshutdown") == 0 {
			ch.t.Errorf("%s has no clean-shutdown marker", dir)
		}
	}
}

func (ch *chain) compareWithLast(now *brokerState) {
	ch.t.Helper()
	if ch.kill {
		reapplyDeletion(ch.last, now)
	}
	if ch.last.Topics[compactedTopic] != nil {
		compareCompacted(ch.t, ch.last, now)
	}
	compare(ch.t, ch.last, now, func(topic string) bool {
		return strings.HasPrefix(topic, "__") || topic == openTxnTopic
	})
}

// logProblems matches log lines that indicate a problem with the data directory. For Apache Kafka, it matches only
// lines from the Java classes that read the directory. Other classes log unrelated warnings during startup.
var logProblems = regexp.MustCompile(`(?m)^FATAL .*$|^(WARN|ERROR) \S+ ` +
	`(Log|UnifiedLog|LocalLog|ProducerStateManager|KafkaMetadataLog|KafkaRaft|Recording|Snapshot|` +
	`Metadata|CoordinatorRuntime|GroupMetadata|OffsetMetadata|ShareCoordinatorShard|TransactionState|OffsetIndex|` +
	`TimeIndex|BrokerMetadata|DynamicConfig|TopicConfig).*$|level=(WARN|ERROR).*$`)

// expectedWarnings matches the expected warnings:
//   - Moldau writes no index files for small segments.
//   - Some settings have no effect in Moldau.
//   - After a kill, the high watermark checkpoint may be older than the log start offset checkpoint.
//   - The timestamps of some test records are up to a second in the future.
var expectedWarnings = regexp.MustCompile(`Could not find offset index file corresponding to log file|` +
	`have no effect|Non-monotonic update of high watermark|LogFutureTimestampLogger`)

func (ch *chain) checkLog(kind, output string) {
	ch.t.Helper()
	for _, line := range logProblems.FindAllString(output, -1) {
		if !expectedWarnings.MatchString(line) {
			ch.t.Errorf("%s logged a problem: %s", kind, line)
		}
	}
}

func excerpt(log string) string {
	lines := strings.Split(log, "\n")
	return strings.Join(lines[max(0, len(lines)-60):], "\n")
}

func (ch *chain) dump() {
	ch.t.Helper()
	if n := countFiles(ch.t, ch.root, "data*", "codec-none-0", "*.log"); n < 3 {
		ch.t.Errorf("codec-none-0 has %d segments, want at least 3", n)
	}
	if n := countFiles(ch.t, ch.root, "data*", "__cluster_metadata-0", "*.checkpoint"); ch.snapshots && n < 2 {
		ch.t.Errorf("got %d metadata snapshots, want at least 2", n)
	}
	ch.verify()
}

// verify checks every file with Apache Kafka's dump-log tool and with Moldau's log verification.
func (ch *chain) verify() {
	ch.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(ch.t.Context(), 120*time.Second)
	defer cancel()
	dumpAll(ctx, ch.t, ch.root)
	ch.t.Logf("dump-log: %.1f s", time.Since(began).Seconds())
	_, err := offline.Verify(ctx, ch.dirs, offline.VerifyOptions{}, func(f *offline.Finding) error {
		if f.Severity == offline.Info {
			ch.t.Logf("moldau log verify: %v", f)
		} else {
			ch.t.Errorf("moldau log verify: %v", f)
		}
		return nil
	})
	check(ch.t, err, "moldau log verify")
	if ch.t.Failed() {
		ch.t.FailNow()
	}
}

// writeInitialData writes the initial data to an empty broker.
func (ch *chain) writeInitialData(ctx context.Context, w *writer) {
	w.createTopics(ctx)
	w.produceAll(ctx, multiSegmentBytes)
	w.produce(ctx, trimmedTopic, 1, multiSegmentBytes)
	w.deleteRecords(ctx, 1000)
	w.produce(ctx, deletedTopic, 1, 100_000)
	w.deleteTopic(ctx, deletedTopic)
	w.createTopic(ctx, deletedTopic, 3, nil) // Re-create the topic, so that it gets a new topic ID.
	w.produce(ctx, deletedTopic, 2, 10_000)
	w.alterTopic(ctx, "codec-lz4", "retention.ms", "86400000")
	w.alterBroker(ctx, "log.retention.bytes", "5000000000")
	w.alterBroker(ctx, "log.cleaner.threads", "2", apachekafka.NodeID)
	w.consume(ctx, classicGroup, "codec-none")
	w.commitSimple(ctx, 17)
	ch.pinned.id = mkafka.ProducerID(w.allocateProducerID(ctx))
	ch.producerIDs[int64(ch.pinned.id)] = true
	ch.pinned.lastOffset = -1
	ch.pinned.send(ctx, ch.t, w)
}

// writeMore produces more records, and creates and deletes topics, on top of the data that earlier broker runs have
// left in the data directory.
func (ch *chain) writeMore(ctx context.Context, w *writer) {
	if id := w.allocateProducerID(ctx); ch.producerIDs[id] {
		ch.t.Errorf("producer ID %d was allocated twice", id)
	} else {
		ch.producerIDs[id] = true
	}
	ch.pinned.send(ctx, ch.t, w)
	w.produceAll(ctx, 300_000)
	w.produce(ctx, deletedTopic, 3, 10_000)
	w.produce(ctx, trimmedTopic, 1, multiSegmentBytes/4)
	w.deleteRecords(ctx, 1000+int64(ch.round)*200)
	w.createTopic(ctx, "created-"+w.round, 2, smallSegments)
	w.produce(ctx, "created-"+w.round, 2, 200_000, kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	w.createTopic(ctx, "gone-"+w.round, 1, nil)
	w.produce(ctx, "gone-"+w.round, 1, 10_000)
	w.deleteTopic(ctx, "gone-"+w.round)
	w.alterTopic(ctx, "codec-lz4", "retention.ms", fmt.Sprint(86400000+ch.round))
	w.alterTopic(ctx, "codec-gzip", "max.message.bytes", "2000000")
	w.alterBroker(ctx, "log.retention.bytes", fmt.Sprint(5000000000+ch.round))
	at := w.committedOffset(ctx, classicGroup, "codec-none")
	if first := w.consume(ctx, classicGroup, "codec-none"); first != at {
		ch.t.Errorf("the group resumed at offset %d, want the committed offset %d", first, at)
	}
	w.commitSimple(ctx, 17+int64(ch.round))
}

// writeKafkaOnlyData writes the data that this test only writes on Apache Kafka: transactions, consumer protocol state
// and compacted segments. Moldau must preserve that data.
func (ch *chain) writeKafkaOnlyData(ctx context.Context, w *writer) {
	w.writeTransactions(ctx)
	w.openTransaction(ctx)
	w.consume(ctx, consumerGroup, "codec-zstd", kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer()))
	w.awaitCompaction(ctx)
	txns := w.readPartition(ctx, txnTopic)
	if len(txns.Committed) >= len(txns.Records) {
		ch.t.Error("read_committed did not filter out the aborted records")
	}
}

// recreateTopic re-creates a topic without its previous configuration. This runs only on Moldau, because Apache Kafka
// applies the old configuration to the new topic after its next restart.
func (ch *chain) recreateTopic(ctx context.Context, w *writer) {
	w.deleteTopic(ctx, recreatedTopic)
	w.createTopic(ctx, recreatedTopic, 1, nil)
	w.produce(ctx, recreatedTopic, 1, 10_000)
}
