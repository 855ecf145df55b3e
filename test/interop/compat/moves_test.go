//go:build e2e

package compat

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// compareMoves runs the AlterReplicaLogDirs scenario on a new Apache Kafka broker and a new Moldau broker, with three
// log directories each, and compares the responses.
func compareMoves(t *testing.T, install *apachekafka.Install) result {
	t.Helper()
	kafka, moldau := startBoth(t, install, "2", "3")
	return compare(t, scenario{name: "AlterReplicaLogDirs", run: alterReplicaLogDirs}, kafka, moldau)
}

func alterReplicaLogDirs(c *client) {
	to := func(suffix, topic string, partitions ...int32) kmsg.AlterReplicaLogDirsRequestDir {
		return kmsg.AlterReplicaLogDirsRequestDir{
			Dir:    c.node.dir + suffix,
			Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: partitions}},
		}
	}
	alter := func(name string, dirs ...kmsg.AlterReplicaLogDirsRequestDir) {
		c.callEachVersion(name, 1, 2, func(int16) kmsg.Request { return &kmsg.AlterReplicaLogDirsRequest{Dirs: dirs} })
	}
	describe := func(partition int32) *kmsg.DescribeLogDirsRequest {
		return &kmsg.DescribeLogDirsRequest{
			Version: 4,
			Topics:  []kmsg.DescribeLogDirsRequestTopic{{Topic: "moved", Partitions: []int32{partition}}},
		}
	}
	await := func(what string, partition int32, suffix string, future bool) {
		c.retryUntil(what, describe(partition), func(resp kmsg.Response) bool {
			return slices.ContainsFunc(resp.(*kmsg.DescribeLogDirsResponse).Dirs,
				func(d kmsg.DescribeLogDirsResponseDir) bool {
					return d.Dir == c.node.dir+suffix && len(d.Topics) > 0 &&
						d.Topics[0].Partitions[0].IsFuture == future && d.Topics[0].Partitions[0].Size > 0
				})
		})
	}
	throttle := func(rate string) {
		c.callUnrecorded(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
				Name:  "replica.alter.log.dirs.io.max.bytes.per.second",
				Value: &rate,
			}},
		}}})
	}
	throttle("1")
	alter("a topic that does not exist yet", to("3", "moved", 0, 1))
	id := c.createTopic("moved", 2)
	large := encodeBatch(newBatch(value(strings.Repeat("v", 700_000))))
	c.appendBatches("moved", id, 0, large, large, large)
	c.call("the new topic is in the requested directory", describe(0))

	alter("to the current directory", to("3", "moved", 0))
	alter("unknown partitions", to("3", "moved", 1, 9, -1))
	alter("no partitions", to("2", "moved"))
	alter("an unknown directory", to("4", "moved", 0, 9))
	alter("a directory by another name", to("2/", "moved", 0))
	alter("a partition twice", to("4", "moved", 0), to("3", "moved", 0))
	alter("the longest name, and one too long", to("2", strings.Repeat("x", 213), 0, 10))
	alter("the metadata log", to("2", "__cluster_metadata", 0))

	alter("a move", to("2", "moved", 0))
	await("the first batch is copied", 0, "2", true)
	// Kafka's ReplicaAlterLogDirsThread counts a batch for the throttle only after the batch has become visible, and
	// never counts it if the move is redirected in between. Starting another move waits for that thread's lock.
	c.callUnrecorded(&kmsg.AlterReplicaLogDirsRequest{
		Version: 2, Dirs: []kmsg.AlterReplicaLogDirsRequestDir{to("2", "moved", 1)},
	})
	c.call("the move is throttled", describe(0))
	alter("redirect the move", to("", "moved", 0))
	c.call("the move restarts", describe(0))
	alter("cancelled", to("3", "moved", 0))
	c.call("the replica has not moved", describe(0))
	throttle("1000000000")
	alter("without a throttle", to("2", "moved", 0))
	await("the move is done", 0, "2", false)
	c.appendBatches("moved", id, 0, large)
	c.call("the replica has moved", describe(0))
}

// TestReassignPartitionsCommandOnMoldau uses kafka-reassign-partitions to throttle, cancel and complete a move to
// another broker and log directory in a three-node Moldau cluster.
func TestReassignPartitionsCommandOnMoldau(t *testing.T) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	c := moldautest.StartCluster(t, 3, moldautest.WithConfig("log.dirs=/a,/b", "broker.session.timeout.ms=30000",
		"replication.quota.window.size.seconds=600", "alter.log.dirs.replication.quota.window.size.seconds=600"))
	client := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1))
	admin := kadm.NewClient(client)
	for id := range int32(3) {
		_, err := admin.AlterBrokerReplicaLogDirs(t.Context(), id+1, kadm.AlterReplicaLogDirsReq{"/a": {"t": {0: {}}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	// Set the replication throttle before running kafka-reassign-partitions. The tool does not wait for its own
	// throttle to take effect, and a move between in-memory log directories would finish first.
	if _, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{
		Name:  "replica.alter.log.dirs.io.max.bytes.per.second",
		Value: new("1"),
	}}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	values := slices.Repeat([]string{strings.Repeat("v", 700_000)}, 20)
	for _, v := range values {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(v)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	plan, leader := filepath.Join(t.TempDir(), "plan.json"), c.Leader("t", 0).ID()
	text := fmt.Appendf(nil,
		`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[%d,%d],"log_dirs":["/b","/b"]}]}`,
		leader, leader%3+1)
	if err := os.WriteFile(plan, text, 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(tries int, args string, want ...string) {
		t.Helper()
		for ; ; tries-- {
			out, _, err := install.RunTool(t.Context(), apachekafka.ReassignCommand,
				append(strings.Fields(args), "--bootstrap-server", c.Addr(), "--reassignment-json-file", plan)...)
			t.Logf("%s\n%s", args, out)
			if err == nil && !slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(out, s) }) {
				return
			}
			if tries == 1 {
				t.Fatalf("%v, want %q", err, want)
			}
		}
	}
	replica := fmt.Sprint("replica t-0-", leader)
	run(1, "--execute --throttle 1 --replica-alter-log-dirs-throttle 1",
		"started partition reassignment", "started moving log directory")
	run(1, "--verify", "partition t-0 is still in progress", replica+" is still in progress")
	run(1, "--cancel", "cancelled partition reassignment",
		"moving log directory to /a", "Clearing topic-level throttles")
	run(1, "--execute --throttle 100000000 --replica-alter-log-dirs-throttle 100000000",
		"started partition reassignment")
	run(10, "--verify", "partition t-0 is completed",
		replica+" completed successfully", "Clearing broker-level throttles")
	c.WantRecords("t", values...)
}
