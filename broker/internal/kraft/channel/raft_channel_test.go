package channel

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// voter is a controller on its own simulated host.
type voter struct {
	*quorum.Quorum
	id      kafka.NodeID
	host    *simnet.Host
	channel *RaftChannel
	stop    func()
}

func hostOf(id kafka.NodeID) string { return fmt.Sprint("controller", id) }

func voterOf(id kafka.NodeID) quorum.Voter {
	return quorum.StandaloneVoter(id, kafka.UUID{0: 9, 15: 100 + byte(id)}, quorum.Endpoint{
		Name: "CONTROLLER",
		Host: hostOf(id),
		Port: 9093,
	})
}

// startVoter starts a controller that takes the addresses of the other voters only from the metadata log.
func startVoter(t *testing.T, n *simnet.Network, id kafka.NodeID, disk *memfs.FS) *voter {
	t.Helper()
	static, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatal(err)
	}
	v := &voter{id: id, host: n.Host(hostOf(id))}
	v.channel = NewRaftChannel(RaftOptions{
		NodeID: id, Endpoint: voterOf(id).Endpoints[0], SnapshotBytes: 1000, Logger: slog.New(slog.DiscardHandler),
		Peers: peer.Options{
			ClusterID: "cluster", Dial: v.host.DialContext, RequestTimeout: 2 * time.Second,
			Address: func(node kafka.NodeID) (string, bool) {
				for _, other := range v.Voters() {
					if other.ID == node {
						return fmt.Sprintf("%s:%d", other.Endpoints[0].Host, other.Endpoints[0].Port), true
					}
				}
				return "", false
			},
		},
	})
	v.Quorum, err = quorum.Open(quorum.Options{
		FS:             disk,
		Dir:            "/data",
		NodeID:         id,
		DirectoryID:    voterOf(id).DirectoryID,
		Transport:      v.channel,
		Core:           controller.New(controller.Options{ClusterID: "cluster", NodeID: id, Config: static}),
		Bootstrap:      metadata.BootstrapRecords(metadata.NewestMetadataVersion),
		SegmentBytes:   10_000,
		SnapshotBytes:  10_000,
		RetentionBytes: 10_000,
	})
	if err != nil {
		t.Fatal(err)
	}
	v.channel.Quorum = v.Quorum
	l, err := v.host.Listen(t.Context(), "tcp", ":9093")
	if err != nil {
		t.Fatal(err)
	}
	s := (&peertest.Server{Handle: v.handle}).Serve(t, l)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- v.Run(ctx) }()
	v.stop = func() {
		cancel()
		err := <-done
		v.channel.Close()
		s.Stop()
		if err := errors.Join(err, v.Close()); err != nil {
			t.Error(err)
		}
	}
	return v
}

// handle serves the requests that controllers send to each other.
func (v *voter) handle(_ protocol.Header, req kmsg.Request) kmsg.Response {
	switch req := req.(type) {
	case *protocol.RaftMessagesRequest:
		return &protocol.RaftMessagesResponse{ErrorCode: protocol.Code(v.channel.Receive(req))}
	case *kmsg.FetchSnapshotRequest:
		resp := req.ResponseKind().(*kmsg.FetchSnapshotResponse)
		requested := &req.Topics[0].Partitions[0]
		p := kmsg.NewFetchSnapshotResponseTopicPartition()
		f, err := v.Snapshots.Open(snapshot.ID{
			Offset: kafka.Offset(requested.SnapshotID.EndOffset),
			Epoch:  kafka.LeaderEpoch(requested.SnapshotID.Epoch),
		})
		if err == nil {
			p.Size, p.Position = f.Size(), requested.Position
			p.Bytes = make([]byte, min(int64(req.MaxBytes), f.Size()-requested.Position))
			_, err = f.ReadAt(p.Bytes, requested.Position)
			_ = f.Close()
		}
		p.ErrorCode = protocol.Code(err)
		topic := kmsg.NewFetchSnapshotResponseTopic()
		topic.Topic = req.Topics[0].Topic
		topic.Partitions = append(topic.Partitions, p)
		resp.Topics = append(resp.Topics, topic)
		return resp
	}
	return nil
}

func formatVoter(t *testing.T, o quorum.FormatOptions) *memfs.FS {
	t.Helper()
	disk := memfs.New()
	if err := errors.Join(disk.MkdirAll("/data", 0o755), quorum.Format(disk, "/data", o, time.Now())); err != nil {
		t.Fatal(err)
	}
	return disk
}

func activeOf(t *testing.T, voters ...*voter) *voter {
	t.Helper()
	for range 1000 {
		for _, v := range voters {
			if v.IsActive() {
				return v
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatal("no leader was elected")
	return nil
}

func createTopicOn(t *testing.T, v *voter, name string) {
	t.Helper()
	if _, err := NewLocal(v.Quorum).Forward(t.Context(), caller, createTopics(30_000, name)); err != nil {
		t.Fatalf("%s on node %d: %v", name, v.id, err)
	}
}

// Three controllers elect a leader over a simulated network, and elect another when the first is partitioned away. When
// the old leader returns, the log has been truncated past its position, so it catches up from a snapshot.
func TestQuorumFailsOverAndCatchesUpAfterNetworkPartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := simnet.New()
		all := []quorum.Voter{voterOf(1), voterOf(2), voterOf(3)}
		var voters []*voter
		for _, v := range all {
			voters = append(voters, startVoter(t, n, v.ID, formatVoter(t, quorum.FormatOptions{Voters: all})))
		}
		first := activeOf(t, voters...)
		unfenceBroker(t, NewLocal(first.Quorum))
		createTopicOn(t, first, "before")
		var others []*voter
		for _, v := range voters {
			if v != first {
				others = append(others, v)
				n.Cut(first.host, v.host)
			}
		}
		second := activeOf(t, others...)
		for i := range 200 {
			createTopicOn(t, second, fmt.Sprint("topic-", i))
		}
		time.Sleep(2 * time.Second)
		if first.IsActive() {
			t.Error("the isolated leader is still active")
		}
		for _, v := range others {
			n.Reconnect(first.host, v.host)
		}
		if err := first.Metadata.WaitOffset(t.Context(), second.HighWatermark()-1); err != nil {
			t.Fatal(err)
		}
		if image := first.Metadata.Image(); image.Topic("before") == nil || image.Topic("topic-199") == nil {
			t.Error("topics are missing")
		}
		if first.Snapshots.Newest().Offset == 0 {
			t.Error("the old leader caught up without a snapshot, so the test is ineffective")
		}
		for _, v := range voters {
			v.stop()
		}
	})
}

// A new controller whose log lists no voters can be added as a voter. It learns the leader's address from the leader's
// Raft messages, and sends its responses there.
func TestControllerJoinsOverTheNetwork(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := simnet.New()
		first := startVoter(t, n, 1, formatVoter(t, quorum.FormatOptions{Voters: []quorum.Voter{voterOf(1)}}))
		joiner := startVoter(t, n, 2, formatVoter(t, quorum.FormatOptions{NoInitialVoters: true}))
		activeOf(t, first)
		if err := first.AddVoter(t.Context(), voterOf(2)); err != nil {
			t.Fatal(err)
		}
		err := joiner.Metadata.WaitOffset(t.Context(), first.HighWatermark()-1)
		if err != nil || len(joiner.Voters()) != 2 {
			t.Errorf("voters %v, %v", joiner.Voters(), err)
		}
		joiner.stop()
		first.stop()
	})
}

// Raft append messages may be large and slow to send. The test checks that Raft heartbeats overtake them, that later
// appends stay in order, and that the send queue is bounded.
func TestRaftHeartbeatsAreNotBlockedByAppends(t *testing.T) {
	l := newLocal(t)
	bubble.Test(t, func(t *testing.T) {
		n := simnet.New()
		listener, err := n.Host("other").Listen(t.Context(), "tcp", ":9093")
		if err != nil {
			t.Fatal(err)
		}
		received := make(chan []protocol.RaftMessage, 100)
		release := make(chan struct{})
		(&peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			messages := req.(*protocol.RaftMessagesRequest).Messages
			if messages[0].Type == int8(raftpb.MsgApp) {
				<-release
			}
			for i := range messages {
				// Clear the record batches before the test stores the messages, because the batches alias the request's
				// buffer.
				messages[i].Batches = nil
			}
			received <- messages
			return req.ResponseKind()
		}}).Serve(t, listener)
		c := NewRaftChannel(RaftOptions{NodeID: 1, Logger: slog.New(slog.DiscardHandler), Peers: peer.Options{
			Dial: n.Host("own").DialContext, Address: func(kafka.NodeID) (string, bool) { return "other:9093", true },
		}})
		c.Quorum = l.quorum
		to := voterOf(2)
		send := func(kind raftpb.MessageType, index uint64, size int) {
			m := &raftpb.Message{Type: kind.Enum(), Term: new(uint64(1)), Index: new(index)}
			if size > 0 {
				m.Entries = []*raftpb.Entry{{Data: make([]byte, size)}}
			}
			c.Send(to, m)
		}
		for i := range uint64(100) {
			send(raftpb.MsgApp, i, 1<<20)
		}
		send(raftpb.MsgHeartbeat, 0, 0)
		if m := <-received; m[0].Type != int8(raftpb.MsgHeartbeat) {
			t.Errorf("%v came first", raftpb.MessageType(m[0].Type))
		}
		close(release)
		synctest.Wait()
		next := uint64(0)
		for len(received) > 0 {
			for _, m := range <-received {
				if m.Index != next {
					t.Fatalf("message %d after %d", m.Index, next)
				}
				next++
			}
		}
		if want := uint64(maxWaitingBytes>>20) + 1; next != want {
			t.Errorf("%d of 100 messages were kept, want %d", next, want)
		}
		c.Close()
	})
}

func TestReceiveRejectsInvalidMessages(t *testing.T) {
	l := newLocal(t)
	c := NewRaftChannel(RaftOptions{
		NodeID: 1,
		Peers:  peer.Options{ClusterID: "cluster"},
		Logger: slog.New(slog.DiscardHandler),
	})
	defer c.Close()
	c.Quorum = l.quorum
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(0, nil, []byte("v"))
	batch := b.Build()
	batch.SetLeaderEpoch(1)
	broken := append(record.Batch{}, batch...)
	broken[len(broken)-1]++
	message := func(change func(*protocol.RaftMessage)) *protocol.RaftMessagesRequest {
		m := protocol.RaftMessage{Type: int8(raftpb.MsgApp), From: 3, To: 2, Term: 1, Batches: [][]byte{batch}}
		change(&m)
		return &protocol.RaftMessagesRequest{ClusterID: "cluster", From: 2, To: 1, Messages: []protocol.RaftMessage{m}}
	}
	unchanged := func(*protocol.RaftMessage) {}
	otherCluster, otherNode := message(unchanged), message(unchanged)
	otherCluster.ClusterID, otherNode.To = "another", 7
	for name, test := range map[string]struct {
		req      *protocol.RaftMessagesRequest
		want     error
		wantText string
	}{
		"valid message":   {message(unchanged), nil, ""},
		"wrong cluster":   {otherCluster, kerr.InconsistentClusterID, "another"},
		"wrong recipient": {otherNode, kerr.InvalidRequest, "node 7"},
		"wrong sender": {
			message(func(m *protocol.RaftMessage) { m.From = 9 }), kerr.InvalidRequest, "another node",
		},
		"local message type": {
			message(func(m *protocol.RaftMessage) { m.Type = int8(raftpb.MsgHup) }), kerr.InvalidRequest, "type 0",
		},
		"epoch 0": {
			message(func(m *protocol.RaftMessage) { m.Term = 0 }), kerr.InvalidRequest, "epochs",
		},
		"corrupt batch": {
			message(func(m *protocol.RaftMessage) { m.Batches[0] = broken }), kerr.InvalidRequest, "crc",
		},
		"truncated batch": {
			message(func(m *protocol.RaftMessage) { m.Batches[0] = batch[:20] }), kerr.InvalidRequest, "bytes",
		},
		"heartbeat with batches": {
			message(func(m *protocol.RaftMessage) { m.Type = int8(raftpb.MsgHeartbeat) }), kerr.InvalidRequest,
			"entries",
		},
		"log epoch above the term": {
			message(func(m *protocol.RaftMessage) { m.LogTerm = 5 }), kerr.InvalidRequest, "epoch",
		},
	} {
		err := c.Receive(test.req)
		if !errors.Is(err, test.want) || (err == nil) != (test.want == nil) ||
			err != nil && !strings.Contains(err.Error(), test.wantText) {
			t.Errorf("%s: %v, want %v and %q", name, err, test.want, test.wantText)
		}
	}
	if !l.quorum.IsActive() {
		t.Error("invalid messages made the leader step down")
	}
}
