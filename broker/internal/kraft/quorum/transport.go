package quorum

import (
	"context"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/kafka"
)

// Transport carries raft's messages to the other voters. What another voter
// sends arrives by Quorum.Step. A quorum of one has none.
type Transport interface {
	// Send hands over a message that everything it rests on is durable for. It
	// must not block; a message it cannot deliver it may drop, and must then
	// report with Quorum.ReportUnreachable. Of an entry only the data counts, a whole record batch.
	Send(to Voter, m *raftpb.Message)
	// FetchSnapshot copies a snapshot's file of another voter, which serves it with
	// Quorum.Snapshots.
	FetchSnapshot(ctx context.Context, from Voter, id snapshot.ID, w io.Writer) error
}

// Sender returns the node that a message is from.
func Sender(m *raftpb.Message) kafka.NodeID { return nodeOf(m.GetFrom()) }
