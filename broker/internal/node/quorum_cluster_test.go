package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/nodehooks"
)

// Without auto-join, a new controller is an observer of the quorum. The quorum status shows the node ID and directory
// ID that are needed to add it as a voter.
func TestNewControllerIsObserverUntilAdded(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, bootstrapServers)
	for i, o := range []logdirs.FormatOptions{{Standalone: true}, {NoInitialControllers: true}} {
		if _, err := Format(t.Context(), c.configs[i], o); err != nil {
			t.Fatal(err)
		}
		c.start(i)
	}
	var follower quorum.Voter
	must.Eventually(t, "the observer has caught up", func() bool {
		s, _ := c.nodes[0].controller.quorum.Status(t.Context())
		if len(s.Observers) != 1 {
			return false
		}
		follower = s.Observers[0].Voter
		return !s.Observers[0].LastCaughtUp.IsZero()
	})
	if follower.ID != 2 || follower.DirectoryID != c.nodes[1].shared.dirs.MetadataDirID() {
		t.Fatalf("the observer is %+v", follower)
	}
	follower.Endpoints = c.nodes[1].controller.member.Endpoints
	follower.MaxKRaftVersion = 1
	err := c.nodes[0].controller.quorum.AddVoter(t.Context(), follower)
	if err != nil && !errors.Is(err, kerr.NotController) { // Adding the second voter may cause a new election.
		t.Fatal(err)
	}
	must.Eventually(t, "both voters have caught up", func() bool {
		s, _ := c.nodes[c.awaitActiveController()].controller.quorum.Status(t.Context())
		return len(s.Observers) == 0 && len(s.Voters) == 2 && !s.Voters[0].LastCaughtUp.IsZero() &&
			!s.Voters[1].LastCaughtUp.IsZero()
	})
}

// A broker that cannot write its copy of the metadata log must make the controller fence it. Otherwise the controller
// would assign new partitions to the broker, and the broker would never learn of them.
func TestBrokerWithStaleMetadataIsFenced(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"voter", "observer"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			voters := map[string]int{"voter": 3, "observer": 2}[role]
			c := newTestCluster(t, 3, func(all []string) string { return staticVoters(all[:voters]) },
				"broker.heartbeat.interval.ms=100", "metadata.max.idle.interval.ms=50")
			disk, third := faultfs.New(memfs.New()), &c.configs[2]
			*third = nodehooks.With(*third, nodehooks.Hooks{FS: disk})
			third.Overrides = append(third.Overrides, "broker.session.timeout.ms=1000")
			if role == "observer" {
				third.Overrides = append(slices.Delete(third.Overrides, 1, 2), "process.roles=broker",
					"listeners=PLAINTEXT://"+c.addresses[2])
			}
			c.format(0, 1)
			c.start(0, 1)
			c.start(2)
			n := c.nodes[2]
			fenced := func() bool {
				b := c.nodes[0].meta.metadata.Image().Broker(3)
				return b == nil || b.Fenced
			}
			responds := func() bool {
				_, err := peer.DoOnce(t.Context(), n.shared.controllerPeers(nil), c.addresses[2],
					kmsg.NewPtrMetadataRequest())
				return err == nil
			}
			must.Eventually(t, "the broker is unfenced", func() bool { return !fenced() })
			disk.Inject(faultfs.Fault{
				Kinds: []faultfs.Kind{faultfs.Write},
				Path:  n.shared.static.Broker.MetadataDir + "/__cluster_metadata-0/*.log",
				Err:   syscall.ENOSPC,
			})
			must.Eventually(t, "the broker is fenced and stops responding", func() bool {
				return n.broker.lifecycle.HasStaleMetadata() && fenced() && !responds()
			})
			if r := n.shared.health.Readiness(); r.OK || !strings.Contains(fmt.Sprint(r), "cannot keep up with") {
				t.Errorf("unexpected readiness report: %v", r)
			}
			disk.Clear()
			must.Eventually(t, "the broker has recovered", func() bool {
				return !fenced() && n.shared.health.Readiness().OK && responds()
			})
		})
	}
}

func TestNodeWithoutMajorityReportsUnavailableVoters(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, staticVoters)
	c.start(0, 1)
	c.nodes[1].stopAbruptly()
	c.nodes[1] = nil
	reports := func(text string) func() bool {
		return func() bool { return strings.Contains(fmt.Sprint(c.nodes[0].shared.health.Readiness()), text) }
	}
	must.Eventually(t, "the readiness report names the missing voter", reports("this node; 2@127.0.0.1:"))

	foreign := c.configs[1]
	foreign = nodehooks.With(foreign, nodehooks.Hooks{FS: memfs.New()})
	foreign.Environ = []string{"CLUSTER_ID=AnotherTestCluster0001"}
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer cancel()
	// Start the node with the wrong cluster ID in the background, because Start blocks without a quorum majority.
	starting.Go(func() { _, _ = Start(ctx, foreign) })
	must.Eventually(t, "the readiness report names the cluster ID mismatch", reports("it belongs to another cluster"))
}
