package cli_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/moldautest"
)

func TestConsumerGroupsResetsDescribesAndDeletes(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("a", 1))
	b.Produce("a", "0", "1", "2", "3")
	const (
		groups = "kafka-consumer-groups $B "
		reset  = groups + "--reset-offsets --group g "
		table  = `\nGROUP {11}TOPIC {11}PARTITION  NEW-OFFSET\ng {15}a {15}0 {10}`
	)
	runSteps(t, b.Addr(), []scriptStep{
		{line: groups + "--describe --group g", stdout: `\nError: .*GroupIdNotFoundException: Group g not found\.\n`},
		{line: reset + "--topic a --to-latest", stdout: table + `4\n`, stderr: "No action will be performed"},
		{line: groups + "--list"},
		{line: reset + "--topic a:0 --to-offset 99 --execute", stdout: table + `4\n`},
		{line: reset + "--all-topics --shift-by -3 --execute", stdout: table + `1\n`},
		{line: reset + "--all-topics --to-current --export --dry-run", stdout: `a,0,1\n\n`},
		{line: reset + "--all-topics --by-duration PT1H --dry-run", stdout: table + `0\n`},
		{line: reset + "--all-topics --to-datetime 1969-12-31T23:59:59.999 --dry-run", stdout: table + `0\n`},
		{line: reset + "--execute --from-file " + writeFile(t, "g,a,0,3\nother,a,0,0\n"), stdout: table + `3\n`},
		{line: reset + "--topic a:1 --to-latest --execute", stdout: `\nError: .*"a-1" do not exist\n`},
		{line: groups + "--describe --group g", stdout: `\nGROUP .*\ng +a +0 +3 +4 +1 +- +- +-\n`, stderr: "no active"},
		{line: groups + "--list --state empty", stdout: `GROUP +STATE +\ng +Empty +\n`},
		{line: groups + "--delete --group g", stdout: `Deletion of .* \('g'\) was successful\.\n`},
		{line: groups + "--list"},
	})
}

func TestConsumerGroupsDescribesAGroupWithAForbiddenTopic(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("a", 1), moldautest.WithTopic("b", 1),
		moldautest.WithConfig("allow.everyone.if.no.acl.found=true",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
	b.Produce("a", "0")
	b.Client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("a", "b"), kgo.DisableAutoCommit()).PollFetches(t.Context())
	runSteps(t, b.Addr(), []scriptStep{
		{line: "kafka-acls $B --add --topic b --deny-principal User:*", stdout: `Adding .*`},
		{line: "kafka-consumer-groups $B --describe --group g", stdout: `.*\ng +a +0 +- +1 .*\ng +b +0 +- +- .*`},
	})
}

func TestConfigsChangesTopicsQuotasAndUsers(t *testing.T) {
	t.Parallel()
	const alter, describe = "kafka-configs $B --alter ", "kafka-configs $B --describe "
	runSteps(t, moldautest.Start(t, moldautest.WithTopic("a", 1)).Addr(), []scriptStep{
		{
			line:   alter + "--topic a --add-config cleanup.policy=[compact,delete],retention.ms=5",
			stdout: `Completed updating config for topic a\.\n`,
		},
		{line: alter + "--entity-type topics --entity-name a --delete-config retention.ms", stdout: `Completed .*`},
		{line: describe + "--topic a", stdout: `Dynamic .*  cleanup.policy=compact,delete sensitive=false [^\n]*\n`},
		{line: alter + "--topic a --add-config odd=1", code: 1, stderr: "InvalidConfigurationException"},
		{line: alter + "--user u --client-defaults --add-config producer_byte_rate=10485760", stdout: `Completed .*`},
		{
			line:   describe + "--entity-type users --entity-type clients",
			stdout: `Quota configs for user-principal 'u', the default client-id are producer_byte_rate=1\.048576E7\n`,
		},
		{
			line: alter + "--user u --add-config SCRAM-SHA-256=[iterations=8192,password=p]," +
				"SCRAM-SHA-512=[password=p]",
			stdout: `Completed updating config for user u\.\n`,
		},
		{
			line:   describe + "--user u",
			stdout: `SCRAM .* are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096\n`,
		},
		{line: alter + "--user u --delete-config request_percentage", code: 1, stderr: `Invalid config\(s\)`},
	})
}

func TestACLsAreRemovedOnlyAfterConfirmation(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithConfig("super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"))
	const acls = "kafka-acls $B "
	const group = `Current ACLs .*name=g, .*\t\(principal=User:u, host=\*, operation=READ, permissionType=ALLOW\)\n\n`
	runSteps(t, b.Addr(), []scriptStep{
		{line: acls + "--add --consumer --topic a --group g --allow-principal User:u", stdout: `(Adding .*){2}`},
		{line: acls + "--remove --group g", code: 1, stdout: `Are you sure .*`, stderr: "--force"},
		{line: acls + "--remove --group g", stdin: "n\n", stdout: `Are you sure .*\(y/n\)\n`},
		{line: acls + "--list --group g", stdout: group},
		{line: acls + "--remove --group g", stdin: "y\n", stdout: `Are you sure .*\(y/n\)\n`},
		{line: acls + "--list --group g"},
		{line: acls + "--list", stdout: `Current ACLs .*name=a, .*READ.*DESCRIBE.*`},
		{line: acls + "--add --group g --operation Write --allow-principal User:u", code: 1, stderr: "only supports"},
	})
}

// longSession keeps a busy machine from fencing a broker, which would change the leaders.
const longSession = "broker.session.timeout.ms=600000"

func TestPartitionAndClusterScripts(t *testing.T) {
	t.Parallel()
	c := moldautest.StartCluster(t, 2, moldautest.WithConfig("auto.leader.rebalance.enable=false", longSession))
	const reassign = "kafka-reassign-partitions $B "
	topics := " --topics-to-move-json-file " + writeFile(t, `{"topics": [{"topic": "a"}]}`)
	plan := " --reassignment-json-file " +
		writeFile(t, `{"partitions": [{"topic":"a", "partition":0, "replicas":[2,1]}]}`)
	deletion := "kafka-delete-records $B --offset-json-file "
	runSteps(t, c.Addr(), []scriptStep{
		{line: "kafka-topics $B --create --topic a --replica-assignment 1:2", stdout: `Created topic a\.\n`},
		{line: reassign + "--generate --broker-list 1,2" + topics, stdout: `Current .*Proposed .*"any"\]\}\]\}\n`},
		{line: reassign + "--generate --broker-list 2" + topics, code: 1, stdout: `Error: The target replication .*`},
		{line: reassign + "--verify --preserve-throttles" + plan, stdout: `Status .* is 1,2 rather than 2,1\.\n\n`},
		{line: reassign + "--execute --throttle 1000" + plan, stdout: `Current .*1000 B/s\nSuccessfully .* a-0\n`},
		{line: "kafka-configs $B --alter --topic a --add-config leader.replication.throttled.replicas=*", stdout: `.*`},
		{line: reassign + "--verify" + plan, stdout: `Status .*a-0 is completed\.\n\nClearing .* on topic a\n`},
		{line: "kafka-configs $B --describe --topic a", stdout: `Dynamic configs for topic a are:\n`},
		{line: reassign + "--list", stdout: `No partition reassignments found\.\n`},
		{
			line:   "kafka-leader-election $B --election-type preferred --topic a --partition 0",
			stdout: `Successfully completed leader election \(PREFERRED\) for partitions a-0\n`,
		},
		{line: "kafka-console-producer $B --topic a", stdin: "0\n1\n"},
		{
			line:   deletion + writeFile(t, `{"partitions": [{"topic": "a", "partition": 0, "offset": 1}]}`),
			stdout: `Executing .*partition: a-0\tlow_watermark: 1\n`,
		},
		{
			line: deletion + writeFile(t, `{"partitions": [{"topic": "a", "offset": 1}]}`),
			code: 1, stderr: "`partition`",
		},
		{line: "kafka-log-dirs $B --describe --broker-list 2 --topic-list a", stdout: `.*"broker":2,.*"a-0".*`},
		{line: "kafka-metadata-quorum $B describe --status", stdout: `ClusterId: .*CurrentVoters: +\[\{"id": 1.*`},
		{line: "kafka-features $B disable --feature streams.version", stdout: `streams\.version was disabled\.\n`},
		{line: "kafka-features $B describe", stdout: `.*streams\.version [^\n]*FinalizedVersionLevel: 0 .*`},
		{
			line:   "kafka-features version-mapping --release-version 3.9",
			stdout: `metadata.version=21 .*kraft.version=1\n.*`,
		},
	})
}

func TestLeaderElectionWithAnEmptyFileSendsNoRequest(t *testing.T) {
	t.Parallel()
	const elect = "kafka-leader-election $B --election-type unclean --path-to-json-file "
	runSteps(t, "127.0.0.1:1", []scriptStep{{
		line: elect + writeFile(t, `{"partitions": []}`) + " --command-config " +
			writeFile(t, "default.api.timeout.ms=100"),
	}})
}

func TestRemoveControllerRetriesAfterTheLeadershipHasMoved(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t)
	b.Inject(moldautest.Fault{Error: "NOT_CONTROLLER", Times: 2}, "RemoveRaftVoter")
	runSteps(t, b.Addr(), []scriptStep{{
		line: "kafka-metadata-quorum $B remove-controller -i 9 -d KZ8S2o4yRJW9xN0pP3oOrg",
		code: 1, stderr: "VoterNotFoundException",
	}})
}
