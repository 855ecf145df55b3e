package membership

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
)

// runningClusterTimeout limits how long CheckNoRunningCluster waits for an address that does not respond.
const runningClusterTimeout = 3 * time.Second

// CheckNoRunningCluster returns an error if one of the addresses belongs to a controller of an existing cluster. A node
// calls it with its controller.quorum.bootstrap.servers before it is formatted as the only voter of a new cluster.
//
// The check ignores an address that does not respond, because the other nodes of a new cluster usually start later. It
// also ignores a controller that has no metadata, because that controller is waiting to join the new cluster.
//
// Differs from Kafka: formatting a controller as the only voter of a new cluster fails if one of its
// controller.quorum.bootstrap.servers belongs to a running cluster. In Kafka, a controller that is formatted with
// --standalone after its disk was replaced starts a second, empty cluster.
func CheckNoRunningCluster(ctx context.Context, peers peer.Options, addresses []string) error {
	bounded, cancel := context.WithTimeout(ctx, runningClusterTimeout)
	defer cancel()
	clusterIDs := make([]string, len(addresses))
	var requests sync.WaitGroup
	for i, address := range addresses {
		requests.Go(func() { clusterIDs[i] = runningClusterID(bounded, peers, address) })
	}
	requests.Wait()
	for i, id := range clusterIDs {
		if id != "" {
			return fmt.Errorf("controller %s in controller.quorum.bootstrap.servers belongs to the running cluster "+
				"%s, and this node would create a second, empty cluster: to join the running cluster, format with "+
				"--cluster-id %s --no-initial-controllers; to replace it, stop its controllers first",
				addresses[i], id, id)
		}
	}
	return ctx.Err()
}

// runningClusterID returns the cluster ID of the controller at address. It returns "" if the controller does not
// respond or has no metadata.
func runningClusterID(ctx context.Context, peers peer.Options, address string) string {
	const controllerEndpoints = 2 // The endpoint type of KIP-919.
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = controllerEndpoints
	resp, err := peer.DoOnce(ctx, peers, address, req)
	if err != nil {
		return ""
	}
	if cluster := resp.(*kmsg.DescribeClusterResponse); len(cluster.Brokers) > 0 {
		return cluster.ClusterID
	}
	return ""
}
