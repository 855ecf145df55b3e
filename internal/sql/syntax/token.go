package syntax

import (
	"iter"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// TokenKind is the lexical class of a Token.
type TokenKind int

// The kinds of tokens.
const (
	WordToken         TokenKind = iota // a keyword or an unquoted name
	QuotedToken                        // `name` or "name"
	StringToken                        // 'text' or E'text'
	NumberToken                        // without a sign
	ParamToken                         // $1
	VariableToken                      // ${name}
	SymbolToken                        // an operator, or any other character
	CommentToken                       // -- text or /* text */
	UnterminatedToken                  // a string, quoted name or comment that is still open at the end of the text
)

// Token is a lexical unit of SQL text.
type Token struct {
	Pos
	Kind TokenKind
	Text string // as written
	// Value is a word in upper case, the content of a string or quoted name, or the name of a variable. For other
	// tokens it equals Text.
	Value string
}

// End returns the offset of the first byte after the token.
func (t Token) End() int { return t.Offset + len(t.Text) }

// Tokens returns the tokens of any text, including its comments.
func Tokens(text string) iter.Seq[Token] {
	return tokensAt(text, Pos{Line: 1, Column: 1})
}

// tokensAt returns the tokens of a text that starts at the given position of a script.
func tokensAt(text string, start Pos) iter.Seq[Token] {
	return func(yield func(Token) bool) {
		pos := start
		for {
			unread := text[pos.Offset-start.Offset:]
			rest := skipSpace(unread)
			if rest == "" {
				return
			}
			kind, size := scan(rest)
			t := Token{Pos: pos.after(unread[:len(unread)-len(rest)]), Kind: kind, Text: rest[:size]}
			t.Value = tokenValue(kind, t.Text)
			if !yield(t) {
				return
			}
			pos = t.after(t.Text)
		}
	}
}

// skipSpace removes leading white space. That includes a backslash at the end of a line, which ksqlDB's shell accepts
// and once required.
func skipSpace(s string) string {
	for {
		s = strings.TrimLeftFunc(s, isSpace)
		if byteAt(s, 0) != '\\' || byteAt(strings.TrimLeft(s[1:], " \t\r"), 0) != '\n' {
			return s
		}
		s = s[1:]
	}
}

// after returns the position that follows a text that starts at p.
func (p Pos) after(text string) Pos {
	p.Offset += len(text)
	for _, r := range text {
		p.Column++
		if r == '\n' {
			p.Line, p.Column = p.Line+1, 1
		}
	}
	return p
}

// scan returns the kind and the size of the token at the start of s.
func scan(s string) (TokenKind, int) {
	switch c := s[0]; {
	case c == '\'':
		return scanQuoted(s, 0, StringToken)
	case (c == 'E' || c == 'e') && byteAt(s, 1) == '\'':
		return scanQuoted(s, 1, StringToken)
	case c == '`' || c == '"':
		return scanQuoted(s, 0, QuotedToken)
	case isLetter(c):
		return WordToken, skip(s, 0, isWordByte)
	case isDigit(c) || c == '.' && isDigit(byteAt(s, 1)):
		return scanNumber(s)
	case c == '$' && isDigit(byteAt(s, 1)):
		return ParamToken, skip(s, 1, isDigit)
	case variableSize(s) > 0:
		return VariableToken, variableSize(s)
	case strings.HasPrefix(s, "--"):
		return CommentToken, skip(s, 0, func(c byte) bool { return c != '\n' && c != '\r' })
	case strings.HasPrefix(s, "/*"):
		if i := strings.Index(s[2:], "*/"); i >= 0 {
			return CommentToken, i + len("/**/")
		}
		return UnterminatedToken, len(s)
	}
	for _, symbol := range []string{"!~*", "!~", "~*", "~~", "<>", "!=", "<=", ">=", "||", ":=", "::", "->", "=>"} {
		if strings.HasPrefix(s, symbol) {
			return SymbolToken, len(symbol)
		}
	}
	_, size := utf8.DecodeRuneInString(s)
	return SymbolToken, size
}

// scanQuoted scans a token whose opening quote is s[open]. A backslash is an escape only after the prefix E.
func scanQuoted(s string, open int, kind TokenKind) (TokenKind, int) {
	quote := s[open]
	for i := open + 1; i < len(s); i++ {
		switch {
		case s[i] == '\\' && open > 0, s[i] == quote && byteAt(s, i+1) == quote:
			i++
		case s[i] == quote:
			return kind, i + 1
		}
	}
	return UnterminatedToken, len(s)
}

// scanNumber scans a number, or a name that starts with a digit, which ksqlDB permits.
func scanNumber(s string) (TokenKind, int) {
	end := skip(s, 0, isDigit)
	if byteAt(s, end) == '.' {
		end = skip(s, end+1, isDigit)
	}
	if c := byteAt(s, end); c == 'e' || c == 'E' {
		exponent := end + 1
		if sign := byteAt(s, exponent); sign == '+' || sign == '-' {
			exponent++
		}
		if isDigit(byteAt(s, exponent)) {
			end = skip(s, exponent, isDigit)
		}
	}
	if wordEnd := skip(s, 0, isWordByte); wordEnd > end {
		return WordToken, wordEnd
	}
	return NumberToken, end
}

// variableSize returns the size of the ${name} at the start of s, or 0 if there is none.
func variableSize(s string) int {
	if strings.HasPrefix(s, "${") && isLetter(byteAt(s, 2)) {
		if end := skip(s, 2, isWordByte); byteAt(s, end) == '}' {
			return end + 1
		}
	}
	return 0
}

func tokenValue(kind TokenKind, text string) string {
	switch kind {
	case WordToken:
		return strings.ToUpper(text)
	case QuotedToken, StringToken:
		return unquote(text)
	case VariableToken:
		return text[2 : len(text)-1]
	}
	return text
}

// unquote returns the content of a string or a quoted name.
func unquote(text string) string {
	if isLetter(text[0]) {
		return unescape(text[2 : len(text)-1])
	}
	quote := text[:1]
	return strings.ReplaceAll(text[1:len(text)-1], quote+quote, quote)
}

// unescape resolves the escapes of a string with the prefix E. As in PostgreSQL, a character without a special meaning
// after a backslash stands for itself.
func unescape(s string) string {
	var out []byte
	for s != "" {
		if s[0] == '\\' {
			if r, multibyte, rest, err := strconv.UnquoteChar(s, '\''); err == nil {
				if multibyte {
					out = utf8.AppendRune(out, r)
				} else {
					out = append(out, byte(r))
				}
				s = rest
				continue
			}
		}
		if s[0] == '\\' || s[0] == '\'' {
			s = s[1:]
		}
		out = append(out, s[0])
		s = s[1:]
	}
	return string(out)
}

// skip returns the index of the first byte from i on that does not match.
func skip(s string, i int, matches func(byte) bool) int {
	for i < len(s) && matches(s[i]) {
		i++
	}
	return i
}

func byteAt(s string, i int) byte {
	if i < len(s) {
		return s[i]
	}
	return 0
}

const byteOrderMark = '\uFEFF'

func isSpace(r rune) bool    { return unicode.IsSpace(r) || r == byteOrderMark }
func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isLetter(c byte) bool   { return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' }
func isWordByte(c byte) bool { return isLetter(c) || isDigit(c) || c == '@' }

// isReserved reports whether a word in upper case needs quotes to be a name.
//
// Differs from ksqlDB: Moldau reserves only the words that would make a statement ambiguous. Words such as SIZE, TOPIC,
// QUERY and PROPERTIES can be names without quotes. ksqlDB rejects them, although they are common in real data.
func isReserved(word string) bool {
	switch word {
	case "ALL", "AND", "AS", "BETWEEN", "BY", "CASE", "CAST", "CREATE", "DISTINCT", "ELSE", "END", "EXISTS", "FALSE",
		"FROM", "FULL", "GROUP", "HAVING", "IN", "INNER", "INSERT", "INTO", "IS", "JOIN", "LEFT", "LIKE", "LIMIT",
		"NOT", "NULL", "ON", "OR", "OUTER", "RIGHT", "SELECT", "THEN", "TRUE", "VALUES", "WHEN", "WHERE", "WINDOW",
		"WITH", "WITHIN":
		return true
	}
	return false
}

// QuoteName returns a name in the form that parses to that name. It adds backquotes only if they are needed.
func QuoteName(name string) string {
	if isWord(name) && name == strings.ToUpper(name) && !isReserved(name) {
		return name
	}
	return backquote(name)
}

// QuoteString returns the string literal with the content s.
func QuoteString(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

func backquote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

func isWord(s string) bool { return isLetter(byteAt(s, 0)) && skip(s, 0, isWordByte) == len(s) }
