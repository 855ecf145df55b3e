package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Voters that were formatted by mistake can form a majority, and begin a second history of the metadata. Raft assumes
// that this never happens. It would truncate the log of a voter that has the first history, or would continue that log
// with records of the second one, because both histories have the same epochs and offsets.
//
// A voter therefore stops before it accepts such an append. The leader adds the checksum of the batch that precedes the
// new entries to each append, so the voter can tell two batches with the same epoch and offset apart.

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

// addChecksum prepares an outgoing append for checkHistory. Earlier versions ignore the field.
func (q *Quorum) addChecksum(m *raftpb.Message) {
	if crc, ok := q.checksumAt(m.GetIndex(), m.GetLogTerm()); ok {
		m.Context = binary.BigEndian.AppendUint32(nil, crc)
	}
}

// checkHistory returns an error that wraps errOtherHistory if an append from the current leader contradicts this log.
func (q *Quorum) checkHistory(m *raftpb.Message) error {
	if m.GetType() != raftpb.MsgApp || m.GetTerm() < q.node.BasicStatus().HardState.GetTerm() {
		return nil
	}
	index := m.GetIndex()
	differs := q.contradictsCommitted(index, m.GetLogTerm())
	if len(m.GetContext()) == 4 {
		crc, ok := q.checksumAt(index, m.GetLogTerm())
		differs = differs || ok && crc != binary.BigEndian.Uint32(m.GetContext())
	}
	if !differs && len(m.GetEntries()) > 0 {
		b := record.Batch(m.GetEntries()[0].GetData())
		index = uint64(b.BaseOffset()) + 1
		crc, ok := q.checksumAt(index, uint64(b.LeaderEpoch()))
		differs = ok && crc != b.CRC() || q.contradictsCommitted(index, uint64(b.LeaderEpoch()))
	}
	if !differs {
		return nil
	}
	return fmt.Errorf("%w: controller %d has another record at offset %d. A majority of the controllers was probably "+
		"formatted although this one has the cluster's metadata, which is unchanged. Stop all controllers, delete "+
		"the directory __cluster_metadata-0 of those that were formatted, and start all of them without formatting",
		errOtherHistory, nodeOf(m.GetFrom()), index-1)
}

// contradictsCommitted reports whether this node knows that the record with an index was committed with another term.
// The commit index is not stored. But a controller writes no metadata before the start of its epoch is committed, so
// the first record of a log with metadata is committed.
func (q *Quorum) contradictsCommitted(index, term uint64) bool {
	if index < q.log.floor.index() {
		return term > uint64(q.log.floor.epoch)
	}
	epoch, ok := q.log.epochOf(index)
	isCommitted := index <= max(uint64(q.committed), q.log.floor.index()) || index == 1 && q.log.hasMetadata
	return ok && index > 0 && isCommitted && uint64(epoch) != term
}
