// Package syntax parses and prints SQL. One grammar covers the statements of ksqlDB and the standard SQL that queries
// that end need, including the catalog queries of PostgreSQL clients.
//
// A syntax tree consists of pointers to the types that implement Statement, Relation and Expr. Names in a tree are
// final: unquoted names are in upper case, and quoted names are as written. Parentheses leave no node. The parser
// bounds the depth of a tree, so its users may recurse without a limit of their own.
package syntax

// Pos is the position of the word that an error about a node points at. Every node embeds it. It is the zero value in
// nodes that do not come from the parser. It can be converted to a types.Position.
type Pos struct {
	Offset int // in bytes, starts at 0
	Line   int // starts at 1
	Column int // in characters, starts at 1
}

// Position returns p.
func (p Pos) Position() Pos { return p }

// Node is a node of a syntax tree.
type Node interface {
	Position() Pos
}

// Ident is a name with its position.
type Ident struct {
	Pos
	Name string
}

// Type is the name of a type. The parser does not check that the type exists.
type Type struct {
	Pos
	// Name has no schema. A name of several words has single spaces, as in DOUBLE PRECISION, CHARACTER VARYING and
	// TIMESTAMP WITH TIME ZONE. The name of ARRAY<T>, T ARRAY and T[] is ARRAY.
	Name   string
	Params []int       // as in DECIMAL(4, 2) or VARCHAR(10)
	Key    *Type       // of a MAP
	Elem   *Type       // the element of an ARRAY or the value of a MAP
	Fields []TypeField // of a STRUCT
}

// TypeField is a field of a STRUCT type.
type TypeField struct {
	Pos
	Name string
	Type *Type
}
