package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/nodehooks"
)

const threeServers = "node1:9093,node2:9093,node3:9093"

// newIdenticalNodes configures n nodes that have nothing but the first three as bootstrap servers: no cluster ID, and
// no controller.quorum.auto.join.enable.
func newIdenticalNodes(t *testing.T, n int) []*virtualNode {
	nodes := newVirtualNodes(t, n, map[string]string{bootstrapKey: threeServers})
	for _, v := range nodes {
		v.cfg.Environ = nil
		delete(v.cfg.Properties, "controller.quorum.auto.join.enable")
	}
	return nodes
}

// formCluster starts nodes and creates the marker topic.
func formCluster(nodes ...*virtualNode) {
	startNodes(nodes...)
	nodes[0].createMarkerTopic()
}

func (v *virtualNode) fs() vfs.FS { return nodehooks.Of(v.cfg).FS }

// wantVoters checks that the nodes serve the original cluster, and are its voters with their current disks.
func wantVoters(nodes ...*virtualNode) {
	t := nodes[0].t
	t.Helper()
	wantOriginalCluster(nodes...)
	var want, got []string
	for _, v := range nodes {
		want = append(want, fmt.Sprint(v.node.shared.nodeID(), v.node.shared.dirs.MetadataDirID()))
	}
	for _, voter := range nodes[0].node.controller.quorum.Voters() {
		got = append(got, fmt.Sprint(voter.ID, voter.DirectoryID))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the voters are %q, want %q", got, want)
	}
}

func wantLogged(t *testing.T, log string, counts map[string]int) {
	t.Helper()
	for text, want := range counts {
		if got := strings.Count(log, text); got != want {
			t.Errorf("%q is logged %d times, want %d:\n%s", text, got, want, log)
		}
	}
}

func TestIdenticalNodesFormOneCluster(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 5)
		nodes[4].makeBrokerOnly()
		log := logToFile(t, &nodes[0].cfg)
		startNodes(nodes[0], nodes[1], nodes[3], nodes[4])
		wantState("starting", nodes[0], nodes[1], nodes[3], nodes[4])
		wantLogged(t, log(), map[string]int{"no response from node3:9093": 1, "Creating a new cluster": 0})

		formCluster(nodes[2])
		wantVoters(nodes[:4]...)
		wantOriginalCluster(nodes[4])
		wantLogged(t, log(), map[string]int{"Waiting to join": 1, "Creating a new cluster": 1})

		// A controller joins only once, so that the operator can remove it.
		self := nodes[3].node.shared
		for _, v := range nodes[:3] {
			// Only the active controller succeeds.
			_ = v.node.controller.quorum.RemoveVoter(t.Context(), self.nodeID(), self.dirs.MetadataDirID())
		}
		nodes[3].stop()
		startNodes(nodes[3])
		wantVoters(nodes[:3]...)
		wantOriginalCluster(nodes[3])
	})
}

func TestNodeThatLostItsDiskReplacesItsVoterAndRefillsItsReplicas(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*virtualNode){
		"the whole disk": (*virtualNode).replaceDisk,
		"only the metadata log": func(v *virtualNode) {
			v.stop()
			if err := v.fs().RemoveAll("/data/__cluster_metadata-0"); err != nil {
				v.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := newIdenticalNodes(t, 3)
				formCluster(nodes...)
				nodes[0].createTopic("replicated", 3)
				oldID := nodes[0].node.shared.dirs.MetadataDirID()
				lose(nodes[0])
				log := logToFile(t, &nodes[0].cfg)
				startNodes(nodes[0])
				wantVoters(nodes...)
				if nodes[0].node.shared.dirs.MetadataDirID() == oldID {
					t.Error("the node votes under the directory ID of its lost log")
				}
				if isr := nodes[1].node.meta.metadata.Image().Topic("replicated").Partition(0).ISR; len(isr) != 3 {
					t.Errorf("the ISR is %v", isr)
				}
				wantLogged(t, log(), map[string]int{"Joining the existing cluster": 1, "Creating a new cluster": 0})
			})
		})
	}
}

func TestNodeRegainsItsVoteWhenItsOldDiskIsPutBack(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 3)
		formCluster(nodes...)
		oldDisk := nodehooks.Of(nodes[2].cfg)
		nodes[2].replaceDisk()
		startNodes(nodes[2])
		wantVoters(nodes...)
		nodes[2].stop()
		nodes[2].cfg = nodehooks.With(nodes[2].cfg, oldDisk)
		startNodes(nodes[2])
		wantVoters(nodes...)
	})
}

func TestTwoEmptyNodesDoNotReplaceTheClusterOfTheThird(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 3)
		formCluster(nodes...)
		clusterID := nodes[0].node.ClusterID()
		stopAll(nodes...)
		nodes[0].replaceDisk()
		nodes[1].replaceDisk()
		log := logToFile(t, &nodes[0].cfg)
		startNodes(nodes[:2]...)
		startNodes(nodes[2])
		wantState("starting", nodes...)
		nodes[0].replaceLostVoter(clusterID, log())
		wantVoters(nodes...)
	})
}

// replaceLostVoter formats and restarts an empty controller as docs/operations/replace-disk.md describes. log is the
// controller's log.
func (v *virtualNode) replaceLostVoter(clusterID, log string) {
	v.t.Helper()
	_, voters, _ := strings.Cut(log, "its voters are ")
	voters, _, _ = strings.Cut(voters, ")")
	v.stop()
	o := logdirs.FormatOptions{ClusterID: clusterID, InitialControllers: strings.Split(voters, ",")}
	if _, err := Format(v.t.Context(), v.cfg, o); err != nil {
		v.t.Fatal(err)
	}
	startNodes(v)
}

func TestClusterRecoversWhenASecondDiskIsLostWhileTheFirstNodeRejoins(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 3)
		formCluster(nodes...)
		clusterID := nodes[0].node.ClusterID()
		nodes[0].replaceDisk()
		launchNodes(nodes[0])
		for joining := false; !joining; time.Sleep(time.Millisecond) {
			joining, _ = quorum.IsFormatted(nodes[0].fs(), "/data")
		}
		stopAll(nodes...)
		nodes[1].replaceDisk()
		firstLog, secondLog := logToFile(t, &nodes[0].cfg), logToFile(t, &nodes[1].cfg)
		startNodes(nodes...)
		wantState("starting", nodes...)
		if !strings.Contains(firstLog(), "see docs/operations/replace-disk.md") {
			t.Errorf("the node that had begun to rejoin does not point to the guide:\n%s", firstLog())
		}
		nodes[1].replaceLostVoter(clusterID, secondLog())
		wantVoters(nodes...)
	})
}

// Node 1 creates the cluster. The others are stopped before they can learn of it.
func TestFormationSurvivesInterruption(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]func(nodes []*virtualNode){
		"all nodes restart":           func([]*virtualNode) {},
		"the creator loses its disk":  func(nodes []*virtualNode) { nodes[0].replaceDisk() },
		"another node loses its disk": func(nodes []*virtualNode) { nodes[1].replaceDisk() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := newIdenticalNodes(t, 3)
				launchNodes(nodes...)
				for formatted := false; !formatted; time.Sleep(time.Millisecond) {
					formatted, _ = quorum.IsFormatted(nodes[0].fs(), "/data")
				}
				stopAll(nodes...)
				if formatted, _ := quorum.IsFormatted(nodes[1].fs(), "/data"); formatted {
					t.Fatal("node 2 was stopped too late")
				}
				after(nodes)
				formCluster(nodes...)
				wantVoters(nodes...)
			})
		})
	}
}

func TestBootstrapServersGrowFromOneToThree(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 3)
		nodes[0].cfg.Properties[bootstrapKey] = "node1:9093"
		formCluster(nodes[0])
		nodes[0].stop()
		startNodes(nodes[1:]...)
		wantState("starting", nodes[1:]...)
		nodes[0].cfg.Properties[bootstrapKey] = threeServers
		startNodes(nodes[0])
		wantVoters(nodes...)
	})
}

func TestEmptyBootstrapServersDoNotReplaceTheClusterOfARunningBroker(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 4)
		nodes[3].makeBrokerOnly()
		formCluster(nodes...)
		for _, v := range nodes[:3] {
			v.replaceDisk()
		}
		startNodes(nodes[:3]...)
		for _, v := range nodes[:3] {
			if state := v.state(); state != "starting" && !strings.Contains(state, "node 4 of the existing cluster") {
				t.Errorf("a controller is in the state: %s", state)
			}
		}
	})
}

func TestSecondControllerWithTheSameIDDoesNotDisplaceARunningVoter(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 4)
		formCluster(nodes[:3]...)
		nodes[3].cfg.Properties["node.id"] = "2"
		log := logToFile(t, &nodes[3].cfg)
		startNodes(nodes[3])
		wantVoters(nodes[:3]...)
		wantLogged(t, log(), map[string]int{"Give this node another node.id": 1})
	})
}

func TestIdenticalNodesFormAClusterWithSCRAMAndACLs(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const login = `org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="pw";`
		nodes := newIdenticalNodes(t, 3)
		for _, v := range nodes {
			maps.Copy(v.cfg.Properties, map[string]string{
				"listener.security.protocol.map":       "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
				"inter.broker.listener.name":           "PLAINTEXT",
				"sasl.enabled.mechanisms":              "SCRAM-SHA-256",
				"sasl.mechanism.controller.protocol":   "SCRAM-SHA-256",
				"sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
				"authorizer.class.name":                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				"super.users":                          "User:node",
				"moldau.initial.scram.users": "SCRAM-SHA-512=[name=admin,password=a;b]; " +
					"SCRAM-SHA-256=[name=node,password=pw]",

				"listener.name.controller.scram-sha-256.sasl.jaas.config": login,
				"listener.name.plaintext.scram-sha-256.sasl.jaas.config":  login,
			})
		}
		formCluster(nodes...)
		nodes[1].replaceDisk()
		startNodes(nodes[1])
		wantVoters(nodes...)
	})
}

func TestDecommissionedControllerDoesNotJoinAgain(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 4)
		formCluster(nodes[:3]...)
		d := &metadata.Decommission{NodeID: 4, Completed: time.Now()}
		for _, v := range nodes[:3] {
			// Only the active controller succeeds.
			_, _ = v.node.controller.quorum.Do(t.Context(), 0, func(*controller.Core, time.Time) controller.Result {
				return controller.Result{Records: []metadata.Record{d.Record()}}
			})
		}
		p := nodes[3].cfg.Properties
		p["process.roles"] = "controller"
		p["listeners"] = "CONTROLLER://node4:9093"
		log := logToFile(t, &nodes[3].cfg)
		startNodes(nodes[3])
		wantVoters(nodes[:3]...)
		wantLogged(t, log(), map[string]int{"has been decommissioned and can be stopped": 1})
	})
}
