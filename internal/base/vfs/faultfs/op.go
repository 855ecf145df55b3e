package faultfs

import "fmt"

// Kind identifies a type of file system operation.
type Kind int

// These are the kinds of operations. OpenFile counts as Create with os.O_CREATE, and as Open otherwise.
const (
	Open Kind = iota
	Create
	Read
	Write
	Sync
	Truncate
	Preallocate
	Size
	Close
	Remove
	RemoveAll
	Rename
	MkdirAll
	ReadDir
	Stat
	SyncDir
	Lock
	DiskUsage
	OpenVolume
	SyncVolume
	numKinds // numKinds is the number of operation kinds.
)

var kindNames = [numKinds]string{
	"open", "create", "read", "write", "sync", "truncate", "preallocate", "size", "close",
	"remove", "remove-all", "rename", "mkdir-all", "read-dir", "stat", "sync-dir", "lock", "disk-usage", "open-volume",
	"sync-volume",
}

func (k Kind) String() string {
	if k < 0 || k >= numKinds {
		return fmt.Sprintf("kind(%d)", int(k))
	}
	return kindNames[k]
}

// IsMutation reports whether the operation can change what is on disk.
func (k Kind) IsMutation() bool {
	switch k {
	case Create, Write, Sync, Truncate, Preallocate, Remove, RemoveAll, Rename, MkdirAll, SyncDir, SyncVolume:
		return true
	default:
		return false
	}
}

// Op describes one file system operation.
type Op struct {
	Kind Kind
	// Path is the path of the file or directory. For a rename, it is the old path.
	Path string
	// NewPath is a rename's new name.
	NewPath string
	// Position and Length are the byte range of a read, write or preallocation. For a truncation, Position is the new
	// size.
	Position, Length int64
}

// String formats the operation as one line of a trace.
func (o Op) String() string {
	switch o.Kind {
	case Rename:
		return fmt.Sprintf("%v %s %s", o.Kind, o.Path, o.NewPath)
	case Read, Write, Preallocate:
		return fmt.Sprintf("%v %s [%d, %d)", o.Kind, o.Path, o.Position, o.Position+o.Length)
	case Truncate:
		return fmt.Sprintf("%v %s %d", o.Kind, o.Path, o.Position)
	default:
		return fmt.Sprintf("%v %s", o.Kind, o.Path)
	}
}
