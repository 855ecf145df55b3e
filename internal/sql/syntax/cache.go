package syntax

import (
	"encoding/binary"
	"reflect"
	"strings"
	"sync"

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
// shape, with the places of the terminals. For each statement, it fills in the real terminals, builds a new syntax tree
// and removes their text again. It therefore stores no literal, and nothing that depends on the user or on the
// definitions. Building must neither change the rules nor leave pointers to them in the tree.
type Cache struct {
	templates interface {
		Get(shape string) (*template, bool)
		Add(shape string, t *template) (evicted bool)
		Len() int
	}
}

// NewCache returns an empty cache.
func NewCache() *Cache {
	templates, _ := lru.New[string, *template](maxShapes) // It fails only for a size below 1.
	return &Cache{templates}
}

// Parse returns the same tree or the same error as the function Parse.
func (c *Cache) Parse(text string) (Statement, error) {
	var acquired *template
	defer func() {
		if acquired != nil {
			acquired.release()
		}
	}()
	return parse(wholeText(text), func(input []terminal) (*statementRule, int) {
		acquired = c.template(input)
		if acquired == nil {
			return match[statementRule](input)
		}
		acquired.acquire(input)
		return acquired.rules, len(input)
	}, (*statementRule).build)
}

// template returns nil if the statement is too long or does not match the grammar.
func (c *Cache) template(input []terminal) *template {
	shape, ok := shapeOf(input)
	if !ok {
		return nil
	}
	t, ok := c.templates.Get(shape)
	if !ok {
		rules, _ := match[statementRule](placeholders(input))
		if rules == nil {
			return nil
		}
		t = &template{rules: rules}
		t.findSlots(reflect.ValueOf(rules))
		c.templates.Add(shape, t)
	}
	return t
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

// template holds the matched rules of a shape.
type template struct {
	// mu is held while the slots hold the terminals of a statement.
	mu    sync.Mutex
	rules *statementRule
	slots []slot
}

// slot is a field of the rules that depends on the terminal with an index. One of the pointers is nil.
type slot struct {
	index    int
	terminal *terminal
	position *lexer.Position
}

// findSlots adds a slot to t.slots for each placeholder in v.
func (t *template) findSlots(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		t.findSlots(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			t.findSlots(v.Index(i))
		}
	case reflect.Struct:
		switch field := v.Addr().Interface().(type) {
		case *terminal:
			t.add(slot{index: field.Pos.Offset - 1, terminal: field})
		case *lexer.Position:
			t.add(slot{index: field.Offset - 1, position: field})
		default:
			for i := range v.NumField() {
				t.findSlots(v.Field(i))
			}
		}
	default:
	}
}

func (t *template) add(s slot) {
	if s.index >= 0 {
		t.slots = append(t.slots, s)
	}
}

// acquire locks the template and fills in the terminals of a statement.
func (t *template) acquire(input []terminal) {
	t.mu.Lock()
	for _, s := range t.slots {
		if s.terminal != nil {
			*s.terminal = input[s.index]
		} else {
			*s.position = input[s.index].Pos
		}
	}
}

// release forgets the text of the statement, and unlocks the template.
func (t *template) release() {
	for _, s := range t.slots {
		if s.terminal != nil {
			s.terminal.Value = ""
		}
	}
	t.mu.Unlock()
}
