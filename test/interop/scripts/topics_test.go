//go:build e2e

package scripts

import (
	"slices"
	"strings"
	"testing"
)

// These masks match what differs between the two topics of a case with $TWIN.
const (
	anyTopicID   = `TopicId: \S+`
	anyPlacement = `Leader: \d+\tReplicas: \S+\tIsr: \S+`
)

func TestTopics(t *testing.T) {
	c := startCluster(t)
	c.mustRun(t, "kafka-topics $B --create --topic orders --partitions 12 --replication-factor 3 "+
		"--config retention.ms=1000000 --config cleanup.policy=compact,delete --config min.insync.replicas=3")
	for _, name := range []string{"a", "payments", "zoo", "events-1", "events-2"} {
		c.mustRun(t, "kafka-topics $B --create --topic "+name)
	}
	const describe = "kafka-topics $B --describe --topic "
	twinMasks := []string{anyTopicID, anyPlacement}
	c.compare(t, []testCase{
		{line: "kafka-topics $B --list"},
		{line: "kafka-topics --bootstrap-server=$BROKER -list --topic 'a, events.*'"},
		{line: "kafka-topics $B --list --topic missing"},
		{line: "kafka-topics $B --list --topic (", fails: true},
		{line: "kafka-topics $B --describe"},
		{line: "kafka-topics $B --describe --partition-size-limit-per-response 5 --exclude-internal"},
		{line: "kafka-topics $B --describe --topics-with-overrides"},
		{line: "kafka-topics $B --describe --at-min-isr-partitions"},
		{line: "kafka-topics $B --describe --under-replicated-partitions --unavailable-partitions"},
		{line: describe + "missing", fails: true},
		{line: describe + "missing --if-exists"},
		{line: "kafka-topics $B --describe --topic-id KZ8S2o4yRJW9xN0pP3oOrg", fails: true},
		{line: "kafka-topics $B --create --topic x.$TWIN", effect: describe + "x.$TWIN", masks: twinMasks},
		{
			line: "kafka-topics $B --create --topic m-$TWIN --replica-assignment 1:2,3:1 " +
				"--config 'retention.ms = 5000'",
			effect: describe + "m-$TWIN", masks: []string{anyTopicID},
		},
		{
			line:   "kafka-topics $B --alter --topic m-$TWIN --partitions 3 --replica-assignment 1:2,3:1,2:3",
			effect: describe + "m-$TWIN", masks: []string{anyTopicID},
		},
		{
			line:   "kafka-topics $B --alter --topic .*$TWIN --partitions 4",
			effect: describe + "x.$TWIN", masks: twinMasks,
		},
		{line: "kafka-topics $B --alter --topic orders --partitions 2", fails: true},
		{line: "kafka-topics $B --delete --topic .*$TWIN", effect: "kafka-topics $B --list --topic .*$TWIN"},
		{line: "kafka-topics $B --delete --topic missing", fails: true},
		{line: "kafka-topics $B --delete --topic missing --if-exists"},
		{line: "kafka-topics $B --create --topic orders", fails: true},
		{line: "kafka-topics $B --create --topic orders --if-not-exists"},
		{line: "kafka-topics $B --create --topic n --replication-factor 4", fails: true},
		{line: "kafka-topics $B --create --topic n --partitions 0", fails: true},
		{line: "kafka-topics $B --create --topic n --config retention.ms", fails: true},
		{line: "kafka-topics $B --create --topic n --config no.such.key=1", fails: true},
		{line: "kafka-topics $B --create --topic n --replica-assignment 1:2,3", fails: true},
		{line: "kafka-topics $B --create --topic 'a b'", fails: true},
		{line: "kafka-topics $B --create", fails: true, stderr: true},
		{line: "kafka-topics $B --list --describe", fails: true, stderr: true},
		{line: "kafka-topics $B --list --if-not-exists", fails: true, stderr: true},
		{line: "kafka-topics $B --list --no-such-flag", fails: true, stderr: true},
		{line: "kafka-topics --list", fails: true, stderr: true},
	})
}

func TestClusterAndAPIVersions(t *testing.T) {
	// The Java tools may be older than the brokers, so they know fewer versions and APIs.
	apiMasks := []string{`usable: \d+`, `\w+\(9[3-9]\): .*`}
	dropAPI93 := strings.NewReplacer("\tStreamsGroupTopologyDescriptionUpdate(93): UNSUPPORTED,\n", "").Replace
	// Java lists the brokers in the order of a hash table. If their random ports collide there, that order varies.
	sortBrokers := func(stdout string) string {
		return strings.Join(slices.Sorted(strings.SplitAfterSeq(dropAPI93(stdout), "\n)\n")), "")
	}
	startCluster(t).compare(t, []testCase{
		{line: "kafka-broker-api-versions $B", masks: apiMasks, normalize: sortBrokers},
		{line: "kafka-broker-api-versions --bootstrap-server 127.0.0.1:1", fails: true},
		{line: "kafka-cluster cluster-id $B"},
		{line: "kafka-cluster cluster-id -C $CONTROLLER"},
		{line: "kafka-cluster list-endpoints -b $BROKER --include-fenced-brokers", unordered: true},
		{line: "kafka-cluster list-endpoints --bootstrap-controller $CONTROLLER", unordered: true},
		{line: "kafka-cluster unregister $B --id 99", fails: true},
	})
}

func TestStorage(t *testing.T) {
	const (
		node = "node.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n" +
			"listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n"
		dynamic = node + "controller.quorum.bootstrap.servers=localhost:9093\nlog.dirs=$DIR/d-$TWIN\n"
		static  = node + "controller.quorum.voters=1@localhost:9093\nlog.dirs=$DIR/s-$TWIN/a,$DIR/s-$TWIN/b\n"
		format  = "kafka-storage format -t KZ8S2o4yRJW9xN0pP3oOrg -c $FILE "
		info    = "kafka-storage info -c $FILE"
	)

	masks := []string{`directory\.id=[\w-]+`}
	// Moldau omits the dump of Java objects that Kafka prints before it formats.
	dropDump := func(stdout string) string {
		if strings.HasPrefix(stdout, "Bootstrap metadata:") {
			_, stdout, _ = strings.Cut(stdout, "\n")
		}
		return stdout
	}
	startCluster(t).compare(t, []testCase{
		{line: "kafka-storage random-uuid", masks: []string{`[\w-]{22}`}},
		{line: info, file: dynamic, fails: true},
		{line: format, file: dynamic, fails: true},
		{
			line: format + "--standalone -r 4.0 --add-scram SCRAM-SHA-256=[name=alice,password=secret]",
			file: dynamic, effect: info, masks: masks, normalize: dropDump,
		},
		{line: format + "--standalone", file: dynamic, fails: true, stderr: true},
		{line: format + "--standalone --ignore-formatted", file: dynamic},
		{line: format + "--release-version 3.9", file: static, normalize: dropDump, unordered: true},
		{line: info, file: static, masks: masks},
	})
}
