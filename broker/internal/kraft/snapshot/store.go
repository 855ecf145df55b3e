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
	"moldau.dev/moldau/internal/base/vfs"
)

// checkInterval is how often old snapshots are looked at when nothing happens.
const checkInterval = time.Hour

// Options says where the snapshots are, when to write one, and how long to keep it.
type Options struct {
	FS     vfs.FS
	Dir    string // The directory of __cluster_metadata-0, which exists.
	Logger *slog.Logger
	Now    func() time.Time
	// Bytes is metadata.log.max.record.bytes.between.snapshots, Interval
	// metadata.log.max.snapshot.interval.ms (0 is never by time).
	Bytes    int64
	Interval time.Duration
	// RetentionBytes is metadata.max.retention.bytes, Retention
	// metadata.max.retention.ms; negative is without bound.
	RetentionBytes int64
	Retention      time.Duration
}

// Log is the log that the snapshots are of.
type Log interface {
	// Size is in bytes.
	Size() int64
	// DeleteBefore lets go of the records that a snapshot contains.
	DeleteBefore(ctx context.Context, s Header) error
}

// Store is the snapshots of one directory. Its methods may be called from any goroutine.
type Store struct {
	o    Options
	wake chan struct{} // Capacity 1.

	mu sync.Mutex // Guards the fields below; not held across I/O.
	// files are those on disk, oldest first.
	files []file
	// newest is the newest one that the node's metadata goes on from. One that was
	// received and not installed yet is newer.
	newest Header
	since  time.Time // When newest was written, loaded or installed.
	size   int64     // Bytes committed since then.
	due    *pending  // To be written.
}

type file struct {
	Header
	size int64
}

type pending struct {
	Header
	image *metadata.Image
}

// Open finds the snapshots in the directory, removes what is left of those that never
// became one, and reads the newest that is whole. Without any it gives an empty one. It
// finishes an installation that a crash interrupted: replace lets the log begin at the
// end of the snapshot, whatever is left of it.
func Open(o Options, replace func(ID) error) (*Store, *Snapshot, *metadata.Image, error) {
	s := &Store{o: o, wake: make(chan struct{}, 1), since: o.Now()}
	if err := s.list(replace); err != nil {
		return nil, nil, nil, err
	}
	var failures []error
	for n := len(s.files); n > 0; n-- {
		f := s.files[n-1]
		newest, err := Read(o.FS, o.Dir, f.ID)
		var image *metadata.Image
		if err == nil {
			image, err = newest.Image()
		}
		if err == nil {
			s.newest = newest.Header
			return s, newest, image, nil
		}
		o.Logger.Warn("Skipping an unreadable metadata snapshot", "snapshot", f.Name(), "err", err)
		failures = append(failures, err)
		s.files = s.files[:n-1] // The file stays, but the log must not begin there.
	}
	// Without the bootstrap snapshot nobody knows the voters.
	return s, &Snapshot{}, metadata.EmptyImage(), errors.Join(failures...)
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
		// One that cannot be read is found out when its content is needed.
		h, size, _ := readHeader(s.o.FS, s.o.Dir, id)
		h.ID = id
		s.files = append(s.files, file{h, size})
	}
	slices.SortFunc(s.files, func(a, b file) int { return a.compare(b.ID) })
	return nil
}

// Oldest returns the oldest snapshot, before which nobody misses anything.
func (s *Store) Oldest() ID {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) == 0 {
		return Bootstrap
	}
	return s.files[0].ID
}

// Newest returns the header of the newest snapshot that the node's metadata goes on from.
func (s *Store) Newest() Header {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// Committed tells of metadata that was committed: so many bytes, which led to image.
// When enough has come together, Run writes the snapshot that h describes.
func (s *Store) Committed(h Header, image *metadata.Image, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size += size
	now := s.o.Now()
	byTime := s.o.Interval > 0 && now.Sub(s.since) >= s.o.Interval
	if s.due != nil || image.InTransaction() || s.size < s.o.Bytes && !byTime {
		return
	}
	s.due, s.size, s.since = &pending{h, image}, 0, now
	s.o.Logger.Info("Creating a metadata snapshot", "snapshot", h.Name(), "byTime", byTime)
	s.notify()
}

// Install makes a snapshot that was received the one that the metadata goes on from.
// replace lets the log begin at its end. A start finishes what a crash interrupts, and another call
// what an error does.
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
	s.newest, s.size, s.since = h, 0, s.o.Now()
	s.notify()
	return nil
}

func (s *Store) finishInstall(id ID, replace func(ID) error) error {
	if err := replace(id); err != nil {
		return fmt.Errorf("begin the log at the end of snapshot %s: %w", id.Name(), err)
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

// Maintain writes the snapshot that is due, and deletes those that exceed the
// retention. Failures are logged: the log still has everything.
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

func (s *Store) write(due *pending) error {
	if err := Write(s.o.FS, s.o.Dir, due.Header, due.image.Records(), s.o.Now()); err != nil {
		return err
	}
	return s.add(due.ID)
}

// add notes a snapshot that is on disk; it may have been there before.
func (s *Store) add(id ID) error {
	h, size, err := readHeader(s.o.FS, s.o.Dir, id)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(old file) bool { return old.ID == id })
	s.files = append(s.files, file{h, size})
	slices.SortFunc(s.files, func(a, b file) int { return a.compare(b.ID) })
	return nil
}

// deleteOldest deletes the oldest snapshot, and the log up to the next one, if the
// retention says so.
func (s *Store) deleteOldest(ctx context.Context, log Log) bool {
	s.mu.Lock()
	files, newest := slices.Clone(s.files), s.newest
	s.mu.Unlock()
	if len(files) < 2 || files[1].compare(newest.ID) > 0 || !s.exceeded(files, log.Size()) {
		return false
	}
	// The oldest snapshot says where the log must begin: it goes first.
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
	s.files = slices.DeleteFunc(s.files, func(f file) bool { return f.ID == files[0].ID })
	return true
}

// exceeded reports whether the oldest snapshot must go.
func (s *Store) exceeded(files []file, logSize int64) bool {
	if s.o.Retention >= 0 && s.o.Now().UnixMilli()-files[0].Timestamp > s.o.Retention.Milliseconds() {
		return true
	}
	size := logSize
	for _, f := range files {
		size += f.size
	}
	return s.o.RetentionBytes >= 0 && size > s.o.RetentionBytes
}

// Receive reads a snapshot of another node, which fetch copies unless it is here
// already. It becomes one of this node when it is installed.
func (s *Store) Receive(ctx context.Context, id ID, fetch func(ctx context.Context, w io.Writer) error) (*Snapshot, error) {
	path := id.path(s.o.Dir) + receivedSuffix
	have, err := vfs.Exists(s.o.FS, path)
	if err == nil && !have {
		err = create(s.o.FS, path, func(f vfs.File) error { return fetch(ctx, io.NewOffsetWriter(f, 0)) })
	}
	if err != nil {
		return nil, err
	}
	received, err := readFile(s.o.FS, path, id)
	if err != nil {
		return nil, errors.Join(err, vfs.RemoveIfExists(s.o.FS, path))
	}
	return received, nil
}

// Open opens a snapshot's file, for another node.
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

// Reader reads a snapshot's file; whoever opened it closes it.
type Reader struct {
	*io.SectionReader
	io.Closer
}
