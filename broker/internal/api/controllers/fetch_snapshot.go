package controllers

import (
	"context"
	"errors"
	"io"
	"io/fs"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// snapshotEndpoints is the first version of FetchSnapshot whose response includes the leader's endpoint (KIP-853).
const snapshotEndpoints = 1

// FetchSnapshot returns a chunk of a metadata snapshot file (KIP-630).
func (h *Handlers) FetchSnapshot(
	_ context.Context, rc *request.Context, req *kmsg.FetchSnapshotRequest,
) (*kmsg.FetchSnapshotResponse, error) {
	if err := h.Quorum.CheckCluster(req.ClusterID); err != nil {
		return nil, err
	}
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		return nil, kafka.Errorf(kerr.InvalidRequest, "The request must specify exactly one snapshot.")
	}
	topic, wanted := &req.Topics[0], &req.Topics[0].Partitions[0]
	p := kmsg.NewFetchSnapshotResponseTopicPartition()
	p.Partition = wanted.Partition
	p.Position = wanted.Position
	p.SnapshotID.EndOffset = wanted.SnapshotID.EndOffset
	p.SnapshotID.Epoch = wanted.SnapshotID.Epoch
	leader, epoch, err := h.checkLeader(rc, kafka.LeaderEpoch(wanted.CurrentLeaderEpoch))
	switch {
	case topic.Topic != kafka.ClusterMetadataTopic || wanted.Partition != 0:
		err = kerr.UnknownTopicOrPartition
	case err == nil, wanted.CurrentLeaderEpoch < 0 && leader == rc.Node.ID:
		// The leader also accepts a request without a leader epoch, because a controller that is joining the quorum
		// does not know the epoch yet.
		err = h.readSnapshot(&p, min(int(req.MaxBytes), h.SnapshotMaxBytes))
	}
	p.ErrorCode = protocol.Code(err)
	p.CurrentLeader.LeaderID = int32(kafka.NoNode)
	p.CurrentLeader.LeaderEpoch = int32(epoch)
	endpoint, reachable := h.Endpoint(leader, rc.Listener)
	if reachable {
		p.CurrentLeader.LeaderID = int32(leader)
	}
	t := kmsg.NewFetchSnapshotResponseTopic()
	t.Topic = topic.Topic
	t.Partitions = append(t.Partitions, p)
	resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
	resp.Topics = append(resp.Topics, t)
	if reachable && req.Version >= snapshotEndpoints {
		node := kmsg.NewFetchSnapshotResponseNodeEndpoint()
		node.NodeID = int32(leader)
		node.Host = endpoint.Host
		node.Port = endpoint.Port
		resp.NodeEndpoints = append(resp.NodeEndpoints, node)
	}
	return resp, nil
}

// readSnapshot reads up to maxBytes of the snapshot into p, starting at p.Position.
func (h *Handlers) readSnapshot(p *kmsg.FetchSnapshotResponseTopicPartition, maxBytes int) error {
	id := snapshot.ID{Offset: kafka.Offset(p.SnapshotID.EndOffset), Epoch: kafka.LeaderEpoch(p.SnapshotID.Epoch)}
	if id.Offset <= 0 || id.Epoch < 0 { // Never serve the bootstrap snapshot, whose end offset is 0.
		return kerr.SnapshotNotFound
	}
	file, err := h.Quorum.Snapshots.Open(id)
	if errors.Is(err, fs.ErrNotExist) {
		return kerr.SnapshotNotFound
	}
	if err != nil {
		return err
	}
	defer file.Close()
	if p.Position < 0 || p.Position >= file.Size() {
		return kerr.PositionOutOfRange
	}
	p.Size = file.Size()
	p.Bytes = make([]byte, min(int64(max(maxBytes, 1)), p.Size-p.Position))
	_, err = file.ReadAt(p.Bytes, p.Position)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return err
}
