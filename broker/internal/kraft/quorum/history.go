package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Voters that were formatted by mistake can form a majority, and begin a second history of the metadata. Raft assumes
// that this never happens. It would truncate the log of a voter that has the first history, or would continue that log
// with records of the second one, because both histories have the same epochs and offsets.
//
// A voter therefore stops before it accepts such an append or snapshot. The leader adds the origin of its history to
// both (see origin.go). An origin may be unknown, so an append also has the checksum of the batch that precedes the new
// entries. The voter can then tell two batches with the same epoch and offset apart.

// errOtherHistory indicates that the leader's log contradicts the records of this voter.
var errOtherHistory = errors.New("the metadata log of this controller has another history than that of the leader")

// checksumAt returns the checksum of the batch that has a raft index, if the log has that index with the given term.
func (q *Quorum) checksumAt(index, term uint64) (crc uint32, ok bool) {
	if epoch, ok := q.log.epochOf(index); !ok || uint64(epoch) != term || index == q.log.floor.index() {
		return 0, false
	}
	batches, err := q.log.read(kafka.Offset(index-1), kafka.Offset(index), 1)
	if err != nil {
		panic(readPanic{err})
	}
	return batches[0].CRC(), true
}

// addHistory prepares an outgoing append or snapshot for checkHistory. Earlier versions ignore the field.
func (q *Quorum) addHistory(m *raftpb.Message) {
	m.Context = q.ownOrigin().appendTo(nil)
	if crc, ok := q.checksumAt(m.GetIndex(), m.GetLogTerm()); ok && m.GetType() == raftpb.MsgApp {
		m.Context = binary.BigEndian.AppendUint32(m.Context, crc)
	}
}

func carriesHistory(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgSnap
}

// checkHistory returns an error that wraps errOtherHistory if an append or a snapshot from the current leader
// contradicts this log.
func (q *Quorum) checkHistory(m *raftpb.Message) error {
	if !carriesHistory(m) || m.GetTerm() < q.node.BasicStatus().HardState.GetTerm() {
		return nil
	}
	own := q.ownOrigin()
	other, checksum := cutOrigin(m.GetContext())
	if (own == other || !own.isKnown() || !other.isKnown()) && !q.contradicts(m, checksum) {
		return nil
	}
	return q.otherHistoryError(m)
}

// otherHistoryError describes the histories of this node and of the sender of m. Either side may be the formatted one,
// so the error leaves that decision to the operator.
func (q *Quorum) otherHistoryError(m *raftpb.Message) error {
	other, _ := cutOrigin(m.GetContext())
	return fmt.Errorf("%w: the history of this controller began at %v, and that of controller %d at %v. A majority "+
		"of the controllers was probably formatted by mistake. The history that began at the time of the formatting "+
		"lacks the cluster's metadata. This controller's log is unchanged. Stop all nodes, and follow the "+
		"section 'If controllers were formatted by mistake' in docs/operations/replace-disk.md. The repair differs "+
		"for a static and a dynamic quorum", errOtherHistory, q.ownOrigin(), nodeOf(m.GetFrom()), other)
}

// contradicts reports whether a message names a record that differs from the one in this log. checksum is that of the
// batch before an append, or empty.
func (q *Quorum) contradicts(m *raftpb.Message, checksum []byte) bool {
	if m.GetType() == raftpb.MsgSnap {
		end := m.GetSnapshot().GetMetadata()
		return q.contradictsCommitted(end.GetIndex(), end.GetTerm())
	}
	differs := q.contradictsCommitted(m.GetIndex(), m.GetLogTerm())
	if len(checksum) == 4 {
		crc, ok := q.checksumAt(m.GetIndex(), m.GetLogTerm())
		hasOtherChecksum := ok && crc != binary.BigEndian.Uint32(checksum)
		differs = differs || hasOtherChecksum
	}
	if differs || len(m.GetEntries()) == 0 {
		return differs
	}
	b := record.Batch(m.GetEntries()[0].GetData())
	index := uint64(b.BaseOffset()) + 1
	crc, ok := q.checksumAt(index, uint64(b.LeaderEpoch()))
	hasOtherBatch := ok && crc != b.CRC()
	return hasOtherBatch || q.contradictsCommitted(index, uint64(b.LeaderEpoch()))
}

// contradictsCommitted reports whether this node knows that the record with an index was committed with another term.
func (q *Quorum) contradictsCommitted(index, term uint64) bool {
	if index < q.log.floor.index() {
		return term > uint64(q.log.floor.epoch)
	}
	epoch, ok := q.log.epochOf(index)
	isCommitted := index <= max(uint64(q.committed), q.log.floor.index())
	if !isCommitted && index == 1 {
		isCommitted = q.hasHistory()
	}
	return ok && index > 0 && isCommitted && uint64(epoch) != term
}

// contradictsImage reports whether the leader's snapshot cannot follow the committed metadata of this node. It serves
// the nodes whose origin is unknown. A broker epoch is the offset of the broker's registration. Within one history it
// therefore never decreases, and belongs to one incarnation.
func contradictsImage(own, leader *metadata.Image) bool {
	if leader.Offset() <= own.Offset() {
		return false
	}
	for earlier := range own.Brokers() {
		later := leader.Broker(earlier.ID)
		if later == nil || kafka.Offset(earlier.Epoch) > own.Offset() {
			continue
		}
		isEpochReused := later.Epoch == earlier.Epoch && later.IncarnationID != earlier.IncarnationID
		if later.Epoch < earlier.Epoch || isEpochReused {
			return true
		}
	}
	return false
}
