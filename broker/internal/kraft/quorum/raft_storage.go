package quorum

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
)

// raftStorage is raft's view of the metadata log. It belongs to the quorum loop.
type raftStorage struct {
	log       *metadataLog
	snapshots *snapshot.Store
	// hard is what quorum-state says, plus the commit index; conf the voters. Both
	// are as of the time of opening.
	hard *raftpb.HardState
	conf *raftpb.ConfState
}

var _ raft.Storage = (*raftStorage)(nil)

// InitialState implements raft.Storage.
func (s *raftStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.hard, s.conf, nil
}

// Entries implements raft.Storage.
func (s *raftStorage) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	floor, end := s.log.floor, s.log.end
	switch {
	case lo <= floor.index():
		return nil, raft.ErrCompacted
	case hi > end.index()+1:
		return nil, raft.ErrUnavailable
	case lo >= hi:
		return nil, nil
	}
	batches, err := s.log.read(kafka.Offset(lo-1), kafka.Offset(hi-1), maxSize)
	if err != nil {
		panic(unreadable{err})
	}
	var entries []*raftpb.Entry
	for _, b := range batches {
		entries = appendEntries(entries, b)
	}
	first := entries[0].GetIndex()
	return slices.Clip(entries[lo-first : min(hi-first, uint64(len(entries)))]), nil
}

// unreadable carries the error of a disk through raft, which has no way to return one: it would panic itself.
type unreadable struct{ err error }

// endIfUnreadable is deferred by whoever calls raft, which is of no use afterwards.
func endIfUnreadable(err *error) {
	switch cause := recover().(type) {
	case nil:
	case unreadable:
		*err = fmt.Errorf("read the metadata log: %w", cause.err)
	default:
		panic(cause)
	}
}

// Term implements raft.Storage.
func (s *raftStorage) Term(index uint64) (uint64, error) {
	epoch, ok := s.log.epochOf(index)
	if ok {
		return uint64(epoch), nil
	}
	if floor := s.log.floor; index < floor.index() {
		return 0, raft.ErrCompacted
	}
	return 0, raft.ErrUnavailable
}

// FirstIndex implements raft.Storage.
func (s *raftStorage) FirstIndex() (uint64, error) {
	floor := s.log.floor
	return floor.index() + 1, nil
}

// LastIndex implements raft.Storage.
func (s *raftStorage) LastIndex() (uint64, error) {
	end := s.log.end
	return end.index(), nil
}

// Snapshot implements raft.Storage. Its data names the file; the receiver fetches
// that before raft sees the message, and finds the voters in it.
func (s *raftStorage) Snapshot() (*raftpb.Snapshot, error) {
	newest := s.snapshots.Newest()
	if newest.ID == snapshot.Bootstrap {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &raftpb.Snapshot{
		Data: encodeSnapshotID(newest.ID),
		Metadata: &raftpb.SnapshotMetadata{
			Index: new(endOf(newest).index()), Term: new(uint64(newest.Epoch)), ConfState: &raftpb.ConfState{},
		},
	}, nil
}

// raftLogger hands raft's messages to slog. Raft is talkative about things that
// concern nobody but its developers, so its infos are our debugs.
type raftLogger struct{ logger *slog.Logger }

var _ raft.Logger = raftLogger{}

func (l raftLogger) log(level slog.Level, message func() string) {
	if l.logger.Enabled(context.Background(), level) {
		l.logger.Log(context.Background(), level, "Raft", "message", message())
	}
}

func (l raftLogger) print(level slog.Level, v []any) {
	l.log(level, func() string { return fmt.Sprint(v...) })
}

func (l raftLogger) printf(level slog.Level, format string, v []any) {
	l.log(level, func() string { return fmt.Sprintf(format, v...) })
}

func (l raftLogger) Debug(v ...any)                   { l.print(slog.LevelDebug, v) }
func (l raftLogger) Debugf(format string, v ...any)   { l.printf(slog.LevelDebug, format, v) }
func (l raftLogger) Info(v ...any)                    { l.print(slog.LevelDebug, v) }
func (l raftLogger) Infof(format string, v ...any)    { l.printf(slog.LevelDebug, format, v) }
func (l raftLogger) Warning(v ...any)                 { l.print(slog.LevelWarn, v) }
func (l raftLogger) Warningf(format string, v ...any) { l.printf(slog.LevelWarn, format, v) }
func (l raftLogger) Error(v ...any)                   { l.print(slog.LevelError, v) }
func (l raftLogger) Errorf(format string, v ...any)   { l.printf(slog.LevelError, format, v) }

// Fatal and Panic end the process: raft calls them when its invariants are broken.
func (l raftLogger) Fatal(v ...any) { invariant.Assert(false, "raft: %s", fmt.Sprint(v...)) }

func (l raftLogger) Fatalf(format string, v ...any) {
	invariant.Assert(false, "raft: %s", fmt.Sprintf(format, v...))
}
func (l raftLogger) Panic(v ...any) { invariant.Assert(false, "raft: %s", fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any) {
	invariant.Assert(false, "raft: %s", fmt.Sprintf(format, v...))
}
