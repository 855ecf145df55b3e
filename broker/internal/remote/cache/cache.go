// Package cache has the storage of the two caches of remote records: tiering/remoteread for offloaded segments, and
// diskless/resolve for references (ADR 29).
//
// A cache keeps batches in temporary segments. A fetch therefore gets the same kind of file range as from a local log,
// and sends it with sendfile. The files are never synced, and do not outlive the process. Each cache decides by itself
// what it keeps, because one holds immutable chunks, and the other the growing tail of a log.
package cache

import (
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// FailureTTL is the time for which readers get the error of a download, before the next read tries again.
const FailureTTL = time.Second

// Limits must be passed to each append to a segment of a Dir. They keep its index small enough to stay in memory.
var Limits = segment.Limits{IndexInterval: 16 << 10, OwnerPreallocates: true}

// Dir is the directory of a cache. It is created on demand. A Dir is safe for concurrent use.
type Dir struct {
	fsys     vfs.FS
	segments *segment.Dir
	// files counts the files that have been created.
	files atomic.Int64
}

// Open removes a directory with all its contents, and returns it as a Dir that keeps at most maxOpenFiles open.
func Open(fsys vfs.FS, path string, maxOpenFiles int) (*Dir, error) {
	d := &Dir{fsys: fsys, segments: segment.NewDir(fsys, path, segment.NewHandles(maxOpenFiles))}
	if err := d.Remove(); err != nil {
		return nil, fmt.Errorf("clear the cache of remote records: %w", err)
	}
	return d, nil
}

// Remove removes the directory with all its contents.
func (d *Dir) Remove() error { return d.fsys.RemoveAll(d.segments.Path()) }

// NewSegment returns an empty segment for the batches from an offset on. The caller must pass it to Discard.
func (d *Dir) NewSegment(base kafka.Offset) (*segment.Segment, error) {
	prefix, err := d.newPrefix()
	if err != nil {
		return nil, err
	}
	return segment.NewTemporary(d.segments, prefix, base), nil
}

// TempPath returns an unused path for another kind of temporary file.
func (d *Dir) TempPath() (string, error) {
	prefix, err := d.newPrefix()
	return filepath.Join(d.segments.Path(), prefix+"temporary"), err
}

// newPrefix returns a prefix that makes the names of new files unique, and creates the directory.
func (d *Dir) newPrefix() (string, error) {
	return strconv.FormatInt(d.files.Add(1), 10) + "-", d.fsys.MkdirAll(d.segments.Path(), 0o755)
}

// Discard removes the files of a segment. Records that are being sent stay readable.
func Discard(s *segment.Segment) {
	s.Retire()
	_ = s.Remove() // The whole directory is removed at the next start.
}

// ClientError returns the error that a consumer gets if remote records cannot be read. kind is an adjective for the
// records, such as "remote". The error omits the details, which name the store.
//
// Differs from Kafka: a fetch gets the retriable KAFKA_STORAGE_ERROR if the object store fails, and CORRUPT_MESSAGE if
// an object is damaged. Kafka returns UNKNOWN_SERVER_ERROR in the first case, and the damaged bytes in the second.
func ClientError(kind string, partition fmt.Stringer, isDamaged bool) error {
	if isDamaged {
		return kafka.Errorf(kerr.CorruptMessage, "%s records of %v are damaged: run 'moldau store status'",
			kind, partition)
	}
	return kafka.Errorf(kerr.KafkaStorageError, "cannot read %s records of %v: run 'moldau store status'",
		kind, partition)
}
