//go:build e2e

package scripts

import (
	"slices"
	"strings"
	"testing"
)

func TestConfigs(t *testing.T) {
	const configs = "kafka-configs $B "
	describe := func(args string) testCase { return testCase{line: configs + "--describe " + args} }
	// Java lists entities in hash order.
	describeAll := func(args string) testCase { return testCase{line: configs + "--describe " + args, unordered: true} }
	alter := func(entity, change string, setup ...string) testCase {
		return testCase{
			line:   configs + "--alter " + entity + " " + change,
			effect: configs + "--describe " + entity,
			setup:  setup,
		}
	}
	// Java lists the quotas of an entity in hash order.
	quotas := func(args string) testCase {
		return testCase{line: configs + "--describe " + args, unordered: true, normalize: sortListsAfter(" are ")}
	}
	rejected := func(args string) testCase { return testCase{line: configs + args, fails: true} }
	usage := func(args string) testCase { return testCase{line: configs + args, fails: true, stderr: true} }
	const controller = "kafka-configs --bootstrap-controller $CONTROLLER "
	c := startCluster(t)
	c.mustRun(t, "moldau topics create -b $BROKER twin1 twin2")
	c.compare(t, []testCase{
		describe("--entity-type topics --entity-name $TWIN"),
		alter("--entity-type topics --entity-name $TWIN", "--add-config retention.ms=1000"),
		alter("--topic $TWIN", "--add-config 'cleanup.policy=[compact,delete], segment.ms = 600000,'"),
		alter("--topic $TWIN", "--add-config max.message.bytes=5000 --delete-config retention.ms,flush.ms"),
		{
			line:   configs + "--alter --topic $TWIN --add-config-file $FILE",
			effect: configs + "--describe --topic $TWIN",
			file:   "# comment\nretention.bytes=77\ncleanup.policy=delete,compact\n",
		},
		describe("--topic $TWIN"),
		describe("--topic $TWIN --all"),
		describe("--topic missing"),
		describeAll("--entity-type topics"),
		rejected("--describe --topic missing --all"),
		rejected("--describe --topic 'bad name'"),
		rejected("--alter --topic missing --add-config retention.ms=1"),
		rejected("--alter --topic $TWIN --add-config no.such.key=1"),
		rejected("--alter --topic $TWIN --add-config retention.ms=soon"),

		alter("--entity-type brokers --entity-name 2", "--add-config log.cleaner.threads=2",
			configs+"--alter --broker 2 --delete-config log.cleaner.threads"),
		alter("--entity-type brokers --entity-default", "--add-config log.retention.ms=86400000",
			configs+"--alter --broker-defaults --delete-config log.retention.ms"),
		alter("--broker 3", "--add-config listener.name.plaintext.ssl.key.password=secret"),
		describe("--broker 2"),
		describe("--broker 3"),
		describe("--broker 2 --all"),
		describe("--broker-defaults"),
		describe("--broker-defaults --all"),
		describe("--broker 9"),
		describeAll("--entity-type brokers"),
		rejected("--alter --broker 1 --add-config node.id=7"),
		describe("--broker-logger 1"),
		alter("--entity-type broker-loggers --entity-name 1", "--add-config root=WARN",
			configs+"--alter --broker-logger 1 --add-config root=INFO"),
		usage("--alter --broker-logger 1 --add-config no.such.logger=WARN"),
		{line: controller + "--describe --broker 2"},
		{line: controller + "--describe --broker-logger 1"},
		{line: controller + "--alter --broker-defaults --add-config log.retention.ms=86400001"},

		alter("--group $TWIN", "--add-config consumer.session.timeout.ms=50000"),
		describe("--entity-type groups --entity-name $TWIN"),
		describe("--group $TWIN --all"),
		describe("--group missing"),
		describeAll("--entity-type groups"),
		alter("--client-metrics $TWIN", "--add-config interval.ms=5000,metrics=[a.b,c.d]"),
		describe("--client-metrics $TWIN"),
		describe("--client-metrics missing"),
		describeAll("--entity-type client-metrics"),

		describe("--entity-type users"),
		alter("--user $TWIN", "--add-config 'SCRAM-SHA-256=[password=secret]'"),
		alter("--entity-type users --entity-name $TWIN", "--add-config 'SCRAM-SHA-512=[iterations=8192,password=a=b]'"),
		describe("--user $TWIN"),
		alter("--user $TWIN", "--add-config producer_byte_rate=10485760,request_percentage=12.5"),
		alter("--user-defaults", "--add-config consumer_byte_rate=1024"),
		alter("--client $TWIN", "--add-config controller_mutation_rate=0.0005"),
		alter("--entity-type clients --entity-default", "--add-config producer_byte_rate=9999999"),
		alter("--user $TWIN --client app", "--add-config producer_byte_rate=1"),
		alter("--entity-type users --entity-name $TWIN --entity-type clients --entity-default",
			"--add-config producer_byte_rate=2"),
		alter("--entity-type users --entity-default --entity-type clients --entity-name $TWIN",
			"--add-config producer_byte_rate=3"),
		alter("--ip 10.0.0.1", "--add-config connection_creation_rate=10"),
		alter("--ip-defaults", "--add-config connection_creation_rate=100"),
		quotas("--entity-type users"),
		quotas("--user $TWIN"),
		quotas("--user missing"),
		quotas("--user-defaults"),
		quotas("--entity-type clients"),
		quotas("--client-defaults"),
		quotas("--entity-type users --entity-type clients"),
		quotas("--entity-type users --entity-name $TWIN --entity-type clients"),
		quotas("--user-defaults --client $TWIN"),
		quotas("--entity-type ips"),
		quotas("--ip 10.0.0.1"),
		alter("--user $TWIN", "--delete-config request_percentage"),
		alter("--user $TWIN", "--delete-config SCRAM-SHA-256"),
		rejected("--alter --user $TWIN --delete-config SCRAM-SHA-256"),
		rejected("--alter --user $TWIN --add-config SCRAM-SHA-256=secret"),
		rejected("--alter --user $TWIN --add-config 'SCRAM-SHA-256=[password=]'"),
		rejected("--alter --user $TWIN --add-config 'SCRAM-SHA-256=[iterations=99999,password=x]'"),
		rejected("--alter --user $TWIN --add-config producer_byte_rate=-1"),
		rejected("--alter --user $TWIN --delete-config speed"),
		usage("--alter --user $TWIN --delete-config request_percentage"),
		usage("--alter --user $TWIN --add-config producer_byte_rate=fast"),
		usage("--alter --user $TWIN --add-config speed=1"),
		usage("--alter --user $TWIN --add-config 'SCRAM-SHA-256=[iterations=1,password=x]'"),
		usage("--alter --user $TWIN --add-config 'SCRAM-SHA-256=[password=x],producer_byte_rate=1'"),
		usage("--alter --user-defaults --add-config 'SCRAM-SHA-256=[password=x]'"),
		usage("--alter --client app --add-config 'SCRAM-SHA-256=[password=x]'"),
		usage("--alter --ip 10.0.0.1 --add-config producer_byte_rate=1"),

		usage("--topic a"),
		usage("--describe"),
		usage("--describe --entity-type cats"),
		usage("--describe --entity-type topics --entity-type topics"),
		usage("--describe --entity-type topics --entity-type users"),
		usage("--describe --entity-type users --client a"),
		usage("--describe --entity-type topics --entity-default"),
		usage("--describe --entity-type broker-loggers"),
		usage("--describe --broker one"),
		usage("--describe --topic a --add-config a=b"),
		usage("--alter --entity-type topics --add-config a=b"),
		usage("--alter --entity-type users --add-config a=b"),
		usage("--alter --entity-type users --entity-name a --entity-type clients --add-config a=b"),
		usage("--alter --topic a"),
		usage("--alter --topic a --add-config cleanup.policy=compact,delete"),
		usage("--alter --topic a --add-config 'a b=c'"),
		usage("--alter --topic a --add-config a=b --add-config-file $FILE"),
		{line: "kafka-configs --describe --topic a", fails: true, stderr: true},
	})
}

// sortListsAfter returns a function that sorts the comma-separated list that follows marker on each line.
func sortListsAfter(marker string) func(string) string {
	return func(stdout string) string {
		lines := strings.Split(stdout, "\n")
		for i, line := range lines {
			if head, list, ok := strings.Cut(line, marker); ok {
				lines[i] = head + marker + strings.Join(slices.Sorted(strings.SplitSeq(list, ", ")), ", ")
			}
		}
		return strings.Join(lines, "\n")
	}
}
