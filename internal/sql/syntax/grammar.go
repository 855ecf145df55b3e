package syntax

import (
	"cmp"
	"errors"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/alecthomas/participle/v2"
	"github.com/alecthomas/participle/v2/lexer"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/base/sorts"
)

// The grammar is in the field tags of the types whose names end in Rule. The method build of a rule converts the
// matched text to the syntax tree.
//
// The parser never backtracks: an alternative that has consumed a token must match. Where the first token does not
// decide, the rule has an explicit lookahead (?= ...), which contains only tokens. Therefore the time is linear in the
// number of tokens, and after an error the lexer is at the first token that does not fit.
var grammar = sync.OnceValue(func() *participle.Parser[statementRule] {
	return participle.MustBuild[statementRule](
		participle.Lexer(terminals{}),
		participle.UseLookahead(0),
		participle.Union[commandRule](
			&selectCommandRule{}, &createRule{}, &insertRule{}, &dropRule{}, &alterRule{}, &showRule{}, &describeRule{},
			&printRule{}, &controlRule{}, &sessionRule{}, &assertRule{},
		),
	)
})

var keywords = sync.OnceValue(func() []string {
	var words []string
	for _, quoted := range regexp.MustCompile(`"[A-Z]+"`).FindAllString(grammar().String(), -1) {
		words = append(words, unquote(quoted))
	}
	sorts.Sort(words)
	return slices.Compact(words)
})

// Keywords returns all keywords of the grammar in alphabetical order. Most of them are not reserved.
func Keywords() []string { return slices.Clone(keywords()) }

// KeywordsAfter returns the keywords that can follow the first words of a statement. It parses the words once for each
// keyword, so they should be few.
func KeywordsAfter(start string) []string {
	return slices.DeleteFunc(Keywords(), func(keyword string) bool {
		input := sample(start + " " + keyword)
		return progress[statementRule](input) < len(input)
	})
}

// terminal is a token as the grammar sees it. Words are in upper case. Strings and quoted names keep their quotes, so
// that they never match a keyword. The value of an optional terminal that is absent is empty.
type terminal = lexer.Token

// The types of terminals.
const (
	otherTerminal lexer.TokenType = iota // reserved words and punctuation
	nameTerminal
	stringTerminal
	integerTerminal
	fractionTerminal
	paramTerminal
	comparisonTerminal
	arithmeticTerminal
)

// terminals tells participle the names of the types of terminals.
type terminals struct{}

func (terminals) Symbols() map[string]lexer.TokenType {
	return map[string]lexer.TokenType{
		"EOF": lexer.EOF, "Name": nameTerminal, "String": stringTerminal, "Integer": integerTerminal,
		"Fraction": fractionTerminal, "Param": paramTerminal, "Comparison": comparisonTerminal,
		"Arithmetic": arithmeticTerminal,
	}
}

// Lex is never called, because match passes the parser a terminalReader.
func (terminals) Lex(string, io.Reader) (lexer.Lexer, error) { return nil, errors.ErrUnsupported }

type terminalReader struct{ unread []terminal }

func (r *terminalReader) Next() (terminal, error) {
	if len(r.unread) == 0 {
		return terminal{Type: lexer.EOF}, nil
	}
	t := r.unread[0]
	r.unread = r.unread[1:]
	return t, nil
}

// match parses the input as the rule R. If the input does not match, it returns nil and the number of terminals that
// fit.
func match[R any](input []terminal) (*R, int) {
	reader, _ := lexer.Upgrade(&terminalReader{input}) // a terminalReader never fails
	parser, err := participle.ParserForProduction[R](grammar())
	invariant.Assert(err == nil, "the rule is a part of the grammar")
	matched, err := parser.ParseFromLexer(reader)
	if err != nil {
		return nil, reader.Cursor()
	}
	return matched, len(input)
}

// terminalOf converts a token that follows a terminal with the value previous.
func terminalOf(t Token, previous string) terminal {
	result := terminal{Value: t.Text, Pos: lexer.Position{Offset: t.Offset, Line: t.Line, Column: t.Column}}
	switch t.Kind {
	case WordToken:
		result.Value = t.Value
		if !isReserved(t.Value) {
			result.Type = nameTerminal
		} else if previous == "." || previous == "->" || previous == "AS" && t.Value != "SELECT" && t.Value != "FROM" {
			result.Type, result.Value = nameTerminal, backquote(t.Value)
		}
	case QuotedToken:
		result.Type = nameTerminal
	case StringToken:
		result.Type = stringTerminal
	case NumberToken:
		result.Type = integerTerminal
		if numberKind(t.Text) != IntegerLiteral {
			result.Type = fractionTerminal
		}
	case ParamToken:
		result.Type = paramTerminal
	case SymbolToken:
		switch t.Text {
		case "=", "<>", "!=", "<", "<=", ">", ">=", "~", "!~", "~*", "!~*", "~~":
			result.Type = comparisonTerminal
		case "+", "-", "*", "/", "%", "||", "&":
			result.Type = arithmeticTerminal
		}
	}
	return result
}

func posOf(t terminal) Pos { return at(t.Pos) }

func at(p lexer.Position) Pos { return Pos{Offset: p.Offset, Line: p.Line, Column: p.Column} }

func present(t terminal) bool { return t.Value != "" }

func isQuoted(t terminal) bool {
	return t.Type == stringTerminal || t.Type == nameTerminal && !isWordByte(t.Value[0])
}

// textOf returns a word in upper case, or the content of a string or a quoted name.
func textOf(t terminal) string {
	if isQuoted(t) {
		return unquote(t.Value)
	}
	return t.Value
}

func identOf(t terminal) Ident { return Ident{Pos: posOf(t), Name: textOf(t)} }

// builder is the state of the conversion from rules to a syntax tree. After an error, the conversion continues, and
// its result is discarded.
type builder struct {
	source Piece
	err    error // the first error
	// unclaimed holds the stars and tuples that no clause has claimed. The grammar accepts them in any expression,
	// because it would need unlimited lookahead to tell them from other expressions.
	unclaimed []Expr
}

func (b *builder) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// restrict registers an expression that is an error unless a clause claims it.
func (b *builder) restrict(e Expr) Expr {
	b.unclaimed = append(b.unclaimed, e)
	return e
}

// claim accepts the expression that was registered last.
func (b *builder) claim() { b.unclaimed = b.unclaimed[:len(b.unclaimed)-1] }

// finish returns the first error of the conversion.
func (b *builder) finish() error {
	if b.err != nil || len(b.unclaimed) == 0 {
		return b.err
	}
	if star, ok := b.unclaimed[0].(*Star); ok {
		return errorf(star, "* is only allowed as a whole item of a SELECT list")
	}
	return errorf(b.unclaimed[0], "a list in parentheses is not a value").
		WithHint("use ARRAY[a, b] or STRUCT(x := a, y := b)")
}

// verbatim is like identOf, but it keeps the case of a word.
func (b *builder) verbatim(t terminal) Ident {
	if isQuoted(t) {
		return identOf(t)
	}
	return Ident{Pos: posOf(t), Name: b.source.Text[t.Pos.Offset-b.source.Offset:][:len(t.Value)]}
}

// integer returns the value of an integer terminal, which must be between low and high, inclusive.
func (b *builder) integer(t terminal, low, high int64) int64 {
	n, err := strconv.ParseInt(t.Value, 10, 64)
	if err != nil || n < low || n > high {
		b.fail(errorf(posOf(t), "the number must be between %d and %d", low, high))
	}
	return n
}

type rule[T any] interface{ build(*builder) T }

func buildAll[T any, R rule[T]](b *builder, rules []R) []T {
	var all []T
	for _, r := range rules {
		all = append(all, r.build(b))
	}
	return all
}

type namesRule struct {
	List []terminal `parser:"'(' @(Name (',' Name)*) ')'"`
}

func (r *namesRule) idents() []Ident {
	var idents []Ident
	for i := 0; r != nil && i < len(r.List); i += 2 {
		idents = append(idents, identOf(r.List[i]))
	}
	return idents
}

func (r *namesRule) names() []string {
	var names []string
	for _, ident := range r.idents() {
		names = append(names, ident.Name)
	}
	return names
}

type durationRule struct {
	Count    terminal `parser:"@Integer"`
	Plural   string   `parser:"( @('DAYS' | 'HOURS' | 'MINUTES' | 'SECONDS' | 'MILLISECONDS')"`
	Singular string   `parser:"| @('DAY' | 'HOUR' | 'MINUTE' | 'SECOND' | 'MILLISECOND') )"`
}

func (r *durationRule) build(b *builder) *time.Duration {
	if r == nil {
		return nil
	}
	u := unit(cmp.Or(r.Singular, strings.TrimSuffix(r.Plural, "S")))
	return new(u * time.Duration(b.integer(r.Count, 0, int64(math.MaxInt64/u))))
}

func unit(singular string) time.Duration {
	switch singular {
	case "DAY":
		return 24 * time.Hour
	case "HOUR":
		return time.Hour
	case "MINUTE":
		return time.Minute
	case "SECOND":
		return time.Second
	}
	return time.Millisecond
}
