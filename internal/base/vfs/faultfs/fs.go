package faultfs

import (
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
)

// FS is a vfs.FS that injects faults into another file system.
type FS struct {
	inner vfs.FS

	// mu guards the fields below. It is not held during an operation, a delay or a call to the hook.
	mu     sync.Mutex
	faults []*Injected
	hook   func(Op)
	counts [numKinds]int
}

var _ vfs.FS = (*FS)(nil)

// New wraps a file system. Without faults, the result behaves like inner, except that File.OSFile returns nil. Direct
// access to the descriptor would bypass fault injection.
func New(inner vfs.FS) *FS { return &FS{inner: inner} }

// Inject adds a fault. Faults that were added earlier take precedence.
func (f *FS) Inject(fault Fault) *Injected {
	f.mu.Lock()
	defer f.mu.Unlock()
	injected := &Injected{fsys: f, fault: fault}
	f.faults = append(f.faults, injected)
	return injected
}

// FailNth makes the n-th operation from now fail with err, counting from 1. If kinds are given, it counts only
// operations of those kinds. Later operations succeed.
func (f *FS) FailNth(n int, err error, of ...Kind) *Injected {
	return f.Inject(Fault{Kinds: of, Skip: n - 1, Times: 1, Err: err})
}

// Clear removes all faults.
func (f *FS) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = nil
}

// SetHook sets a function that is called before every operation, or removes it if hook is nil. Concurrent operations
// call the hook concurrently.
func (f *FS) SetHook(hook func(Op)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hook = hook
}

// Count returns the number of operations so far of the given kinds, or of all kinds if none is given.
func (f *FS) Count(of ...Kind) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	total := 0
	if len(of) == 0 {
		for _, n := range f.counts {
			total += n
		}
	}
	for _, kind := range of {
		total += f.counts[kind]
	}
	return total
}

// beforeOp counts an operation, calls the hook, applies any delay, and returns the fault that affects the operation.
func (f *FS) beforeOp(op Op) Fault {
	f.mu.Lock()
	f.counts[op.Kind]++
	hook, hit := f.hook, Fault{}
	for _, i := range f.faults {
		if i.fault.matches(op) && i.trigger() {
			hit = i.fault
			break
		}
	}
	f.mu.Unlock()
	if hook != nil {
		hook(op)
	}
	if hit.Delay > 0 {
		time.Sleep(hit.Delay)
	}
	return hit
}

func (f *FS) check(op Op) error {
	if hit := f.beforeOp(op); hit.Err != nil {
		return &fs.PathError{Op: op.Kind.String(), Path: op.Path, Err: hit.Err}
	}
	return nil
}

// OpenFile implements vfs.FS. The operation's kind is Create if flag includes os.O_CREATE, and Open otherwise.
func (f *FS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	kind := Open
	if flag&os.O_CREATE != 0 {
		kind = Create
	}
	if err := f.check(Op{Kind: kind, Path: name}); err != nil {
		return nil, err
	}
	inner, err := f.inner.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{fsys: f, inner: inner}, nil
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	if err := f.check(Op{Kind: Remove, Path: name}); err != nil {
		return err
	}
	return f.inner.Remove(name)
}

// RemoveAll implements vfs.FS.
func (f *FS) RemoveAll(name string) error {
	if err := f.check(Op{Kind: RemoveAll, Path: name}); err != nil {
		return err
	}
	return f.inner.RemoveAll(name)
}

// Rename implements vfs.FS.
func (f *FS) Rename(oldName, newName string) error {
	if err := f.check(Op{Kind: Rename, Path: oldName, NewPath: newName}); err != nil {
		return err
	}
	return f.inner.Rename(oldName, newName)
}

// RenameNoReplace implements vfs.FS. The operation's kind is Rename.
func (f *FS) RenameNoReplace(oldName, newName string) error {
	if err := f.check(Op{Kind: Rename, Path: oldName, NewPath: newName}); err != nil {
		return err
	}
	return f.inner.RenameNoReplace(oldName, newName)
}

// MkdirAll implements vfs.FS.
func (f *FS) MkdirAll(name string, perm fs.FileMode) error {
	if err := f.check(Op{Kind: MkdirAll, Path: name}); err != nil {
		return err
	}
	return f.inner.MkdirAll(name, perm)
}

// ReadDir implements vfs.FS.
func (f *FS) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := f.check(Op{Kind: ReadDir, Path: name}); err != nil {
		return nil, err
	}
	return f.inner.ReadDir(name)
}

// Stat implements vfs.FS.
func (f *FS) Stat(name string) (fs.FileInfo, error) {
	if err := f.check(Op{Kind: Stat, Path: name}); err != nil {
		return nil, err
	}
	return f.inner.Stat(name)
}

// SyncDir implements vfs.FS.
func (f *FS) SyncDir(name string) error {
	if err := f.check(Op{Kind: SyncDir, Path: name}); err != nil {
		return err
	}
	return f.inner.SyncDir(name)
}

// Lock implements vfs.FS.
func (f *FS) Lock(name string) (io.Closer, error) {
	if err := f.check(Op{Kind: Lock, Path: name}); err != nil {
		return nil, err
	}
	return f.inner.Lock(name)
}

// OpenVolume implements vfs.FS.
func (f *FS) OpenVolume(name string) (vfs.Volume, error) {
	if err := f.check(Op{Kind: OpenVolume, Path: name}); err != nil {
		return nil, err
	}
	inner, err := f.inner.OpenVolume(name)
	if err != nil {
		return nil, err
	}
	return &volume{fsys: f, inner: inner, name: name}, nil
}

type volume struct {
	fsys  *FS
	inner vfs.Volume
	name  string
}

func (v *volume) Sync() error {
	if hit := v.fsys.beforeOp(Op{Kind: SyncVolume, Path: v.name}); hit.Err != nil {
		return &fs.PathError{Op: "sync", Path: v.name, Err: hit.Err}
	}
	return v.inner.Sync()
}

func (v *volume) Close() error { return v.inner.Close() }

// DiskUsage implements vfs.FS.
func (f *FS) DiskUsage(name string) (total, usable int64, err error) {
	if err := f.check(Op{Kind: DiskUsage, Path: name}); err != nil {
		return 0, 0, err
	}
	return f.inner.DiskUsage(name)
}

// file wraps an open file and injects faults into its operations.
type file struct {
	fsys  *FS
	inner vfs.File
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	op := Op{Kind: Read, Path: f.Name(), Position: off, Length: int64(len(p))}
	if err := f.fsys.check(op); err != nil {
		return 0, err
	}
	return f.inner.ReadAt(p, off)
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	op := Op{Kind: Write, Path: f.Name(), Position: off, Length: int64(len(p))}
	hit := f.fsys.beforeOp(op)
	if hit.Err == nil {
		return f.inner.WriteAt(p, off)
	}
	n := 0
	if hit.Torn {
		// The injected error is returned instead of any error from the partial write.
		n, _ = f.inner.WriteAt(p[:len(p)/2], off)
	}
	return n, &fs.PathError{Op: op.Kind.String(), Path: op.Path, Err: hit.Err}
}

func (f *file) Sync() error {
	if err := f.fsys.check(Op{Kind: Sync, Path: f.Name()}); err != nil {
		return err
	}
	return f.inner.Sync()
}

func (f *file) Truncate(size int64) error {
	if err := f.fsys.check(Op{Kind: Truncate, Path: f.Name(), Position: size}); err != nil {
		return err
	}
	return f.inner.Truncate(size)
}

func (f *file) Preallocate(position, size int64) error {
	if err := f.fsys.check(Op{Kind: Preallocate, Path: f.Name(), Position: position, Length: size}); err != nil {
		return err
	}
	return f.inner.Preallocate(position, size)
}

func (f *file) Size() (int64, error) {
	if err := f.fsys.check(Op{Kind: Size, Path: f.Name()}); err != nil {
		return 0, err
	}
	return f.inner.Size()
}

func (f *file) Close() error {
	err := f.fsys.check(Op{Kind: Close, Path: f.Name()})
	if closeErr := f.inner.Close(); err == nil {
		err = closeErr
	}
	return err
}

func (f *file) OSFile() *os.File { return nil }

func (f *file) Name() string { return f.inner.Name() }
