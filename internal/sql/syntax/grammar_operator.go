package syntax

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/alecthomas/participle/v2/lexer"
)

// link is a binary operator with its right operand. The grammar matches a chain of links as a flat list, which is
// faster than one rule for each level of precedence.
type link struct {
	operator terminal
	right    Expr
}

// associate builds a tree by precedence climbing. It stops at the first operator whose precedence is below minimum,
// and returns the remaining links.
func associate(left Expr, links []link, minimum precedence) (Expr, []link) {
	for len(links) > 0 {
		first := links[0]
		op := Op(first.operator.Value)
		if op.precedence() < minimum {
			break
		}
		var right Expr
		right, links = associate(first.right, links[1:], op.precedence()+1)
		left = &Binary{Pos: posOf(first.operator), Op: op, Left: left, Right: right}
	}
	return left, links
}

type exprRule struct {
	First *predicateRule `parser:"@@"`
	Links []*logicalRule `parser:"@@*"`
}

func (r *exprRule) build(b *builder) Expr {
	if r == nil {
		return nil
	}
	e, _ := associate(r.First.build(b), buildAll(b, r.Links), precOr)
	return e
}

type logicalRule struct {
	Operator terminal       `parser:"@('AND' | 'OR')"`
	Right    *predicateRule `parser:"@@"`
}

func (r *logicalRule) build(b *builder) link { return link{r.Operator, r.Right.build(b)} }

type predicateRule struct {
	Nots       []terminal      `parser:"@('NOT'+)?"`
	Value      *valueRule      `parser:"@@"`
	Comparison *comparisonRule `parser:"( @@"`
	Membership *membershipRule `parser:"| @@ )?"`
	Is         *isRule         `parser:"@@?"`
}

func (r *predicateRule) build(b *builder) Expr {
	e := r.Value.build(b)
	if r.Comparison != nil {
		e = r.Comparison.apply(b, e)
	}
	if r.Membership != nil {
		e = r.Membership.apply(b, e)
	}
	if r.Is != nil {
		e = r.Is.apply(b, e)
	}
	return applyPrefixes(r.Nots, e)
}

func applyPrefixes(operators []terminal, e Expr) Expr {
	for _, operator := range slices.Backward(operators) {
		e = &Unary{Pos: posOf(operator), Op: Op(operator.Value), X: e}
	}
	return e
}

type comparisonRule struct {
	Operator   terminal   `parser:"(@Comparison | (?= 'OPERATOR' '(') 'OPERATOR' '(' (Name '.')? @Comparison ')')"`
	Quantifier string     `parser:"( (?= ('ANY' | 'SOME' | 'ALL') '(') @('ANY' | 'SOME' | 'ALL')"`
	Query      *queryRule `parser:"  '(' ( @@"`
	Array      *exprRule  `parser:"      | @@ ) ')'"`
	Right      *valueRule `parser:"| @@ )"`
}

func (r *comparisonRule) apply(b *builder, left Expr) Expr {
	pos, op := posOf(r.Operator), Op(r.Operator.Value)
	if op == "!=" {
		op = OpNe
	}
	if op == "~~" { // PostgreSQL's JDBC driver uses this name of LIKE.
		if r.Right != nil {
			return &Like{Pos: pos, X: left, Pattern: r.Right.build(b)}
		}
		b.fail(errorf(pos, "~~ cannot be combined with %s", r.Quantifier).WithHint("use LIKE with OR or AND"))
	}
	if r.Right != nil {
		return &Binary{Pos: pos, Op: op, Left: left, Right: r.Right.build(b)}
	}
	right := r.Array.build(b)
	if r.Query != nil {
		right = r.Query.subquery(b, ArraySubquery)
	}
	return &Quantified{Pos: pos, Op: op, All: r.Quantifier == "ALL", Left: left, Right: right}
}

type membershipRule struct {
	Pos        lexer.Position
	Not        bool         `parser:"@'NOT'?"`
	Bounds     []*valueRule `parser:"( 'BETWEEN' @@ 'AND' @@"`
	Query      *queryRule   `parser:"| 'IN' '(' ( @@"`
	List       []*exprRule  `parser:"           | @@ (',' @@)* ) ')'"`
	IgnoreCase bool         `parser:"| ('LIKE' | @'ILIKE')"`
	Pattern    *valueRule   `parser:"  @@"`
	Escape     terminal     `parser:"  ('ESCAPE' @String)? )"`
}

func (r *membershipRule) apply(b *builder, x Expr) Expr {
	pos := at(r.Pos)
	switch {
	case r.Bounds != nil:
		return &Between{Pos: pos, X: x, Low: r.Bounds[0].build(b), High: r.Bounds[1].build(b), Not: r.Not}
	case r.List != nil:
		return &In{Pos: pos, X: x, List: buildAll(b, r.List), Not: r.Not}
	case r.Query != nil && r.Not:
		return &Quantified{Pos: pos, Op: OpNe, All: true, Left: x, Right: r.Query.subquery(b, ArraySubquery)}
	case r.Query != nil:
		return &Quantified{Pos: pos, Op: OpEq, Left: x, Right: r.Query.subquery(b, ArraySubquery)}
	}
	escape := textOf(r.Escape)
	if present(r.Escape) && utf8.RuneCountInString(escape) != 1 {
		b.fail(errorf(posOf(r.Escape), "ESCAPE needs exactly one character"))
	}
	return &Like{Pos: pos, X: x, Pattern: r.Pattern.build(b), Escape: escape, Not: r.Not, IgnoreCase: r.IgnoreCase}
}

type isRule struct {
	Is       terminal   `parser:"@'IS'"`
	Not      bool       `parser:"@'NOT'?"`
	Constant string     `parser:"( @('NULL' | 'TRUE' | 'FALSE')"`
	Other    *valueRule `parser:"| 'DISTINCT' 'FROM' @@ )"`
}

func (r *isRule) apply(b *builder, x Expr) Expr {
	pos := posOf(r.Is)
	switch {
	case r.Constant == "NULL":
		return &IsNull{Pos: pos, X: x, Not: r.Not}
	case r.Other == nil:
		return &IsBool{Pos: pos, X: x, Not: r.Not, Value: r.Constant == "TRUE"}
	case r.Not:
		return &Binary{Pos: pos, Op: OpNotDistinct, Left: x, Right: r.Other.build(b)}
	}
	return &Binary{Pos: pos, Op: OpDistinct, Left: x, Right: r.Other.build(b)}
}

type valueRule struct {
	First *factorRule       `parser:"@@"`
	Links []*arithmeticRule `parser:"@@*"`
}

func (r *valueRule) build(b *builder) Expr {
	e, _ := associate(r.First.build(b), buildAll(b, r.Links), precConcat)
	return e
}

type arithmeticRule struct {
	Operator  terminal    `parser:"( @Arithmetic"`
	Qualified terminal    `parser:"| (?= 'OPERATOR' '(' Name '.' Arithmetic) Name '(' Name '.' @Arithmetic ')' )"`
	Right     *factorRule `parser:"@@"`
}

func (r *arithmeticRule) build(b *builder) link {
	return link{cmp.Or(r.Operator, r.Qualified), r.Right.build(b)}
}

type factorRule struct {
	Signs    []terminal    `parser:"@(('-' | '+')+)?"`
	Primary  *primaryRule  `parser:"@@"`
	Suffixes []*suffixRule `parser:"@@*"`
}

func (r *factorRule) build(b *builder) Expr {
	e, signs := r.Primary.build(b), r.Signs
	// The sign belongs to the literal, because the smallest integer of a type has no positive counterpart.
	if last := len(signs) - 1; last >= 0 && signs[last].Value == "-" && present(r.Primary.Literal) {
		if literal := e.(*Literal); literal.isNumber() {
			literal.Pos, literal.Value = posOf(signs[last]), "-"+literal.Value
			signs = signs[:last]
		}
	}
	for _, suffix := range r.Suffixes {
		e = suffix.apply(b, e)
	}
	return applyPrefixes(signs, e)
}

type suffixRule struct {
	Pos     lexer.Position
	Field   terminal   `parser:"  ('->' | '.') @(Name | '*')"`
	Index   *exprRule  `parser:"| '[' @@ ']'"`
	Type    *typeRule  `parser:"| '::' @@"`
	Zone    terminal   `parser:"| 'AT' 'TIME' 'ZONE' @String"`
	Collate []terminal `parser:"| 'COLLATE' @Name ('.' @Name)?"`
}

func (r *suffixRule) apply(b *builder, x Expr) Expr {
	switch {
	case r.Field.Value == "*":
		return b.restrict(&Star{Pos: posOf(r.Field), Struct: x})
	case present(r.Field):
		return &Field{Pos: posOf(r.Field), X: x, Name: textOf(r.Field)}
	case r.Index != nil:
		return &Index{Pos: at(r.Pos), X: x, Index: r.Index.build(b)}
	case r.Type != nil:
		return &Cast{Pos: at(r.Pos), X: x, Type: r.Type.build(b)}
	case r.Collate != nil:
		switch name := r.Collate[len(r.Collate)-1]; strings.ToUpper(textOf(name)) {
		case "DEFAULT", "C", "POSIX", "UCS_BASIC", "PG_C_UTF8":
		default:
			b.fail(errorf(posOf(name), "the collation is not supported").WithHint("text is sorted by code point"))
		}
		return x
	}
	return &AtTimeZone{Pos: at(r.Pos), X: x, Zone: textOf(r.Zone)}
}
