//go:build e2e

package mixed

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/apachekafka"
)

// tieredTopic is a topic with one partition that keeps only its active segment on the brokers.
type tieredTopic struct {
	*cluster
	name string
	adm  *kadm.Client
	// committed is the number of committed records. Their values are tieredValue(0), tieredValue(1) and so on.
	committed int
}

// tieredValue returns a value of 1,000 bytes.
func tieredValue(i int) string { return fmt.Sprintf("%01000d", i) }

func (c *cluster) newTieredTopic(name string, replicas ...*node) *tieredTopic {
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: brokerIDs(replicas)}},
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "remote.storage.enable", Value: new("true")},
			{Name: "segment.bytes", Value: new("1048576")},
			{Name: "local.retention.bytes", Value: new("1")},
		},
	}
	cl, req := c.client(), kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(c.ctx, cl)
	check(c.t, err, "create "+name)
	check(c.t, kerr.ErrorForCode(resp.Topics[0].ErrorCode), "create "+name)
	return &tieredTopic{cluster: c, name: name, adm: kadm.NewClient(cl)}
}

func brokerIDs(nodes []*node) (all []int32) {
	for _, n := range nodes {
		all = append(all, int32(n.id))
	}
	return all
}

// fill writes a committed, an aborted and another committed transaction with count records each. It waits until the
// leader has only the end of the last one on its disk.
func (tt *tieredTopic) fill(count int) {
	cl := tt.client(kgo.TransactionalID(tt.name), kgo.DefaultProduceTopic(tt.name), kgo.ProducerBatchMaxBytes(100_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	records := make([]*kgo.Record, count)
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		for i := range records {
			records[i] = kgo.StringRecord(tieredValue(tt.committed + i))
		}
		check(tt.t, cl.BeginTransaction(), "begin")
		check(tt.t, cl.ProduceSync(tt.ctx, records...).FirstErr(), "produce")
		check(tt.t, cl.EndTransaction(tt.ctx, end), "end")
		if end == kgo.TryCommit {
			tt.committed += count
		}
	}
	tt.eventually(func() error {
		offsets, err := tt.adm.ListLocalLogStartOffsets(tt.ctx, tt.name)
		if local, _ := offsets.Lookup(tt.name, 0); err != nil || local.Offset < records[count-1].Offset-1100 {
			return errors.Join(fmt.Errorf("the local log of %s still starts at %+v", tt.name, local), err)
		}
		return nil
	})
}

func (tt *tieredTopic) partition() (kadm.PartitionDetail, error) {
	topics, err := tt.adm.ListTopics(tt.ctx, tt.name)
	return topics[tt.name].Partitions[0], err
}

// assign waits until the given replicas are in sync, and the first of them is the leader.
func (tt *tieredTopic) assign(replicas ...*node) {
	want := brokerIDs(replicas)
	result, err := tt.adm.AlterPartitionAssignments(tt.ctx, kadm.AlterPartitionAssignmentsReq{tt.name: {0: want}})
	check(tt.t, cmp.Or(err, result[tt.name][0].Err), "reassign")
	tt.eventually(func() error {
		_, electionErr := tt.adm.ElectLeaders(tt.ctx, kadm.ElectPreferredReplica, kadm.TopicsSet{tt.name: {0: {}}})
		p, err := tt.partition()
		if !slices.Equal(p.Replicas, want) || len(p.ISR) != len(want) || p.Leader != want[0] {
			return errors.Join(fmt.Errorf("got %+v, want the replicas %v", p, want), electionErr, err)
		}
		return nil
	})
	tt.logf("%s has the replicas %v", tt.name, want)
}

// consume reads all committed records with the Java consumer, and calls each after it has checked a record. The
// consumer fetches only a little ahead of that call.
func (tt *tieredTopic) consume(each func(i int)) {
	var seeds []string
	for _, n := range tt.nodes {
		seeds = append(seeds, n.addr)
	}
	cmd := tt.kafka.Tool(tt.ctx, apachekafka.ConsoleConsumer, "--bootstrap-server", strings.Join(seeds, ","),
		"--topic", tt.name, "--partition", "0", "--offset", "0", "--isolation-level", "read_committed",
		"--max-messages", fmt.Sprint(tt.committed), "--timeout-ms", "90000",
		"--command-property", "auto.offset.reset=none", "--command-property", "max.partition.fetch.bytes=200000")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	check(tt.t, errors.Join(err, cmd.Start()), "start the consumer")
	defer func() { _ = cmd.Process.Kill() }() // It has already exited, unless the test has failed.
	i := 0
	for lines := bufio.NewScanner(stdout); lines.Scan(); i++ {
		if lines.Text() != tieredValue(i) {
			tt.t.Fatalf("record %d of %s is %s", i, tt.name, strings.TrimLeft(lines.Text(), "0"))
		}
		each(i)
	}
	if err := cmd.Wait(); err != nil || i != tt.committed {
		tt.t.Fatalf("got %d of %d records of %s: %v\n%s", i, tt.committed, tt.name, err, &stderr)
	}
}

// TestKafkaAndMoldauShareTier runs one broker of each kind. Each of them starts a replica from the segments that the
// other one has uploaded, and serves those segments after it has become the leader.
func TestKafkaAndMoldauShareTier(t *testing.T) {
	c := newCluster(t, static, apachekafka.TierProperties(t.TempDir(), 2), "broker,controller", "broker")
	kafkaNode, moldauNode := c.nodes[0], c.nodes[1]
	c.formatAndStart(kafkaNode)
	_, err := c.command(kafkaNode, "cluster", "check-migration")
	check(t, err, "check the migration")
	c.start(byMoldau, moldauNode)
	for name, nodes := range map[string][2]*node{
		"from-kafka": {kafkaNode, moldauNode}, "from-moldau": {moldauNode, kafkaNode},
	} {
		first, second := nodes[0], nodes[1]
		topic := c.newTieredTopic(name, first)
		topic.fill(1500)
		topic.assign(first, second)
		if batches := c.readBatches(second, name+"-0"); batches[0] != nil {
			t.Errorf("node %d has copied %s from offset 0", second.id, name)
		}
		topic.assign(second, first)
		topic.fill(1500)
		topic.consume(func(int) {})
		topic.assign(first, second)
		topic.fill(1500)
		topic.consume(func(int) {})
	}
}

// TestJavaConsumerReadsTierDuringFailover kills the leader of a Moldau cluster twice while a consumer reads records
// that exist only in the tier.
func TestJavaConsumerReadsTierDuringFailover(t *testing.T) {
	const combined = "broker,controller"
	c := newCluster(t, static, map[string]string{
		"moldau.store.url":                    t.TempDir(),
		"remote.log.manager.task.interval.ms": "200",
		"log.retention.check.interval.ms":     "200",
		"log.initial.task.delay.ms":           "200",
		"offsets.topic.replication.factor":    "3",
	}, combined, combined, combined)
	c.format(c.nodes...)
	c.start(byMoldau, c.nodes...)
	topic := c.newTieredTopic("events", c.nodes...)
	topic.fill(15_000)
	var killed *node
	topic.consume(func(i int) {
		if i != 5_000 && i != 14_000 {
			return
		}
		if killed != nil {
			c.start(byMoldau, killed)
		}
		c.eventually(func() error {
			p, err := topic.partition()
			if len(p.ISR) < len(c.nodes) {
				return errors.Join(fmt.Errorf("the replicas are not in sync: %+v", p), err)
			}
			killed = c.nodes[p.Leader-1]
			return nil
		})
		c.kill(killed)
		c.logf("killed the leader, node %d, at record %d", killed.id, i)
	})
}
