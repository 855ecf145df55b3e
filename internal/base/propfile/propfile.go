// Package propfile parses Java properties files, as java.util.Properties does.
package propfile

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Property is one entry of a properties file with the line it starts on.
type Property struct {
	Name, Value string
	Line        int
}

// Parse parses a Java properties file. The text is ISO 8859-1. A key and its value are separated by "=", ":" or white
// space. Lines that start with # or ! are comments, and a trailing backslash continues a line. Keys and values may
// contain the escapes \t, \n, \r, \f and \uXXXX. References of the form "${...}" are left for the config providers.
//
// Duplicate keys are returned in file order. The error lists every malformed line, and the valid entries are returned
// along with it.
func Parse(text []byte) ([]Property, error) {
	var out []Property
	var errs []error
	s := lineScanner{text: text}
	for s.next() {
		name, value := splitProperty(s.line)
		n, err := unescape(name)
		v, valueErr := unescape(value)
		if err = cmp.Or(err, valueErr); err != nil {
			errs = append(errs, fmt.Errorf("line %d: %w", s.start, err))
			continue
		}
		out = append(out, Property{Name: n, Value: v, Line: s.start})
	}
	return out, errors.Join(errs...)
}

// ParseMap is like Parse, but returns the last value of each key.
func ParseMap(text []byte) (map[string]string, error) {
	entries, err := Parse(text)
	if err != nil {
		return nil, err
	}
	values := make(map[string]string, len(entries))
	for _, p := range entries {
		values[p.Name] = p.Value
	}
	return values, nil
}

// lineScanner scans the logical lines of a properties file. It skips comments and blank lines, joins continuation
// lines, and removes their leading white space.
type lineScanner struct {
	text   []byte
	pos    int
	number int // number is the number of lines read so far, including continuation lines.

	line []byte
	// start is the 1-based line number at which the current property starts. A property may span several lines.
	start int
}

func (s *lineScanner) next() bool {
	s.line = nil
	lone := false // lone is true if the previous line consisted of a single backslash.
	for s.pos < len(s.text) {
		natural := trimBlank(s.physicalLine())
		if len(s.line) == 0 {
			lone = false
			if len(natural) == 0 || natural[0] == '#' || natural[0] == '!' {
				continue
			}
			s.start = s.number
		}
		continued := trailingBackslashes(natural)%2 == 1
		if continued {
			natural = natural[:len(natural)-1]
		}
		s.line = append(s.line, natural...)
		if !continued && len(s.line) > 0 {
			return true
		}
		// Java ignores a line that holds only a backslash, except at the end of the file, where the line produces an
		// entry with an empty key.
		lone = continued && len(s.line) == 0
	}
	return len(s.line) > 0 || lone
}

// physicalLine returns the bytes up to the next line terminator, which may be \n, \r or \r\n.
func (s *lineScanner) physicalLine() []byte {
	s.number++
	rest := s.text[s.pos:]
	for i, c := range rest {
		switch c {
		case '\r':
			s.pos += i + 1
			if i+1 < len(rest) && rest[i+1] == '\n' {
				s.pos++
			}
			return rest[:i]
		case '\n':
			s.pos += i + 1
			return rest[:i]
		}
	}
	s.pos = len(s.text)
	return rest
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\f' }

func trimBlank(b []byte) []byte {
	for len(b) > 0 && isBlank(b[0]) {
		b = b[1:]
	}
	return b
}

func trailingBackslashes(b []byte) int {
	n := 0
	for n < len(b) && b[len(b)-1-n] == '\\' {
		n++
	}
	return n
}

// splitProperty splits a line at the first unescaped "=", ":" or white space.
func splitProperty(line []byte) (name, value []byte) {
	end := len(line)
	for i := 0; i < len(line); i++ {
		c := line[i]
		if c == '\\' {
			i++
			continue
		}
		if c == '=' || c == ':' || isBlank(c) {
			end = i
			break
		}
	}
	value = trimBlank(line[end:])
	if len(value) > 0 && (value[0] == '=' || value[0] == ':') {
		value = trimBlank(value[1:])
	}
	return line[:end], value
}

// unescape resolves backslash escapes and converts ISO 8859-1 to UTF-8.
func unescape(b []byte) (string, error) {
	var out strings.Builder
	var units []uint16 // Buffer \u escapes so that surrogate pairs are decoded together.
	flush := func() {
		for _, r := range utf16.Decode(units) {
			out.WriteRune(r)
		}
		units = units[:0]
	}
	for i := 0; i < len(b); i++ {
		c := b[i]
		if c == '\\' && i+1 < len(b) {
			i++
			c = b[i]
			switch c {
			case 'u':
				unit, ok := hex4(b[i+1:])
				if !ok {
					return "", fmt.Errorf(
						`malformed \uxxxx encoding: write four hexadecimal digits after \u, or \\ for a backslash`)
				}
				i += 4
				units = append(units, unit)
				continue
			case 't':
				c = '\t'
			case 'r':
				c = '\r'
			case 'n':
				c = '\n'
			case 'f':
				c = '\f'
			}
		}
		flush()
		if c < utf8.RuneSelf {
			out.WriteByte(c)
		} else {
			out.WriteRune(rune(c))
		}
	}
	flush()
	return out.String(), nil
}

func hex4(b []byte) (uint16, bool) {
	if len(b) < 4 {
		return 0, false
	}
	var unit uint16
	for _, c := range b[:4] {
		switch {
		case c >= '0' && c <= '9':
			c -= '0'
		case c >= 'a' && c <= 'f':
			c -= 'a' - 10
		case c >= 'A' && c <= 'F':
			c -= 'A' - 10
		default:
			return 0, false
		}
		unit = unit<<4 | uint16(c)
	}
	return unit, true
}
