package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
)

const (
	// checkInterval is how often an idle Store checks the retention limits.
	checkInterval = time.Hour
	// defaultBytes is the default of metadata.log.max.record.bytes.between.snapshots.
	defaultBytes = 20 << 20
	// A commit of burstBytes is part of a burst of changes, which ends after burstPause without such a commit. A burst
	// postpones a snapshot until maxBurstFactor times the usual number of bytes have been committed.
	burstBytes     = 64 << 10
	burstPause     = 5 * time.Second
	maxBurstFactor = 4
)

// Options configures where snapshots are stored, when they are written, and how long they are kept.
type Options struct {
	FS     vfs.FS
	Dir    string // The directory of __cluster_metadata-0, which must exist.
	Logger *slog.Logger
	Now    func() time.Time
	// Bytes is metadata.log.max.record.bytes.between.snapshots, or 0 if that is not set. Interval is
	// metadata.log.max.snapshot.interval.ms, where 0 disables time-based snapshots.
	Bytes    int64
	Interval time.Duration
	// RetentionBytes is metadata.max.retention.bytes, and Retention is metadata.max.retention.ms. A negative value
	// means no limit.
	RetentionBytes int64
	Retention      time.Duration
	// HasFollowers is set if other nodes may fetch the log and the snapshots from this node.
	HasFollowers bool
}

// Log is the metadata log that the snapshots cover.
type Log interface {
	// Size returns the size of the log in bytes.
	Size() int64
	// DeleteBefore deletes the records that the snapshot covers.
	DeleteBefore(ctx context.Context, s Header) error
}

// Store manages the snapshots of one directory. It is safe for concurrent use.
type Store struct {
	o    Options
	wake chan struct{} // Wakes Run. Its capacity is 1.
	// interrupted is the download that Receive can resume, or nil. Only Receive uses it.
	interrupted *download

	mu sync.Mutex // Guards the fields below. It is not held during I/O.
	// files lists the snapshots on disk, oldest first.
	files []snapshotFile
	// newest is the newest snapshot on which the node's metadata is based. It excludes snapshots that were received but
	// not yet installed.
	newest Header
	since  time.Time        // When the newest snapshot was written, loaded or installed.
	size   int64            // Bytes committed since the newest snapshot.
	due    *pendingSnapshot // The snapshot that is waiting to be written, if any.
	// burstEnd is the time at which the current or the last burst ends.
	burstEnd time.Time
}

type snapshotFile struct {
	Header
	size int64
}

type pendingSnapshot struct {
	Header
	image *metadata.Image
}

// Open lists the snapshots in the directory, removes incomplete files, and reads the newest valid snapshot. If the
// directory has no snapshot, it returns an empty one. Open also completes an installation that a crash interrupted. For
// that it calls replace, which must reset the log to start at the end of the snapshot, whatever state the log is in.
func Open(o Options, replace func(ID) error) (*Store, *Snapshot, error) {
	s := &Store{o: o, wake: make(chan struct{}, 1), since: o.Now()}
	if err := s.list(replace); err != nil {
		return nil, nil, err
	}
	var failures []error
	for n := len(s.files); n > 0; n-- {
		f := s.files[n-1]
		newest, err := Read(o.FS, o.Dir, f.ID)
		if err == nil {
			s.newest = newest.Header
			return s, newest, nil
		}
		o.Logger.Warn("Skipping an unreadable metadata snapshot", "snapshot", f.Name(), "err", err)
		failures = append(failures, err)
		s.files = s.files[:n-1] // Keep the unreadable snapshot file on disk, but do not use it as the start of the log.
	}
	// Fail if all snapshots are unreadable, because even the bootstrap snapshot is needed for the voter set.
	return s, &Snapshot{Image: metadata.EmptyImage()}, errors.Join(failures...)
}

func (s *Store) list(replace func(ID) error) error {
	entries, err := s.o.FS.ReadDir(s.o.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name, transit := e.Name(), ""
		if i := strings.Index(name, Suffix); i >= 0 {
			name, transit = name[:i+len(Suffix)], name[i+len(Suffix):]
		}
		id, ok := ParseName(name)
		switch {
		case transit == installingSuffix && ok:
			if err := s.finishInstall(id, replace); err != nil {
				return err
			}
		case transit != "":
			if err := vfs.RemoveIfExists(s.o.FS, filepath.Join(s.o.Dir, e.Name())); err != nil {
				return err
			}
			continue
		case !ok:
			continue
		}
		// List the snapshot even if its header is unreadable. The error is reported when the snapshot's content is
		// read.
		h, size, _ := readHeader(s.o.FS, s.o.Dir, id)
		h.ID = id
		s.files = append(s.files, snapshotFile{h, size})
	}
	sorts.SortFunc(s.files, func(a, b snapshotFile) int { return a.compare(b.ID) })
	return nil
}

// Oldest returns the ID of the oldest snapshot, or Bootstrap if there is none. Records before it are not needed.
func (s *Store) Oldest() ID {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) == 0 {
		return Bootstrap
	}
	return s.files[0].ID
}

// Newest returns the header of the newest snapshot on which the node's metadata is based.
func (s *Store) Newest() Header {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// RecordCommit tells the Store that size more bytes of records were committed, and that image is the resulting
// metadata. After enough bytes or Options.Interval, it schedules a snapshot of image with header h, which Run writes.
func (s *Store) RecordCommit(h Header, image *metadata.Image, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size += size
	now := s.o.Now()
	byTime := s.o.Interval > 0 && now.Sub(s.since) >= s.o.Interval
	if size >= burstBytes {
		s.burstEnd = now.Add(burstPause)
	}
	if s.due != nil || image.InTransaction() || s.isPostponedLocked(now) {
		return
	}
	if s.size < s.bytesBetweenLocked() && !byTime {
		return
	}
	s.due = &pendingSnapshot{h, image}
	s.size = 0
	s.since = now
	s.o.Logger.Info("Creating a metadata snapshot", "snapshot", h.Name(), "byTime", byTime)
	s.notify()
}

// isPostponedLocked reports whether a snapshot must wait for the end of a burst of changes.
//
// Differs from Kafka: unless metadata.log.max.record.bytes.between.snapshots is set explicitly, a metadata snapshot
// waits for the end of a burst of changes, so that it does not slow down a large failover.
func (s *Store) isPostponedLocked(now time.Time) bool {
	return s.o.Bytes == 0 && now.Before(s.burstEnd) && s.size < maxBurstFactor*s.bytesBetweenLocked()
}

// bytesBetweenLocked returns the size of the committed records after which the next snapshot is due.
//
// Differs from Kafka: unless metadata.log.max.record.bytes.between.snapshots is set explicitly, the next metadata
// snapshot is written only when the new records are also as large as the previous snapshot. Kafka writes one every
// 20 MiB, so the bytes that a node writes during an outage grow with the square of the number of partitions.
func (s *Store) bytesBetweenLocked() int64 {
	if s.o.Bytes > 0 {
		return s.o.Bytes
	}
	if len(s.files) == 0 {
		return defaultBytes
	}
	return max(defaultBytes, s.files[len(s.files)-1].size)
}

// Install replaces the node's metadata log with a snapshot that was fetched from another node. It calls replace, which
// must empty the log and make it start at the snapshot's end offset. If a crash interrupts the installation, Open
// completes it. If Install returns an error, calling it again completes it.
func (s *Store) Install(h Header, replace func(ID) error) error {
	path := h.path(s.o.Dir)
	begun, err := vfs.Exists(s.o.FS, path+installingSuffix)
	if err == nil && !begun {
		err = rename(s.o.FS, path+receivedSuffix, path+installingSuffix)
	}
	if err != nil {
		return fmt.Errorf("install snapshot %s: %w", h.Name(), err)
	}
	if err := s.finishInstall(h.ID, replace); err != nil {
		return err
	}
	if err := s.add(h.ID); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = h
	s.size = 0
	s.since = s.o.Now()
	s.notify()
	return nil
}

func (s *Store) finishInstall(id ID, replace func(ID) error) error {
	if err := replace(id); err != nil {
		return fmt.Errorf("reset the log to the end of snapshot %s: %w", id.Name(), err)
	}
	path := id.path(s.o.Dir)
	return rename(s.o.FS, path+installingSuffix, path)
}

func (s *Store) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run writes and deletes snapshots until ctx ends.
func (s *Store) Run(ctx context.Context, log Log) error {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		s.Maintain(ctx, log)
		select {
		case <-ctx.Done():
			return nil
		case <-s.wake:
		case <-ticker.C:
		}
	}
}

// Maintain writes the scheduled snapshot, if any, and deletes the snapshots that exceed the retention limits. It only
// logs failures, because the log still contains all records.
func (s *Store) Maintain(ctx context.Context, log Log) {
	s.mu.Lock()
	due := s.due
	s.mu.Unlock()
	if due != nil {
		err := s.write(due)
		if err != nil {
			s.o.Logger.Error("Writing a metadata snapshot failed", "snapshot", due.Name(), "err", err)
		}
		s.mu.Lock()
		s.due = nil
		if err == nil && s.newest.compare(due.ID) < 0 {
			s.newest = due.Header
		}
		s.mu.Unlock()
	}
	for ctx.Err() == nil && s.deleteOldest(ctx, log) {
	}
}

func (s *Store) write(due *pendingSnapshot) error {
	if err := Write(s.o.FS, s.o.Dir, due.Header, due.image.Records(), s.o.Now()); err != nil {
		return err
	}
	return s.add(due.ID)
}

// add registers a snapshot file that exists on disk. It replaces an earlier entry with the same ID.
func (s *Store) add(id ID) error {
	h, size, err := readHeader(s.o.FS, s.o.Dir, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(old snapshotFile) bool { return old.ID == id })
	s.files = append(s.files, snapshotFile{h, size})
	sorts.SortFunc(s.files, func(a, b snapshotFile) int { return a.compare(b.ID) })
	return nil
}

// deleteOldest deletes the oldest snapshot and the log up to the next snapshot if a retention limit is exceeded. It
// reports whether it deleted them.
//
// Differs from Kafka: a controller keeps its two newest metadata snapshots and the log between them, even if they
// exceed metadata.max.retention.bytes or metadata.max.retention.ms. Kafka then cuts the log at the snapshot that it has
// just written, so that a broker that is only seconds behind must download all metadata.
func (s *Store) deleteOldest(ctx context.Context, log Log) bool {
	s.mu.Lock()
	files, newest := slices.Clone(s.files), s.newest
	s.mu.Unlock()
	keep := 1
	if s.o.HasFollowers {
		keep = 2
	}
	if len(files) <= keep || files[keep].compare(newest.ID) > 0 || !s.exceedsRetention(files, log.Size()) {
		return false
	}
	// Delete the snapshot before the log records, because the log must always contain all records after the oldest
	// snapshot.
	err := errors.Join(vfs.RemoveIfExists(s.o.FS, files[0].path(s.o.Dir)), s.o.FS.SyncDir(s.o.Dir))
	if err == nil {
		err = log.DeleteBefore(ctx, files[1].Header)
	}
	if err != nil {
		if ctx.Err() == nil {
			s.o.Logger.Error("Deleting an old metadata snapshot failed", "snapshot", files[0].Name(), "err", err)
		}
		return false
	}
	s.o.Logger.Info("Deleted an old metadata snapshot", "snapshot", files[0].Name())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(f snapshotFile) bool { return f.ID == files[0].ID })
	return true
}

// exceedsRetention reports whether the oldest snapshot exceeds the time or size limit.
func (s *Store) exceedsRetention(files []snapshotFile, logSize int64) bool {
	if s.o.Retention >= 0 && s.o.Now().UnixMilli()-files[0].Timestamp > s.o.Retention.Milliseconds() {
		return true
	}
	size := logSize
	for _, f := range files {
		size += f.size
	}
	return s.o.RetentionBytes >= 0 && size > s.o.RetentionBytes
}

// Open opens a snapshot file so that it can be sent to another node.
func (s *Store) Open(id ID) (*Reader, error) {
	f, err := s.o.FS.OpenFile(id.path(s.o.Dir), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open snapshot %s: %w", id.Name(), err), f.Close())
	}
	return &Reader{io.NewSectionReader(f, 0, size), f}, nil
}

// Reader reads a snapshot file. The caller of Store.Open must close it.
type Reader struct {
	*io.SectionReader
	io.Closer
}
