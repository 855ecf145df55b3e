package faultfs

import (
	"path/filepath"
	"slices"
	"time"
)

// Fault selects operations and describes how they fail. The zero value matches every operation and has no effect on it.
type Fault struct {
	// Kinds lists the kinds of operations that the fault matches. If it is empty, all kinds match.
	Kinds []Kind
	// Path is a filepath.Match pattern for the full path or its last element. If it is empty, all paths match. A rename
	// matches by either its old or its new name.
	Path string
	// Skip is the number of matching operations to let through before the fault triggers.
	Skip int
	// Times is the number of operations that the fault affects. Zero means no limit.
	Times int
	// Delay is how long the operation sleeps first, to simulate a slow disk.
	Delay time.Duration
	// Err is the error that the operation returns. If it is nil, the operation proceeds after the delay.
	Err error
	// Torn makes a write store the first half of its data before it fails.
	Torn bool
}

func (f *Fault) matches(op Op) bool {
	if len(f.Kinds) > 0 && !slices.Contains(f.Kinds, op.Kind) {
		return false
	}
	return f.Path == "" || matchPath(f.Path, op.Path) || op.Kind == Rename && matchPath(f.Path, op.NewPath)
}

func matchPath(pattern, path string) bool {
	if ok, _ := filepath.Match(pattern, path); ok { // A malformed pattern matches nothing.
		return true
	}
	ok, _ := filepath.Match(pattern, filepath.Base(path))
	return ok
}

// Injected is a handle for an active fault.
type Injected struct {
	fsys  *FS
	fault Fault
	// seen and hit count the matching and the affected operations. They are guarded by FS.mu.
	seen, hit int
}

// Hits returns the number of operations that the fault has affected.
func (i *Injected) Hits() int {
	i.fsys.mu.Lock()
	defer i.fsys.mu.Unlock()
	return i.hit
}

// Remove deactivates the fault.
func (i *Injected) Remove() {
	i.fsys.mu.Lock()
	defer i.fsys.mu.Unlock()
	i.fsys.faults = slices.DeleteFunc(i.fsys.faults, func(other *Injected) bool { return other == i })
}

// trigger counts a matching operation and reports whether the fault applies to it.
func (i *Injected) trigger() bool {
	i.seen++
	if i.seen <= i.fault.Skip || i.fault.Times > 0 && i.hit >= i.fault.Times {
		return false
	}
	i.hit++
	return true
}
