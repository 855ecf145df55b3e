package observer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
)

// install fetches and installs a snapshot, because the leader's log no longer contains the records that this node
// needs.
func (x *Observer) install(ctx context.Context, from kafka.NodeID, id snapshot.ID) error {
	if id.Offset < x.applied.Offset {
		return x.lostMetadataError(id.Offset)
	}
	s, err := x.Snapshots.Receive(id, from, func(position int64, w io.Writer) error {
		return x.fetchSnapshot(ctx, from, id, position, w)
	})
	if errors.Is(err, snapshot.ErrUnusableRecord) {
		return fatalf("%w. If the controllers have a newer version, upgrade this broker", err)
	}
	if err != nil {
		return err
	}
	err = x.Snapshots.Install(s.Header, func(id snapshot.ID) error { return x.log.TruncateFullyAndStartAt(id.Offset) })
	if err != nil {
		return err
	}
	x.o.Logger.Info("Installed a metadata snapshot of the leader", "snapshot", id.Name())
	x.applied = s.Header
	x.gauges.kraftVersion.Store(int32(s.KRaftVersion))
	x.controllers.learnVoters(s.Header)
	x.Metadata.Load(s.Image)
	return nil
}

// fetchSnapshot copies a snapshot file from the leader in chunks, starting at position.
func (x *Observer) fetchSnapshot(
	ctx context.Context, from kafka.NodeID, id snapshot.ID, position int64, w io.Writer,
) error {
	for size := position + 1; position < size; {
		p, err := x.fetchChunk(ctx, from, id, position)
		if err != nil {
			return fmt.Errorf("fetch snapshot %s: %w", id.Name(), err)
		}
		if p.Position != position || len(p.Bytes) == 0 {
			return fmt.Errorf("fetch snapshot %s: received %d bytes at position %d, but requested position %d",
				id.Name(), len(p.Bytes), p.Position, position)
		}
		if _, err := w.Write(p.Bytes); err != nil {
			return err
		}
		position += int64(len(p.Bytes))
		size = p.Size
	}
	return nil
}

func (x *Observer) fetchChunk(
	ctx context.Context, from kafka.NodeID, id snapshot.ID, position int64,
) (*kmsg.FetchSnapshotResponseTopicPartition, error) {
	p := kmsg.NewFetchSnapshotRequestTopicPartition()
	p.CurrentLeaderEpoch = int32(x.discovery.epoch)
	p.Position = position
	p.ReplicaDirectoryID = x.o.DirectoryID
	p.SnapshotID.EndOffset = int64(id.Offset)
	p.SnapshotID.Epoch = int32(id.Epoch)
	topic := kmsg.NewFetchSnapshotRequestTopic()
	topic.Topic = kafka.ClusterMetadataTopic
	topic.Partitions = append(topic.Partitions, p)
	req := kmsg.NewPtrFetchSnapshotRequest()
	req.Version = req.MaxVersion()
	req.ClusterID = &x.o.ClusterID
	req.ReplicaID = int32(x.o.NodeID)
	req.MaxBytes = int32(x.o.FetchSnapshotBytes)
	req.Topics = append(req.Topics, topic)
	result, err := x.client.Do(ctx, from, req)
	if err != nil {
		return nil, err
	}
	resp := result.(*kmsg.FetchSnapshotResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.New("the response does not contain exactly the metadata partition")
	}
	return &resp.Topics[0].Partitions[0], kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
