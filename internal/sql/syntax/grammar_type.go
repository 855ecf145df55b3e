package syntax

import (
	"math"
	"strings"

	"github.com/alecthomas/participle/v2/lexer"
)

// maxDimensions limits the suffixes ARRAY and [] of one type, which nest without brackets around the inner type.
const maxDimensions = 6

type typeRule struct {
	Pos        lexer.Position
	Elem       *typeRule      `parser:"( 'ARRAY' '<' @@ '>'"`
	Entry      []*typeRule    `parser:"| 'MAP' '<' @@ ',' @@ '>'"`
	Struct     bool           `parser:"| @'STRUCT'"`
	Fields     []*fieldRule   `parser:"  ('<>' | '<' (@@ (',' @@)*)? '>')"`
	Named      *namedTypeRule `parser:"| @@ )"`
	Dimensions []string       `parser:"(@'ARRAY' | (?= '[' ']') @'[' ']')*"`
}

func (r *typeRule) build(b *builder) *Type {
	t := &Type{Pos: at(r.Pos)}
	switch {
	case r.Elem != nil:
		t.Name, t.Elem = "ARRAY", r.Elem.build(b)
	case r.Entry != nil:
		t.Name, t.Key, t.Elem = "MAP", r.Entry[0].build(b), r.Entry[1].build(b)
	case r.Struct:
		t.Name, t.Fields = "STRUCT", buildAll(b, r.Fields)
	default:
		t = r.Named.build(b)
	}
	if len(r.Dimensions) > maxDimensions {
		b.fail(limitErrorf(t, "the array has more than %d dimensions", maxDimensions))
	}
	for range r.Dimensions {
		t = &Type{Pos: t.Pos, Name: "ARRAY", Elem: t}
	}
	return t
}

type namedTypeRule struct {
	Name   terminal   `parser:"((?= Name '.') Name '.')? @Name"`
	Second []string   `parser:"@('PRECISION' | 'VARYING')?"`
	Params []terminal `parser:"('(' ('STRING' | @(Integer (',' Integer)*)) ')')?"`
	Zone   []string   `parser:"@(('WITH' | 'WITHOUT') 'TIME' 'ZONE')?"`
}

func (r *namedTypeRule) build(b *builder) *Type {
	words := append(append([]string{textOf(r.Name)}, r.Second...), r.Zone...)
	t := &Type{Pos: posOf(r.Name), Name: strings.Join(words, " ")}
	if t.Name == "ARRAY" || t.Name == "MAP" || t.Name == "STRUCT" {
		b.fail(errorf(t, "the type %s cannot have quotes or a schema", t.Name))
	}
	for i := 0; i < len(r.Params); i += 2 {
		t.Params = append(t.Params, int(b.integer(r.Params[i], 0, math.MaxInt32)))
	}
	return t
}

type fieldRule struct {
	Name terminal  `parser:"@Name"`
	Type *typeRule `parser:"@@"`
}

func (r *fieldRule) build(b *builder) TypeField {
	return TypeField{Pos: posOf(r.Name), Name: textOf(r.Name), Type: r.Type.build(b)}
}

type columnsRule struct {
	List []*columnRule `parser:"@@ (',' @@)*"`
}

func (r *columnsRule) build(b *builder) []ColumnDef {
	if r == nil {
		return nil
	}
	return buildAll(b, r.List)
}

type columnRule struct {
	Field      *fieldRule `parser:"@@"`
	Constraint []string   `parser:"( @('KEY' | 'PRIMARY' 'KEY' | 'HEADERS') | @'HEADER'"`
	HeaderKey  terminal   `parser:"  '(' @String ')' )?"`
}

func (r *columnRule) build(b *builder) ColumnDef {
	f := r.Field.build(b)
	return ColumnDef{
		Pos: f.Pos, Name: f.Name, Type: f.Type,
		Constraint: Constraint(strings.Join(r.Constraint, " ")), HeaderKey: textOf(r.HeaderKey),
	}
}
