//go:build e2e

package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/moldau"
)

// operator is a test harness that starts nodes without a configuration file, each in its own directory, and runs CLI
// commands against them.
type operator struct {
	t         *testing.T
	ctx       context.Context
	addresses []string
}

func newOperator(t *testing.T, addresses int) *operator {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return &operator{t: t, ctx: ctx, addresses: testport.Addresses(t, addresses)}
}

func (o *operator) command(dir, line string) *exec.Cmd {
	cmd := exec.CommandContext(o.ctx, binary, strings.Fields(line)...)
	cmd.Dir, cmd.Env = dir, []string{}
	return cmd
}

func (o *operator) launch(dir, flags string) *moldau.Process {
	p, err := moldau.Run(o.command(dir, "start "+flags), nil)
	must.OK(o.t, err)
	o.t.Cleanup(p.Kill)
	return p
}

func (o *operator) start(dir, flags string) *moldau.Process {
	o.t.Helper()
	p := o.launch(dir, flags)
	must.OK(o.t, p.Await(o.ctx))
	return p
}

// awaitOutput repeats a CLI command until its output contains want.
func (o *operator) awaitOutput(at *moldau.Process, line, want string) {
	o.t.Helper()
	must.Eventually(o.t, want, func() error {
		if out, _ := o.command("", line+" -b "+at.Addr()).CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("the output of moldau %s does not contain %q:\n%s", line, want, out)
		}
		return nil
	})
}

func (o *operator) client(at *moldau.Process) *kgo.Client {
	cl, err := kgo.NewClient(kgo.SeedBrokers(at.Addr()), kgo.MetadataMinAge(50*time.Millisecond))
	must.OK(o.t, err)
	o.t.Cleanup(cl.Close)
	return cl
}

// A broker that is configured only with the bootstrap address joins a standalone node. A second controller then joins
// too.
func TestNodesJoinWithoutConfigFile(t *testing.T) {
	o := newOperator(t, 2)
	first := o.start(t.TempDir(),
		"-o moldau.http.listener= -o listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://"+o.addresses[0])
	dir := t.TempDir()
	bootstrap := "-o controller.quorum.bootstrap.servers=" + o.addresses[0]
	cl := o.client(first)
	must.Eventually(o.t, "the group coordinator", func() error {
		return kadm.NewClient(cl).FindGroupCoordinators(o.ctx, "g").Error()
	})
	second := o.start(dir, bootstrap)
	// Creating the cluster's first topic with more than one replica also raises the replication factor of internal
	// topics such as __consumer_offsets.
	_, err := kadm.NewClient(cl).CreateTopic(o.ctx, 1, 2, map[string]*string{"min.insync.replicas": new("2")}, "both")
	must.OK(o.t, err)
	must.Eventually(o.t, "the second replica", func() error {
		topics, err := kadm.NewClient(cl).ListTopicsWithInternal(o.ctx, kafka.ConsumerOffsetsTopic)
		if isr := topics[kafka.ConsumerOffsetsTopic].Partitions[0].ISR; len(isr) != 2 {
			return errors.Join(err, fmt.Errorf("committed offsets are on %v, not on both brokers", isr))
		}
		return nil
	})
	must.OK(o.t, second.Stop(o.ctx))
	second = o.start(dir, bootstrap) // Restart the second broker with the same directory. It must keep its node ID.
	must.OK(o.t, cl.ProduceSync(o.ctx, &kgo.Record{Topic: "both"}).FirstErr())

	o.start(t.TempDir(), bootstrap+" -o listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://"+o.addresses[1])
	o.awaitOutput(second, "quorum describe", o.addresses[1])
}

// Five controllers bootstrap a quorum, and two of them are killed. The two restart after the leader has deleted
// metadata records that they have not replicated. One of them restarts at a new address. Finally, one voter is removed
// permanently.
func TestFiveControllerQuorumLifecycle(t *testing.T) {
	const size = 5
	o := newOperator(t, size+1)
	var initial, dirs []string
	for i := range size {
		initial = append(initial, fmt.Sprintf("%d@%s:%v", i+1, o.addresses[i], kafka.NewUUID()))
		dirs = append(dirs, t.TempDir())
	}
	common := " -o metadata.log.max.record.bytes.between.snapshots=1000 -o metadata.max.retention.bytes=1 -o " +
		"moldau.http.listener= -o controller.quorum.auto.join.enable=false -o controller.quorum.bootstrap.servers=" +
		strings.Join(o.addresses[:size], ",")
	flags := func(i int) string {
		return fmt.Sprintf("-o process.roles=controller -o node.id=%d -o listeners=CONTROLLER://%s",
			i+1, o.addresses[i]) + common
	}
	var controllers []*moldau.Process
	for i := range size {
		out, err := o.command(dirs[i], "format -t MoldauTestCluster00001 -I "+strings.Join(initial, ",")+" "+flags(i)).
			CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		controllers = append(controllers, o.launch(dirs[i], flags(i)))
	}
	broker, laggingDir := o.start(t.TempDir(), common), t.TempDir()
	lagging := o.start(laggingDir, common+" -o node.id=9")
	// A feature change requires that all five controllers have registered.
	o.setFeature(broker, "eligible.leader.replicas.version", 0, moldau.SafeDowngrade)
	o.setFeature(lagging, "eligible.leader.replicas.version", 1, moldau.Upgrade)
	o.awaitOutput(broker, "cluster unregister 9", "stop it first")

	must.OK(o.t, lagging.Stop(o.ctx))
	controllers[3].Kill()
	controllers[4].Kill()
	// The snapshot file names are sorted from oldest to newest. The metadata log starts at the oldest snapshot.
	snapshots := func(dir string) []string {
		names, err := fs.Glob(os.DirFS(dir), "moldau-data/__cluster_metadata-0/*.checkpoint")
		must.OK(o.t, err)
		return names
	}
	admin, topics := kadm.NewClient(o.client(broker)), 0
	for range 4 {
		// Wait for four new metadata snapshots on each running controller. The running controllers then delete records
		// that the two killed controllers have not replicated. One snapshot is not enough, because it may have been
		// started before the controllers were killed.
		newest := slices.Max(slices.Concat(snapshots(dirs[0]), snapshots(dirs[1]), snapshots(dirs[2])))
		for slices.ContainsFunc(dirs[:3], func(dir string) bool {
			return slices.ContainsFunc(snapshots(dir), func(name string) bool { return name <= newest })
		}) {
			topics++
			must.Eventually(o.t, "a new topic", func() error {
				_, err := admin.CreateTopic(o.ctx, 1, 1, nil, fmt.Sprint("t", topics))
				if !errors.Is(err, kerr.TopicAlreadyExists) {
					return err
				}
				return nil
			})
		}
	}
	// Kill a controller to force an election. The controller that restarts at a new address then knows neither the
	// current leader nor the leader epoch.
	controllers[0].Kill()
	controllers[3] = o.start(dirs[3], flags(3))
	o.addresses[4] = o.addresses[size]
	controllers[4] = o.start(dirs[4], flags(4))
	lagging = o.start(laggingDir, common)
	o.awaitOutput(lagging, "quorum describe", o.addresses[size])
	for _, p := range []*moldau.Process{controllers[3], controllers[4], lagging} {
		must.Eventually(o.t, "the snapshot", func() error {
			if !strings.Contains(p.Output(), "Installed a metadata snapshot") {
				return fmt.Errorf("the node has not installed a snapshot:\n%s", p.Output())
			}
			return nil
		})
	}

	o.awaitOutput(broker, "cluster unregister --controller 1", "it is a voter")
	// Run "quorum remove" until it reports that node 1 is not a voter. The first run removes the voter, and the next
	// run prints that message.
	o.awaitOutput(broker, "quorum remove 1 --yes", "is not a voter")
	o.awaitOutput(broker, "cluster unregister --controller 1", "CONTROLLER_ID_NOT_REGISTERED")
	// Kill another controller, so that the quorum has a majority only if the two restarted controllers take part.
	controllers[1].Kill()
	o.setFeature(lagging, "group.version", 0, moldau.SafeDowngrade)
	o.awaitOutput(lagging, "topics list", fmt.Sprint("t", topics))
}

// setFeature changes a feature level through a broker and waits until that broker reports the new level to clients.
func (o *operator) setFeature(at *moldau.Process, name string, level int16, upgradeType int8) {
	o.t.Helper()
	broker := o.client(at).SeedBrokers()[0]
	must.Eventually(o.t, name, func() error { return moldau.SetFeature(o.ctx, broker, name, level, upgradeType) })
}
