package files

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"

	"moldau.dev/moldau/connect"
)

// window is the number of bytes that a fingerprint covers.
const window = 1024

// cursor is the stored offset of a log file. It identifies the file by the bytes that have been read. A name changes
// with rotation, and an inode number is reused after a deletion and changes with a copy.
type cursor struct {
	// path is the name under which the file was first seen. id distinguishes the files that have had this name.
	path, id string
	// position is the number of bytes that have been read.
	position int64
	// head and tail are the fingerprints of the first and of the last window of these bytes.
	head, tail string
	// knownSize is the largest size that the file has been seen to have. It is stored only if it exceeds position.
	knownSize int64
}

func parseCursor(offset connect.Offset) (c cursor, err error) {
	c.path, _ = offset.Partition["path"].(string)
	c.id, _ = offset.Partition["id"].(string)
	c.head, _ = offset.Offset["head"].(string)
	c.tail, _ = offset.Offset["tail"].(string)
	c.knownSize, _ = offset.Offset["size"].(int64)
	if c.path == "" || c.id == "" || c.head == "" || c.tail == "" {
		return c, errors.New("a partition must have the fields path and id, and an offset the fields head and tail")
	}
	c.position, err = positionOf(offset.Offset)
	return c, err
}

func (c *cursor) offset() connect.Offset {
	offset := c.deletion()
	offset.Offset = map[string]any{"position": c.position, "head": c.head, "tail": c.tail}
	if c.knownSize > c.position {
		offset.Offset["size"] = c.knownSize
	}
	return offset
}

func (c *cursor) deletion() connect.Offset {
	return connect.Offset{Partition: map[string]any{"path": c.path, "id": c.id}}
}

// overlap returns the number of bytes that each fingerprint covers.
func (c *cursor) overlap() int { return int(min(c.position, window)) }

// advance moves the cursor to the end of data, which starts c.overlap() bytes before the cursor.
func (c *cursor) advance(data []byte) {
	if c.position < window {
		c.head = fingerprint(data[:min(len(data), window)])
	}
	c.position += int64(len(data) - c.overlap())
	c.tail = fingerprint(data[len(data)-c.overlap():])
}

// moveTo sets the cursor to a position in the file.
func (c *cursor) moveTo(file io.ReaderAt, position int64) error {
	head, headErr := windowBefore(file, min(position, window))
	tail, tailErr := windowBefore(file, position)
	c.position, c.head, c.tail = position, fingerprint(head), fingerprint(tail)
	return errors.Join(headErr, tailErr)
}

// fits reports whether the file starts with the bytes that have been read.
func (c *cursor) fits(file io.ReaderAt) (bool, error) {
	found := *c
	err := found.moveTo(file, c.position)
	return c.position == 0 || found == *c, err
}

// windowBefore returns the window that ends at a position. It is shorter at the start of the file, and if the file ends
// before the position.
func windowBefore(file io.ReaderAt, position int64) ([]byte, error) {
	size := min(position, window)
	return readAt(file, make([]byte, size), position-size)
}

// readAt returns the part of buffer that it has filled. The end of the file is not an error.
func readAt(file io.ReaderAt, buffer []byte, position int64) ([]byte, error) {
	n, err := file.ReadAt(buffer, position)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return buffer[:n], err
}

func fingerprint(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:12])
}

// isCompressed reports whether a file that starts with head has the format of gzip, Zstandard, xz or bzip2.
func isCompressed(head []byte) bool {
	for _, magic := range []string{"\x1f\x8b", "\x28\xb5\x2f\xfd", "\xfd7zXZ", "BZh91AY&SY"} {
		if bytes.HasPrefix(head, []byte(magic)) {
			return true
		}
	}
	return false
}
