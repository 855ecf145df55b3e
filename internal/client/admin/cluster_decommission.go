package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// Decommissions returns the decommissions that are in progress or complete, ordered by node ID. The error matches
// rpc.ErrUnsupported if the active controller cannot decommission nodes.
func (cl *Client) Decommissions(ctx context.Context) (_ []operations.Decommission, err error) {
	defer convertError(&err)
	all, err := call(ctx, cl, operations.DescribeDecommissions, struct{}{})
	if err != nil {
		return nil, err
	}
	cl.addBytesLeft(ctx, all)
	return all, nil
}

// AlterDecommissions starts and cancels decommissions, and returns without waiting for them. It changes nothing if the
// brokers that would remain cannot hold all replicas.
func (cl *Client) AlterDecommissions(
	ctx context.Context, req operations.DecommissionRequest,
) (_ *operations.DecommissionChanges, err error) {
	defer convertError(&err)
	changes, err := call(ctx, cl, operations.AlterDecommissions, req)
	switch {
	case errors.Is(err, kerr.InvalidReplicationFactor):
		return nil, withHint(err, "add brokers first, or lower the replication factor with "+
			"'moldau partitions move TOPIC --replicas N'")
	case errors.Is(err, kerr.BrokerIDNotRegistered):
		return nil, withHint(err, "'moldau cluster nodes' lists the nodes")
	case err != nil:
		return nil, err
	}
	cl.addBytesLeft(ctx, changes.Decommissions)
	return &changes, nil
}

const (
	// decommissionPollInterval is the delay between two checks of a decommission's progress.
	decommissionPollInterval = 500 * time.Millisecond
	// decommissionOutageTimeout is how long AwaitDecommissions tolerates failing requests, as during a failover.
	decommissionOutageTimeout = 2 * time.Minute
)

// AwaitDecommissions waits until the decommissions of the nodes are complete, and returns them. It passes their state
// to onProgress after each check. It fails if one of them is canceled. If ctx ends first, the cluster continues.
func (cl *Client) AwaitDecommissions(
	ctx context.Context, nodes []int32, onProgress func([]operations.Decommission),
) (_ []operations.Decommission, err error) {
	defer convertError(&err)
	for lastSuccess := time.Now(); ; {
		all, err := cl.Decommissions(ctx)
		if err == nil {
			lastSuccess = time.Now()
			selected, err := selectDecommissions(all, nodes)
			if err != nil {
				return nil, err
			}
			onProgress(selected)
			if !slices.ContainsFunc(selected, func(d operations.Decommission) bool { return !d.IsComplete() }) {
				return selected, nil
			}
		} else if errors.Is(err, ErrUnauthorized) || time.Since(lastSuccess) > decommissionOutageTimeout {
			return nil, err
		}
		if err := pause.For(ctx, decommissionPollInterval); err != nil {
			return nil, err
		}
	}
}

func selectDecommissions(all []operations.Decommission, nodes []int32) ([]operations.Decommission, error) {
	selected := make([]operations.Decommission, 0, len(nodes))
	for _, id := range nodes {
		i := slices.IndexFunc(all, func(d operations.Decommission) bool { return d.NodeID == id })
		if i < 0 {
			return nil, fmt.Errorf("the decommission of node %d was canceled", id)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// addBytesLeft sets BytesLeft of each decommission. It stays nil if the brokers do not report the sizes.
func (cl *Client) addBytesLeft(ctx context.Context, all []operations.Decommission) {
	var sizes *replicaSizes
	if slices.ContainsFunc(all, func(d operations.Decommission) bool { return d.PartitionsLeft > 0 }) {
		sizes = cl.readReplicaSizes(ctx)
	}
	for i := range all {
		if d := &all[i]; d.PartitionsLeft == 0 {
			d.BytesLeft = new(int64(0))
		} else if sizes != nil {
			d.BytesLeft = new(sizes.bytesLeft(d.NodeID))
		}
	}
}

// replicaSizes holds what is needed to compute how much data must be copied to empty a broker.
type replicaSizes struct {
	logs *replicaLogs
	// replicas and adding hold the replicas of each partition, and those of them that a reassignment is adding.
	replicas, adding map[replicaKey][]int32
}

// readReplicaSizes returns nil if a request fails.
func (cl *Client) readReplicaSizes(ctx context.Context) *replicaSizes {
	topics, err := cl.kadm.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil
	}
	moves, err := cl.readReassignments(ctx)
	if err != nil {
		return nil
	}
	sizes := &replicaSizes{cl.readReplicaLogs(ctx), map[replicaKey][]int32{}, map[replicaKey][]int32{}}
	if len(sizes.logs.dirs) == 0 {
		return nil
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			sizes.replicas[replicaKey{topic: p.Topic, partition: p.Partition}] = p.Replicas
		}
	}
	for _, r := range moves {
		sizes.adding[replicaKey{topic: r.Topic, partition: r.Partition}] = r.Adding
	}
	return sizes
}

// bytesLeft returns the size of the broker's partitions, minus what their new replicas have already copied. It uses the
// largest replica of each partition, because the broker itself may be offline.
func (s *replicaSizes) bytesLeft(broker int32) (left int64) {
	for key, replicas := range s.replicas {
		if !slices.Contains(replicas, broker) {
			continue
		}
		var size, copied int64
		for _, id := range replicas {
			logSize := s.logs.current[replicaKey{key.topic, key.partition, id}].Size
			size = max(size, logSize)
			if slices.Contains(s.adding[key], id) {
				copied = max(copied, logSize)
			}
		}
		left += size - copied
	}
	return left
}
