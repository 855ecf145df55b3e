package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// FetchSnapshot returns a metadata snapshot in chunks that may end at any byte.
func TestSnapshotIsFetchedInChunks(t *testing.T) {
	t.Parallel()
	n := startNodeOnDisk(t, "metadata.log.max.record.bytes.between.snapshots=2000",
		"controller.quorum.fetch.snapshot.max.bytes=300")
	for i := range 30 {
		n.createTopic(fmt.Sprint("t", i), 1, nil)
	}
	must.Eventually(t, "a snapshot exists", func() bool { return n.controller.quorum.Snapshots.Newest().Offset > 0 })
	newest := n.controller.quorum.Snapshots.Newest()
	file, err := os.ReadFile(filepath.Join(n.dir, "__cluster_metadata-0", newest.Name()))
	if err != nil {
		t.Fatal(err)
	}
	r := &replay{t: t, conn: n.dial("CONTROLLER")}
	fetch := func(change func(*kmsg.FetchSnapshotRequestTopicPartition)) *kmsg.FetchSnapshotResponseTopicPartition {
		t.Helper()
		p := kmsg.NewFetchSnapshotRequestTopicPartition()
		p.CurrentLeaderEpoch = 1
		p.SnapshotID.EndOffset = int64(newest.Offset)
		p.SnapshotID.Epoch = int32(newest.Epoch)
		change(&p)
		topic := kmsg.NewFetchSnapshotRequestTopic()
		topic.Topic = "__cluster_metadata"
		topic.Partitions = append(topic.Partitions, p)
		req := kmsg.NewPtrFetchSnapshotRequest()
		req.Version = 1
		req.MaxBytes = 1 << 20
		req.Topics = append(req.Topics, topic)
		resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
		if _, err := protocol.DecodeResponse(resp, r.roundTrip(req)); err != nil {
			t.Fatal(err)
		}
		if len(resp.NodeEndpoints) != 1 || resp.Topics[0].Partitions[0].CurrentLeader.LeaderID != 1 {
			t.Errorf("the response does not identify the leader: %+v", resp)
		}
		return &resp.Topics[0].Partitions[0]
	}
	var got []byte
	for len(got) < len(file) {
		p := fetch(func(p *kmsg.FetchSnapshotRequestTopicPartition) { p.Position = int64(len(got)) })
		if p.ErrorCode != 0 || p.Size != int64(len(file)) || p.Position != int64(len(got)) || len(p.Bytes) == 0 ||
			len(p.Bytes) > 300 {
			t.Fatalf("at %d of %d: %+v", len(got), len(file), p)
		}
		got = append(got, p.Bytes...)
	}
	if !bytes.Equal(got, file) {
		t.Error("the chunks differ from the snapshot file")
	}
	for name, test := range map[string]struct {
		change func(*kmsg.FetchSnapshotRequestTopicPartition)
		want   *kerr.Error
	}{
		"unknown snapshot": {
			func(p *kmsg.FetchSnapshotRequestTopicPartition) { p.SnapshotID.EndOffset++ },
			kerr.SnapshotNotFound,
		},
		"bootstrap snapshot": {func(p *kmsg.FetchSnapshotRequestTopicPartition) {
			p.SnapshotID.EndOffset = 0
			p.SnapshotID.Epoch = 0
		}, kerr.SnapshotNotFound},
		"position at the end": {
			func(p *kmsg.FetchSnapshotRequestTopicPartition) { p.Position = int64(len(file)) },
			kerr.PositionOutOfRange,
		},
		"old leader epoch": {
			func(p *kmsg.FetchSnapshotRequestTopicPartition) { p.CurrentLeaderEpoch = 0 },
			kerr.FencedLeaderEpoch,
		},
		"future leader epoch": {
			func(p *kmsg.FetchSnapshotRequestTopicPartition) { p.CurrentLeaderEpoch = 7 },
			kerr.UnknownLeaderEpoch,
		},
		"unknown partition": {
			func(p *kmsg.FetchSnapshotRequestTopicPartition) { p.Partition = 1 },
			kerr.UnknownTopicOrPartition,
		},
	} {
		if p := fetch(test.change); p.ErrorCode != test.want.Code || len(p.Bytes) > 0 {
			t.Errorf("%s: %v, want %v", name, kerr.ErrorForCode(p.ErrorCode), test.want)
		}
	}
}
