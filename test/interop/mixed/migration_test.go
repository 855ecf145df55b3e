//go:build e2e

package mixed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/apachekafka"
	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

// This test follows the procedure in docs/operations/migrate.md. Apache Kafka and Moldau brokers keep serving while the
// controllers migrate in both directions and while metadata.version changes.
func TestDynamicQuorumMigratesToMoldauAndBack(t *testing.T) {
	properties := maps.Clone(replicated)
	// Use a long broker session timeout, so that a slow Apache Kafka broker is not fenced. It could not be unfenced
	// while there is no active controller.
	properties["broker.session.timeout.ms"] = "60000"
	c := newCluster(t, dynamic, properties, "controller", "controller", "controller", "broker", "broker",
		"broker", "broker")
	controllers := c.nodes[:3]
	kafkaBrokers := c.nodes[3:5]
	moldauBrokers := c.nodes[5:]
	c.release = "4.3"
	// Start the controllers first, because an Apache Kafka broker may never learn the voter set if the quorum's first
	// leader fails while the broker is running.
	c.formatAndStart(controllers...)
	m := beginMigration(c, kafkaBrokers)

	c.start(byMoldau, moldauBrokers...)
	m.moveControllers(byMoldau, controllers)
	m.setMetadataVersion(kafkaBrokers[0], 31, moldau.Upgrade)
	m.setMetadataVersion(moldauBrokers[0], 30, moldau.SafeDowngrade)
	m.setMetadataVersion(kafkaBrokers[1], 33, moldau.Upgrade)
	m.drain(moldauBrokers)
	m.decommission(kafkaBrokers)

	c.start(byKafka, kafkaBrokers...)
	m.drain(kafkaBrokers)
	m.moveControllers(byKafka, controllers)
	m.decommission(moldauBrokers)
	m.end()
}

// This test migrates combined broker and controller nodes in a static quorum to Moldau and back.
func TestCombinedNodesMigrateToMoldauAndBack(t *testing.T) {
	const both = "broker,controller"
	c := newCluster(t, static, replicated, both, both, both, "broker", "broker")
	combined, spare := c.nodes[:3], c.nodes[3:]
	m := beginMigration(c, combined)

	c.start(byMoldau, spare...)
	for _, to := range []program{byMoldau, byKafka} {
		m.drain(spare)
		m.moveControllers(to, combined)
		m.drain(combined)
	}
	m.decommission(spare)
	m.end()
}

var replicated = map[string]string{"offsets.topic.replication.factor": "2", "min.insync.replicas": "2"}

const (
	loadTopic, loadGroup = "events", "readers"
	loadPartitions       = 4
)

// migration is a cluster that is migrated between Apache Kafka and Moldau while clients use it. The clients are a
// producer, which must not see any error, and a consumer group that commits offsets.
type migration struct {
	*cluster
	serving  []*node // serving holds the brokers that currently host the partitions.
	admin    *kadm.Client
	ledger   *history.Ledger
	commits  *history.Commits
	stopLoad func()
	// markerTopics lists the topics whose creation the controller acknowledged. If one of them is missing later, a
	// metadata change was lost.
	markerTopics []string
	// stored holds the first copy of each acknowledged batch that was read from any replica, for comparison with the
	// other replicas.
	stored map[history.Partition]map[int64]record.Batch
}

func beginMigration(c *cluster, brokers []*node) *migration {
	c.formatAndStart(brokers...)
	m := &migration{
		cluster: c,
		serving: brokers,
		admin:   kadm.NewClient(c.client()),
		ledger:  history.NewLedger(),
		commits: history.NewCommits(),
		stored:  map[history.Partition]map[int64]record.Batch{},
	}
	m.create(loadTopic, loadPartitions)
	producer := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	consumer := c.client(kgo.ConsumeTopics(loadTopic), kgo.ConsumerGroup(loadGroup), kgo.DisableAutoCommit(),
		kgo.FetchMaxWait(500*time.Millisecond))
	ctx, cancel := context.WithCancel(c.ctx)
	var load sync.WaitGroup
	load.Go(func() {
		m.ledger.Produce(ctx, producer, history.SteadyProducer{
			Name:       "producer",
			Topic:      loadTopic,
			Partitions: loadPartitions,
			Interval:   20 * time.Millisecond,
			Fail: func(err error) {
				if c.ctx.Err() == nil {
					c.t.Error(err)
				}
			},
		})
	})
	load.Go(func() { m.consume(ctx, consumer) })
	m.stopLoad = func() {
		cancel()
		load.Wait()
		check(c.t, producer.Flush(c.ctx), "flush")
		consumer.Close()
	}
	c.t.Cleanup(func() {
		producer.Close()
		load.Wait()
	})
	m.verify()
	m.run("cluster", "check-migration")
	return m
}

func (m *migration) consume(ctx context.Context, cl *kgo.Client) {
	deliveries := history.NewDeliveries()
	of := func(r *kgo.Record) history.GroupPartition {
		return history.GroupPartition{
			Group:     loadGroup,
			Partition: history.Partition{Topic: r.Topic, Partition: r.Partition},
		}
	}
	for pace := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-pace {
		records := cl.PollFetches(ctx).Records()
		for _, r := range records {
			if err := deliveries.Delivered(of(r), r.Offset, 0); err != nil {
				m.t.Error(err)
			}
			m.commits.Attempt(of(r), r.Offset+1)
		}
		if cl.CommitRecords(ctx, records...) == nil {
			for _, r := range records {
				m.commits.Acked(of(r), r.Offset+1)
			}
		}
	}
}

// run repeats a CLI command until it succeeds, as an operator would during a controller election.
func (m *migration) run(args ...string) {
	m.eventually(func() error {
		_, err := m.command(m.serving[0], args...)
		if err != nil {
			m.logf("%v", err)
		}
		return err
	})
}

func (m *migration) create(topic string, partitions int32) {
	m.eventually(func() error {
		if _, err := m.admin.CreateTopic(m.ctx, partitions, 2, nil, topic); !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
	m.markerTopics = append(m.markerTopics, topic)
}

func (m *migration) setMetadataVersion(at *node, level int16, upgradeType int8) {
	broker := m.client().Broker(at.id)
	m.eventually(func() error { return moldau.SetFeature(m.ctx, broker, "metadata.version", level, upgradeType) })
	m.awaitProgress()
}

func (m *migration) drain(to []*node) {
	m.run("partitions", "move", "--to", ids(to), "--yes")
	m.serving = to
	m.verify()
	m.logf("the partitions are on nodes %s", ids(to))
}

func (m *migration) decommission(brokers []*node) {
	// The brokers were drained earlier, but topics created since then may have replicas on them. Move those too.
	m.run("partitions", "move", "--from", ids(brokers), "--yes")
	m.stop(brokers...)
	for _, n := range brokers {
		m.run("cluster", "unregister", fmt.Sprint(n.id))
	}
	m.verify()
}

// moveControllers migrates three controllers to Apache Kafka or Moldau, as selected by the parameter to. It
// deliberately causes failures that the documented procedure avoids. The first controller misses a metadata change, and
// the other two are killed instead of stopped. The third is migrated only after the first two have formed a quorum.
func (m *migration) moveControllers(to program, nodes []*node) {
	m.stop(nodes[0])
	if to == byKafka {
		m.checkWithKafkaTools(nodes[0])
	}
	m.launch(to, nodes[0])
	m.create(fmt.Sprint("missed-", len(m.markerTopics)), 1)
	m.kill(nodes[1])
	// Producing and consuming must continue while neither Apache Kafka nor Moldau runs a majority of the controllers.
	m.awaitProgress()
	m.start(to, nodes[1])
	m.awaitReady(nodes[0])
	m.kill(nodes[2])
	m.start(to, nodes[2])
	m.create(fmt.Sprint("after-", len(m.markerTopics)), 1)
	m.verify()
	m.logf("the controllers run %s", to)
}

// checkWithKafkaTools reads the metadata log of a stopped voter with Apache Kafka's dump-log tool and metadata shell.
func (m *migration) checkWithKafkaTools(n *node) {
	dir := filepath.Join(n.dir, "__cluster_metadata-0")
	_, problems, err := m.kafka.Dump(m.ctx, dir)
	if err != nil || len(problems) > 0 {
		m.t.Errorf("the dump tool: %v %v", err, problems)
	}
	snapshots, err := filepath.Glob(filepath.Join(dir, "*.checkpoint"))
	check(m.t, err, "list the snapshots")
	topics, _, err := m.kafka.RunTool(m.ctx, apachekafka.MetadataShell, "--snapshot", slices.Max(snapshots), "ls",
		"/image/topics/byName")
	if newest := m.markerTopics[len(m.markerTopics)-1]; err != nil || !strings.Contains(topics, newest) {
		m.t.Errorf("the metadata shell does not find %s: %v\n%s", newest, err, topics)
	}
}

// awaitProgress waits until newly produced records have been consumed and committed in every partition.
func (m *migration) awaitProgress() {
	ends := m.ledger.AckedEndOffsets()
	m.eventually(func() error {
		committed := m.commits.Snapshot()
		for i := range int32(loadPartitions) {
			p := history.Partition{Topic: loadTopic, Partition: i}
			if at := committed[history.GroupPartition{Group: loadGroup, Partition: p}]; at < ends[p]+5 {
				return fmt.Errorf("%v makes no progress: acknowledged up to %d, committed %d",
					p, m.ledger.AckedEndOffsets()[p], at)
			}
		}
		return nil
	})
}

// verify checks that the cluster is healthy and still has all acknowledged topics, offsets and records.
func (m *migration) verify() {
	m.awaitProgress()
	m.run("cluster", "health", "--wait", "1m")
	m.eventually(func() error {
		topics, err := m.admin.ListTopics(m.ctx, m.markerTopics...)
		return errors.Join(err, topics.Error())
	})
	m.eventually(m.compareCommits)
	for p, end := range m.ledger.AckedEndOffsets() {
		m.eventually(func() error { return m.compareFiles(p, end) })
	}
}

func (m *migration) compareCommits() error {
	before := m.commits.Snapshot()
	for g := range before {
		offsets, err := m.admin.FetchOffsets(m.ctx, g.Group)
		if err = errors.Join(err, offsets.Error()); err != nil {
			return err
		}
		at, _ := offsets.Lookup(g.Topic, g.Partition.Partition)
		check(m.t, m.commits.Check(g, at.At, before), "committed offsets")
	}
	// Commit an offset for a new group that never commits again. If the migration loses this offset, the test detects
	// it, because no later commit replaces it.
	g := history.GroupPartition{Group: fmt.Sprint("once-", len(before)), Partition: history.Partition{Topic: loadTopic}}
	at := int64(len(before))
	m.commits.Attempt(g, at)
	err := m.admin.CommitAllOffsets(m.ctx, g.Group, kadm.Offsets{
		loadTopic: {0: {Topic: loadTopic, At: at, LeaderEpoch: -1}},
	})
	if err == nil {
		m.commits.Acked(g, at)
	}
	return err
}

// compareFiles checks that exactly two replicas have the partition's log up to offset end. It also checks that the
// batch at each offset is byte-identical on all replicas, and has not changed since an earlier call.
func (m *migration) compareFiles(p history.Partition, end int64) error {
	if m.stored[p] == nil {
		m.stored[p] = map[int64]record.Batch{}
	}
	complete := 0
	for _, n := range m.serving {
		batches, at := m.readBatches(n, p.String()), int64(0)
		for ; at < end && batches[at] != nil; at = int64(batches[at].NextOffset()) {
			if was, ok := m.stored[p][at]; ok && !bytes.Equal(was, batches[at]) {
				m.t.Fatalf("%v: node %d has batch %v, want %v", p, n.id, batches[at], was)
			}
			m.stored[p][at] = batches[at]
		}
		if at >= end {
			complete++
		}
	}
	if complete != 2 {
		return fmt.Errorf("%v: %d of the nodes %s have the log up to offset %d, want 2",
			p, complete, ids(m.serving), end)
	}
	return nil
}

func (m *migration) end() {
	m.stopLoad()
	check(m.t, m.ledger.ReadAll(m.ctx, m.client()), "read everything")
	for p, end := range m.ledger.AckedEndOffsets() {
		m.eventually(func() error { return m.compareFiles(p, end) })
	}
	m.eventually(func() error { // The metadata logs of all controllers must be identical where they overlap.
		first := m.readBatches(m.nodes[0], "__cluster_metadata-0")
		for _, n := range m.nodes[1:3] {
			other := m.readBatches(n, "__cluster_metadata-0")
			maps.DeleteFunc(other, func(at int64, _ record.Batch) bool { return first[at] == nil })
			for at, b := range other {
				if !bytes.Equal(b, first[at]) {
					return fmt.Errorf("the metadata logs of nodes 1 and %d differ at offset %d", n.id, at)
				}
			}
			if len(other) == 0 {
				return fmt.Errorf("the metadata logs of nodes 1 and %d have nothing in common", n.id)
			}
		}
		return nil
	})
	m.logf("verified %d acknowledged records", m.ledger.AckedRecords())
}
