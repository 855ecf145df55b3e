package node

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/bubble"
)

const votersKey = "controller.quorum.voters"

// upgradeKRaftVersion asks the node's broker to make the quorum dynamic, and returns the error message.
func (v *virtualNode) upgradeKRaftVersion(validateOnly bool) string {
	v.t.Helper()
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.ValidateOnly = validateOnly
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{
		{Feature: "kraft.version", MaxVersionLevel: 1, UpgradeType: 1},
	}
	address := v.node.shared.static.Broker.AdvertisedListeners[0].Address()
	resp, err := peer.DoOnce(v.t.Context(), v.node.broker.brokerPeers(), address, req)
	if err != nil {
		v.t.Fatal(err)
	}
	time.Sleep(time.Second)
	if resp := resp.(*kmsg.UpdateFeaturesResponse); resp.ErrorCode != 0 {
		return *resp.ErrorMessage
	}
	return ""
}

func wantKRaftVersion(want int16, nodes ...*virtualNode) {
	for _, v := range nodes {
		v.t.Helper()
		if got := v.node.meta.role.kraftVersion(); got != want {
			v.t.Fatalf("node %d has kraft.version %d, want %d", v.node.shared.nodeID(), got, want)
		}
	}
}

func TestStaticQuorumBecomesDynamic(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newVirtualNodes(t, 4, map[string]string{votersKey: "1@node1:9093,2@node2:9093,3@node3:9093"})
		for _, v := range nodes {
			delete(v.cfg.Properties, "controller.quorum.auto.join.enable")
		}
		broker := nodes[3]
		broker.makeBrokerOnly()
		formCluster(nodes...)

		nodes[2].stop()
		time.Sleep(settleTime)
		if message := broker.upgradeKRaftVersion(false); !strings.Contains(message, "voter 3: no response") {
			t.Fatalf("upgrade without a voter: %q", message)
		}
		startNodes(nodes[2])
		for _, step := range []struct {
			validateOnly bool
			want         int16
		}{{true, 0}, {false, 1}, {false, 1}} {
			if message := broker.upgradeKRaftVersion(step.validateOnly); message != "" {
				t.Fatal(message)
			}
			wantKRaftVersion(step.want, nodes...)
		}
		wantVoters(nodes[:3]...)

		// A node can lose its disk before its settings are changed.
		nodes[1].replaceDisk()
		startNodes(nodes[1])
		wantVoters(nodes[:3]...)

		for _, v := range nodes {
			v.stop()
			delete(v.cfg.Properties, votersKey)
			v.cfg.Properties[bootstrapKey] = threeServers
			startNodes(v)
		}
		nodes[0].replaceDisk()
		startNodes(nodes[0])
		wantVoters(nodes[:3]...)
		broker.createTopic("after", 3)
	})
}

func TestStaticQuorumOfOneBecomesDynamicAndGrows(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes := newIdenticalNodes(t, 3)
		delete(nodes[0].cfg.Properties, bootstrapKey)
		nodes[0].cfg.Properties[votersKey] = "1@node1:9093"
		formCluster(nodes[0])
		startNodes(nodes[1:]...)
		wantState("starting", nodes[1:]...)
		if message := nodes[0].upgradeKRaftVersion(false); message != "" {
			t.Fatal(message)
		}
		time.Sleep(settleTime)
		wantVoters(nodes...)
	})
}

// After the upgrade, the other nodes would look for the controller at an address that does not work.
func TestUpgradeChecksTheAdvertisedAddressOfTheActiveController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		node := newVirtualNodes(t, 1, map[string]string{
			votersKey:              "1@node1:9093",
			"advertised.listeners": "PLAINTEXT://node1:9092,CONTROLLER://unknown:9093",
		})[0]
		formCluster(node)
		if message := node.upgradeKRaftVersion(false); !strings.Contains(message, "advertised address unknown:9093") {
			t.Errorf("got %q", message)
		}
		wantKRaftVersion(0, node)
	})
}
