package channel

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
)

// describeQuorum handles DescribeQuorum. As in Apache Kafka, a request for anything but exactly __cluster_metadata-0
// gets UNKNOWN_TOPIC_OR_PARTITION for every partition, and a node that is not the leader responds with
// NOT_LEADER_OR_FOLLOWER.
func (l *Local) describeQuorum(ctx context.Context, req *kmsg.DescribeQuorumRequest) (kmsg.Response, error) {
	status, err := l.quorum.Status(ctx)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	resp.ErrorMessage = kmsg.StringPtr("")
	var partitionErr *kerr.Error
	switch {
	case !requestsMetadataLog(req):
		partitionErr = kerr.UnknownTopicOrPartition
	case !l.quorum.IsActive():
		partitionErr = kerr.NotLeaderForPartition
	default:
		resp.Nodes = describeNodes(status)
	}
	for _, topic := range req.Topics {
		t := kmsg.NewDescribeQuorumResponseTopic()
		t.Topic = topic.Topic
		for _, partition := range topic.Partitions {
			p := kmsg.NewDescribeQuorumResponseTopicPartition()
			p.Partition = partition.Partition
			if partitionErr != nil {
				p.ErrorCode = partitionErr.Code
				p.ErrorMessage = &partitionErr.Description
			} else {
				fillQuorumPartition(&p, status)
			}
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}

func requestsMetadataLog(req *kmsg.DescribeQuorumRequest) bool {
	return len(req.Topics) == 1 && req.Topics[0].Topic == kafka.ClusterMetadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
}

func describeNodes(status quorum.Status) []kmsg.DescribeQuorumResponseNode {
	var all []kmsg.DescribeQuorumResponseNode
	for _, v := range status.Voters {
		n := kmsg.NewDescribeQuorumResponseNode()
		n.NodeID = int32(v.ID)
		for _, e := range v.Endpoints {
			listener := kmsg.NewDescribeQuorumResponseNodeListener()
			listener.Name = e.Name
			listener.Host = e.Host
			listener.Port = e.Port
			n.Listeners = append(n.Listeners, listener)
		}
		all = append(all, n)
	}
	return all
}

func fillQuorumPartition(p *kmsg.DescribeQuorumResponseTopicPartition, status quorum.Status) {
	p.ErrorMessage = kmsg.StringPtr("")
	p.LeaderID = int32(status.Leader)
	p.LeaderEpoch = int32(status.Epoch)
	p.HighWatermark = int64(status.HighWatermark)
	p.CurrentVoters = replicaStates(status.Voters)
	p.Observers = replicaStates(status.Observers)
}

func replicaStates(nodes []quorum.VoterStatus) (states []kmsg.DescribeQuorumResponseTopicPartitionReplicaState) {
	for _, v := range nodes {
		r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		r.ReplicaID = int32(v.ID)
		r.ReplicaDirectoryID = v.DirectoryID
		r.LogEndOffset = int64(v.LogEndOffset)
		r.LastFetchTimestamp = unixMillis(v.LastFetch)
		r.LastCaughtUpTimestamp = unixMillis(v.LastCaughtUp)
		states = append(states, r)
	}
	return states
}

// unixMillis returns t in Unix milliseconds, or -1 if t is zero.
func unixMillis(t time.Time) int64 {
	if t.IsZero() {
		return -1
	}
	return t.UnixMilli()
}
