//go:build e2e

package exchange

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	mkafka "moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// An Apache Kafka broker registers with a Moldau controller, replicates partitions to and from the Moldau broker, and
// shuts down cleanly.
func TestApacheKafkaBrokerJoinsMoldauController(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	id := mkafka.NewUUID().String()
	t.Setenv("CLUSTER_ID", id)
	controller, err := kafka.NewNode(apachekafka.Options{LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir()})
	check(t, err, "settings")
	m, err := startMoldau(ctx, controller.PropertiesFile())
	check(t, err, "start moldau")
	defer func() { _ = m.Kill() }()

	const node = 5
	guest, err := kafka.NewNode(apachekafka.Options{
		LogDirs: []string{t.TempDir()}, WorkDir: t.TempDir(), Controllers: controller.ControllerAddr(),
		Properties: map[string]string{"node.id": fmt.Sprint(node)},
	})
	check(t, err, "settings")
	check(t, guest.Format(ctx, id, ""), "format")
	k, err := guest.Start(ctx)
	check(t, err, "start Apache Kafka")
	defer func() { _ = k.Kill() }()
	defer func() {
		if t.Failed() {
			t.Logf("Apache Kafka logged:\n%s\nMoldau logged:\n%s", excerpt(k.Output()), excerpt(m.Output()))
		}
	}()

	cl, err := kgo.NewClient(kgo.SeedBrokers(guest.Addr(), controller.Addr()), kgo.ConsumeTopics("there"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	check(t, err, "client")
	defer cl.Close()
	// The Kafka broker forwards the CreateTopics request to the Moldau controller in an Envelope request.
	create := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = "there"
	topic.NumPartitions = -1
	topic.ReplicationFactor = -1
	for p := range int32(2) {
		assignment := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		assignment.Partition = p
		assignment.Replicas = [][]int32{{node, 1}, {1, node}}[p]
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assignment)
	}
	create.Topics, create.TimeoutMillis = append(create.Topics, topic), 30_000
	resp, err := cl.Broker(node).RetriableRequest(ctx, create)
	check(t, err, "create the topic")
	check(t, kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode), "create the topic")

	const count = 1000
	for i := range count {
		cl.Produce(ctx, &kgo.Record{Topic: "there", Value: fmt.Append(nil, i)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("produce: %v", err)
			}
		})
	}
	check(t, cl.Flush(ctx), "produce")
	for got := 0; got < count; {
		fetches := cl.PollFetches(ctx)
		check(t, fetches.Err(), "consume")
		got += fetches.NumRecords()
	}
	inSync := func(replicas int) func() bool {
		return func() bool {
			topics, err := kadm.NewClient(cl).ListTopics(ctx, "there")
			check(t, err, "list the topic")
			for p := range int32(2) {
				if len(topics["there"].Partitions[p].ISR) != replicas {
					return false
				}
			}
			return true
		}
	}
	must.Eventually(t, "both replicas in sync", inSync(2))
	check(t, k.Stop(ctx), "stop Apache Kafka")
	must.Eventually(t, "only Moldau in the ISR", inSync(1))
	check(t, m.Stop(ctx), "stop moldau")
}

// kafka-metadata-quorum adds a Moldau controller as a voter, describes the quorum, and removes the voter again.
func TestApacheKafkaQuorumToolAddsAndRemovesVoter(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	id := mkafka.NewUUID().String()
	t.Setenv("CLUSTER_ID", id)
	node := func(properties map[string]string) *apachekafka.Node {
		n, err := kafka.NewNode(apachekafka.Options{
			LogDirs:    []string{t.TempDir()},
			WorkDir:    t.TempDir(),
			Properties: properties,
		})
		check(t, err, "settings")
		return n
	}
	first := node(nil)
	one, err := startMoldau(ctx, first.PropertiesFile())
	check(t, err, "start node 1")
	defer func() { _ = one.Kill() }()
	second := node(map[string]string{"node.id": "2", "controller.quorum.bootstrap.servers": first.ControllerAddr()})
	out, err := exec.CommandContext(ctx, binary, "format", "--no-initial-controllers", second.PropertiesFile()).
		CombinedOutput()
	check(t, err, string(out))
	started := make(chan error, 1)
	var two *moldau
	go func() { // Start node 2 in the background, because it only becomes ready after it has been added as a voter.
		var err error
		two, err = startMoldau(ctx, second.PropertiesFile())
		started <- err
	}()
	tool := func(args ...string) string {
		t.Helper()
		stdout, stderr, err := kafka.RunTool(ctx, apachekafka.QuorumCommand,
			append([]string{"--bootstrap-controller", first.ControllerAddr()}, args...)...)
		check(t, err, stdout+stderr)
		return stdout
	}
	tool("--command-config", second.PropertiesFile(), "add-controller")
	check(t, <-started, "start node 2")
	defer func() { _ = two.Kill() }()
	status := tool("describe", "--status")
	if voters := regexp.MustCompile(`CurrentVoters:.*"id": 1.*"id": 2`); !voters.MatchString(status) {
		t.Errorf("the status does not list voters 1 and 2:\n%s", status)
	}
	directory := regexp.MustCompile(`"id": 2, "directoryId": "([^"]+)"`).FindStringSubmatch(status)
	if directory == nil {
		t.Fatalf("no directory id of node 2:\n%s", status)
	}
	tool("remove-controller", "--controller-id", "2", "--controller-directory-id", directory[1])
	if status := tool("describe", "--status"); regexp.MustCompile(`CurrentVoters:.*"id": 2`).MatchString(status) {
		t.Errorf("node 2 is still a voter:\n%s", status)
	}
}
