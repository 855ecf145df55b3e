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

// generations is the number of audit files. NAME is the current file, and NAME.1 to NAME.9 are increasingly older ones.
const generations = 10

// File is a Sink that appends to a file that only its owner can read. It reopens the file for each write, so external
// log rotation can move the file at any time.
type File struct {
	FS   vfs.FS
	Name string
	// MaxBytes limits the total size of the current file and all rotated files.
	MaxBytes int64
}

// Write implements Sink. With no lines, it only checks that the file is writable.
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
	if last[0] != '\n' { // Terminate a line that a crash left incomplete, so that it does not corrupt the next line.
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

// rotate renames the audit file NAME to NAME.1, NAME.1 to NAME.2, and so on. It stops at the first number that is not
// in use, so that a retry after a partial failure does not overwrite another old file.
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
