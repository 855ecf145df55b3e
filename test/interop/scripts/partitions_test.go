//go:build e2e

package scripts

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
)

// sortJSONArrays sorts every array in the lines that are JSON objects. Java prints these arrays in hash order.
func sortJSONArrays(stdout string) string {
	var sortArrays func(value any)
	sortArrays = func(value any) {
		switch v := value.(type) {
		case map[string]any:
			for _, field := range v {
				sortArrays(field)
			}
		case []any:
			for _, element := range v {
				sortArrays(element)
			}
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		}
	}
	lines := strings.Split(stdout, "\n")
	for i, line := range lines {
		var object map[string]any
		if json.Unmarshal([]byte(line), &object) == nil {
			sortArrays(object)
			sorted, _ := json.MarshalIndent(object, "", " ")
			lines[i] = string(sorted)
		}
	}
	return strings.Join(lines, "\n")
}

func TestLogDirsAndDeleteRecords(t *testing.T) {
	c := startCluster(t)
	c.fill(t, "twin1", 2, 10)
	c.fill(t, "twin2", 2, 10)
	describe := func(args string) testCase {
		return testCase{
			line:      "kafka-log-dirs $B --describe " + args,
			normalize: func(s string) string { return sortJSONArrays(strings.ReplaceAll(s, "twin", "topic")) },
		}
	}
	deletion := func(file string) testCase {
		return testCase{
			line: "kafka-delete-records $B --offset-json-file $FILE", file: file, unordered: true,
			effect: "moldau topics offsets -b $BROKER $TWIN",
		}
	}
	invalid := func(file string) testCase {
		return testCase{line: "kafka-delete-records $B --offset-json-file $FILE", file: file, fails: true, stderr: true}
	}
	c.compare(t, []testCase{
		describe(""),
		describe("--topic-list twin1,missing"),
		describe("--broker-list 3,1"),
		describe("--broker-list 2 --topic-list missing"),
		{line: "kafka-log-dirs $B --describe --broker-list 1,9", fails: true, stderr: true},
		{line: "kafka-log-dirs $B --describe --broker-list one", fails: true, stderr: true},
		{line: "kafka-log-dirs $B", fails: true, stderr: true},

		deletion(`{"version": 1, "partitions": [{"topic": "$TWIN", "partition": 0, "offset": 3}]}`),
		deletion(`{"partitions": [{"topic": "$TWIN", "partition": 0, "offset": 99},
			{"topic": "$TWIN", "partition": 1, "offset": -1}]}`),
		deletion(`{"partitions": [{"topic": "$TWIN", "partition": 0, "offset": 1}]}`),
		deletion(`{"partitions": []}`),
		invalid(`{"partitions": [{"topic": "a", "partition": 0, "offset": 1},
{"topic": "a", "partition": 0, "offset": 2}]}`),
		invalid(`{"partitions": [{"topic": "a", "partition": 0}]}`),
		invalid(`{"partitions": [{"topic": "a", "offset": 0}]}`),
		invalid(`{"version": 2, "partitions": []}`),
		invalid(`{}`),
		invalid(`{`),
		{line: "kafka-delete-records $B", fails: true, stderr: true},
	})
}

// createAssigned creates a topic with two partitions whose replicas are the brokers 1 and 2.
func (c *cluster) createAssigned(t *testing.T, topic string) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
			{Partition: 0, Replicas: []int32{1, 2}},
			{Partition: 1, Replicas: []int32{1, 2}},
		},
	}}
	client := c.client(t)
	_, err := req.RequestWith(t.Context(), client)
	must.OK(t, err)
	awaitMetadata(t, client)
}

func TestLeaderElection(t *testing.T) {
	const elect = "kafka-leader-election $B --election-type "
	c := startCluster(t)
	c.createAssigned(t, "orders")
	admin := kadm.NewClient(c.client(t))
	// swap reverses the replicas of both partitions, so that their leaders are no longer the preferred ones.
	replicas := []int32{1, 2}
	swap := func(t *testing.T, _ string) {
		slices.Reverse(replicas)
		req := kadm.AlterPartitionAssignmentsReq{"orders": {0: replicas, 1: replicas}}
		_, err := admin.AlterPartitionAssignments(t.Context(), req)
		must.OK(t, err)
	}
	sorted := sortListsAfter("for partitions ") // Java lists the partitions in hash order.
	const both = `{"partitions": [{"topic": "orders", "partition": 0}, {"topic": "orders", "partition": 1}]}`
	usage := func(args string) testCase { return testCase{line: elect + args, fails: true, stderr: true} }
	invalid := func(file string) testCase {
		return testCase{line: elect + "preferred --path-to-json-file $FILE", file: file, fails: true, stderr: true}
	}
	c.compare(t, []testCase{
		{line: elect + "preferred --all-topic-partitions"},
		{line: elect + "PREFERRED --all-topic-partitions", prepare: swap, normalize: sorted},
		{line: elect + "preferred --path-to-json-file $FILE", file: both, prepare: swap, normalize: sorted},
		{line: elect + "preferred --path-to-json-file $FILE", file: both, normalize: sorted},
		{line: elect + "preferred --path-to-json-file $FILE", file: `{"partitions": []}`, prepare: swap},
		{line: elect + "preferred --topic orders --partition 1", prepare: swap},
		{line: elect + "unclean --topic orders --partition 0"},
		{line: elect + "unclean --all-topic-partitions"},
		usage("preferred --topic orders --partition 9"),
		usage("preferred --topic missing --partition 0"),
		usage("preferred"),
		usage("preferred --topic orders"),
		usage("preferred --all-topic-partitions --partition 0"),
		usage("random --all-topic-partitions"),
		invalid(`{}`),
		invalid(`{"partitions": [{"topic": "a", "partition": 0}, {"topic": "a", "partition": 0}]}`),
		{line: "kafka-leader-election --all-topic-partitions", fails: true, stderr: true},
	})
}

func TestReassignPartitions(t *testing.T) {
	const (
		reassign = "kafka-reassign-partitions $B "
		withPlan = " --reassignment-json-file $FILE"
		execute  = reassign + "--execute" + withPlan
		verify   = reassign + "--verify" + withPlan
		cancel   = reassign + "--cancel" + withPlan
		// Each broker chooses the log directory of a new replica, and may choose different ones for the twins.
		chosenDir = `node\d/[ab]"`
		// The proposal is random in Java.
		proposal = `(?m)^Proposed partition reassignment configuration\n\{"version":1,"partitions":\[` +
			`(\{"topic":"\$TWIN","partition":[01],"replicas":\[(2,3|3,2)\],"log_dirs":\["any","any"\]\},?){2}\]\}$`
	)
	c := startCluster(t)
	producer := c.client(t, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression())
	for _, topic := range []string{"twin1", "twin2", "large"} {
		c.createAssigned(t, topic)
	}
	// A throttled move of this partition does not finish during the test.
	for range 40 {
		record := &kgo.Record{Topic: "large", Value: make([]byte, 500_000)}
		must.OK(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	plan := func(partitions ...string) string {
		return `{"version": 1, "partitions": [{` + strings.Join(partitions, "}, {") + `}]}`
	}
	var (
		moveTwin = plan(`"topic": "$TWIN", "partition": 1, "replicas": [3, 2]`,
			`"topic": "$TWIN", "partition": 0, "replicas": [2, 1, 3]`)
		moveLarge = plan(`"topic": "large", "partition": 0, "replicas": [3, 2]`)
		toDir     = plan(`"topic": "$TWIN", "partition": 1, "replicas": [3, 2], "log_dirs": ["any", "$DIR/node2/b"]`)
	)
	awaitTwinMoved := func(t *testing.T, _ string) {
		must.Eventually(t, "the moves are complete", func() bool {
			return !strings.Contains(c.mustRun(t, verify+" --preserve-throttles"), "in progress")
		})
	}
	generate := func(brokers, file string) testCase {
		return testCase{
			line: reassign + "--generate --topics-to-move-json-file $FILE --broker-list " + brokers,
			file: file, masks: []string{proposal, chosenDir}, normalize: dropExceptionLine,
		}
	}
	failing := func(tc testCase) testCase {
		tc.fails = true
		return tc
	}
	invalid := func(file string) testCase {
		return testCase{
			line: execute, file: file, fails: true, masks: []string{chosenDir}, normalize: dropExceptionLine,
		}
	}
	usage := func(args string) testCase { return testCase{line: reassign + args, fails: true, stderr: true} }
	const topics = `{"version": 1, "topics": [{"topic": "$TWIN"}]}`
	const throttles = "kafka-configs $B --describe --entity-type brokers"
	startLarge := []string{execute + " --throttle 1 --additional"}
	c.compare(t, []testCase{
		{line: reassign + "--list"},
		generate("2,3", topics),
		generate("2,3,9 --disable-rack-aware", topics),
		failing(generate("2", topics)),
		failing(generate("2,2", topics)),
		failing(generate("2,3", `{"topics": [{"topic": "missing"}]}`)),
		failing(generate("2,3", `{"topics": [{"topic": "a"}, {"topic": "a"}]}`)),
		{line: verify, file: moveTwin},
		{
			line: execute + " --disallow-replication-factor-change", fails: true, masks: []string{chosenDir},
			file: plan(`"topic": "$TWIN", "partition": 0, "replicas": [1]`),
		},
		{
			line: execute + " --throttle 100000000 --additional", file: moveTwin, masks: []string{chosenDir},
			effect: "kafka-configs $B --describe --topic $TWIN",
		},
		{line: verify + " --preserve-throttles", file: moveTwin, prepare: awaitTwinMoved, effect: throttles},
		{line: verify, file: moveTwin, effect: "kafka-configs $B --describe --topic $TWIN"},
		{
			line: execute + " --replica-alter-log-dirs-throttle 50000000", file: toDir, masks: []string{chosenDir},
			effect: throttles,
		},
		{line: verify, file: toDir, prepare: awaitTwinMoved, effect: throttles},
		{line: verify, file: strings.Replace(toDir, "node2/b", "node2/a", 1)},
		{line: verify, file: strings.Replace(toDir, "[3, 2]", "[3, 1]", 1)},
		{line: cancel, file: toDir},
		invalid(strings.Replace(toDir, "node2/b", "missing", 1)),

		{line: execute + " --throttle 1", file: moveLarge, setup: append(startLarge, cancel), effect: throttles},
		{line: reassign + "--list"},
		{line: "kafka-reassign-partitions --bootstrap-controller $CONTROLLER --list"},
		{line: verify, file: moveLarge},
		{line: execute, file: moveLarge, fails: true},
		{
			line: execute + " --additional --throttle 2", file: moveLarge, masks: []string{`"log_dirs":.*`},
			effect: "kafka-configs $B --describe --topic large",
		},
		{line: cancel + " --preserve-throttles", file: moveLarge, setup: startLarge, effect: throttles},
		{
			line: "kafka-reassign-partitions --bootstrap-controller $CONTROLLER --cancel --preserve-throttles" +
				withPlan,
			file: moveLarge, setup: startLarge, effect: reassign + "--list",
		},
		{line: cancel, file: moveLarge, setup: startLarge, effect: throttles},

		invalid(`{"partitions": []}`),
		invalid(plan(`"topic": "large", "partition": 0, "replicas": []`)),
		invalid(plan(`"topic": "large", "partition": 0, "replicas": [1, 1]`)),
		invalid(plan(`"topic": "large", "partition": 0, "replicas": [1, 9]`)),
		invalid(plan(`"topic": "large", "partition": 7, "replicas": [1]`)),
		invalid(plan(`"topic": "missing", "partition": 0, "replicas": [1]`)),
		invalid(plan(`"topic": "large", "partition": 0`)),
		invalid(plan(`"topic": "large", "partition": 0, "replicas": [1], "log_dirs": ["any", "any"]`)),
		invalid(plan(`"topic": "a", "partition": 0, "replicas": [1]`, `"topic": "a", "partition": 0, "replicas": [2]`)),
		usage(""),
		usage("--execute"),
		usage("--list --throttle 1"),
		usage("--generate --broker-list 1"),
		{line: "kafka-reassign-partitions --list", fails: true, stderr: true},
	})
}

// dropExceptionLine removes the first line of a stack trace. kafka-reassign-partitions prints it after the same
// message with the prefix "Error: ".
func dropExceptionLine(stdout string) string {
	head, rest, ok := strings.Cut(stdout, "Error: ")
	if !ok {
		return stdout
	}
	message, _, _ := strings.Cut(rest, "\n")
	return head + "Error: " + message + "\n"
}
