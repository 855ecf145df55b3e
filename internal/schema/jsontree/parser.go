package jsontree

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"
)

const (
	// MaxDepth is the maximum nesting of arrays and objects, and maxNumberSize the maximum length of a number. Both
	// are Jackson's defaults.
	MaxDepth      = 1000
	maxNumberSize = 1000
	// maxRetainedTokens limits the memory that a Parser keeps between inputs.
	maxRetainedTokens = 1 << 14
)

// Parser parses JSON. The zero Parser is ready for use.
type Parser struct {
	input    []byte
	position int
	tokens   []token
}

// Parse returns the tree of an input that consists of exactly one value.
func Parse(input []byte) (Node, error) {
	var p Parser
	node, rest, err := p.Cut(input)
	if err == nil && (node == nil || len(rest) > 0) {
		return nil, p.expected("exactly one value")
	}
	return node, err
}

// Cut parses the first value of input, and returns the rest without leading white space. The node is nil if the input
// is blank. It is valid until the next call. As in Kafka's JsonConverter, numbers may have leading zeros.
func (p *Parser) Cut(input []byte) (_ Node, rest []byte, _ error) {
	if cap(p.tokens) > maxRetainedTokens {
		p.tokens = nil
	}
	clear(p.tokens) // Old tokens would keep old inputs in memory.
	p.input, p.position, p.tokens = bytes.TrimPrefix(input, []byte("\ufeff")), 0, p.tokens[:0]
	p.peek()
	if p.position == len(p.input) {
		return nil, nil, nil
	}
	if err := p.value(0); err != nil {
		return nil, nil, err
	}
	p.peek()
	return p.tokens, p.input[p.position:], nil
}

// expected returns a syntax error. It does not quote the input, which may be confidential.
func (p *Parser) expected(what string) error {
	return fmt.Errorf("invalid JSON at byte %d: expected %s", p.position, what)
}

// peek skips white space and returns the next byte, or 0 at the end.
func (p *Parser) peek() byte {
	for ; p.position < len(p.input); p.position++ {
		if c := p.input[p.position]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// skip consumes the next byte if it is c.
func (p *Parser) skip(c byte) bool {
	if p.position == len(p.input) || p.input[p.position] != c {
		return false
	}
	p.position++
	return true
}

func (p *Parser) value(depth int) (err error) {
	first := p.peek()
	start, index := p.position, len(p.tokens)
	p.tokens = append(p.tokens, token{})
	var t token
	switch first {
	case '"':
		t.kind = String
		t.isEscaped, err = p.string()
	case '{':
		t.kind, err = Object, p.container('}', depth)
	case '[':
		t.kind, err = Array, p.container(']', depth)
	case 't':
		t.kind, err = Boolean, p.literal("true")
	case 'f':
		t.kind, err = Boolean, p.literal("false")
	case 'n':
		t.kind, err = Null, p.literal("null")
	default:
		t.kind, err = p.number()
	}
	if err == nil && depth == 0 && t.kind < String && !p.isAtEndOfWord(t.kind) {
		err = p.expected("the end of the value")
	}
	t.source, t.span = p.input[start:p.position], int32(len(p.tokens)-index)
	p.tokens[index] = t
	return err
}

// isAtEndOfWord reports whether a number or a literal at the top level is separated from the text after it.
func (p *Parser) isAtEndOfWord(kind Kind) bool {
	if p.position == len(p.input) {
		return true
	}
	next := p.input[p.position]
	return next <= ' ' || kind <= Boolean && next < '0'
}

func (p *Parser) container(closer byte, depth int) error {
	if depth == MaxDepth {
		return p.expected(fmt.Sprintf("at most %d levels of nesting", MaxDepth))
	}
	p.position++
	p.peek()
	if p.skip(closer) {
		return nil
	}
	for {
		if closer == '}' {
			if err := p.memberName(); err != nil {
				return err
			}
		}
		if err := p.value(depth + 1); err != nil {
			return err
		}
		p.peek()
		if p.skip(closer) {
			return nil
		}
		if !p.skip(',') {
			return p.expected("a comma or " + string(closer))
		}
	}
}

func (p *Parser) memberName() error {
	if p.peek() != '"' {
		return p.expected("a name in double quotes")
	}
	if err := p.value(1); err != nil {
		return err
	}
	p.peek()
	if !p.skip(':') {
		return p.expected("a colon")
	}
	return nil
}

func (p *Parser) literal(word string) error {
	if !bytes.HasPrefix(p.input[p.position:], []byte(word)) {
		return p.expected("a value")
	}
	p.position += len(word)
	return nil
}

func (p *Parser) number() (Kind, error) {
	start, kind := p.position, Integer
	p.skip('-')
	ok := p.digits()
	if ok && p.skip('.') {
		kind, ok = Float, p.digits()
	}
	if ok && (p.skip('e') || p.skip('E')) {
		_ = p.skip('+') || p.skip('-')
		kind, ok = Float, p.digits()
	}
	switch {
	case !ok:
		return kind, p.expected("a value")
	case p.position-start > maxNumberSize:
		return kind, p.expected(fmt.Sprintf("a number of at most %d characters", maxNumberSize))
	}
	return kind, nil
}

func (p *Parser) digits() bool {
	start := p.position
	for p.position < len(p.input) && p.input[p.position]-'0' < 10 {
		p.position++
	}
	return p.position > start
}

func (p *Parser) string() (isEscaped bool, _ error) {
	input, i := p.input, p.position+1
	for {
		for i < len(input) && isPlain(input[i]) {
			i++
		}
		p.position = i
		switch {
		case p.skip('"'):
			return isEscaped, nil
		case i == len(input) || input[i] < ' ':
			return false, p.expected("the end of the string")
		case input[i] == '\\':
			size := escapeSize(input[i+1:])
			if size == 0 {
				return false, p.expected("a valid escape sequence")
			}
			i, isEscaped = i+1+size, true
		default:
			_, size := utf8.DecodeRune(input[i:])
			if size == 1 {
				return false, p.expected("valid UTF-8")
			}
			i += size
		}
	}
}

// isPlain reports whether c is an ASCII character that needs no escape sequence in a string.
func isPlain(c byte) bool { return c-' ' < utf8.RuneSelf-' ' && c != '"' && c != '\\' }

// escapeSize returns the length of the escape sequence after a backslash, or 0 if it is invalid.
func escapeSize(b []byte) int {
	switch {
	case len(b) == 0:
	case strings.IndexByte(escapeLetters, b[0]) >= 0:
		return 1
	case b[0] == 'u':
		if _, ok := parseHex(b[1:]); ok {
			return 5
		}
	}
	return 0
}
