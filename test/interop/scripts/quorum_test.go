//go:build e2e

package scripts

import (
	"fmt"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

func TestMetadataQuorum(t *testing.T) {
	const quorum = "kafka-metadata-quorum $B "
	c := startCluster(t)
	// Offsets and times advance between the two runs, and the widths of their columns change with them.
	status := []string{`(?m)^(HighWatermark|MaxFollowerLag|MaxFollowerLagTimeMs): +\d+$`}
	progress := []string{`\t\d+ *\t\d+ *\t\d+( ms ago)? *\t\d+( ms ago)? *\t`}
	// Remove a follower, because the removal of the leader would cause an election.
	node := 3
	if strings.Contains(c.mustRun(t, quorum+"describe --status"), "LeaderId:               3") {
		node = 2
	}
	remove := fmt.Sprintf("remove-controller --controller-id %d --controller-directory-id %s",
		node, c.directoryIDs[node-1])
	add := fmt.Sprintf("--command-config $DIR/node%d.properties add-controller", node)
	// ensure repeats a change until it has taken effect. The quorum rejects a change while another is in progress.
	ensure := func(change string, voter bool) func(*testing.T, string) {
		return func(t *testing.T, _ string) {
			must.Eventually(t, "the voters have changed", func() bool {
				c.runScript(t, "", splitWords(c.expand(quorum+change, "")))
				voters, _, _ := strings.Cut(c.mustRun(t, quorum+"describe --status"), "CurrentObservers")
				return strings.Contains(voters, c.directoryIDs[node-1]) == voter
			})
		}
	}
	usage := func(args string) testCase { return testCase{line: quorum + args, fails: true, stderr: true} }
	c.compare(t, []testCase{
		{line: quorum + "describe --status", masks: status},
		{line: quorum + "describe --replication", masks: progress},
		{line: quorum + "describe --replication --human-readable", masks: progress},
		{line: "kafka-metadata-quorum --bootstrap-controller $CONTROLLER describe --status", masks: status},
		{line: quorum + remove + " --dry-run"},
		{line: quorum + add + " --dry-run"},
		{line: quorum + add, fails: true},
		{line: quorum + remove, prepare: ensure(add, true)},
		{line: quorum + "describe --status", masks: status},
		{line: quorum + "describe --replication", masks: progress},
		usage(remove),
		{line: quorum + add, prepare: ensure(remove, false)},
		{line: "kafka-metadata-quorum --bootstrap-controller $CONTROLLER " + add, prepare: ensure(remove, false)},
		usage("describe"),
		usage("describe --status --replication"),
		usage("describe --status --human-readable"),
		usage("add-controller"),
		{line: quorum + "--command-config $FILE add-controller", file: "a=b", fails: true, stderr: true},
		{
			line: quorum + "--command-config $FILE add-controller", file: "node.id=4\nprocess.roles=broker",
			fails: true, stderr: true,
		},
		{line: quorum + "remove-controller -i 1 -d odd", fails: true},
		{line: quorum + "remove-controller -i 1", fails: true},
		{line: "kafka-metadata-quorum describe --status", fails: true},
	})
}

func TestFeatures(t *testing.T) {
	const features = "kafka-features $B "
	// The Java tools are from Kafka 4.3, and do not know the name of the newest metadata.version.
	masks := []string{`Epoch: \d+`, `(UNKNOWN 33|4\.4-IV2   )`}
	const upgrade = features + "upgrade --feature streams.version=1"
	const disable = features + "disable --feature streams.version"
	change := func(args, setup string) testCase {
		return testCase{line: features + args, setup: []string{setup}, effect: features + "describe", masks: masks}
	}
	rejected := func(args string) testCase { return testCase{line: features + args, fails: true, stderr: true} }
	startCluster(t).compare(t, []testCase{
		{line: features + "describe", masks: masks},
		{line: features + "describe --node-id 2", masks: masks},
		{line: "kafka-features --bootstrap-controller $CONTROLLER describe", masks: masks},
		change("disable --feature streams.version --dry-run", upgrade),
		change("disable --feature streams.version", upgrade),
		change("downgrade --feature streams.version=0 --unsafe", upgrade),
		change("upgrade --feature streams.version=1 --dry-run", disable),
		change("upgrade --feature streams.version=1 --feature group.version=1", disable),
		rejected("upgrade --feature group.version=9"),
		rejected("upgrade --feature odd.version=1 --dry-run"),
		rejected("upgrade --feature group.version=0"),
		rejected("upgrade --metadata 3.9"),
		rejected("downgrade --metadata 4.0-IV1"),
		{
			line:  features + "downgrade --release-version 4.0 --dry-run",
			fails: true, masks: []string{`\. The update .*`},
		},
		{line: features + "upgrade --release-version 3.9", fails: true, masks: []string{`\. The update .*`}},
		rejected("upgrade"),
		rejected("upgrade --feature group.version"),
		rejected("upgrade --feature group.version=x"),
		rejected("upgrade --feature group.version=1 --feature group.version=1"),
		rejected("upgrade --release-version 4.0 --feature group.version=1"),
		rejected("describe --node-id -1"),
		{line: features + "upgrade --release-version 9.9", fails: true},
		{line: "kafka-features describe", fails: true},
		{line: "kafka-features version-mapping --release-version 3.8"},
		{line: "kafka-features version-mapping --release-version 3.9-IV0"},
		{line: "kafka-features version-mapping --release-version 4.0.1"},
		{line: "kafka-features version-mapping --release-version 4.3"},
		{line: "kafka-features feature-dependencies --feature eligible.leader.replicas.version=1 " +
			"--feature metadata.version=21 --feature transaction.version=2 --feature group.version=0"},
		{line: "kafka-features feature-dependencies --feature kraft.version=1"},
		rejected("feature-dependencies --feature odd.version=1"),
		rejected("feature-dependencies --feature group.version=9"),
		rejected("feature-dependencies --feature metadata.version=1"),
	})
}
