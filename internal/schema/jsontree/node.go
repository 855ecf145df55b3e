// Package jsontree reads and writes JSON as Java's Jackson does. Its tree keeps the order of members and the digits of
// numbers, refers to the input instead of copying it, and takes one reusable allocation.
package jsontree

import (
	"bytes"
	"iter"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Kind is the type of a JSON value.
type Kind uint8

// These are the kinds of values. An Integer is a number without a fraction and without an exponent.
const (
	Missing Kind = iota
	Null
	Boolean
	Integer
	Float
	String
	Array
	Object
)

// String returns the kind with its article, for error messages.
func (k Kind) String() string {
	return [...]string{"nothing", "null", "a boolean", "an integer", "a number", "a string", "an array", "an object"}[k]
}

// token is the start of a value, or the name of a member.
type token struct {
	// source is the JSON text of the whole value.
	source []byte
	// span is the number of tokens of the value, including this one.
	span      int32
	kind      Kind
	isEscaped bool
}

// Node is a JSON value. It holds its own token, followed by those of its descendants. A nil Node has the kind Missing,
// and all methods accept it.
type Node []token

// Kind returns the type of the value.
func (n Node) Kind() Kind {
	if len(n) == 0 {
		return Missing
	}
	return n[0].kind
}

// IsNull reports whether the value is null or missing.
func (n Node) IsNull() bool { return n.Kind() <= Null }

// IsNumber reports whether the value is an Integer or a Float.
func (n Node) IsNumber() bool { return n.Kind() == Integer || n.Kind() == Float }

// IsTrue reports whether the value is the boolean true.
func (n Node) IsTrue() bool { return n.Kind() == Boolean && n[0].source[0] == 't' }

// Source returns the JSON text of the value.
func (n Node) Source() []byte {
	if len(n) == 0 {
		return nil
	}
	return n[0].source
}

// Int returns an Integer that fits into 64 bits. Otherwise, the result is false.
func (n Node) Int() (int64, bool) {
	if n.Kind() != Integer {
		return 0, false
	}
	value, err := strconv.ParseInt(string(n[0].source), 10, 64)
	return value, err == nil
}

// Float returns the value of a number, which is infinite if the number is too large. It returns 0 for other kinds.
func (n Node) Float(bitSize int) float64 {
	if !n.IsNumber() {
		return 0
	}
	value, _ := strconv.ParseFloat(string(n[0].source), bitSize)
	return value
}

// Text returns the content of a String. It returns "" for other kinds.
func (n Node) Text() string { return string(n.Bytes()) }

// Bytes is like Text, but the result may refer to the input.
func (n Node) Bytes() []byte {
	if n.Kind() != String {
		return nil
	}
	content := n[0].source[1 : len(n[0].source)-1]
	if n[0].isEscaped {
		return unescape(content)
	}
	return content
}

// Elements returns the elements of an Array, or the values of an Object's members.
func (n Node) Elements() iter.Seq[Node] {
	return func(yield func(Node) bool) {
		for i := 1; i < len(n); i += int(n[i].span) {
			if n[0].kind == Object {
				i++
			}
			if !yield(n[i : i+int(n[i].span)]) {
				return
			}
		}
	}
}

// Len returns the number of Elements.
func (n Node) Len() (count int) {
	for range n.Elements() {
		count++
	}
	return count
}

// Members returns the names and the values of an Object's members. The names may refer to the input.
func (n Node) Members() iter.Seq2[[]byte, Node] {
	return func(yield func([]byte, Node) bool) {
		for i := 2; i < len(n) && n[0].kind == Object; i += int(n[i].span) + 1 {
			if !yield(n[i-1:i].Bytes(), n[i:i+int(n[i].span)]) {
				return
			}
		}
	}
}

// Get returns the value of the last member with the given name, or nil.
func (n Node) Get(name string) (found Node) {
	for key, value := range n.Members() {
		if string(key) == name {
			found = value
		}
	}
	return found
}

// unescape decodes the content of a string whose escape sequences are valid.
func unescape(content []byte) []byte {
	text := make([]byte, 0, len(content))
	for {
		plain, rest, found := bytes.Cut(content, []byte{'\\'})
		text = append(text, plain...)
		if !found {
			return text
		}
		if rest[0] != 'u' {
			text, content = append(text, unescaped[bytes.IndexByte([]byte(escapeLetters), rest[0])]), rest[1:]
			continue
		}
		r, _ := parseHex(rest[1:])
		content = rest[5:]
		if bytes.HasPrefix(content, []byte(`\u`)) {
			low, _ := parseHex(content[2:])
			if pair := utf16.DecodeRune(r, low); pair != utf8.RuneError {
				r, content = pair, content[6:]
			}
		}
		text = utf8.AppendRune(text, r)
	}
}

// A backslash and escapeLetters[i] stand for unescaped[i].
const (
	escapeLetters = `"\bfnrt/`
	unescaped     = "\"\\\b\f\n\r\t/"
)

// parseHex returns the value of the four hexadecimal digits at the start of b.
func parseHex(b []byte) (rune, bool) {
	n, err := strconv.ParseUint(string(b[:min(4, len(b))]), 16, 16)
	return rune(n), err == nil && len(b) >= 4
}
