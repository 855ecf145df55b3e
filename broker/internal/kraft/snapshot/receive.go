package snapshot

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// ErrInterrupted means that a download failed because of the network or the other node, not because of the local disk.
var ErrInterrupted = errors.New("the download was interrupted")

// Fetch copies a snapshot file of another node to w, from position to its end.
type Fetch func(position int64, w io.Writer) error

// download writes the partial file of a snapshot that is being received.
type download struct {
	id ID
	// from is the node that sends the file. The files of two nodes differ even if they have the same ID.
	from     kafka.NodeID
	file     vfs.File
	position int64
	writeErr error
}

// Write implements io.Writer.
func (d *download) Write(p []byte) (n int, err error) {
	n, d.writeErr = d.file.WriteAt(p, d.position)
	d.position += int64(n)
	return n, d.writeErr
}

// Receive downloads a snapshot from a node by calling fetch, unless it was downloaded before, and returns its content.
// The snapshot takes effect only after Install. After ErrInterrupted, the next call resumes the download if it names
// the same snapshot and node. Only one goroutine may call Receive at a time.
func (s *Store) Receive(id ID, from kafka.NodeID, fetch Fetch) (*Snapshot, error) {
	path := s.receivedPath(id)
	have, err := vfs.Exists(s.o.FS, path)
	if err == nil && !have {
		err = s.download(id, from, fetch)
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

func (s *Store) receivedPath(id ID) string { return id.path(s.o.Dir) + receivedSuffix }

// download starts or resumes a download. It keeps the partial file only if the download can be resumed.
func (s *Store) download(id ID, from kafka.NodeID, fetch Fetch) error {
	d, flag := s.interrupted, 0
	s.interrupted = nil
	if d != nil && (d.id != id || d.from != from) {
		if err := s.discard(d); err != nil {
			return err
		}
		d = nil
	}
	if d == nil {
		d = &download{id: id, from: from}
		flag = os.O_CREATE | os.O_TRUNC
	}
	err := fill(s.o.FS, s.receivedPath(id), flag, func(f vfs.File) error {
		d.file = f
		err := fetch(d.position, d)
		if err != nil && d.writeErr == nil {
			return fmt.Errorf("%w at position %d: %w", ErrInterrupted, d.position, err)
		}
		return err
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrInterrupted) && !errors.Is(err, kerr.PositionOutOfRange):
		s.interrupted = d
		return err
	}
	return errors.Join(err, s.discard(d))
}

func (s *Store) discard(d *download) error {
	return vfs.RemoveIfExists(s.o.FS, s.receivedPath(d.id)+partialSuffix)
}
