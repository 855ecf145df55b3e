package moldau

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ActiveController returns the node ID of the quorum leader. It uses DescribeQuorum, because the controller ID in a
// Metadata response is an arbitrary broker.
func ActiveController(ctx context.Context, cluster kmsg.Requestor) (int32, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp, err := req.RequestWith(ctx, cluster)
	if err != nil {
		return 0, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return 0, err
	}
	p := resp.Topics[0].Partitions[0]
	if p.LeaderID < 0 {
		return 0, errors.New("the quorum has no leader")
	}
	return p.LeaderID, kerr.ErrorForCode(p.ErrorCode)
}
