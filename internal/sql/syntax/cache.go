package syntax

import (
	"encoding/binary"
	"reflect"
	"strings"

	"github.com/alecthomas/participle/v2/lexer"
	lru "github.com/hashicorp/golang-lru/v2"
)

// These constants limit a Cache to about 12 MiB, because the rules of a statement need up to 1 KiB for each token.
const (
	maxShapes      = 128
	maxShapeTokens = 100
	maxShapeBytes  = 2 << 10
)

// Cache speeds up the parsing of short statements that differ only in their strings and numbers, such as lookups by
// key. It is safe for concurrent use.
//
// Most of the parser's time goes into matching the grammar. The match depends only on the shape of a statement, which
// is its tokens without their positions and without the values of literals. The cache keeps the matched rules of each
// shape, with numbered placeholders for the terminals. For each statement, it fills in the real terminals and builds a
// new syntax tree. It therefore stores no literal, and nothing that depends on the user or on the definitions.
type Cache struct {
	templates interface {
		Get(shape string) (*statementRule, bool)
		Add(shape string, rules *statementRule) (evicted bool)
		Len() int
	}
}

// NewCache returns an empty cache.
func NewCache() *Cache {
	templates, _ := lru.New[string, *statementRule](maxShapes) // It fails only for a size below 1.
	return &Cache{templates}
}

// Parse returns the same tree or the same error as the function Parse.
func (c *Cache) Parse(text string) (Statement, error) {
	return parse(wholeText(text), c.match, (*statementRule).build)
}

// match is like the function match, but reuses the rules of an earlier statement with the same shape.
func (c *Cache) match(input []terminal) (*statementRule, int) {
	shape, ok := shapeOf(input)
	if !ok {
		return match[statementRule](input)
	}
	rules, ok := c.templates.Get(shape)
	if !ok {
		var n int
		rules, n = match[statementRule](placeholders(input))
		if rules == nil {
			return nil, n
		}
		c.templates.Add(shape, rules)
	}
	fillIn(reflect.ValueOf(&rules).Elem(), input)
	return rules, len(input)
}

// shapeOf returns the key of a statement in the cache. It reports false if the statement is too long.
func shapeOf(input []terminal) (string, bool) {
	if len(input) > maxShapeTokens {
		return "", false
	}
	shape := make([]byte, 0, 256)
	for _, t := range input {
		value := shapeValue(t)
		shape = append(binary.AppendUvarint(append(shape, byte(t.Type)), uint64(len(value))), value...)
	}
	return string(shape), len(shape) <= maxShapeBytes
}

// shapeValue returns the value of a terminal, or "?" for a literal. The grammar matches a literal only by its type.
func shapeValue(t terminal) string {
	if t.Type == stringTerminal || t.Type == integerTerminal || t.Type == fractionTerminal {
		return "?"
	}
	return t.Value
}

// placeholders returns terminals with the shape of the input. The offset of each is its number, which starts at 1.
func placeholders(input []terminal) []terminal {
	result := make([]terminal, len(input))
	for i, t := range input {
		// Clone the value, because it would keep the text of the statement in memory.
		result[i] = terminal{Type: t.Type, Value: strings.Clone(shapeValue(t)), Pos: lexer.Position{Offset: i + 1}}
	}
	return result
}

// fillIn replaces the addressable value v with a deep copy, in which the input has taken the place of the placeholders.
func fillIn(v reflect.Value, input []terminal) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		fillInStruct(v, input)
	case kind == reflect.Pointer && !v.IsNil():
		copied := reflect.New(v.Type().Elem())
		copied.Elem().Set(v.Elem())
		fillIn(copied.Elem(), input)
		v.Set(copied)
	case kind == reflect.Interface && !v.IsNil():
		copied := reflect.New(v.Elem().Type()).Elem()
		copied.Set(v.Elem())
		fillIn(copied, input)
		v.Set(copied)
	case kind == reflect.Slice && v.Len() > 0:
		copied := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		for i := range reflect.Copy(copied, v) {
			fillIn(copied.Index(i), input)
		}
		v.Set(copied)
	}
}

func fillInStruct(v reflect.Value, input []terminal) {
	switch v.Type() {
	case reflect.TypeFor[terminal]():
		if t := v.Addr().Interface().(*terminal); t.Pos.Offset > 0 {
			*t = input[t.Pos.Offset-1]
		}
	case reflect.TypeFor[lexer.Position]():
		if p := v.Addr().Interface().(*lexer.Position); p.Offset > 0 {
			*p = input[p.Offset-1].Pos
		}
	default:
		for i := range v.NumField() {
			fillIn(v.Field(i), input)
		}
	}
}
