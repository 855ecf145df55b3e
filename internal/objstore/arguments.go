package objstore

import (
	"fmt"
	"io"
	"io/fs"
	"strings"
)

// CheckKey returns an error that matches fs.ErrInvalid unless key is valid in every kind of Store.
func CheckKey(key string) error {
	if !fs.ValidPath(key) || key == "." || strings.ContainsAny(key, "\\\x00") {
		return fmt.Errorf("the object key %q is not a relative path without empty, . and .. elements: %w",
			key, fs.ErrInvalid)
	}
	return nil
}

// Exactly returns a reader for implementations of Store.Create. It fails unless r ends cleanly after size bytes. It
// withholds the last bytes until r has ended, so an error that r reports at its end, such as a wrong checksum, also
// reaches callers like io.ReadFull that stop reading when they have enough. If size is UnknownSize, it returns r.
func Exactly(r io.Reader, size int64) io.Reader {
	if size == UnknownSize {
		return r
	}
	return &exactReader{r: r, size: size}
}

type exactReader struct {
	r          io.Reader
	size, read int64
	err        error
}

func (e *exactReader) Read(p []byte) (n int, err error) {
	if e.err != nil {
		return 0, e.err
	}
	if e.read < e.size {
		n, err = e.r.Read(p[:min(int64(len(p)), e.size-e.read)])
		e.read += int64(n)
	}
	if err == nil && e.read >= e.size {
		if _, err = io.ReadFull(e.r, make([]byte, 1)); err == nil {
			err = fmt.Errorf("the source of the upload has more than the expected %d bytes", e.size)
		}
	}
	switch {
	case err == nil:
	case err != io.EOF: //nolint:errorlint // An error that only wraps io.EOF is a failure.
		n = 0
	case e.read != e.size:
		n, err = 0, fmt.Errorf("the source of the upload has %d of %d bytes: %w", e.read, e.size, io.ErrUnexpectedEOF)
	}
	e.err = err
	return n, err
}
