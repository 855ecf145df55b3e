//go:build e2e

package scripts

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
)

// fill creates a topic and writes count records to each of its partitions. The record at offset n has a timestamp of n
// minutes after 2100-01-01T00:00:00Z, so that retention never deletes it.
func (c *cluster) fill(t *testing.T, topic string, partitions int32, count int) {
	t.Helper()
	producer := c.client(t, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	configs := map[string]*string{"message.timestamp.after.max.ms": new("9223372036854775807")}
	_, err := kadm.NewClient(producer).CreateTopic(t.Context(), partitions, 2, configs, topic)
	must.OK(t, err)
	awaitMetadata(t, producer)
	var records []*kgo.Record
	for p := range partitions {
		for n := range count {
			timestamp := time.Date(2100, 1, 1, 0, n, 0, 0, time.UTC)
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Timestamp: timestamp, Value: []byte("v")})
		}
	}
	must.OK(t, producer.ProduceSync(t.Context(), records...).FirstErr())
}

// startGroups starts the members of the groups classic, modern and static, and waits until the groups are stable.
func (c *cluster) startGroups(t *testing.T) {
	t.Helper()
	join := func(group string, opts ...kgo.Opt) {
		c.client(t, append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
			kgo.HeartbeatInterval(100*time.Millisecond), kgo.Balancers(kgo.RangeBalancer()))...)
	}
	join("classic", kgo.ClientID("first"))
	join("classic", kgo.ClientID("second-with-a-long-client-id"))
	join("static", kgo.InstanceID("instance-with-a-long-name"))
	//nolint:staticcheck // franz-go defines this key as a string.
	join("modern", kgo.WithContext(context.WithValue(t.Context(), "opt_in_kafka_next_gen_balancer_beta", true)))
	observer := c.client(t)
	for name, members := range map[string]int{"classic": 2, "static": 1, "modern": 1} {
		must.Eventually(t, "group "+name+" is stable", func() bool {
			groups, err := client.ListGroups(t.Context(), observer)
			g := groups[name]
			if err != nil || g == nil || client.DescribeGroups(t.Context(), observer, g) != nil {
				return false
			}
			assigned := 0
			for _, m := range g.Members {
				assigned += len(m.Assigned["orders"])
			}
			return g.State == "Stable" && len(g.Members) == members && assigned == 3
		})
	}
}

func TestConsumerGroups(t *testing.T) {
	const (
		groups = "kafka-consumer-groups $B "
		long   = "a-topic-with-a-rather-long-name"
		commit = groups + "--reset-offsets --execute --topic orders --topic " + long + ":0 --to-offset 4 --group "
		ofTwin = groups + "--describe --group $TWIN"
	)
	c := startCluster(t)
	c.fill(t, "orders", 3, 10)
	c.fill(t, long, 2, 5)
	for _, group := range []string{"classic", "idle-group-with-a-long-name"} {
		c.mustRun(t, commit+group)
	}
	c.startGroups(t)
	exact := func(args string) testCase { return testCase{line: groups + args, stderr: true} }
	// Java prints groups, members and new offsets in hash order.
	unordered := func(args string) testCase { return testCase{line: groups + args, unordered: true} }
	reset := func(args string) testCase {
		return testCase{
			line:  groups + "--reset-offsets --group $TWIN " + args,
			setup: []string{commit + "$TWIN"}, effect: ofTwin, unordered: true,
		}
	}
	fromFile := func(args, file string) testCase {
		tc := reset("--execute --from-file $FILE " + args)
		tc.file = file
		return tc
	}
	remove := func(args string) testCase {
		return testCase{line: groups + args, setup: []string{commit + "$TWIN"}, effect: ofTwin}
	}
	usage := func(args string) testCase { return testCase{line: groups + args, fails: true, stderr: true} }
	rejected := func(args string) testCase { return testCase{line: groups + args, fails: true} }
	c.compare(t, []testCase{
		unordered("--list"),
		unordered("--list --state"),
		unordered("--list --type"),
		unordered("--list --state stable --type Consumer"),
		unordered("--list --state Empty,Dead"),
		exact("--list --state Assigning"),
		rejected("--list --state sleepy"),
		rejected("--list --type share"),
		exact("--describe --group classic"),
		exact("--describe --group classic --offsets --verbose"),
		exact("--describe --group modern"),
		exact("--describe --group idle-group-with-a-long-name"),
		exact("--describe --group static --group modern"),
		exact("--describe --all-groups --timeout 60000"),
		unordered("--describe --all-groups --members"),
		unordered("--describe --all-groups --members --verbose"),
		exact("--describe --all-groups --state"),
		exact("--describe --all-groups --state --verbose"),
		unordered("--describe --group missing"),
		unordered("--describe --group classic --group missing --state"),

		reset("--all-topics --to-earliest"),
		reset("--all-topics --to-earliest --dry-run"),
		reset("--all-topics --to-earliest --execute"),
		reset("--topic orders --to-latest --execute"),
		reset("--topic orders:0,2 --to-offset 7 --execute"),
		reset("--topic orders --to-offset 99 --execute"),
		reset("--topic orders --to-offset -5 --execute"),
		reset("--all-topics --shift-by -3 --execute"),
		reset("--all-topics --shift-by 3 --execute"),
		reset("--topic orders --to-datetime 2100-01-01T00:05:30.000 --execute"),
		reset("--topic orders --to-datetime 2100-01-01T02:02:00.000+02:00 --execute"),
		reset("--topic orders --to-datetime 2101-01-01T00:00:00.000Z --execute"),
		reset("--topic orders --by-duration P1DT2H --execute"),
		reset("--topic orders --to-latest --export --dry-run"),
		reset("--group other --topic orders:1 --to-latest --export --dry-run"),
		reset("--topic missing --to-latest --execute"),
		reset("--topic missing:0 --to-latest --execute"),
		reset("--topic orders:7 --to-latest --execute"),
		reset("--topic orders --by-duration 1h --execute"),
		fromFile("", "orders,0,1\norders,1,99\n\n"),
		fromFile("--group other", "$TWIN,orders,2,8\n"),
		{
			line:  groups + "--reset-offsets --group $TWIN --topic " + long + " --shift-by 1 --execute",
			fails: true, stderr: true,
		},
		reset("--topic " + long + " --to-current --execute"),
		exact("--reset-offsets --group new-$TWIN --topic orders:1 --to-latest --execute"),
		exact("--reset-offsets --group unknown --all-topics --to-latest --execute"),
		exact("--reset-offsets --group classic --all-topics --to-latest --execute"),
		unordered("--reset-offsets --all-groups --all-topics --to-latest --dry-run"),
		rejected("--reset-offsets --group g --topic orders --execute"),
		rejected("--reset-offsets --group g --topic orders --to-latest --to-earliest --execute"),
		usage("--reset-offsets --group g --to-latest --execute"),
		usage("--reset-offsets --group g --topic orders:x --to-latest --execute"),
		usage("--reset-offsets --group g --topic orders --to-latest --execute --dry-run"),

		remove("--delete-offsets --group $TWIN --topic orders:0,1"),
		remove("--delete-offsets --group $TWIN --topic orders --topic missing"),
		remove("--delete-offsets --group $TWIN --topic orders:7"),
		exact("--delete-offsets --group classic --topic orders"),
		exact("--delete-offsets --group missing --topic orders"),
		{line: groups + "--delete --group $TWIN", setup: []string{commit + "$TWIN"}},
		exact("--delete --group classic"),
		exact("--delete --group missing --group new-$TWIN"),
		{
			line:  groups + "--delete --all-groups",
			setup: []string{commit + "idle-group-with-a-long-name"}, unordered: true,
		},

		{line: "kafka-consumer-groups --validate-regex 'orders-.*'"},
		{line: "kafka-consumer-groups --validate-regex '[a'"},
		{line: "kafka-consumer-groups --list", fails: true, stderr: true},
		usage(""),
		usage("--list --group g"),
		usage("--describe --group g --members --state"),
		usage("--describe --group g --state stable"),
		usage("--describe --group g --all-groups"),
		usage("--delete --group g --topic orders"),
		rejected("--describe"),
		rejected("--list --members"),
		rejected("--delete-offsets --group g"),
	})
}
