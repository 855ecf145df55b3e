package clitest

import (
	"bytes"
	"io"
	"regexp"
	"strings"
)

// masks are the regular expressions for output that varies between test runs. Within the first capturing group of a
// match, each digit is replaced by "#". In an ID, letters are replaced too.
var masks = []*regexp.Regexp{
	regexp.MustCompile(`(?:localhost|127\.0\.0\.1|\[::1\]):([0-9]{4,5})\b`),
	regexp.MustCompile(`"port": ([0-9]{4,5})\b`),
	// This pattern matches a port in a table cell.
	regexp.MustCompile(`(?:localhost|127\.0\.0\.1) +([0-9]{4,5})\b`),
	// This pattern matches timestamps from 2021 on. The fixed timestamps of the scripts are from 2020 and stay visible.
	regexp.MustCompile(`\b(20(?:2[1-9]|[3-9][0-9])-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]{3})?)Z`),
	// This pattern matches whole words with a digit or an upper-case letter. Such words of 22 characters are Kafka
	// UUIDs in base64.
	regexp.MustCompile(`(?:^|[\s"])([A-Za-z0-9_-]*[A-Z0-9][A-Za-z0-9_-]*)(?:[\s"]|$)`),
	// This pattern matches the UUID in a member ID.
	regexp.MustCompile(`([0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12})`),
}

// uuidMask is the index in masks of the regular expression for Kafka UUIDs. That expression is applied only to words of
// uuidLength characters.
const (
	uuidMask   = 4
	uuidLength = 22
)

// Mask replaces ports, timestamps and IDs in text with "#" characters. It modifies text in place and returns it.
func Mask(text []byte) []byte {
	for i, mask := range masks {
		at := 0
		for {
			match := mask.FindSubmatchIndex(text[at:])
			if match == nil {
				break
			}
			start, end := at+match[2], at+match[3]
			switch {
			case i != uuidMask:
				hide(text[start:end], i > uuidMask)
			case end-start == uuidLength:
				copy(text[start:end], strings.Repeat("#", uuidLength))
			}
			at = end
		}
	}
	return text
}

func hide(text []byte, letters bool) {
	for i, c := range text {
		if c >= '0' && c <= '9' || letters && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z') {
			text[i] = '#'
		}
	}
}

// maskingWriter is a writer that masks its output line by line.
type maskingWriter struct {
	to          io.Writer
	brokers     string // brokers is the value of $MOLDAU_BROKERS.
	partialLine []byte
}

// mask replaces ports, timestamps and IDs in text with "#". It also removes "-b ADDRESSES" from the commands that hints
// suggest, because the number of addresses depends on the cluster.
func (m *maskingWriter) mask(text []byte) []byte {
	if m.brokers != "" {
		text = bytes.ReplaceAll(text, []byte(" -b "+m.brokers), nil)
	}
	return Mask(text)
}

func (m *maskingWriter) Write(p []byte) (int, error) {
	m.partialLine = append(m.partialLine, p...)
	end := bytes.LastIndexByte(m.partialLine, '\n') + 1
	if end == 0 {
		return len(p), nil
	}
	if _, err := m.to.Write(m.mask(m.partialLine[:end])); err != nil {
		return 0, err
	}
	m.partialLine = append(m.partialLine[:0], m.partialLine[end:]...)
	return len(p), nil
}

// flush writes the last line if it has no newline.
func (m *maskingWriter) flush() {
	_, _ = m.to.Write(m.mask(m.partialLine))
	m.partialLine = nil
}
