package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/vfs"
)

// entriesVersion is the version in the first line of a checkpoint file. No other version exists.
const entriesVersion = 0

// CorruptError indicates that a file exists but is malformed.
type CorruptError struct {
	// File is the path of the file.
	File string
	// Reason describes how the file is malformed.
	Reason string
}

func (e *CorruptError) Error() string { return fmt.Sprintf("corrupt file %s: %s", e.File, e.Reason) }

func corruptf(file, format string, args ...any) error {
	return &CorruptError{File: file, Reason: fmt.Sprintf(format, args...)}
}

// AppendEntries appends the content of a checkpoint file to dst: the version, the number of entries, and one line per
// entry. The function line appends one entry without a line terminator.
func AppendEntries[E any](dst []byte, entries []E, line func(dst []byte, entry E) []byte) []byte {
	dst = strconv.AppendInt(dst, entriesVersion, 10)
	dst = append(dst, '\n')
	dst = strconv.AppendInt(dst, int64(len(entries)), 10)
	dst = append(dst, '\n')
	for _, entry := range entries {
		dst = line(dst, entry)
		dst = append(dst, '\n')
	}
	return dst
}

// ParseEntries parses the line format. parse receives the fields of one line and reports whether they form a valid
// entry. An empty file, or a file with only a version, has no entries, because Apache Kafka creates its checkpoints
// empty. All errors are of type *CorruptError, with name as the file name.
func ParseEntries[E any](name string, data []byte, parse func(fields []string) (E, bool)) ([]E, error) {
	lines := textLines(data)
	if len(lines) == 0 {
		return nil, nil
	}
	version, err := strconv.ParseInt(lines[0], 10, 32)
	switch {
	case err != nil:
		return nil, corruptf(name, "malformed version %q", abbreviate(lines[0]))
	case version != entriesVersion:
		return nil, corruptf(name, "unrecognised version %d, expected %d", version, entriesVersion)
	case len(lines) == 1:
		return nil, nil
	}
	count, err := strconv.ParseInt(lines[1], 10, 32)
	if err != nil || count < 0 {
		return nil, corruptf(name, "malformed number of entries %q", abbreviate(lines[1]))
	}
	lines = lines[2:]
	if int64(len(lines)) != count {
		return nil, corruptf(name, "expected %d entries, found %d", count, len(lines))
	}
	entries := make([]E, 0, len(lines))
	for _, line := range lines {
		entry, ok := parse(splitFields(line))
		if !ok {
			return nil, corruptf(name, "malformed line %q", abbreviate(line))
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// ReadEntries reads a checkpoint file that consists of a version, a count and one entry per line. A missing file has no
// entries.
func ReadEntries[E any](fsys vfs.FS, name string, parse func(fields []string) (E, bool)) ([]E, error) {
	data, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return ParseEntries(name, data, parse)
}

// textLines splits data at \n, \r\n and \r, as Java's readers do. The last line does not need a terminator.
func textLines(data []byte) []string {
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	if len(data) == 0 {
		return nil
	}
	return strings.Split(string(bytes.TrimSuffix(data, []byte("\n"))), "\n")
}

// splitFields splits a line at white space. As in Java, leading white space produces an empty first field, which makes
// the line invalid.
func splitFields(line string) []string {
	fields := strings.FieldsFunc(line, isSpace)
	if line == "" || isSpace(rune(line[0])) {
		return append([]string{""}, fields...)
	}
	return fields
}

func isSpace(r rune) bool {
	isControlSpace := r >= '\t' && r <= '\r'
	return r == ' ' || isControlSpace
}

// abbreviate shortens s for use in an error message.
func abbreviate(s string) string {
	const limit = 120
	if len(s) > limit {
		return human.Truncate(s, limit) + "..."
	}
	return s
}
