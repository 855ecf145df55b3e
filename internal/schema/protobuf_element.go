package schema

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/bufbuild/protocompile/ast"
)

// element is a node in the tree of a .proto file. It represents a declaration or the whole file.
type element struct {
	// keyword is the keyword of the declaration, such as "message". It is "field" for fields and enum values.
	keyword string
	// label is the label of a field, the modifier "public" or "weak" of an import, or the syntax line of a file.
	label, name string
	number      int64
	// types holds the type of a field, the key and value types of a map, or the request and response types of an rpc. A
	// streamed rpc type has the prefix "stream ".
	types []string
	// spans holds the numbers and names of a reserved or extensions statement.
	spans    []span
	options  []option
	children []*element
}

// span is one item of a Protobuf reserved or extensions statement: a field number, a range of numbers or a field name.
// text is its printed form, and first is its sort key.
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

// option is a Protobuf option. name holds the dot-separated parts of its name. In value, all unquoted literals,
// including identifiers, are stored as number nodes.
type option struct {
	name  []string
	value *node
}

func newLiteral(literal string) *node { return &node{kind: number, text: literal} }

func (e *element) add(child *element) *element {
	e.children = append(e.children, child)
	return child
}

// childrenWith returns a new slice of the children that have the given keyword.
func (e *element) childrenWith(keyword string) []*element {
	return slices.DeleteFunc(slices.Clone(e.children), func(c *element) bool { return c.keyword != keyword })
}

// astReader converts a Protobuf syntax tree to a tree of elements.
type astReader struct {
	file    *ast.FileNode
	tooDeep bool
}

func fileFromAST(tree *ast.FileNode) (*element, error) {
	r, file := astReader{file: tree}, &element{keyword: "file"}
	r.read(file, tree, 0)
	if r.tooDeep {
		return nil, fmt.Errorf("messages or options are nested more than %d levels deep", maxProtoDepth)
	}
	return file, nil
}

// read adds the declarations in the syntax node n to the element e.
func (r *astReader) read(e *element, n ast.CompositeNode, depth int) {
	r.tooDeep = r.tooDeep || depth > maxProtoDepth
	if r.tooDeep {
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
			// Ignore overflow here, because the Protobuf compiler reports numbers that are out of range.
			first, _ := n.StartValueAsInt32(math.MinInt32, math.MaxInt32)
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

func keywordText(n *ast.KeywordNode) string {
	if n == nil {
		return ""
	}
	return n.Val
}

// declaration returns a new element for the syntax node n, or nil if n is not a declaration.
func declaration(n ast.Node) *element {
	tag := func(n *ast.UintLiteralNode) int64 { return int64(cmp.Or(n, new(ast.UintLiteralNode)).Val) }
	switch n := n.(type) {
	case *ast.ImportNode:
		return &element{keyword: "import", label: keywordText(cmp.Or(n.Public, n.Weak)), name: n.Name.AsString()}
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
		return &element{
			keyword: "field",
			label:   keywordText(n.Label.KeywordNode),
			types:   []string{identifier(n.FldType)},
			name:    n.Name.Val,
			number:  tag(n.Tag),
		}
	case *ast.MapFieldNode:
		return &element{
			keyword: "field",
			types:   []string{n.MapType.KeyType.Val, identifier(n.MapType.ValueType)},
			name:    n.Name.Val,
			number:  tag(n.Tag),
		}
	case *ast.GroupNode:
		return &element{keyword: "group", label: keywordText(n.Label.KeywordNode), name: n.Name.Val, number: tag(n.Tag)}
	case *ast.EnumValueNode:
		// Ignore overflow here, because the Protobuf compiler reports enum numbers that are out of range.
		number, _ := n.Number.AsInt64()
		return &element{keyword: "field", name: n.Name.Val, number: number}
	case *ast.RPCNode:
		return &element{keyword: "rpc", name: n.Name.Val, types: []string{
			joinWords(keywordText(n.Input.Stream), identifier(n.Input.MessageType)),
			joinWords(keywordText(n.Output.Stream), identifier(n.Output.MessageType)),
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
	r.tooDeep = r.tooDeep || depth > maxProtoDepth
	if r.tooDeep {
		return newLiteral("")
	}
	value := newLiteral("")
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
			value.setRepeated(field.Name.Value(), r.value(field.Val, depth+1))
		}
	case ast.CompositeNode: // A signed number consists of several tokens, so join them.
		for _, token := range n.Children() {
			value.text += r.file.NodeInfo(token).RawText()
		}
	default:
		value.text = r.file.NodeInfo(n).RawText()
	}
	return value
}

// setRepeated sets a member of an option's value. If the member is already set, its values are collected in a list.
func (n *node) setRepeated(key string, value *node) {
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
