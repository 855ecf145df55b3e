package clitest

import (
	"context"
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
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// patience bounds what waits for a broker; it only ends what hangs.
const patience = 2 * time.Minute

// Software is what runs behind the address that a script gets.
type Software string

// The brokers that scripts run against, by the names of their conditions.
const (
	Moldau Software = "moldau"
	Kafka  Software = "kafka"
)

// Params say what to run, and on what.
type Params struct {
	// Dir is the directory of the scripts.
	Dir string
	// Software is what Cluster starts.
	Software Software
	// Cluster gives brokers without topics, groups and altered configurations, for the time
	// of the test, which is one script.
	Cluster func(t *testing.T) Cluster
	// Serial runs one script after the other.
	Serial bool
}

// Cluster is what a script runs against.
type Cluster struct {
	// Address is what MOLDAU_BROKERS says.
	Address string
	// Kill ends the node with that node.id as kill -9 does, and Start brings it back; nil if
	// there is only one.
	Kill, Start func(id int) error
}

var update = flag.Bool("update", false, "write what the commands print into the scripts")

// Run runs the scripts of a directory. Beside what testscript has, they may say:
//
//	seed TOPIC[:PARTITION] COUNT   produce records: key k<i>, value v<i>, header h=<i>, a second apart from 2020-01-01T00:00:00Z
//	begin ID TOPIC                 leave a transaction open, with a record in partition 0
//	hang TOPIC                     the same past all coordinators, as soon as brokers do not verify it
//	join GROUP TOPIC...            consume in a group, until leave or the end; returns with partitions assigned
//	leave GROUP                    end that member
//	stream GROUP TOPIC,... TASKS   be the member of a streams group until it has so many tasks; -1 leaves
//	exits CODE COMMAND...          run a command, which must exit with that code
//	capture NAME PATTERN           set a variable to what the first group of the pattern finds in standard output
//	crash NODE                     end a node of several as kill -9 does
//	start NODE                     bring it back
//	await PATTERN COMMAND...       run a command until its standard output matches, whatever its exit code, at most two minutes
func Run(t *testing.T, p Params) {
	t.Helper()
	scripts, err := filepath.Glob(filepath.Join(p.Dir, "*.txtar"))
	if err != nil || len(scripts) == 0 {
		t.Fatalf("no scripts in %s: %v", p.Dir, err)
	}
	quick := p.Software == Moldau && !testtier.IsFull()
	var T testscript.T = parallel{t}
	if p.Serial {
		T = serial{parallel{t}}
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
			env.Setenv("TZ", "UTC")
			env.Values[membersKey{}] = members{}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"moldau": moldau, "seed": seed, "join": join, "leave": leave, "await": await, "exits": exits, "capture": capture, "begin": begin, "hang": hang, "stream": stream,
			"crash": onNode(func(c Cluster) func(int) error { return c.Kill }),
			"start": onNode(func(c Cluster) func(int) error { return c.Start }),
		},
	})
}

// The keys of values in a script's environment.
type (
	clusterKey struct{}
	quickKey   struct{}
)

// onNode makes the command that does something to a node.
func onNode(what func(Cluster) func(id int) error) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		do := what(ts.Value(clusterKey{}).(Cluster))
		if neg || len(args) != 1 || do == nil {
			ts.Fatalf("usage, with several nodes: crash NODE, start NODE")
		}
		id, err := strconv.Atoi(args[0])
		ts.Check(err)
		ts.Check(do(id))
	}
}

// testOf returns the test that a script is.
func testOf(t testscript.T) *testing.T {
	if s, ok := t.(serial); ok {
		return s.T
	}
	return t.(parallel).T
}

// parallel is a testing.T for testscript.
type parallel struct{ *testing.T }

func (p parallel) Run(name string, f func(testscript.T)) {
	p.T.Run(name, func(t *testing.T) { f(parallel{t}) })
}
func (p parallel) Verbose() bool { return testing.Verbose() }

// serial runs one script after the other.
type serial struct{ parallel }

func (serial) Parallel() {}
func (s serial) Run(name string, f func(testscript.T)) {
	s.T.Run(name, func(t *testing.T) { f(serial{parallel{t}}) })
}

// seed produces records that are the same in every run.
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
	ctx, client := producer(ts, kgo.ManualFlushing(), kgo.MaxBufferedRecords(count+1), kgo.ProducerBatchCompression(kgo.NoCompression()))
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

// capture sets a variable from what the last command has printed.
func capture(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture NAME PATTERN")
	}
	found := regexp.MustCompile(args[1]).FindStringSubmatch(ts.ReadFile("stdout"))
	if len(found) < 2 {
		ts.Fatalf("standard output has no %q", args[1])
	}
	ts.Setenv(args[0], found[1])
}

// exits runs a command and looks at its exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	result := execute(ts, args[1], args[2:])
	result.publish(ts)
	if code := result.exitCode; code != want {
		ts.Fatalf("%s exits with %d, not %d", strings.Join(args[1:], " "), code, want)
	}
}

// await runs a command until its output matches.
func await(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: await PATTERN COMMAND...")
	}
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	for deadline := time.Now().Add(patience); ; {
		result := execute(ts, args[1], args[2:])
		if pattern.MatchString(result.stdout) {
			result.publish(ts)
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("timed out waiting for %s to print %q; exit code %d\n%s\n%s", strings.Join(args[1:], " "), args[0], result.exitCode, result.stdout, result.stderr)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// members are the consumers of a script, by their groups.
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
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(ts.Getenv("BROKER"), ",")...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(args[1:]...),
		kgo.ClientID("consumer"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.Balancers(kgo.RangeBalancer()),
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
	case <-time.After(patience):
		ts.Fatalf("group %s assigns nothing", group)
	}
}

// leave ends the consumer of a group, and waits until the group is empty.
func leave(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: leave GROUP")
	}
	joined := ts.Value(membersKey{}).(members)
	client := joined[args[0]]
	if client == nil {
		ts.Fatalf("nobody has joined %s", args[0])
	}
	delete(joined, args[0])
	client.CloseAllowingRebalance()
}

// Clean removes all topics and groups of a cluster, and what its brokers'
// configurations override, so that the next script finds an empty one.
func Clean(ctx context.Context, address string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(address, ",")...), kgo.MetadataMinAge(10*time.Millisecond))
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
	gone, err := admin.DeleteTopics(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	if err := gone.Error(); err != nil {
		return err
	}
	for deadline := time.Now().Add(patience); ; {
		// What the controller has deleted a broker may still list for a moment.
		topics, err := admin.ListTopics(ctx)
		if err == nil && len(topics) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("topics are still there: %v %w", topics.Names(), err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
