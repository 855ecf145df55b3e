package quorum

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
)

// fetchedSnapshot is a snapshot that was fetched from the leader and is waiting for raft to accept it.
type fetchedSnapshot struct {
	at     logPosition
	header snapshot.Header
	image  *metadata.Image
	origin origin
}

// receiveSnapshots fetches the snapshot that each MsgSnap names, and then passes the message to raft. Further snapshot
// messages may be dropped meanwhile, because the leader resends them.
func (q *Quorum) receiveSnapshots(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case m := <-q.offered:
			q.receiveSnapshot(ctx, m)
		}
	}
}

func (q *Quorum) receiveSnapshot(ctx context.Context, m *raftpb.Message) {
	id, err := decodeSnapshotID(m.GetSnapshot().GetData())
	if err != nil || uint64(id.Offset) != m.GetSnapshot().GetMetadata().GetIndex() || q.o.Transport == nil {
		return
	}
	if id.Offset <= q.HighWatermark() {
		// This node has already committed the records that the leader's snapshot covers, so skip the download. Still
		// pass the snapshot message to raft, so that raft reports this node's log position to the leader.
		q.runOnLoop(ctx, func() { q.stepTranslated(m) })
		return
	}
	o, err := q.readFetchedSnapshot(ctx, id, m)
	if err != nil {
		q.logger.Warn("Fetching a metadata snapshot failed",
			"snapshot", id.Name(), "from", int32(nodeOf(m.GetFrom())), "err", err)
		return
	}
	q.runOnLoop(ctx, func() {
		if m.GetTo() != q.id {
			return // The raft IDs have changed during the download.
		}
		if q.blockedWrite != nil {
			// Ignore the received snapshot while a log write is waiting for disk space, because that write may still
			// need the previous snapshot.
			return
		}
		if !q.ownOrigin().isKnown() && contradictsImage(q.Metadata.Image(), o.image) {
			q.otherHistory = q.otherHistoryError(m) // The loop ends with the leader's next message.
			return
		}
		// Raft accepts a snapshot only if the snapshot's configuration includes this node. A joining node is not among
		// the snapshot's voters yet, so add it as a learner.
		voters := q.votersOf(o.header)
		state := voters.confState()
		if _, member := voters.byRaftID(q.id); !member {
			state.Learners = []uint64{q.id}
		}
		m.GetSnapshot().GetMetadata().ConfState = state
		q.offer = o
		if err := q.node.Step(m); err != nil {
			q.logger.Debug("Raft ignored a snapshot", "snapshot", id.Name(), "err", err)
		}
	})
}

func (q *Quorum) readFetchedSnapshot(ctx context.Context, id snapshot.ID, m *raftpb.Message) (*fetchedSnapshot, error) {
	var from Voter
	q.runOnLoop(ctx, func() { from = q.voterOf(m.GetFrom()) })
	s, err := q.Snapshots.Receive(id, from.ID, func(position int64, w io.Writer) error {
		return q.o.Transport.FetchSnapshot(ctx, from, id, position, w)
	})
	if err != nil {
		return nil, err
	}
	leader, _ := cutOrigin(m.GetContext())
	return &fetchedSnapshot{at: endOf(s.Header), header: s.Header, image: s.Image, origin: leader}, nil
}

// installSnapshot replaces the log and the metadata with a snapshot that raft has accepted.
func (q *Quorum) installSnapshot(accepted *raftpb.Snapshot) error {
	o := q.offer
	invariant.Assert(o != nil && o.at.index() == accepted.GetMetadata().GetIndex(),
		"raft accepted a snapshot that it was not offered")
	if err := q.adoptOrigin(o.origin); err != nil {
		return err
	}
	voters := q.votersOf(o.header)
	err := q.Snapshots.Install(o.header, func(snapshot.ID) error { return q.log.resetToSnapshot(o.at, voters) })
	if err != nil {
		return err
	}
	q.setConf(voters)
	q.applied = o.at
	q.proposedEnd = o.at.offset
	q.offer = nil
	q.logger.Info("Installed a metadata snapshot of the leader", "snapshot", o.header.Name())
	q.Metadata.Load(o.image)
	return nil
}

// encodeSnapshotID encodes the payload of a MsgSnap, which is only the ID of the snapshot.
func encodeSnapshotID(id snapshot.ID) []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(id.Offset))
	return binary.BigEndian.AppendUint32(b, uint32(id.Epoch))
}

func decodeSnapshotID(b []byte) (snapshot.ID, error) {
	if len(b) != 12 {
		return snapshot.ID{}, fmt.Errorf("snapshot id of %d bytes", len(b))
	}
	id := snapshot.ID{
		Offset: kafka.Offset(binary.BigEndian.Uint64(b)),
		Epoch:  kafka.LeaderEpoch(binary.BigEndian.Uint32(b[8:])),
	}
	if id.Offset < 0 || id.Epoch < 0 {
		return snapshot.ID{}, fmt.Errorf("negative snapshot id %v", id)
	}
	return id, nil
}

// retention implements snapshot.Log, so that the snapshot store can delete old records from the quorum's log.
type retention struct{ quorum *Quorum }

var _ snapshot.Log = retention{}

// Size implements snapshot.Log.
func (r retention) Size() int64 { return r.quorum.log.records.Size() }

// DeleteBefore implements snapshot.Log. It first advances raft's first index, and then deletes the records. The first
// step runs on the quorum loop, because raft checks the first index and then reads entries without holding a lock.
func (r retention) DeleteBefore(ctx context.Context, s snapshot.Header) error {
	q := r.quorum
	prepare := func() {
		q.log.raiseFloor(endOf(s))
		// A failure must not prevent the deletion, which may be needed to free the disk. The next call tries again.
		if err := q.saveOrigin(q.ownOrigin()); err != nil {
			q.logger.Warn("Cannot save the origin of the metadata log", "dir", q.dir, "error", err)
		}
	}
	if !q.runOnLoop(ctx, prepare) {
		return context.Canceled
	}
	return q.log.records.DeleteBefore(s.Offset)
}
