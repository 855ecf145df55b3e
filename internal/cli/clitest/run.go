package clitest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/contexts"
)

// waitTimeout limits how long a script command waits for the cluster, so that a test fails instead of hanging.
const waitTimeout = 2 * time.Minute

// Software identifies the broker implementation that scripts run against.
type Software string

// These are the broker implementations. Each value is also the name of a script condition.
const (
	Moldau Software = "moldau"
	Kafka  Software = "kafka"
)

// Params selects the scripts to run and the cluster to run them against.
type Params struct {
	// Dir is the directory of the scripts.
	Dir string
	// Software tells the scripts whether the cluster under test runs Moldau or Apache Kafka.
	Software Software
	// Cluster is called once per script. It returns a cluster without topics, groups or dynamic configurations, which
	// must be available until t ends.
	Cluster func(t *testing.T) Cluster
	// Serial runs the scripts one at a time instead of in parallel.
	Serial bool
}

// Cluster is the cluster that one script runs against.
type Cluster struct {
	// Address is the value of $MOLDAU_BROKERS.
	Address string
	// Kill terminates the node with the given node.id as kill -9 does, and Start restarts it. Both are nil for a single
	// node.
	Kill, Start func(id int) error
	// Env holds further environment variables, such as the address of a second cluster.
	Env map[string]string
}

var update = flag.Bool("update-scripts", false, "update the expected output in the scripts")

// Run runs the scripts in a directory. The conditions [moldau] and [kafka] select lines for one broker implementation,
// and [quick] is true in the quick test tier against Moldau. In addition to the commands of testscript, scripts can
// use:
//
//   - seed TOPIC[:PARTITION] COUNT produces records with key k<i>, value v<i> and header h=<i>. Their timestamps are
//     one second apart, starting at 2020-01-01T00:00:00Z.
//   - begin ID TOPIC opens a transaction with one record in partition 0, and leaves it open.
//   - hang TOPIC creates a hanging transaction that no coordinator knows. It retries until transaction verification is
//     disabled.
//   - join GROUP TOPIC... starts a group member and waits until it has partitions. The member runs until leave or the
//     end of the script.
//   - leave GROUP stops that member.
//   - stream GROUP TOPIC,... TASKS acts as a member of a streams group until it has TASKS tasks. With -1 it leaves the
//     group.
//   - wordcount APPLICATION TASKS is like stream, with the topology of a word count that reads the topic "lines".
//   - storeplan APPLICATION stores the plan of that word count, as a Go application does.
//   - exits CODE COMMAND... runs a command and checks its exit code.
//   - capture NAME PATTERN sets a variable to the first group of the pattern's match in the last standard output.
//   - port NAME sets a variable to a value for 'moldau cluster local --port' that no other script uses.
//   - crash NODE terminates a node of a multi-node cluster as kill -9 does.
//   - start NODE restarts that node.
//   - await PATTERN COMMAND... repeats a command for up to two minutes until its standard output matches. It ignores
//     the exit code.
func Run(t *testing.T, p Params) {
	t.Helper()
	scripts, err := filepath.Glob(filepath.Join(p.Dir, "*.txtar"))
	if err != nil || len(scripts) == 0 {
		t.Fatalf("no scripts in %s: %v", p.Dir, err)
	}
	quick := p.Software == Moldau && !testtier.IsFull()
	var T testscript.T = parallelT{t}
	if p.Serial {
		T = serialT{parallelT{t}}
	}
	testscript.RunT(T, testscript.Params{
		Dir:                 p.Dir,
		UpdateScripts:       *update,
		RequireExplicitExec: false,
		RequireUniqueNames:  true,
		Condition: func(name string) (bool, error) {
			if name == "quick" {
				return quick, nil
			}
			switch Software(name) {
			case Moldau, Kafka:
				return Software(name) == p.Software, nil
			}
			return false, fmt.Errorf("unknown condition %s", name)
		},
		Setup: func(env *testscript.Env) error {
			cluster := p.Cluster(testOf(env.T()))
			env.Values[clusterKey{}] = cluster
			env.Values[quickKey{}] = quick
			env.Setenv("BROKER", cluster.Address)
			env.Setenv(cmdline.BrokersVariable, cluster.Address)
			env.Setenv(contexts.DirVariable, filepath.Join(env.WorkDir, ".contexts"))
			env.Setenv("TZ", "UTC")
			for name, value := range cluster.Env {
				env.Setenv(name, value)
			}
			env.Values[membersKey{}] = members{}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"moldau":    moldau,
			"seed":      seed,
			"join":      join,
			"leave":     leave,
			"await":     await,
			"exits":     exits,
			"capture":   capture,
			"port":      port,
			"begin":     begin,
			"hang":      hang,
			"stream":    stream,
			"wordcount": wordCount,
			"storeplan": storePlan,
			"crash":     onNode(func(c Cluster) func(int) error { return c.Kill }),
			"start":     onNode(func(c Cluster) func(int) error { return c.Start }),
		},
	})
}

// These types are the keys under which values are stored in a script's environment.
type (
	clusterKey struct{}
	quickKey   struct{}
)

// onNode returns a script command that applies one of the cluster's functions, Kill or Start, to a node.
func onNode(action func(Cluster) func(id int) error) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		do := action(ts.Value(clusterKey{}).(Cluster))
		if neg || len(args) != 1 || do == nil {
			ts.Fatalf("usage: crash NODE or start NODE (only in a cluster with several nodes)")
		}
		id, err := strconv.Atoi(args[0])
		ts.Check(err)
		ts.Check(do(id))
	}
}

// testOf returns the *testing.T of a script.
func testOf(t testscript.T) *testing.T {
	if s, ok := t.(serialT); ok {
		return s.T
	}
	return t.(parallelT).T
}

// parallelT adapts a *testing.T to testscript.T.
type parallelT struct{ *testing.T }

func (p parallelT) Run(name string, f func(testscript.T)) {
	p.T.Run(name, func(t *testing.T) { f(parallelT{t}) })
}
func (p parallelT) Verbose() bool { return testing.Verbose() }

// serialT is a testscript.T that runs scripts one at a time.
type serialT struct{ parallelT }

func (serialT) Parallel() {}
func (s serialT) Run(name string, f func(testscript.T)) {
	s.T.Run(name, func(t *testing.T) { f(serialT{parallelT{t}}) })
}

// seed implements the script command that produces deterministic records to a topic.
func seed(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: seed TOPIC[:PARTITION] COUNT")
	}
	topic, number, _ := strings.Cut(args[0], ":")
	partition := 0
	var err error
	if number != "" {
		partition, err = strconv.Atoi(number)
		ts.Check(err)
	}
	count, err := strconv.Atoi(args[1])
	ts.Check(err)
	ctx, client := producer(ts, kgo.ManualFlushing(), kgo.MaxBufferedRecords(count+1),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	var failure error
	for i := range count {
		client.Produce(ctx, &kgo.Record{
			Topic: topic, Partition: int32(partition),
			Key: fmt.Appendf(nil, "k%d", i), Value: fmt.Appendf(nil, "v%d", i),
			Headers:   []kgo.RecordHeader{{Key: "h", Value: fmt.Append(nil, i)}},
			Timestamp: time.Date(2020, 1, 1, 0, 0, i, 0, time.UTC),
		}, func(_ *kgo.Record, err error) {
			if err != nil {
				failure = err
			}
		})
	}
	ts.Check(client.Flush(ctx))
	ts.Check(failure)
}

// capture sets a variable from the standard output of the last command.
func capture(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture NAME PATTERN")
	}
	found := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout"))
	if len(found) < 2 {
		ts.Fatalf("standard output does not match %q", args[1])
	}
	ts.Setenv(args[0], found[1])
}

// exits runs a command and checks its exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	result := execute(ts, args[1], args[2:])
	result.publish(ts)
	if code := result.exitCode; code != want {
		ts.Fatalf("%s: got exit code %d, want %d", strings.Join(args[1:], " "), code, want)
	}
}

// await runs a command until its output matches.
func await(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: await PATTERN COMMAND...")
	}
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	for deadline := time.Now().Add(waitTimeout); ; {
		result := execute(ts, args[1], args[2:])
		if pattern.MatchString(result.stdout) {
			result.publish(ts)
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("timed out waiting for %s to print %q; exit code %d\n%s\n%s",
				strings.Join(args[1:], " "), args[0], result.exitCode, result.stdout, result.stderr)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// members holds the consumers that a script has started, by group.
type (
	members    map[string]*kgo.Client
	membersKey struct{}
)

// join starts a consumer and waits until it has partitions.
func join(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: join GROUP TOPIC...")
	}
	group := args[0]
	assigned := make(chan struct{}, 1)
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(ts.Getenv("BROKER"), ",")...), kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(args[1:]...),
		kgo.ClientID("consumer"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.Balancers(kgo.RangeBalancer()),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			if len(partitions) > 0 {
				select {
				case assigned <- struct{}{}:
				default:
				}
			}
		}))
	ts.Check(err)
	joined := ts.Value(membersKey{}).(members)
	joined[group] = client
	ts.Defer(func() {
		if joined[group] == client {
			client.CloseAllowingRebalance()
		}
	})
	select {
	case <-assigned:
	case <-time.After(waitTimeout):
		ts.Fatalf("timed out waiting for an assignment in group %s", group)
	}
}

// leave closes the script's consumer in a group, which makes it leave the group.
func leave(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: leave GROUP")
	}
	joined := ts.Value(membersKey{}).(members)
	client := joined[args[0]]
	if client == nil {
		ts.Fatalf("the script has not joined group %s", args[0])
	}
	delete(joined, args[0])
	client.CloseAllowingRebalance()
}

// Clean deletes all groups and topics of a cluster, so that the next script starts with an empty cluster.
func Clean(ctx context.Context, address string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(address, ",")...),
		kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		return err
	}
	admin := kadm.NewClient(client)
	defer admin.Close()
	groups, err := admin.ListGroups(ctx)
	if err != nil {
		return err
	}
	deleted, err := admin.DeleteGroups(ctx, groups.Groups()...)
	if err != nil {
		return err
	}
	if err := deleted.Error(); err != nil {
		return err
	}
	topics, err := admin.ListTopics(ctx)
	if err != nil {
		return err
	}
	deletedTopics, err := admin.DeleteTopics(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	for _, topic := range deletedTopics {
		// The broker may have listed a topic that the previous call has already deleted.
		if topic.Err != nil && !errors.Is(topic.Err, kerr.UnknownTopicOrPartition) {
			return fmt.Errorf("delete topic %s: %w", topic.Topic, topic.Err)
		}
	}
	for deadline := time.Now().Add(waitTimeout); ; {
		// Poll until no topic is listed, because a broker may briefly list a topic that the controller has already
		// deleted.
		topics, err := admin.ListTopics(ctx)
		if err == nil && len(topics) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("topics still exist after their deletion: %v %w", topics.Names(), err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
