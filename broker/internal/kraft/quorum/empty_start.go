package quorum

import (
	"cmp"
	"errors"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/base/vfs"
)

// emptyStartFile is a marker file beside the metadata log. It exists while a voter that started with an empty disk has
// not caught up with a leader, and restricts its voting.
const emptyStartFile = "empty-start"

// emptyStart is the state of a voter in controller.quorum.voters that started with an empty disk. Such a voter cannot
// know whether the cluster is new or its disk was replaced. If it voted immediately, two such voters could create a
// second cluster, and one such voter could elect a leader that is missing committed records. So it waits until every
// other voter has requested a vote or a pre-vote, which shows where that voter's log ends. Then it votes only for the
// most complete log.
//
// The state survives restarts, and ends when the voter has caught up with a leader. A voter does not enter it if the
// bootstrap snapshot has records, because the operator then declared the cluster to be new by formatting it.
//
// Differs from Kafka: a new cluster with controller.quorum.voters that was not formatted needs all voters for its first
// election. This keeps voters with replaced disks from creating a second cluster.
type emptyStart struct {
	logEnds map[uint64]logEnd // The last term and index of each other voter's log, by raft ID.
	commit  uint64            // The highest commit index that a leader has sent.
}

// logEnd is the term and the index of the last entry in a voter's log.
type logEnd struct{ term, index uint64 }

// compare orders two log ends by term and then by index, as raft does to decide which log is more up to date.
func (e logEnd) compare(other logEnd) int {
	return cmp.Or(cmp.Compare(e.term, other.term), cmp.Compare(e.index, other.index))
}

// beginEmptyStart restricts this node's voting if it may have lost its disk, so that it cannot help to elect a leader
// that lacks committed records. This applies to a static quorum with several voters, if the node's log is empty or the
// node has not caught up since it started with an empty log. The latter also holds if the quorum has become
// dynamic in the meantime.
func (q *Quorum) beginEmptyStart() error {
	v := q.log.voters.latest()
	if len(v.voters) <= 1 {
		return nil
	}
	path := filepath.Join(q.dir, emptyStartFile)
	marked, err := vfs.Exists(q.o.FS, path)
	isNormalStart := !marked && (v.kraftVersion > 0 || q.log.end.offset > 0)
	if err != nil || isNormalStart {
		return err
	}
	q.emptyStart = &emptyStart{logEnds: map[uint64]logEnd{}}
	if marked {
		return nil
	}
	return vfs.WriteFileAtomic(q.o.FS, path, nil)
}

// mustAbstain reports whether this node must ignore the election message m, because it started with an empty disk and
// its voting is still restricted (see emptyStart). As a side effect, it records the sender's last log position or
// commit index.
func (q *Quorum) mustAbstain(m *raftpb.Message) bool {
	s := q.emptyStart
	if s == nil {
		return false
	}
	var candidate logEnd
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		candidate = logEnd{term: m.GetLogTerm(), index: m.GetIndex()}
		if _, votes := q.conf.byRaftID(m.GetFrom()); votes {
			s.logEnds[m.GetFrom()] = candidate
		}
	case raftpb.MsgPreVoteResp, raftpb.MsgVoteResp:
		candidate = logEnd{term: uint64(q.log.end.epoch), index: q.log.end.index()}
	default:
		s.commit = max(s.commit, m.GetCommit())
		return false
	}
	for _, v := range q.conf.voters {
		end, known := s.logEnds[raftIDOf(v)]
		if raftIDOf(v) != q.id && (!known || end.compare(candidate) > 0) {
			return true
		}
	}
	return false
}

// endEmptyStart lifts the voting restriction of a node that started with an empty disk. It does so once the node has
// applied the log up to the leader's commit index, including a record of the current epoch. Until such a record is
// committed, the leader's commit index may not cover all records that earlier leaders committed.
func (q *Quorum) endEmptyStart() {
	if q.emptyStart == nil || q.applied.index() < q.emptyStart.commit ||
		uint64(q.applied.epoch) != q.node.BasicStatus().HardState.GetTerm() {
		return
	}
	q.emptyStart = nil
	path := filepath.Join(q.dir, emptyStartFile)
	if err := errors.Join(vfs.RemoveIfExists(q.o.FS, path), q.o.FS.SyncDir(q.dir)); err != nil {
		q.logger.Warn("Cannot remove a marker file: after a restart this controller waits for a leader or all voters",
			"file", path, "error", err)
	}
}
