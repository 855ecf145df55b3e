package audit

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"moldau.dev/moldau/internal/base/vfs"
)

// generations is the number of files: NAME, and NAME.1 to NAME.9, the oldest.
const generations = 10

// File is the Sink that appends to a file which only its owner may read. It opens the file for each
// write, so that others may move it away at any time.
type File struct {
	FS   vfs.FS
	Name string
	// MaxBytes bounds all generations together.
	MaxBytes int64
}

// Write implements Sink. Without lines it only shows that the file can be written.
func (f File) Write(_ context.Context, lines [][]byte) error {
	var text bytes.Buffer
	for _, line := range lines {
		text.Write(line)
		text.WriteByte('\n')
	}
	info, err := f.FS.Stat(f.Name)
	if err == nil && info.Size()+int64(text.Len()) > f.MaxBytes/generations {
		err = f.rotate()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := f.FS.OpenFile(f.Name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.append(file, text.Bytes()), file.Close())
}

func (f File) append(file vfs.File, text []byte) error {
	size, err := file.Size()
	if err != nil {
		return err
	}
	last := []byte{'\n'}
	if size == 0 {
		err = f.FS.SyncDir(filepath.Dir(f.Name))
	} else {
		_, err = file.ReadAt(last, size-1)
	}
	if err != nil {
		return err
	}
	if last[0] != '\n' { // A line that a crash has torn must not take the next one with it.
		text = append([]byte{'\n'}, text...)
	}
	if _, err = file.WriteAt(text, size); err == nil {
		err = file.Sync()
	}
	if err != nil {
		return errors.Join(err, file.Truncate(size))
	}
	return nil
}

// rotate moves the generations up as far as the first that is missing: after a failure half-way,
// the next try costs no further one.
func (f File) rotate() error {
	free := 1
	for ; free < generations-1; free++ {
		if _, err := f.FS.Stat(f.generation(free)); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return err
		}
	}
	for ; free > 0; free-- {
		if err := f.FS.Rename(f.generation(free-1), f.generation(free)); err != nil {
			return err
		}
	}
	return nil
}

func (f File) generation(n int) string {
	if n == 0 {
		return f.Name
	}
	return f.Name + "." + strconv.Itoa(n)
}
