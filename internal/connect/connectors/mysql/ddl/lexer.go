package ddl

import (
	"errors"
	"strings"
)

type tokenKind uint8

const (
	endToken    tokenKind = iota
	wordToken             // a keyword, an unquoted identifier or a number
	quotedToken           // a quoted identifier
	stringToken
	symbolToken // any other single character
)

// token is the part of a statement from the byte start up to the byte end.
type token struct {
	kind       tokenKind
	text       string
	start, end int
}

// lexer splits a statement into tokens. The content of an executable comment, such as /*!80023 INVISIBLE */, counts as
// part of the statement. The server removes the exclamation mark from the comments that it did not execute.
type lexer struct {
	Session
	sql          string
	position     int
	isMariaDB    bool
	isExecutable bool // The position is inside an executable comment.
}

func (l *lexer) next() (token, error) {
	for l.skipSpaceOrComment() {
	}
	start, kind := l.position, symbolToken
	if start == len(l.sql) {
		return token{start: start, end: start}, nil
	}
	switch c := l.sql[start]; {
	case c == '`' || c == '"' && l.HasANSIQuotes:
		kind, l.position = quotedToken, closingQuote(l.sql, start, false)+1
	case c == '\'' || c == '"':
		kind, l.position = stringToken, closingQuote(l.sql, start, !l.HasNoBackslashEscapes)+1
	case isWordByte(c):
		kind, l.position = wordToken, len(l.sql)
		for i := start; i < len(l.sql); i++ {
			if !isWordByte(l.sql[i]) {
				l.position = i
				break
			}
		}
	default:
		l.position++
	}
	if l.position > len(l.sql) {
		l.position = len(l.sql)
		return token{start: start, end: start}, errors.New("a quote is not closed")
	}
	return token{kind, l.sql[start:l.position], start, l.position}, nil
}

// skipSpaceOrComment advances over one space, comment or delimiter of an executable comment, and reports whether there
// was one.
func (l *lexer) skipSpaceOrComment() bool {
	rest := l.sql[l.position:]
	switch {
	case rest == "":
		return false
	case rest[0] <= ' ':
		rest = rest[1:]
	case rest[0] == '#', strings.HasPrefix(rest, "--") && (len(rest) == 2 || rest[2] <= ' '):
		_, rest, _ = strings.Cut(rest, "\n")
	case strings.HasPrefix(rest, "/*!"), l.isMariaDB && strings.HasPrefix(rest, "/*M!"):
		_, rest, _ = strings.Cut(rest, "!")
		rest, l.isExecutable = strings.TrimLeft(rest, digits), true
	case strings.HasPrefix(rest, "/*"):
		_, rest, _ = strings.Cut(rest[2:], "*/")
	case l.isExecutable && strings.HasPrefix(rest, "*/"):
		rest, l.isExecutable = rest[2:], false
	default:
		return false
	}
	l.position = len(l.sql) - len(rest)
	return true
}

const digits = "0123456789"

func isWordByte(c byte) bool {
	return 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '_' || c == '$' || c >= 0x80
}

// closingQuote returns the index of the quote that matches the one at start, or len(sql) if there is none.
func closingQuote(sql string, start int, hasEscapes bool) int {
	for i := start + 1; i < len(sql); i++ {
		switch {
		case sql[i] == '\\' && hasEscapes:
			i++
		case sql[i] != sql[start]:
		case i+1 < len(sql) && sql[i+1] == sql[start]:
			i++
		default:
			return i
		}
	}
	return len(sql)
}

// unquote returns the value of a quoted identifier or string. It returns other text unchanged.
func unquote(text string, hasEscapes bool) string {
	if len(text) < 2 || !strings.ContainsRune("'\"`", rune(text[0])) {
		return text
	}
	var value strings.Builder
	for i := 1; i < len(text)-1; i++ {
		c := text[i]
		if c == text[0] {
			i++
		} else if c == '\\' && hasEscapes {
			i++
			c = text[i]
			if control := strings.IndexByte("0bnrtZ", c); control >= 0 {
				c = "\x00\b\n\r\t\x1a"[control]
			} else if c == '%' || c == '_' {
				value.WriteByte('\\')
			}
		}
		value.WriteByte(c)
	}
	return value.String()
}

// Quote returns an identifier in backticks.
func Quote(identifier string) string { return "`" + strings.ReplaceAll(identifier, "`", "``") + "`" }
