package ddl

import (
	"cmp"
	"fmt"
	"strings"
)

// parser reads one statement. After the first error, it behaves as if the statement had ended, so the callers check the
// error only once.
type parser struct {
	lexer
	catalog *Catalog
	token   token // the next token
	// first and last are the positions at which the first token starts and the previous token ends.
	first, last int
	// subject is the table that the statement creates or changes, as far as it is known.
	subject Name
	err     error
}

func (c *Catalog) newParser(sql string, session Session) *parser {
	p := &parser{lexer: lexer{Session: session, sql: sql, isMariaDB: c.IsMariaDB}, catalog: c}
	p.advance()
	p.first = p.token.start
	if p.accept("SET STATEMENT") { // MariaDB sets variables for one statement in this way.
		p.skipUntil("FOR")
		p.advance()
	}
	return p
}

// advance consumes the next token and returns it.
func (p *parser) advance() token {
	previous := p.token
	if p.err == nil {
		p.last = max(p.last, previous.end)
		p.token, p.err = p.next()
	}
	return previous
}

func (p *parser) failf(format string, args ...any) {
	if p.err == nil {
		p.err, p.token = fmt.Errorf(format, args...), token{}
	}
}

// unexpected fails at the next token. The message omits strings, which may contain passwords.
func (p *parser) unexpected() {
	if p.atEnd() || p.token.kind == stringToken {
		p.failf("unknown syntax at byte %d", p.token.start)
	}
	p.failf("unknown syntax %.40q at byte %d", p.token.text, p.token.start)
}

func (p *parser) atEnd() bool { return p.token.kind == endToken || p.token.text == ";" }

// accept consumes the first of the phrases that comes next, and reports whether there is one. A phrase consists of
// keywords and symbols with spaces between them.
func (p *parser) accept(phrases ...string) bool {
	for _, phrase := range phrases {
		before, matches := *p, true
		for word := range strings.SplitSeq(phrase, " ") {
			matches = strings.EqualFold(p.token.text, word)
			if !matches {
				break
			}
			p.advance()
		}
		if matches {
			return true
		}
		*p = before
	}
	return false
}

// at is like accept, but consumes nothing.
func (p *parser) at(phrases ...string) bool {
	ahead := *p
	return ahead.accept(phrases...)
}

func (p *parser) expect(phrases ...string) {
	if !p.accept(phrases...) {
		p.unexpected()
	}
}

// skip consumes one token, or everything up to the matching parenthesis.
func (p *parser) skip() {
	for depth := 0; p.token.kind != endToken; {
		switch p.advance().text {
		case "(":
			depth++
		case ")":
			depth--
		}
		if depth <= 0 {
			return
		}
	}
}

// skipUntil stops before one of the phrases outside of parentheses, or at the end.
func (p *parser) skipUntil(phrases ...string) {
	for !p.atEnd() && !p.at(phrases...) {
		p.skip()
	}
}

// skipParentheses consumes a part in parentheses if one comes next.
func (p *parser) skipParentheses() {
	if p.at("(") {
		p.skip()
	}
}

// text consumes the rest of the statement, and returns the statement without the comments around it.
func (p *parser) text() string {
	p.skipUntil()
	return p.sql[p.first:max(p.first, p.last)]
}

// identifier consumes a name. Some names, such as those of character sets, may also be strings.
func (p *parser) identifier() string {
	if p.token.kind == endToken || p.token.kind == symbolToken {
		p.unexpected()
	}
	t := p.advance()
	return unquote(t.text, t.kind == stringToken && !p.HasNoBackslashEscapes)
}

func (p *parser) tableName() Name {
	name := Name{p.Database, p.identifier()}
	if p.accept(".") {
		name = Name{name.Table, p.identifier()}
	}
	return p.catalog.Fold(name)
}

// options holds the options of a table or database that matter for its columns.
type options struct {
	charset string // is "default" for the character set of the database
	comment *string
}

// option consumes an option and reports true if it is a character set, a collation or a comment.
func (p *parser) option(o *options) bool {
	switch {
	case p.accept("CHARACTER SET", "CHAR SET", "CHARSET"):
		p.accept("=")
		o.charset = strings.ToLower(p.identifier())
	case p.accept("COLLATE"):
		p.accept("=")
		o.charset = cmp.Or(o.charset, charsetOfCollation(p.identifier()))
	case p.accept("COMMENT"):
		p.accept("=")
		if comment := p.identifier(); p.catalog.KeepsComments {
			o.comment = &comment
		}
	default:
		return false
	}
	return true
}

// optionsUntil consumes options up to one of the phrases.
func (p *parser) optionsUntil(o *options, phrases ...string) {
	for !p.atEnd() && !p.at(phrases...) {
		if !p.option(o) {
			p.skip()
		}
	}
}

// charsetOfCollation returns "" for the collations that apply to several character sets.
func charsetOfCollation(collation string) string {
	charset, _, _ := strings.Cut(strings.ToLower(collation), "_")
	if charset == "uca1400" || charset == "default" {
		return ""
	}
	return charset
}
