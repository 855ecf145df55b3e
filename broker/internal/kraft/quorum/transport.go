package quorum

import (
	"context"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
)

// Transport sends raft messages to the other voters. Incoming messages are passed to Quorum.Step. A single-voter quorum
// needs no Transport.
type Transport interface {
	// Send queues a message without blocking. All state on which the message depends is already durable. Send may drop
	// a message, and must then call Quorum.ReportUnreachable. Only the data of each entry, which is a whole record
	// batch, needs to be transmitted.
	Send(to Voter, m *raftpb.Message)
	// FetchSnapshot copies a snapshot file from another voter, which serves it from Quorum.Snapshots. It starts at
	// position.
	FetchSnapshot(ctx context.Context, from Voter, id snapshot.ID, position int64, w io.Writer) error
}

// Sender returns the ID of the node that sent m.
func Sender(m *raftpb.Message) kafka.NodeID { return nodeOf(m.GetFrom()) }
