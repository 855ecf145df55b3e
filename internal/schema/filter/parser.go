package filter

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser/lexer"
	"github.com/expr-lang/expr/parser/operator"
	"github.com/expr-lang/expr/parser/utils"
)

// maxExpandedSize limits parser.size.
const maxExpandedSize = 4000

// parser compiles tokens to an expression by recursive descent. The first error drops the remaining tokens, which ends
// all loops.
type parser struct {
	variables []string
	uses      map[string]bool
	source    file.Source
	// token is the current token, and rest has those after it.
	token lexer.Token
	rest  []lexer.Token
	// predicates is the number of predicates that enclose the current token.
	predicates int
	// size counts the tokens and the bytes of string literals so far. In "x ?: y" and "a < x < b", x is evaluated twice
	// and counts twice, so size can grow exponentially with the nesting depth.
	size int
	// patternsSize is the cost of compiling the regular expressions so far.
	patternsSize int
	err          error
}

func (p *parser) parse(text string) (expression, error) {
	p.source = file.NewSource(text)
	p.rest, p.err = lexer.Lex(p.source)
	p.next()
	root := p.expression(0)
	if p.accept(";") && p.token.Kind != lexer.EOF {
		p.unsupported()
	}
	if p.token.Kind != lexer.EOF {
		p.unexpected()
	}
	return root, p.err
}

// expression parses operands that are joined by operators with at least the given precedence.
func (p *parser) expression(precedence int) expression {
	if precedence == 0 && p.accept("if") {
		return p.ifElse()
	}
	start := p.size
	x := p.primary()
	for previous := ""; p.token.Kind == lexer.Operator; {
		token, isNegated := p.token, p.at("not")
		if isNegated {
			token = p.rest[0]
			if !operator.AllowedNegateSuffix(token.Value) {
				p.failAt(token, "unexpected token %v", token)
			}
		}
		op, ok := operator.Binary[token.Value]
		if !ok || op.Precedence < precedence {
			break
		}
		if previous == "??" && token.Value != "??" && token.Value != "|" {
			p.failAt(token, "Operator (%v) and coalesce expressions (??) cannot be mixed. Wrap either by parentheses.",
				token.Value)
		}
		p.accept("not")
		p.next()
		x = p.infix(x, token, op)
		if isNegated {
			x = unary("not", x)
		}
		previous = token.Value
	}
	if precedence > 0 {
		return x
	}
	for p.accept("?") {
		then := x
		if p.at(":") {
			p.countTwice(start)
		} else {
			then = p.expression(0)
		}
		p.expect(":")
		x = conditional(x, then, p.expression(0))
	}
	return x
}

// infix parses what follows a binary operator.
func (p *parser) infix(left expression, token lexer.Token, op operator.Operator) expression {
	if token.Value == "|" {
		return p.call(p.identifier(), left)
	}
	if op.Associativity == operator.Left {
		op.Precedence++
	}
	start := p.size
	right := p.expression(op.Precedence)
	switch token.Value {
	case "matches":
		return p.matches(left, right)
	case "..":
		p.fail(errors.New("filters do not support ranges: write x >= 1 && x <= 5"))
	case "&&", "and", "||", "or", "-", "*", "/", "%", "**", "^":
		if right.literal != nil { // This catches the mistake in: key == "a" || "b".
			p.failAt(token, "invalid operation: %s (mismatched types interface {} and string)", token.Value)
		}
	}
	x := binary(token.Value, left, right)
	// "a < b < c" means "a < b && b < c".
	for operator.IsComparison(token.Value) && p.token.Is(lexer.Operator) && operator.IsComparison(p.token.Value) {
		p.countTwice(start)
		name := p.next().Value
		start = p.size
		left, right = right, p.expression(op.Precedence)
		x = binary("&&", x, binary(name, left, right))
	}
	return x
}

func (p *parser) matches(text, pattern expression) expression {
	const costPerInstruction = 4
	if pattern.literal == nil {
		p.fail(errors.New("the operator matches must be followed by a regular expression in quotes"))
	}
	if p.err != nil {
		return expression{}
	}
	steps, size, err := measurePattern(*pattern.literal, maxPatternsSize-p.patternsSize)
	if err != nil {
		return p.fail(err)
	}
	p.patternsSize += size
	re, err := regexp.Compile(*pattern.literal)
	if err != nil {
		return p.fail(err)
	}
	return match(text, re, costPerInstruction*steps)
}

// ifElse parses what follows the keyword "if".
func (p *parser) ifElse() expression {
	condition := p.expression(0)
	then := p.enclosed("{", "}")
	p.expect("else")
	if p.accept("if") {
		return conditional(condition, then, p.ifElse())
	}
	return conditional(condition, then, p.enclosed("{", "}"))
}

func (p *parser) enclosed(opening, closing string) expression {
	p.expect(opening)
	x := p.expression(0)
	if p.at(";") {
		p.unsupported()
	}
	p.expect(closing)
	return x
}

func (p *parser) primary() expression {
	token := p.token
	op, isUnary := operator.Unary[token.Value]
	switch {
	case token.Kind == lexer.Number:
		return p.number()
	case token.Kind == lexer.String:
		p.size += len(p.next().Value)
		return p.postfix(stringLiteral(token.Value))
	case token.Kind == lexer.Identifier:
		return p.name()
	case token.Kind == lexer.Bytes, p.at("{"), p.at("let"):
		return p.unsupported()
	case isUnary:
		p.next()
		return p.postfix(unary(token.Value, p.expression(op.Precedence)))
	case p.at("("):
		return p.postfix(p.enclosed("(", ")"))
	case p.accept("["):
		return p.postfix(array(p.list("]")))
	case p.accept("::"):
		return p.postfix(p.call(p.identifier()))
	case p.predicates > 0 && (p.at(".") || p.accept("#")):
		if p.token.Kind == lexer.Identifier {
			p.failAt(token, "unknown pointer #%s", p.token.Value)
		}
		return p.postfix(expression{eval: (*evaluation).element})
	}
	return p.unexpected()
}

func (p *parser) number() expression {
	token := p.next()
	text := strings.ReplaceAll(token.Value, "_", "")
	prefix := strings.ToLower(text[:min(2, len(text))])
	if prefix != "0x" && strings.ContainsAny(text, ".eE") {
		f, err := strconv.ParseFloat(text, 64)
		if err != nil {
			p.failAt(p.token, "invalid float literal: %v", err)
		}
		return constant(f)
	}
	base := 10 // A leading zero does not mean octal.
	if prefix == "0x" || prefix == "0o" || prefix == "0b" {
		base = 0
	}
	n, err := strconv.ParseInt(text, base, 0)
	if err != nil {
		p.failAt(p.token, "invalid integer literal: %v", err)
	}
	return constant(int(n))
}

// name parses a named constant, a variable or a call.
func (p *parser) name() expression {
	token := p.next()
	name := token.Value
	switch {
	case name == "true", name == "false":
		return constant(name == "true")
	case name == "nil":
		return constant(nil)
	case p.at("("):
		return p.postfix(p.call(token))
	case !slices.Contains(p.variables, name):
		return p.fail(fmt.Errorf("unknown variable %s in the filter: use one of %s, or put text in quotes",
			name, strings.Join(p.variables, " ")))
	}
	p.uses[name] = true
	return p.postfix(expression{eval: func(e *evaluation) any { return e.variables[name] }})
}

// call parses the arguments of a function. In "x | f(y)", piped is x, which becomes the first argument.
func (p *parser) call(name lexer.Token, piped ...expression) expression {
	p.expect("(")
	if _, ok := loops[name.Value]; ok {
		return p.loop(name.Value, piped)
	}
	f, ok := functions[name.Value]
	if !ok {
		return p.fail(fmt.Errorf("filters do not support the function %s; the available functions are: %s",
			name.Value, functionNames()))
	}
	arguments := slices.Concat(piped, p.list(")"))
	if len(arguments) < f.minArguments {
		p.failAt(name, "not enough arguments to call %s", name.Value)
	} else if len(arguments) > f.maxArguments {
		p.failAt(name, "too many arguments to call %s", name.Value)
	}
	return call(f, arguments)
}

// loop parses the arguments of a function that takes a collection and a predicate.
func (p *parser) loop(name string, piped []expression) expression {
	var collection expression
	if len(piped) > 0 {
		collection = piped[0]
	} else {
		collection = p.expression(0)
	}
	var predicate *expression
	if !p.at(")") {
		if len(piped) == 0 {
			p.expect(",")
		}
		predicate = new(p.predicate())
		p.accept(",")
	} else if name != "count" && name != "sum" {
		p.failAt(p.token, "expected at least %d arguments", 2-len(piped))
	}
	p.expect(")")
	return loop(loops[name], collection, predicate)
}

func (p *parser) predicate() expression {
	p.predicates++
	defer func() { p.predicates-- }()
	if p.at("{") {
		return p.enclosed("{", "}")
	}
	return p.expression(0)
}

// list parses expressions that are separated by commas, and the closing bracket after them.
func (p *parser) list(closing string) (items []expression) {
	for !p.at(closing) {
		items = append(items, p.expression(0))
		if !p.accept(",") {
			break
		}
	}
	p.expect(closing)
	return items
}

// postfix parses the field names, indexes and slices that follow x.
func (p *parser) postfix(x expression) expression {
	for {
		isOptional := p.accept("?.")
		switch {
		case p.accept("["):
			x = access(x, p.subscript(), isOptional)
		case isOptional || p.accept("."):
			name := p.next()
			if name.Kind != lexer.Identifier && (name.Kind != lexer.Operator || !utils.IsValidIdentifier(name.Value)) {
				p.failAt(p.token, "expected name")
			}
			if p.at("(") {
				p.unsupported()
			}
			x = field(x, name.Value, isOptional)
		default:
			return x
		}
	}
}

// subscript parses what follows an opening square bracket: an index, or the bounds of a slice.
func (p *parser) subscript() accessor {
	from, to := constant(0), constant(math.MaxInt)
	if !p.at(":") {
		from = p.expression(0)
	}
	if !p.accept(":") {
		p.expect("]")
		return index(from)
	}
	if !p.at("]") {
		to = p.expression(0)
	}
	p.expect("]")
	return slice(from, to)
}

// countTwice adds the part of size since start again.
func (p *parser) countTwice(start int) {
	if p.err == nil {
		p.size += p.size - start
	}
}

// next returns the current token and advances to the next one.
func (p *parser) next() lexer.Token {
	token := p.token
	p.size++
	if p.size > maxExpandedSize {
		p.fail(errors.New("the filter is too complex: nest fewer ?: operators and chained comparisons"))
	}
	if len(p.rest) > 0 {
		p.token, p.rest = p.rest[0], p.rest[1:]
	}
	return token
}

// at reports whether the current token is the given operator, keyword or bracket.
func (p *parser) at(symbol string) bool {
	return p.token.Is(lexer.Operator, symbol) || p.token.Is(lexer.Bracket, symbol)
}

func (p *parser) accept(symbol string) bool {
	if !p.at(symbol) {
		return false
	}
	p.next()
	return true
}

func (p *parser) expect(symbol string) {
	if !p.accept(symbol) {
		p.unexpected()
	}
}

func (p *parser) identifier() lexer.Token {
	if p.token.Kind != lexer.Identifier {
		p.unexpected()
	}
	return p.next()
}

func (p *parser) unexpected() expression { return p.failAt(p.token, "unexpected token %v", p.token) }

func (p *parser) unsupported() expression {
	return p.fail(fmt.Errorf("a filter must be a single condition that declares no variables or objects and calls "+
		"only these functions: %s", functionNames()))
}

// failAt is like fail, with an error that shows the position of token.
func (p *parser) failAt(token lexer.Token, format string, args ...any) expression {
	if p.err != nil {
		return expression{}
	}
	err := file.Error{Location: token.Location, Message: fmt.Sprintf(format, args...)}
	return p.fail(err.Bind(p.source))
}

// fail records the first error and drops the remaining tokens. Its result must not be evaluated.
func (p *parser) fail(err error) expression {
	p.err = cmp.Or(p.err, err)
	p.token, p.rest = lexer.Token{Kind: lexer.EOF}, nil
	return expression{}
}
