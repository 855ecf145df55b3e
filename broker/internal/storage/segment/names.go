package segment

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// These are the file name suffixes of a segment's files and of their temporary forms.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex"
	TxnIndexSuffix  = ".txnindex"
	SnapshotSuffix  = ".snapshot"
	// DeletedSuffix marks files that are removed after file.delete.delay.ms.
	DeletedSuffix = ".deleted"
	// CleanedSuffix marks the unfinished output of compaction.
	CleanedSuffix = ".cleaned"
	// SwapSuffix marks the finished output of compaction that is about to replace the old segments.
	SwapSuffix = ".swap"
)

// offsetDigits is the width of an offset in a file name.
const offsetDigits = 20

// FileName returns the name of a segment's file: the base offset in 20 digits
// and the suffix.
func FileName(base kafka.Offset, suffix string) string {
	var digits [offsetDigits]byte
	n := uint64(base)
	for i := len(digits) - 1; i >= 0; i-- {
		digits[i] = byte('0' + n%10)
		n /= 10
	}
	return string(digits[:]) + suffix
}

// ParseFileName splits the name of a segment file into its base offset and the suffix after the digits. It returns
// false for any other file name.
func ParseFileName(name string) (base kafka.Offset, suffix string, ok bool) {
	dot := strings.IndexByte(name, '.')
	if dot <= 0 {
		return 0, "", false
	}
	n, err := strconv.ParseInt(name[:dot], 10, 64)
	if err != nil || n < 0 || name[0] == '+' {
		return 0, "", false
	}
	return kafka.Offset(n), name[dot:], true
}

// Dir is the directory of one partition. It may be renamed while its segments are in use. Open files stay valid, and
// files that are opened later use the new path.
type Dir struct {
	disk    *vfs.Disk
	handles *Handles
	path    atomicptr.Of[string]
	// prefix precedes the file names of a temporary segment.
	prefix string
}

// NewDir returns the Dir at path. fsys is wrapped in a vfs.Disk unless it already is one. The directory's files are
// opened through handles.
func NewDir(fsys vfs.FS, path string, handles *Handles) *Dir {
	d := &Dir{disk: vfs.NewDisk(fsys), handles: handles}
	d.SetPath(path)
	return d
}

// Path returns the current path of the directory.
func (d *Dir) Path() string { return *atomicptr.Load(&d.path) }

// SetPath updates the path after the directory has been renamed.
func (d *Dir) SetPath(path string) { atomicptr.Store(&d.path, &path) }

// Join returns the path of a file in the directory.
func (d *Dir) Join(name string) string { return filepath.Join(d.Path(), d.prefix+name) }

// CorruptError indicates that the content of a segment file is corrupt or incomplete.
type CorruptError struct {
	// File is the path of the file.
	File string
	// Position is the byte position of the corruption in the file.
	Position int64
	// Err describes the corruption.
	Err error
}

func (e *CorruptError) Error() string {
	// The output of a compaction or a repair stays open after it has been renamed, and still reports its first name.
	return fmt.Sprintf("%s is corrupt at position %d: %v", strings.TrimSuffix(e.File, CleanedSuffix), e.Position, e.Err)
}

// Unwrap returns e.Err.
func (e *CorruptError) Unwrap() error { return e.Err }
