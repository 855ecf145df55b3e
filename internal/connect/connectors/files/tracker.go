package files

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
)

// copyWait is how long a new file that repeats the start of another file is taken for the copy of an ongoing rotation.
const copyWait = time.Minute

// tracker finds log files, and keeps each cursor attached to the file that has its contents.
//
// A file stays open while it is followed, so renaming or deleting it loses nothing. A cursor is detached from its file
// when the task starts, and when the file has been truncated. The tracker then looks for a file that fits the cursor:
// first under the cursor's own path, then among the other matching files, and then in the rest of the directory. A
// matching file that fits no cursor is new.
type tracker struct {
	allowed          connect.Files
	include, exclude []string
	maxFiles         int
	retention        time.Duration

	monitor connect.Monitor
	// files lists the open files. A rotated file comes before its successor.
	files []*logFile
	// detached lists the cursors that the current scan must find files for.
	detached []cursor
	// missing lists the stored cursors for which the first scan found no file. They are kept until missingUntil,
	// because their volume may not be mounted yet, or their files may be on another worker.
	missing      []cursor
	missingUntil time.Time
	// changes lists the offsets for the next batch.
	changes []connect.Offset
	// problem describes a file that the current scan had to leave out.
	problem string
}

// entry is a file under its current name.
type entry struct {
	name string
	info fs.FileInfo
}

// logFile is an open file.
type logFile struct {
	cursor
	entry
	file *os.File
	// size is the size at which a read last found the end. changed is the time of the last growth or rotation.
	size    int64
	changed time.Time
	// isRotated is true if the file no longer has the cursor's path.
	isRotated bool
	// isIdle is true if there is nothing to read until the next scan.
	isIdle bool
	// isComplete is true if the file has been rotated, has stopped growing, and has been read to its end.
	isComplete bool
}

// resume makes the first scan, which finds the files of the stored cursors.
func (t *tracker) resume(monitor connect.Monitor, stored []cursor) error {
	t.monitor, t.detached, t.missingUntil = monitor, stored, time.Now().Add(t.retention)
	err := t.findFiles()
	t.missing, t.detached = t.detached, nil
	return err
}

// scan notices new, rotated and vanished files.
func (t *tracker) scan() error {
	// Look for truncation before listing the files. The copy of a truncated file is then certain to be listed.
	if err := t.detachTruncated(); err != nil {
		return err
	}
	if err := t.findFiles(); err != nil {
		return err
	}
	t.forget(t.detached...)
	t.detached = nil
	if time.Now().After(t.missingUntil) {
		t.forget(t.missing...)
		t.missing = nil
	}
	return nil
}

// forget deletes the offsets of files that are gone, and raises an alert if one is known to have had unread bytes.
// It raises none for a file that the user has removed from the patterns.
func (t *tracker) forget(cursors ...cursor) {
	for _, c := range cursors {
		if unread := c.knownSize - c.position; unread > 0 && t.isSelected(c.path) {
			t.reportMissed(c.path, unread)
		}
		t.changes = append(t.changes, c.deletion())
	}
}

func (t *tracker) reportMissed(path string, size int64) {
	t.monitor.SetAlert("records_missed", fmt.Sprintf("The connector has missed at least %s of %s, because the file "+
		"was deleted, compressed or truncated before it was read to its end. Keep rotated files uncompressed for "+
		"longer, for example with logrotate's delaycompress.", human.Bytes(size), path))
}

func (t *tracker) detachTruncated() (err error) {
	t.files = slices.DeleteFunc(t.files, func(f *logFile) bool {
		fits, readErr := f.fits(f.file)
		err = cmp.Or(err, readErr)
		if fits {
			return false
		}
		t.detached = append(t.detached, f.cursor)
		f.close()
		return true
	})
	return err
}

func (t *tracker) findFiles() error {
	t.problem = ""
	matches, err := t.list(t.include...)
	if err != nil {
		return err
	}
	t.noteRotations(matches)
	for _, step := range []func([]entry) error{t.attachByPath, t.attachMatches, t.attachSiblings, t.addNew} {
		if err := step(matches); err != nil {
			return err
		}
	}
	t.report()
	return nil
}

// list returns the regular files that match the patterns and are not excluded, with the oldest first.
func (t *tracker) list(patterns ...string) (entries []entry, _ error) {
	for _, pattern := range patterns {
		names, err := t.allowed.Glob(pattern)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.DeleteFunc(names, t.isExcluded) {
			if info, err := t.allowed.Stat(name); err == nil && info.Mode().IsRegular() {
				entries = append(entries, entry{name, info})
			}
		}
	}
	sorts.SortStableFunc(entries, func(a, b entry) int { return a.info.ModTime().Compare(b.info.ModTime()) })
	return entries, nil
}

// isSelected reports whether the patterns select a file of this name.
func (t *tracker) isSelected(name string) bool {
	return !t.isExcluded(name) && slices.ContainsFunc(t.include, func(pattern string) bool {
		matches, _ := filepath.Match(filepath.Clean(pattern), filepath.Clean(name)) // The patterns have been checked.
		return matches
	})
}

func (t *tracker) isExcluded(name string) bool {
	return slices.ContainsFunc(t.exclude, func(pattern string) bool {
		matchesPath, _ := filepath.Match(pattern, name) // The patterns have been checked.
		matchesBase, _ := filepath.Match(pattern, filepath.Base(name))
		return matchesPath || matchesBase
	})
}

// noteRotations updates the state of the open files, and closes those that are complete and no longer match.
func (t *tracker) noteRotations(matches []entry) {
	t.files = slices.DeleteFunc(t.files, func(f *logFile) bool {
		isMatch, isRotated := false, true
		for _, match := range matches {
			if os.SameFile(f.info, match.info) {
				isMatch, isRotated = true, isRotated && match.name != f.path
			}
		}
		if isRotated != f.isRotated {
			f.isRotated, f.changed, f.isComplete = isRotated, time.Now(), false
		}
		f.isIdle = false
		if isMatch || !f.isComplete {
			return false
		}
		t.forget(f.cursor)
		f.close()
		return true
	})
}

// attachByPath attaches the detached cursors whose files still have the same name.
func (t *tracker) attachByPath(matches []entry) error {
	if len(t.detached) == 0 {
		return nil
	}
	return t.offer(matches, func(f *logFile) (bool, error) {
		return attach(f, &t.detached, func(c *cursor) (bool, error) {
			if c.path != f.name {
				return false, nil
			}
			return c.fits(f.file)
		})
	})
}

// attachMatches attaches the detached cursors whose files have other names now.
func (t *tracker) attachMatches(matches []entry) error {
	if len(t.detached) == 0 {
		return nil
	}
	return t.offer(matches, func(f *logFile) (bool, error) {
		if ok, err := attach(f, &t.detached, f.continues); ok || err != nil {
			return ok, err
		}
		ok, err := attach(f, &t.detached, f.isShortCopy)
		if ok {
			t.changes = append(t.changes, f.offset())
		}
		return ok, err
	})
}

// attachSiblings attaches the detached cursors whose files have been rotated to names that do not match.
func (t *tracker) attachSiblings([]entry) error {
	var patterns []string
	for _, c := range t.detached {
		pattern := filepath.Join(escapePattern(filepath.Dir(c.path)), "*")
		if !slices.Contains(patterns, pattern) && t.allowed.Check(pattern) == nil {
			patterns = append(patterns, pattern)
		}
	}
	siblings, err := t.list(patterns...)
	if err != nil {
		return err
	}
	// The siblings are not wanted for their own sake, so it is no problem if one cannot be opened.
	defer func(problem string) { t.problem = problem }(t.problem)
	return t.offer(siblings, func(f *logFile) (bool, error) {
		return attach(f, &t.detached, func(c *cursor) (bool, error) {
			if c.path == f.name {
				return false, nil // The file has not been rotated. The patterns have been changed to leave it out.
			}
			return c.fits(f.file)
		})
	})
}

func escapePattern(path string) string {
	return strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]").Replace(path)
}

// addNew opens the remaining matches.
func (t *tracker) addNew(matches []entry) error {
	return t.offer(matches, func(f *logFile) (bool, error) {
		if ok, err := attach(f, &t.missing, f.continues); ok || err != nil {
			return ok, err
		}
		f.cursor = cursor{path: f.name, id: rand.Text()[:12]}
		isCopy, err := t.mayBeCopy(f)
		return !isCopy, err
	})
}

// mayBeCopy reports whether a new file may be the copy of an open file that is about to be truncated. Such a file must
// wait for the cursor of the original. Otherwise its lines would be read twice.
func (t *tracker) mayBeCopy(f *logFile) (bool, error) {
	if time.Since(f.info.ModTime()).Abs() > copyWait {
		return false, nil
	}
	var whole cursor
	if err := whole.moveTo(f.file, f.info.Size()); err != nil {
		return false, err
	}
	for _, original := range t.files {
		if isPrefix, err := whole.fits(original.file); isPrefix || err != nil {
			return true, err
		}
		// The original may have been truncated since the start of this scan.
		if isIntact, err := original.fits(original.file); !isIntact || err != nil {
			return true, err
		}
	}
	return false, nil
}

// offer opens each of the entries that is not open yet, and follows it if accept has given it a cursor.
func (t *tracker) offer(entries []entry, accept func(*logFile) (bool, error)) error {
	for _, e := range entries {
		if e.info.Size() == 0 || t.isOpen(e.info) {
			continue
		}
		if len(t.files) >= t.maxFiles {
			t.problem = fmt.Sprintf("%s is not read, because max.files is %d. Delete old files, or raise the limit.",
				e.name, t.maxFiles)
			break
		}
		f := t.open(e.name)
		if f == nil {
			continue
		}
		ok, err := accept(f)
		if err != nil || !ok {
			f.close()
		} else {
			t.follow(f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// follow adds a file. A file that has been read in part comes before an unread file with the same path.
func (t *tracker) follow(f *logFile) {
	f.isRotated = f.name != f.path
	i := slices.IndexFunc(t.files, func(other *logFile) bool { return f.isRotated && other.name == f.path })
	if i < 0 {
		i = len(t.files)
	}
	t.files = slices.Insert(t.files, i, f)
}

func (t *tracker) isOpen(info fs.FileInfo) bool {
	return slices.ContainsFunc(t.files, func(f *logFile) bool { return os.SameFile(f.info, info) })
}

// open returns nil for a file that must not be followed.
func (t *tracker) open(name string) *logFile {
	file, info, err := openRegular(t.allowed, name, os.O_RDONLY)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			t.problem = fmt.Sprintf("A file is not read: %v. Make it readable, or add it to files.exclude.", err)
		}
		return nil
	}
	f := &logFile{entry: entry{name, info}, file: file, changed: time.Now()}
	// A read error appears again at the next read. The name may belong to another file than when it was listed.
	if head, _ := windowBefore(file, window); len(head) == 0 || isCompressed(head) || t.isOpen(info) {
		f.close()
		return nil
	}
	return f
}

// attach moves a cursor from the list to the file, if one is suitable. It chooses the one that has read the most.
func attach(f *logFile, cursors *[]cursor, isSuitable func(*cursor) (bool, error)) (bool, error) {
	sorts.SortFunc(*cursors, func(a, b cursor) int { return cmp.Compare(b.position, a.position) })
	for i, c := range *cursors {
		if ok, err := isSuitable(&c); err != nil {
			return false, err
		} else if ok {
			c.knownSize = f.info.Size() // A copy can be shorter than its original.
			f.cursor, *cursors = c, slices.Delete(*cursors, i, i+1)
			return true, nil
		}
	}
	return false, nil
}

func (f *logFile) continues(c *cursor) (bool, error) { return c.fits(f.file) }

// isShortCopy reports whether the file is a copy that ends before the cursor, and then moves the cursor to its end.
// This happens if the task has read lines that were written between the copy and the truncation.
func (f *logFile) isShortCopy(c *cursor) (bool, error) {
	size := f.info.Size()
	if f.name == c.path || size < window || size >= c.position {
		return false, nil
	}
	head := c.head
	err := c.moveTo(f.file, size)
	return c.head == head, err
}

func (f *logFile) close() { _ = f.file.Close() } // The file was only read.

func (t *tracker) report() {
	var unread int64
	for _, f := range t.files {
		if info, err := f.file.Stat(); err == nil {
			// A cursor notices only a truncation before its position, so one at position 0 never does.
			if lost := f.knownSize - info.Size(); lost > 0 && info.Size() >= f.position {
				t.reportMissed(f.path, lost)
				f.knownSize = 0
			}
			f.knownSize = max(f.knownSize, info.Size())
			unread += max(0, info.Size()-f.position)
		}
	}
	t.monitor.SetGauge("open_files", float64(len(t.files)))
	t.monitor.SetGauge("unread_bytes", float64(unread))
	t.monitor.SetAlert("file_not_read", t.problem)
	if len(t.files) == 0 {
		t.monitor.SetActivity("Waiting for text in a file on this worker that matches " + strings.Join(t.include, ", "))
	} else {
		t.monitor.SetActivity("Following " + human.Count(len(t.files), "file"))
	}
}

func (t *tracker) Close() error {
	for _, f := range t.files {
		f.close()
	}
	return nil
}
