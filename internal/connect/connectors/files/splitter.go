package files

import (
	"bytes"
	"regexp"
	"unicode/utf8"
)

// splitter divides the text of a log file into events. It has no state, so a task can continue after any event.
type splitter struct {
	// maxBytes limits the size of an event.
	maxBytes int
	// start matches the first line of an event. If it is nil, each line is an event.
	start *regexp.Regexp
}

// ending says what may follow the text that a splitter sees.
type ending uint8

const (
	// mayContinue means that the last line and the last event may be incomplete.
	mayContinue ending = iota
	// endsEvent means that no line will be added to the last event. An unterminated line may still grow.
	endsEvent
	// endsFile means that nothing follows.
	endsFile
)

// lookahead returns the number of bytes in which next always finds an event: a whole event and the line after it, each
// with a CRLF.
func (s *splitter) lookahead() int { return 2 * (s.maxBytes + len("\r\n")) }

// next returns the first event of data without its final terminator, and the number of bytes that it occupies. This
// size is 0 if the event is incomplete.
func (s *splitter) next(data []byte, end ending) (event []byte, size int) {
	event, size = s.line(data, end)
	for s.start != nil && size > 0 {
		line, lineSize := s.line(data[size:], end)
		if lineSize == 0 && end == mayContinue {
			return nil, 0
		}
		if lineSize == 0 || size+len(line) > s.maxBytes || data[size-1] != '\n' || s.start.Match(line) {
			break
		}
		event, size = data[:size+len(line)], size+lineSize
	}
	return event, size
}

// line is like next for a single line. It returns a line that is too long in parts.
func (s *splitter) line(data []byte, end ending) (line []byte, size int) {
	limit := s.maxBytes + len("\r\n")
	line, _, isTerminated := bytes.Cut(data[:min(len(data), limit)], []byte("\n"))
	size = len(line)
	switch {
	case isTerminated:
		line, size = bytes.TrimSuffix(line, []byte("\r")), size+1
	case size < limit && end != endsFile:
		return nil, 0
	}
	if len(line) <= s.maxBytes {
		return line, size
	}
	size = s.maxBytes
	for size > s.maxBytes-utf8.UTFMax+1 && !utf8.RuneStart(data[size]) {
		size--
	}
	return data[:size], size
}
