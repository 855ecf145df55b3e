package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
)

const (
	// uploadsDir is the directory below the root that holds objects while they are written.
	uploadsDir = ".uploads"
	// staleUploadAge is the time without a write after which a file in uploadsDir counts as left by a crash.
	staleUploadAge = time.Hour
	// syncInterval is the number of bytes between two syncs of an upload. A single sync at the end of a large file
	// could take long enough to count as a stall.
	syncInterval = 32 << 20
	// maxCopyBuffer is the largest read or write in bytes.
	maxCopyBuffer = 256 << 10
	// maxAbandoned limits the file system calls that have outlived their callers. Each of them blocks a thread.
	maxAbandoned = 128
	// maxPublishAttempts limits the retries after a concurrent Delete has removed the parent directory.
	maxPublishAttempts = 100
	// filePerm and dirPerm keep other users out, because a restore point contains password hashes.
	filePerm, dirPerm fs.FileMode = 0o640, 0o750
)

// dirStore keeps each object in a file. All file system calls run in a separate goroutine, because a call to an
// unavailable network file system cannot be interrupted. Data passes through a pipe, so that such a goroutine never
// holds the caller's reader or buffer.
type dirStore struct {
	fsys   vfs.FS
	root   string
	prefix string // prefix is prepended to each key. It need not end in a slash.
	// canOverwrite is Location.CanOverwrite.
	canOverwrite bool

	abandoned atomic.Int64
	prepared  atomic.Pointer[time.Time] // prepared is the time of the last successful call of prepare.
}

// NewDir returns a Store that keeps its objects below the directory root, which several processes may share. It does
// not access the disk. The first write creates root.
func NewDir(fsys vfs.FS, root string) Store { return &dirStore{fsys: fsys, root: filepath.Clean(root)} }

func (d *dirStore) String() string {
	return Location{Scheme: File, Dir: d.root, Prefix: d.prefix}.String()
}

// fileName returns the name of the file that holds an object.
func (d *dirStore) fileName(key string) (string, error) {
	if err := cmp.Or(CheckKey(key), CheckKey(d.prefix+key)); err != nil {
		return "", err
	}
	if first, _, _ := strings.Cut(d.prefix+key, "/"); first == uploadsDir {
		return "", fmt.Errorf("the object key %q is reserved: %w", key, fs.ErrInvalid)
	}
	return filepath.Join(d.root, filepath.FromSlash(d.prefix+key)), nil
}

// start runs f in a new goroutine. The returned function waits until f returns or ctx ends, and must be called once.
func (d *dirStore) start(ctx context.Context, f func() error) (wait func() error, err error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if n := d.abandoned.Load(); n >= maxAbandoned {
		return nil, fmt.Errorf("%d earlier calls to the file system have not returned; check that it is mounted "+
			"and that its server is available", n)
	}
	var settled atomic.Bool // The first of f and the caller to finish sets settled.
	result := make(chan error, 1)
	go func() {
		result <- f()
		if settled.Swap(true) {
			d.abandoned.Add(-1)
		}
	}()
	return func() error {
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			if !settled.Swap(true) {
				d.abandoned.Add(1)
			}
			return context.Cause(ctx)
		}
	}, nil
}

// run calls f, but returns early if ctx ends.
func (d *dirStore) run(ctx context.Context, f func() error) error {
	wait, err := d.start(ctx, f)
	if err != nil {
		return err
	}
	return wait()
}

// describe adds the operation, the store and a hint to an error. It returns nil if err is nil.
func (d *dirStore) describe(operation, key string, err error) error {
	if err == nil {
		return nil
	}
	hint := ""
	if errors.Is(err, fs.ErrPermission) {
		hint = "; allow the user that runs the broker to read and write this directory"
	}
	return fmt.Errorf("%s %q in %v: %w%s", operation, key, d, err, hint)
}

func (d *dirStore) Create(ctx context.Context, key string, r io.Reader, size int64) error {
	rename := d.fsys.RenameNoReplace
	if d.canOverwrite {
		rename = d.fsys.Rename
	}
	return d.describe("create", key, d.put(ctx, key, r, size, rename))
}

func (d *dirStore) Replace(ctx context.Context, key string, data []byte) error {
	return d.describe("replace", key, d.put(ctx, key, bytes.NewReader(data), int64(len(data)), d.fsys.Rename))
}

type renameFunc func(oldName, newName string) error

// put copies r to a temporary file, and then publishes the file with rename.
func (d *dirStore) put(ctx context.Context, key string, r io.Reader, size int64, rename renameFunc) error {
	name, err := d.fileName(key)
	if err != nil {
		return err
	}
	pr, pw := io.Pipe()
	wait, err := d.start(ctx, func() error {
		defer func() { _ = pr.Close() }() // Closing a pipe never fails.
		temp := filepath.Join(d.root, uploadsDir, rand.Text())
		err := cmp.Or(d.writeTemp(temp, pr, size), context.Cause(ctx))
		if err == nil {
			err = d.publish(temp, name, rename)
		}
		if err != nil {
			_ = d.fsys.Remove(temp) // If this fails, prepare removes the file later.
		}
		return err
	})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { pw.CloseWithError(context.Cause(ctx)) })()
	_, err = io.CopyBuffer(pw, Exactly(r, size), copyBuffer(size))
	pw.CloseWithError(err)
	return wait()
}

func copyBuffer(size int64) []byte {
	if size == UnknownSize {
		size = maxCopyBuffer
	}
	return make([]byte, min(max(size, 1), maxCopyBuffer))
}

func (d *dirStore) writeTemp(name string, r io.Reader, size int64) (err error) {
	if last := d.prepared.Load(); last == nil || time.Since(*last) > staleUploadAge {
		if err := d.prepare(); err != nil {
			return err
		}
	}
	f, err := d.fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, filePerm)
	if errors.Is(err, fs.ErrNotExist) {
		d.prepared.Store(nil) // The directory was removed, so the next attempt must create it.
	}
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	w, buffer := io.NewOffsetWriter(f, 0), copyBuffer(size)
	for {
		n, err := io.CopyBuffer(w, io.LimitReader(r, syncInterval), buffer)
		if err != nil {
			return err
		}
		if err := f.Sync(); err != nil || n < syncInterval {
			return err
		}
	}
}

// prepare durably creates the root and the directory for uploads, and removes the uploads that crashes have left.
func (d *dirStore) prepare() error {
	uploads := filepath.Join(d.root, uploadsDir)
	if err := d.fsys.MkdirAll(uploads, dirPerm); errors.Is(err, fs.ErrExist) {
		// Do not wrap the error, because the caller would conclude that the object exists.
		return fmt.Errorf("%s is below a file or a dangling symbolic link; check that it is mounted", uploads)
	} else if err != nil {
		return err
	}
	for dir := d.root; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		err := d.fsys.SyncDir(filepath.Dir(dir))
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) {
			break // No broker can have created an entry in such a directory.
		}
		if err != nil {
			return err
		}
	}
	entries, err := d.fsys.ReadDir(uploads)
	if err != nil {
		return err
	}
	now := time.Now()
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && now.Sub(info.ModTime()) > staleUploadAge {
			_ = d.fsys.Remove(filepath.Join(uploads, entry.Name())) // The next call tries again.
		}
	}
	d.prepared.Store(&now)
	return nil
}

// publish renames temp to name, and syncs each directory between name and the root. It also syncs the directories that
// existed, and does so even if name existed, because the writer that created them may not have synced them yet.
func (d *dirStore) publish(temp, name string, rename renameFunc) error {
	for range maxPublishAttempts {
		err := d.fsys.MkdirAll(filepath.Dir(name), dirPerm)
		if errors.Is(err, fs.ErrExist) {
			continue // Another writer has created a directory, and a Delete has removed it again.
		}
		if err == nil {
			err = rename(temp, name)
		}
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		for dir := name; dir != d.root; dir = filepath.Dir(dir) {
			// A directory is missing only if the new object has already been deleted.
			if err := d.fsys.SyncDir(filepath.Dir(dir)); err != nil && !isMissing(err) {
				return err
			}
		}
		return err
	}
	return fmt.Errorf("another process keeps removing %s or %s", temp, filepath.Dir(name))
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// checkFile returns fs.ErrNotExist if there is no file with the given name, or if it is a directory.
func (d *dirStore) checkFile(name string) error {
	info, err := d.fsys.Stat(name)
	if isMissing(err) || err == nil && info.IsDir() {
		return fs.ErrNotExist
	}
	return err
}

func (d *dirStore) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	name, err := d.fileName(key)
	if err != nil {
		return nil, err
	}
	if length < 0 {
		length = math.MaxInt64
	}
	ctx, cancel := context.WithCancel(ctx)
	pr, pw := io.Pipe()
	wait, err := d.start(ctx, func() error { return d.copyRange(pw, name, position, length) })
	if err == nil {
		go func() { pw.CloseWithError(d.describe("read", key, wait())) }()
		// The first write is empty and means that the file is open.
		if _, err = pr.Read(nil); err == nil {
			return pipeReader{pr, cancel}, nil
		}
		cancel()
		return nil, err
	}
	cancel()
	return nil, d.describe("read", key, err)
}

// copyRange opens a file, writes zero bytes to w, and then writes a range of the file to w.
func (d *dirStore) copyRange(w io.Writer, name string, position, length int64) error {
	if err := d.checkFile(name); err != nil {
		return err
	}
	f, err := d.fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // The file was only read, so the error does not matter.
	size, err := f.Size()
	if err != nil {
		return err
	}
	if _, err := w.Write(nil); err != nil {
		return err
	}
	length = max(0, min(length, size-position))
	_, err = io.CopyBuffer(w, io.NewSectionReader(f, position, length), copyBuffer(length))
	return err
}

// pipeReader cancels the writer of a pipe when it is closed.
type pipeReader struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (r pipeReader) Close() error {
	r.cancel()
	return r.PipeReader.Close()
}

func (d *dirStore) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		first, _ := path.Split(d.prefix + prefix)
		if first != "" && CheckKey(strings.TrimSuffix(first, "/")) != nil {
			return // No valid key has this prefix.
		}
		for pending := []string{first}; len(pending) > 0; {
			dir := pending[len(pending)-1]
			var objects []Object
			var subdirs []string
			err := d.run(ctx, func() (err error) {
				objects, subdirs, err = d.readDir(ctx, dir, d.prefix+prefix)
				return err
			})
			if err != nil {
				yield(Object{}, d.describe("list", prefix, err))
				return
			}
			pending = append(pending[:len(pending)-1], subdirs...)
			for _, o := range objects {
				if !yield(o, nil) {
					return
				}
			}
		}
	}
}

// readDir returns the entries of dir whose paths begin with prefix. Both are relative to the root, as are the returned
// subdirectories. The path of a directory is empty or ends in a slash.
func (d *dirStore) readDir(ctx context.Context, dir, prefix string) (objects []Object, subdirs []string, err error) {
	if dir == uploadsDir+"/" {
		return nil, nil, nil
	}
	entries, err := d.fsys.ReadDir(filepath.Join(d.root, filepath.FromSlash(dir)))
	if err != nil && !isMissing(err) {
		return nil, nil, err
	}
	for _, entry := range entries {
		ReportProgress(ctx)
		name := dir + entry.Name()
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if entry.IsDir() {
			subdirs = append(subdirs, name+"/")
			continue
		}
		if info, err := entry.Info(); err == nil {
			objects = append(objects, Object{Key: name[len(d.prefix):], Size: info.Size(), Modified: info.ModTime()})
		} else if !isMissing(err) {
			return nil, nil, err
		}
	}
	return objects, subdirs, nil
}

func (d *dirStore) Delete(ctx context.Context, key string) error {
	name, err := d.fileName(key)
	if err != nil {
		return err
	}
	return d.describe("delete", key, d.run(ctx, func() error {
		err := d.checkFile(name)
		if err == nil {
			err = d.fsys.Remove(name)
		}
		if err != nil && !isMissing(err) {
			return err
		}
		dir := filepath.Dir(name)
		if err := d.fsys.SyncDir(dir); err != nil && !isMissing(err) {
			return err
		}
		// Remove the parents that are now empty. Remove fails on the first one that is not.
		for dir != d.root && errors.Is(d.checkFile(dir), fs.ErrNotExist) && d.fsys.Remove(dir) == nil {
			dir = filepath.Dir(dir)
		}
		return nil
	}))
}
