package schema

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/bufbuild/protocompile/ast"
)

// element is a declaration of a .proto file, or the file.
type element struct {
	// keyword begins the declaration; it is "field" for a field and an enum's value.
	keyword string
	// label is a field's, "public" or "weak" of an import, and the first line of a file.
	label, name string
	number      int64
	// types are a field's type, a map's two, or an rpc's two with "stream " in front where they are.
	types []string
	// spans are what is reserved, or left to extensions.
	spans    []span
	options  []option
	children []*element
}

// span is a number, range or name as it is printed; first orders it.
type span struct {
	first int64
	text  string
}

const maxFieldNumber = 1<<29 - 1

func numberSpan(first, last int64) span {
	switch {
	case first == last:
		return span{first, strconv.FormatInt(first, 10)}
	case last == maxFieldNumber || last == math.MaxInt32:
		return span{first, fmt.Sprint(first, " to max")}
	}
	return span{first, fmt.Sprint(first, " to ", last)}
}

func nameSpan(text string) span { return span{math.MaxInt64, text} }

// option has a name in parts, and a value in which all that is printed bare counts as a number.
type option struct {
	name  []string
	value *node
}

func bare(literal string) *node { return &node{kind: number, text: literal} }

func (e *element) add(child *element) *element {
	e.children = append(e.children, child)
	return child
}

// of returns the children of one keyword, in a slice of their own.
func (e *element) of(keyword string) []*element {
	return slices.DeleteFunc(slices.Clone(e.children), func(c *element) bool { return c.keyword != keyword })
}

// astReader makes elements of a syntax tree.
type astReader struct {
	file    *ast.FileNode
	tooDeep bool
}

func writtenFile(tree *ast.FileNode) (*element, error) {
	r, file := astReader{file: tree}, &element{keyword: "file"}
	if r.read(file, tree, 0); r.tooDeep {
		return nil, fmt.Errorf("messages or options nest more than %d deep", maxProtoDepth)
	}
	return file, nil
}

// read adds the declarations in n to e.
func (r *astReader) read(e *element, n ast.CompositeNode, depth int) {
	if r.tooDeep = r.tooDeep || depth > maxProtoDepth; r.tooDeep {
		return
	}
	for _, n := range n.Children() {
		switch n := n.(type) {
		case *ast.SyntaxNode:
			e.label = "syntax = " + protoQuote(n.Syntax.AsString())
		case *ast.EditionNode:
			e.label = "edition = " + protoQuote(n.Edition.AsString())
		case *ast.PackageNode:
			e.name = identifier(n.Name)
		case *ast.CompactOptionsNode:
			r.read(e, n, depth)
		case *ast.OptionNode:
			o := option{value: r.value(n.Val, depth+len(n.Name.Parts))}
			for _, part := range n.Name.Parts {
				o.name = append(o.name, part.Value())
			}
			e.options = append(e.options, o)
		case *ast.RangeNode:
			first, _ := n.StartValueAsInt32(math.MinInt32, math.MaxInt32) // The compiler complains of the range.
			last, _ := n.EndValueAsInt32(math.MinInt32, math.MaxInt32)
			e.spans = append(e.spans, numberSpan(int64(first), int64(last)))
		case ast.CompositeNode:
			if child := declaration(n); child != nil {
				r.read(e.add(child), n, depth+1)
			}
		}
	}
}

func identifier(n ast.IdentValueNode) string { return string(n.AsIdentifier()) }

func word(n *ast.KeywordNode) string {
	if n == nil {
		return ""
	}
	return n.Val
}

// declaration returns the element that n begins, or nil.
func declaration(n ast.Node) *element {
	tag := func(n *ast.UintLiteralNode) int64 { return int64(cmp.Or(n, new(ast.UintLiteralNode)).Val) }
	switch n := n.(type) {
	case *ast.ImportNode:
		return &element{keyword: "import", label: word(cmp.Or(n.Public, n.Weak)), name: n.Name.AsString()}
	case *ast.MessageNode:
		return &element{keyword: "message", name: n.Name.Val}
	case *ast.EnumNode:
		return &element{keyword: "enum", name: n.Name.Val}
	case *ast.OneofNode:
		return &element{keyword: "oneof", name: n.Name.Val}
	case *ast.ServiceNode:
		return &element{keyword: "service", name: n.Name.Val}
	case *ast.ExtendNode:
		return &element{keyword: "extend", name: identifier(n.Extendee)}
	case *ast.FieldNode:
		return &element{keyword: "field", label: word(n.Label.KeywordNode), types: []string{identifier(n.FldType)}, name: n.Name.Val, number: tag(n.Tag)}
	case *ast.MapFieldNode:
		return &element{keyword: "field", types: []string{n.MapType.KeyType.Val, identifier(n.MapType.ValueType)}, name: n.Name.Val, number: tag(n.Tag)}
	case *ast.GroupNode:
		return &element{keyword: "group", label: word(n.Label.KeywordNode), name: n.Name.Val, number: tag(n.Tag)}
	case *ast.EnumValueNode:
		number, _ := n.Number.AsInt64() // The compiler complains of the range.
		return &element{keyword: "field", name: n.Name.Val, number: number}
	case *ast.RPCNode:
		return &element{keyword: "rpc", name: n.Name.Val, types: []string{
			words(word(n.Input.Stream), identifier(n.Input.MessageType)), words(word(n.Output.Stream), identifier(n.Output.MessageType)),
		}}
	case *ast.ExtensionRangeNode:
		return &element{keyword: "extensions"}
	case *ast.ReservedNode:
		e := &element{keyword: "reserved"}
		for _, name := range n.Names {
			e.spans = append(e.spans, nameSpan(protoQuote(name.AsString())))
		}
		for _, name := range n.Identifiers {
			e.spans = append(e.spans, nameSpan(name.Val))
		}
		return e
	}
	return nil
}

func (r *astReader) value(n ast.Node, depth int) *node {
	if r.tooDeep = r.tooDeep || depth > maxProtoDepth; r.tooDeep {
		return bare("")
	}
	value := bare("")
	switch n := n.(type) {
	case ast.StringValueNode:
		value = newText(n.AsString())
	case *ast.ArrayLiteralNode:
		value.kind = array
		for _, item := range n.Elements {
			value.items = append(value.items, r.value(item, depth+1))
		}
	case *ast.MessageLiteralNode:
		value.kind = object
		for _, field := range n.Elements {
			value.repeat(field.Name.Value(), r.value(field.Val, depth+1))
		}
	case ast.CompositeNode: // A sign and a number.
		for _, token := range n.Children() {
			value.text += r.file.NodeInfo(token).RawText()
		}
	default:
		value.text = r.file.NodeInfo(n).RawText()
	}
	return value
}

// repeat sets a member of an option's value. One that is set again becomes a list.
func (n *node) repeat(key string, value *node) {
	if before := n.get(key); before != nil {
		value = &node{kind: array, items: append(before.asList(), value.asList()...)}
	}
	n.set(key, value)
}

func (n *node) asList() []*node {
	if n.is(array) {
		return n.items
	}
	return []*node{n}
}
