// Package diskwatch measures for how long the file operations in a directory have been unfinished (ADR 30).
//
// An operation counts its start and its end without a lock, and the caller's periodic samples supply the time. Only a
// write also reads the clock. Nothing in this package waits for a disk, so it keeps working while one hangs.
//
// Apache Kafka has no counterpart. Pebble's vfs.WithDiskHealthChecks has the same purpose.
package diskwatch

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/internal/base/vfs"
)

// probeFile is the name of the file that a probe writes and removes again.
const probeFile = "moldau.probe"

// FS is a file system that watches the operations below some directories. It does not watch Stat, ReadDir and other
// operations that only read the structure of the file system.
type FS struct {
	vfs.FS
	// dirs is sorted by path. Its last entry stands for all other files, and has no path.
	dirs []*dir
}

type dir struct {
	path           string
	writes, others pending
	written, syncs percpu.Counter
	// longestWrite is the value for Sample.LongestWrite.
	longestWrite atomic.Int64
	// created is the base for reading only the monotonic clock, which is faster than time.Now.
	created time.Time

	isProbing atomic.Bool
	// Only Sample uses the following fields.
	probeAge, sinceWrite int
	finishedWrites       int64
}

// New returns a file system that watches the given directories of inner. A directory may be listed twice.
func New(inner vfs.FS, paths []string) *FS {
	var cleaned []string
	for _, path := range paths {
		cleaned = append(cleaned, filepath.Clean(path))
	}
	slices.Sort(cleaned)
	f := &FS{FS: inner}
	for _, path := range append(slices.Compact(cleaned), "") {
		f.dirs = append(f.dirs, &dir{path: path, created: time.Now()})
	}
	return f
}

func (f *FS) watched() []*dir { return f.dirs[:len(f.dirs)-1] }

// dirOf returns the innermost directory that contains a file.
func (f *FS) dirOf(name string) *dir {
	name = filepath.Clean(name)
	for _, d := range slices.Backward(f.watched()) {
		if rest, ok := strings.CutPrefix(name, d.path); ok && (rest == "" || rest[0] == filepath.Separator) {
			return d
		}
	}
	return f.dirs[len(f.dirs)-1]
}

// Sample describes one directory. Its ages are numbers of calls of FS.Sample, so a pause of the process does not count
// as a delay of the disk. They are lower bounds.
type Sample struct {
	Path string
	// IsBusy is true if an operation or a probe is unfinished.
	IsBusy bool
	// OldestWrite is the age of the oldest unfinished write.
	OldestWrite int
	// Probe is the age of the unfinished probe, or 0. A probe creates and syncs a small file. It runs only while
	// another operation is late, to distinguish a large sync from a disk that makes no progress.
	Probe int
	// SinceWrite is the time since a write has last finished.
	SinceWrite int
	// LongestWrite is the duration of the slowest write that has finished since the previous sample, or 0 if none has.
	LongestWrite time.Duration
	// Written is the number of bytes that have ever been passed to writes, and Syncs is the number of syncs.
	Written, Syncs int64
}

// Sample returns the state of each directory, and starts the probes that are due. It must not be called
// concurrently, and must be called at a fixed interval while a directory is busy.
func (f *FS) Sample() []Sample {
	samples := make([]Sample, len(f.watched()))
	for i, d := range f.watched() {
		oldestWrite, finished, isWriting := d.writes.sample()
		oldestOther, _, hasOther := d.others.sample()
		d.sinceWrite++
		if finished != d.finishedWrites {
			d.finishedWrites = finished
			d.sinceWrite = 0
		}
		if d.isProbing.Load() {
			d.probeAge++
		} else {
			d.probeAge = 0
			if max(oldestWrite, oldestOther) > 0 {
				d.isProbing.Store(true)
				go f.probe(d)
			}
		}
		samples[i] = Sample{
			Path: d.path, IsBusy: isWriting || hasOther || d.isProbing.Load(),
			OldestWrite: oldestWrite, Probe: d.probeAge, SinceWrite: d.sinceWrite,
			LongestWrite: time.Duration(d.longestWrite.Swap(0)), Written: d.written.Load(), Syncs: d.syncs.Load(),
		}
	}
	return samples
}

// probe ignores errors, because a disk that returns one does not hang. Package storage handles failed and full disks.
func (f *FS) probe(d *dir) {
	defer d.isProbing.Store(false)
	name := filepath.Join(d.path, probeFile)
	file, err := f.FS.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return
	}
	_, _ = file.WriteAt([]byte{'\n'}, 0)
	_ = file.Sync()
	_ = file.Close()
	_ = f.FS.Remove(name)
}

// pending finds the age of the oldest unfinished operation, as sleepable RCU finds the end of a grace period. An
// operation is counted in the phase that is current at its start. A sample switches to the other phase only if all
// operations of that one have finished. Until then, they are at least as old as the last switch.
type pending struct {
	phase  atomic.Uint32
	counts percpu.Values[[2]counts]
	// age is the number of samples since the last switch. Only sample uses it.
	age int
}

type counts struct{ started, finished atomic.Int64 }

func (p *pending) start() *counts {
	c := &percpu.Local(&p.counts)[p.phase.Load()]
	c.started.Add(1)
	return c
}

func (c *counts) finish() { c.finished.Add(1) }

// sample returns the age of the oldest unfinished operation, and the number of operations that have ever finished. It
// reports whether any operation is unfinished.
func (p *pending) sample() (age int, finished int64, isBusy bool) {
	previous := 1 - p.phase.Load()
	p.age++
	isDrained, started := true, int64(0)
	for c := range percpu.All(&p.counts) {
		finished += c[0].finished.Load() + c[1].finished.Load()
		started += c[0].started.Load() + c[1].started.Load()
		if c[previous].finished.Load() != c[previous].started.Load() {
			isDrained = false
		}
	}
	if isDrained {
		p.age = 0
		p.phase.Store(previous)
	}
	return p.age, finished, started > finished
}

func (d *dir) startSync() *counts {
	d.syncs.Add(1)
	return d.others.start()
}

// OpenFile implements vfs.FS.
func (f *FS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	d := f.dirOf(name)
	defer d.others.start().finish()
	inner, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{File: inner, dir: d}, nil
}

// Remove implements vfs.FS.
func (f *FS) Remove(name string) error {
	defer f.dirOf(name).others.start().finish()
	return f.FS.Remove(name)
}

// Rename implements vfs.FS.
func (f *FS) Rename(oldName, newName string) error {
	defer f.dirOf(newName).others.start().finish()
	return f.FS.Rename(oldName, newName)
}

// MkdirAll implements vfs.FS.
func (f *FS) MkdirAll(name string, perm fs.FileMode) error {
	defer f.dirOf(name).others.start().finish()
	return f.FS.MkdirAll(name, perm)
}

// SyncDir implements vfs.FS.
func (f *FS) SyncDir(name string) error {
	defer f.dirOf(name).startSync().finish()
	return f.FS.SyncDir(name)
}

// OpenVolume implements vfs.FS.
func (f *FS) OpenVolume(name string) (vfs.Volume, error) {
	inner, err := f.FS.OpenVolume(name)
	if err != nil {
		return nil, err
	}
	return volume{Volume: inner, dir: f.dirOf(name)}, nil
}

type volume struct {
	vfs.Volume
	dir *dir
}

func (v volume) Sync() error {
	defer v.dir.startSync().finish()
	return v.Volume.Sync()
}

type file struct {
	vfs.File
	dir *dir
}

func (f *file) WriteAt(b []byte, position int64) (int, error) {
	d := f.dir
	defer d.writes.start().finish()
	d.written.Add(int64(len(b)))
	began := time.Since(d.created)
	n, err := f.File.WriteAt(b, position)
	took := int64(max(time.Since(d.created)-began, 1))
	for longest := d.longestWrite.Load(); took > longest && !d.longestWrite.CompareAndSwap(longest, took); {
		longest = d.longestWrite.Load()
	}
	return n, err
}

func (f *file) ReadAt(b []byte, position int64) (int, error) {
	defer f.dir.others.start().finish()
	return f.File.ReadAt(b, position)
}

func (f *file) Sync() error {
	defer f.dir.startSync().finish()
	return f.File.Sync()
}

func (f *file) Truncate(size int64) error {
	defer f.dir.others.start().finish()
	return f.File.Truncate(size)
}

func (f *file) Preallocate(position, size int64) error {
	defer f.dir.others.start().finish()
	return f.File.Preallocate(position, size)
}
