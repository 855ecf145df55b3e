package broker

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
)

// Other nodes reach this one by the address that the metadata has, and only if they mean
// this node of this cluster.
func TestOtherNodesReachThisOne(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := n.nodeID()
	var address string
	for ok := false; !ok; { // The controller registers beside the rest of the start.
		seen := n.metadata.PublishedOffset()
		if address, ok = n.controllerAddress(id); !ok {
			if err := n.metadata.WaitOffset(t.Context(), seen+1); err != nil {
				t.Fatal(err)
			}
		}
	}
	if want := n.Addr("CONTROLLER").String(); address != want && address != "localhost"+want[len("127.0.0.1"):] {
		t.Errorf("the controller is said to be at %s, and listens on %s", address, want)
	}
	ask := func(address, cluster string, node kafka.NodeID) error {
		c := peer.New(peer.Options{ClusterID: cluster, Address: func(kafka.NodeID) (string, bool) { return address, true }})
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
		if err := ask(n.Addr(listener).String(), n.ClusterID(), id); err != nil {
			t.Errorf("%s: %v", listener, err)
		}
	}
	plaintext := n.Addr("PLAINTEXT").String()
	if err := ask(plaintext, "another", id); !errors.Is(err, peer.ErrNotDelivered) || !errors.Is(err, kerr.RebootstrapRequired) {
		t.Errorf("who means another cluster: %v", err)
	}
	if err := ask(plaintext, n.ClusterID(), id+1); !errors.Is(err, peer.ErrNotDelivered) || !errors.Is(err, kerr.RebootstrapRequired) {
		t.Errorf("who means another node: %v", err)
	}
}
