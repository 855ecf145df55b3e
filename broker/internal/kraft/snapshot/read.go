package snapshot

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxBatchBytes is the largest batch that Read accepts. It allows for snapshots written by other software.
const maxBatchBytes = 64 << 20

// ErrUnusableRecord means that a snapshot file is intact, but has a record that this version cannot decode or replay.
var ErrUnusableRecord = errors.New("unusable metadata")

// Read reads a whole snapshot and validates it from header to footer.
func Read(fsys vfs.FS, dir string, id ID) (*Snapshot, error) { return readFile(fsys, id.path(dir), id) }

// ReadLegacyBootstrap reads bootstrap.checkpoint in a metadata log directory. Before Kafka 4.4, the storage tool wrote
// the first records of a new cluster to that file instead of the bootstrap snapshot.
func ReadLegacyBootstrap(fsys vfs.FS, logDir string) (*Snapshot, error) {
	return readFile(fsys, filepath.Join(logDir, "bootstrap"+Suffix), Bootstrap)
}

func readFile(fsys vfs.FS, path string, id ID) (*Snapshot, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // The error of Close does not matter, because the file was only read.
	s := &Snapshot{Header: Header{ID: id}, Image: metadata.EmptyImage()}
	delta := metadata.NewDelta(s.Image)
	header, footer := false, false
	size, err := walk(f, func(b record.Batch, position int64) error {
		switch {
		case footer:
			return errors.New("a batch follows the footer")
		case b.IsControl():
			last, err := s.applyControlBatch(b)
			header = header || position == 0
			footer = last == record.ControlSnapshotFooter
			return err
		case !header:
			return errors.New("the header is missing")
		case id != Bootstrap:
			if err := delta.ReplayBatch(b); err != nil {
				return fmt.Errorf("%w: %w", ErrUnusableRecord, err)
			}
			return nil
		}
		for r, err := range metadata.Records(b) {
			if err != nil {
				return err
			}
			s.Records = append(s.Records, r)
		}
		return nil
	})
	if err == nil && !footer {
		err = fmt.Errorf("the file ends at %d without a footer: %w", size, io.ErrUnexpectedEOF)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", f.Name(), err)
	}
	if id != Bootstrap {
		s.Image = delta.Apply(id.Offset-1, id.Epoch)
	}
	return s, nil
}

// readHeader reads only the first batch of a snapshot, and returns the header and the file size.
func readHeader(fsys vfs.FS, dir string, id ID) (h Header, size int64, err error) {
	f, err := fsys.OpenFile(id.path(dir), os.O_RDONLY, 0)
	if err != nil {
		return h, 0, err
	}
	defer func() { _ = f.Close() }() // The error of Close does not matter, because the file was only read.
	if size, err = f.Size(); err != nil {
		return h, 0, err
	}
	h.ID = id
	b, err := batchAt(f, 0, size)
	if err == nil {
		_, err = h.applyControlBatch(b)
	}
	return h, size, err
}

// walk calls visit for each batch of a file, and returns the file size.
func walk(f vfs.File, visit func(b record.Batch, position int64) error) (int64, error) {
	size, err := f.Size()
	for position := int64(0); err == nil && position < size; {
		var b record.Batch
		if b, err = batchAt(f, position, size); err == nil {
			err = visit(b, position)
		}
		if err != nil {
			return size, fmt.Errorf("at position %d: %w", position, err)
		}
		position += int64(len(b))
	}
	return size, err
}

// batchAt reads and validates the batch at a file position.
func batchAt(f vfs.File, position, size int64) (record.Batch, error) {
	var header [record.HeaderSize]byte
	if _, err := f.ReadAt(header[:], position); err != nil {
		return nil, err
	}
	n, err := record.PeekSize(header[:])
	switch {
	case err != nil:
		return nil, err
	case n > maxBatchBytes || int64(n) > size-position:
		return nil, fmt.Errorf("a batch of %d bytes: %w", n, io.ErrUnexpectedEOF)
	}
	data := make([]byte, n)
	if _, err := f.ReadAt(data, position); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	b, _, err := record.Read(data)
	if err == nil {
		err = b.Check()
	}
	return b, err
}
