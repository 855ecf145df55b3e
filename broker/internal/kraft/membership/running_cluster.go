package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
)

// runningClusterTimeout limits how long CheckNoRunningCluster waits for an address that does not respond.
const runningClusterTimeout = 3 * time.Second

// CheckNoRunningCluster returns an error if one of the addresses belongs to a controller of an existing cluster. A node
// calls it with its controller.quorum.bootstrap.servers before it is formatted as the only voter of a new cluster.
//
// The check ignores an address at which no controller listens, because the other nodes of a new cluster usually start
// later. It logs a warning for an address that rejects this node or does not respond in time.
//
// Differs from Kafka: formatting a controller as the only voter of a new cluster fails if one of its
// controller.quorum.bootstrap.servers belongs to a running cluster. In Kafka, a controller that is formatted this way
// after its disk was replaced starts a second, empty cluster.
func CheckNoRunningCluster(ctx context.Context, peers peer.Options, addresses []string, logger *slog.Logger) error {
	bounded, cancel := context.WithTimeout(ctx, runningClusterTimeout)
	defer cancel()
	clusterIDs := make([]string, len(addresses))
	errs := make([]error, len(addresses))
	var requests sync.WaitGroup
	for i, address := range addresses {
		requests.Go(func() { clusterIDs[i], errs[i] = runningClusterID(bounded, peers, address) })
	}
	requests.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	for i, id := range clusterIDs {
		if id != "" {
			return fmt.Errorf("this node would create a second, empty cluster, because the controller at %s "+
				"belongs to the running cluster %s\n"+
				"To join that cluster, start the node without formatting, "+
				"or format with --cluster-id %s --no-initial-controllers.\n"+
				"To create a separate cluster, remove that address from controller.quorum.bootstrap.servers",
				addresses[i], id, id)
		}
	}
	for i, err := range errs {
		if failed, ok := errors.AsType[*net.OpError](err); err != nil && (!ok || failed.Op != "dial") {
			WarnUncheckedCluster(logger.With("address", addresses[i]), err)
		}
	}
	return nil
}

// WarnUncheckedCluster logs that err prevented the check for a running cluster.
func WarnUncheckedCluster(logger *slog.Logger, err error) {
	logger.Warn("Cannot check whether the other controllers already form a cluster; formatting continues",
		"error", err,
		"hint", "if they do, do not start this node: choose a new directory with log.dirs, "+
			"and format it with the cluster's ID and --no-initial-controllers")
}

// runningClusterID returns the cluster ID of the controller at address. It returns "" if the controller has never had a
// leader, because such a controller is waiting to join the new cluster.
func runningClusterID(ctx context.Context, peers peer.Options, address string) (string, error) {
	state, err := probe.Controller(ctx, peers, address)
	if err != nil || state.Candidate != nil {
		return "", err
	}
	if epoch, err := quorumEpoch(ctx, peers, address); err != nil || epoch <= 0 {
		return "", err
	}
	return state.ClusterID, nil
}

// quorumEpoch returns the Raft epoch of the controller at address. It requests a snapshot that does not exist, because
// the error response has the epoch even if the quorum has no leader. A response to DescribeQuorum does not.
func quorumEpoch(ctx context.Context, peers peer.Options, address string) (kafka.LeaderEpoch, error) {
	req := kmsg.NewPtrFetchSnapshotRequest()
	req.Topics = []kmsg.FetchSnapshotRequestTopic{{
		Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.FetchSnapshotRequestTopicPartition{{}},
	}}
	resp, err := peer.DoOnce(ctx, peers, address, req)
	if err != nil {
		return 0, err
	}
	snapshot := resp.(*kmsg.FetchSnapshotResponse)
	if len(snapshot.Topics) == 0 || len(snapshot.Topics[0].Partitions) == 0 {
		return 0, kerr.ErrorForCode(snapshot.ErrorCode)
	}
	return kafka.LeaderEpoch(snapshot.Topics[0].Partitions[0].CurrentLeader.LeaderEpoch), nil
}
