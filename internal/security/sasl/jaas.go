package sasl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// jaasEntry is one JAAS login module with its options. The grammar is:
//
//	file  = { name "{" { entry } "}" ";" }
//	entry = module ( "required" | "requisite" | "sufficient" | "optional" ) { name "=" value } ";"
//
// Names and values are bare words or quoted strings with Java escapes. Comments use Java syntax.
type jaasEntry struct {
	module  string
	options map[string]string
}

// parseJAASConfig parses a value of sasl.jaas.config.
func parseJAASConfig(text string) (jaasEntry, error) {
	p := jaasParser{rest: text}
	entry := p.entry()
	if p.more() {
		p.fail("there is more than one login module")
	}
	return entry, p.err
}

// parseJAASFile returns the entries of a JAAS file by section name. An error begins with the line number.
func parseJAASFile(text string) (map[string][]jaasEntry, error) {
	p := jaasParser{rest: text}
	sections := map[string][]jaasEntry{}
	for p.more() {
		name := p.word("the name of a section is missing")
		p.expect("{", "a { is missing after the name of a section")
		for p.err == nil && !p.take("}") {
			sections[name] = append(sections[name], p.entry())
		}
		p.expect(";", "a semicolon is missing after the } of a section")
	}
	if p.err != nil {
		return nil, fmt.Errorf("%d: %w", 1+strings.Count(text[:len(text)-len(p.rest)], "\n"), p.err)
	}
	return sections, nil
}

// jaasParser parses JAAS syntax and stops at the first error. Errors never quote the input, because any word may be a
// password.
type jaasParser struct {
	rest string
	err  error
}

func (p *jaasParser) entry() jaasEntry {
	const noFlag = "the login module is not followed by required, requisite, sufficient or optional"
	e := jaasEntry{module: p.word("a login module is missing"), options: map[string]string{}}
	if !slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(p.word(noFlag))) {
		p.fail(noFlag)
	}
	for p.err == nil && !p.take(";") {
		name := p.word("the entry does not end with a semicolon")
		p.expect("=", "an option has no value")
		e.options[name] = p.word("an option has no value")
	}
	return e
}

func (p *jaasParser) fail(message string) {
	if p.err == nil {
		p.err = errors.New(message)
	}
}

const jaasSpace = " \t\r\n\f"

// more skips white space and comments, and reports whether any input remains.
func (p *jaasParser) more() bool {
	for p.err == nil {
		p.rest = strings.TrimLeft(p.rest, jaasSpace)
		switch {
		case strings.HasPrefix(p.rest, "//"):
			_, p.rest, _ = strings.Cut(p.rest, "\n")
		case strings.HasPrefix(p.rest, "/*"):
			_, p.rest, _ = strings.Cut(p.rest[2:], "*/")
		default:
			return p.rest != ""
		}
	}
	return false
}

func (p *jaasParser) take(symbol string) (taken bool) {
	if p.more() {
		p.rest, taken = strings.CutPrefix(p.rest, symbol)
	}
	return taken
}

func (p *jaasParser) expect(symbol, errorMessage string) {
	if !p.take(symbol) {
		p.fail(errorMessage)
	}
}

func (p *jaasParser) word(errorMessage string) string {
	if !p.more() || strings.ContainsAny(p.rest[:1], "=;{}") {
		p.fail(errorMessage)
		return ""
	}
	if p.rest[0] == '"' || p.rest[0] == '\'' {
		return p.quoted()
	}
	word := p.rest
	if end := strings.IndexAny(word, jaasSpace+`=;{}"'`); end >= 0 {
		word = word[:end]
	}
	p.rest = p.rest[len(word):]
	return word
}

// quoted parses a quoted string in the same way as java.io.StreamTokenizer.
func (p *jaasParser) quoted() string {
	var text strings.Builder
	for quote, rest := p.rest[0], p.rest[1:]; rest != "" && rest[0] != '\n'; {
		piece, size := rest[:1], 1
		switch {
		case rest[0] == quote:
			p.rest = rest[1:]
			return text.String()
		case rest[0] == '\\' && len(rest) > 1:
			piece, size = unescape(rest)
		}
		text.WriteString(piece)
		rest = rest[size:]
	}
	p.fail("a quote is not closed")
	return ""
}

// unescape decodes the backslash escape at the start of s. It returns the decoded text and the number of bytes
// consumed.
func unescape(s string) (piece string, size int) {
	if i := strings.IndexByte("abfnrtv", s[1]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1], 2
	}
	var octal rune
	for size = 1; size < min(len(s), 4) && octal < 0o40 && s[size] >= '0' && s[size] <= '7'; size++ {
		octal = octal<<3 | rune(s[size]-'0')
	}
	if size > 1 {
		return string(octal), size
	}
	return s[1:2], 2
}
