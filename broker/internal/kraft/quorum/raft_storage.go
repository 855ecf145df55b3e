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

// raftStorage implements raft.Storage on the metadata log. Only the quorum loop uses it.
type raftStorage struct {
	log       *metadataLog
	snapshots *snapshot.Store
	// hard is raft's initial HardState, built from the quorum-state file and the commit index. conf is the initial
	// voter set. Neither is updated after Open.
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
		panic(readPanic{err})
	}
	var entries []*raftpb.Entry
	for _, b := range batches {
		entries = appendEntries(entries, b)
	}
	first := entries[0].GetIndex()
	return slices.Clip(entries[lo-first : min(hi-first, uint64(len(entries)))]), nil
}

// readPanic is the panic value that carries a disk read error through raft. Raft cannot return such an error, and would
// panic itself.
type readPanic struct{ err error }

// recoverReadError recovers from a panic caused by a failed read of the metadata log (readPanic), and stores the error
// in *err. Functions that call into raft defer it. The raft node must not be used after such an error.
func recoverReadError(err *error) {
	switch cause := recover().(type) {
	case nil:
	case readPanic:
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

// Snapshot implements raft.Storage. The data holds only the snapshot's ID. The receiver fetches the file, and reads the
// voter set from it, before it passes the message to raft.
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

// raftLogger forwards raft's log messages to slog. Raft's info messages are of interest only to developers, so they are
// logged at debug level.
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

// Fatal and Panic end the process, because raft calls them when its invariants are broken.
func (l raftLogger) Fatal(v ...any) { invariant.Assert(false, "raft: %s", fmt.Sprint(v...)) }

func (l raftLogger) Fatalf(format string, v ...any) {
	invariant.Assert(false, "raft: %s", fmt.Sprintf(format, v...))
}
func (l raftLogger) Panic(v ...any) { invariant.Assert(false, "raft: %s", fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any) {
	invariant.Assert(false, "raft: %s", fmt.Sprintf(format, v...))
}
