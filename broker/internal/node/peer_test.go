package node

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
)

// Connecting to another node must fail if that node's ID or cluster ID differs from the expected one.
func TestPeerConnectionsCheckNodeAndClusterID(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := n.shared.nodeID()
	var address string
	for ok := false; !ok; { // The controller's address may not be in the metadata yet.
		seen := n.meta.metadata.PublishedOffset()
		if address, ok = n.controller.controllerAddress(id); !ok {
			if err := n.meta.metadata.WaitOffset(t.Context(), seen+1); err != nil {
				t.Fatal(err)
			}
		}
	}
	if want := n.Addr("CONTROLLER").String(); address != want && address != "localhost"+want[len("127.0.0.1"):] {
		t.Errorf("the controller is registered at %s, but listens on %s", address, want)
	}
	describe := func(address, cluster string, node kafka.NodeID) error {
		c := peer.New(peer.Options{
			ClusterID: cluster,
			Address:   func(kafka.NodeID) (string, bool) { return address, true },
		})
		defer c.Close()
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version = req.MaxVersion()
		if address == n.Addr("CONTROLLER").String() {
			req.EndpointType = 2
		}
		resp, err := c.Do(t.Context(), node, req)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.(*kmsg.DescribeClusterResponse).ErrorCode)
	}
	for _, listener := range []string{"PLAINTEXT", "CONTROLLER"} {
		if err := describe(n.Addr(listener).String(), n.ClusterID(), id); err != nil {
			t.Errorf("%s: %v", listener, err)
		}
	}
	plaintext := n.Addr("PLAINTEXT").String()
	err := describe(plaintext, "another", id)
	if !errors.Is(err, peer.ErrNotDelivered) || !errors.Is(err, kerr.RebootstrapRequired) {
		t.Errorf("request for another cluster: %v", err)
	}
	err = describe(plaintext, n.ClusterID(), id+1)
	if !errors.Is(err, peer.ErrNotDelivered) || !errors.Is(err, kerr.RebootstrapRequired) {
		t.Errorf("request for another node: %v", err)
	}
}
