package serde

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/vm"
)

const (
	maxFilterSize = 2000
	// budget is what a filter may spend on one record, in units of about a nanosecond: stepCost for
	// each operand and each element in it, and one for each byte.
	budget, stepCost = 50_000_000, 100
	// functions are those of expr whose work, and result, are no larger than their arguments.
	functions = "abs all any ceil count filter find first float floor get hasPrefix hasSuffix indexOf int keys last len lower max mean min none one round sum trimPrefix trimSuffix type upper values"
	variables = "key value headers partition offset timestamp"
)

// ErrBudget is the error of a filter that needs too long.
var ErrBudget = errors.New("the filter needs more than its budget for one record: use fewer loops in loops, or a simpler regular expression")

// Filter is an expression of github.com/expr-lang/expr about a record. It is for one goroutine.
type Filter struct {
	program *vm.Program
	machine vm.VM
	// uses has the variables that are worth making.
	uses    map[string]bool
	refusal error
	left    int
}

// NewFilter compiles a filter. The error is for the person who wrote it.
func NewFilter(text string) (*Filter, error) {
	if len(text) > maxFilterSize {
		return nil, fmt.Errorf("a filter has at most %d bytes", maxFilterSize)
	}
	f := &Filter{uses: map[string]bool{}}
	program, err := expr.Compile(text, expr.Patch((*meter)(f)), expr.Function("spend", f.spend), expr.Optimize(false))
	if f.program = program; f.refusal != nil {
		return nil, f.refusal
	}
	return f, err
}

// Matches tells whether the filter gives true for a record. One that lacks a field, or has it of
// another type, does not match. The only error is ErrBudget.
func (f *Filter) Matches(r Record) (bool, error) {
	env := map[string]any{"partition": int(r.Partition), "offset": int(r.Offset), "timestamp": int(r.Timestamp.UnixMilli())}
	if f.uses["key"] {
		env["key"] = withNumbers(r.Key.tree())
	}
	if f.uses["value"] {
		env["value"] = withNumbers(r.Value.tree())
	}
	if f.uses["headers"] {
		headers := map[string]any{}
		for _, h := range r.Headers {
			if headers[h.Key] = nil; h.Value != nil {
				headers[h.Key] = string(h.Value)
			}
		}
		env["headers"] = headers
	}
	f.left = budget + 4*len(r.Record.Value) // However large it is, it can be searched.
	result, err := f.machine.Run(f.program, env)
	if f.left < 0 || err != nil && strings.HasPrefix(err.Error(), "memory budget") { // The library's own has no type.
		return false, fmt.Errorf("offset %d of partition %d: %w", r.Offset, r.Partition, ErrBudget)
	}
	return as[bool](result), nil
}

// withNumbers makes whole numbers exact integers, and floats of the others.
func withNumbers(tree any) any {
	switch tree := tree.(type) {
	case json.Number:
		if n, err := tree.Int64(); err == nil {
			return int(n)
		}
		f, _ := tree.Float64() // Beyond the range it is infinite.
		return f
	case []any:
		for i, element := range tree {
			tree[i] = withNumbers(element)
		}
	case map[string]any:
		for name, field := range tree {
			tree[name] = withNumbers(field)
		}
	}
	return tree
}

// spend takes a value and a price for each of its bytes, and gives the value if the budget lasts.
func (f *Filter) spend(arguments ...any) (any, error) {
	if f.charge(arguments[0], as[int](arguments[1])); f.left < 0 {
		return nil, ErrBudget
	}
	return arguments[0], nil
}

func (f *Filter) charge(value any, price int) {
	if f.left -= stepCost; f.left < 0 {
		return
	}
	switch value := value.(type) {
	case string:
		f.left -= len(value) * price
	case []any:
		for _, element := range value {
			f.charge(element, price)
		}
	case map[string]any:
		for name, field := range value {
			f.left -= len(name)
			f.charge(field, price)
		}
	}
}

// meter rewrites an expression so that every operand passes spend, and refuses what could grow.
// The library bounds only memory, not time.
type meter Filter

func (m *meter) Visit(node *ast.Node) {
	spend := func(operand *ast.Node, price int) {
		*operand = &ast.CallNode{Callee: &ast.IdentifierNode{Value: "spend"}, Arguments: []ast.Node{*operand, &ast.IntegerNode{Value: price}}}
	}
	switch n := (*node).(type) {
	case *ast.IdentifierNode:
		if m.uses[n.Value] = true; !slices.Contains(strings.Fields(variables), n.Value) {
			m.refusal = fmt.Errorf("a filter knows no %s, but: %s. Put text in quotes", n.Value, variables)
		}
	case *ast.BinaryNode:
		price := 1
		switch n.Operator {
		case "..":
			m.refusal = errors.New("a filter has no ranges: write x >= 1 && x <= 5")
		case "matches":
			price = m.priceOfPattern(n.Right)
		}
		spend(&n.Left, price)
		if _, literal := n.Right.(*ast.StringNode); !literal { // A literal pattern is compiled once.
			spend(&n.Right, 1)
		}
	case *ast.BuiltinNode:
		if !slices.Contains(strings.Fields(functions), n.Name) {
			m.refusal = fmt.Errorf("a filter has no function %s, but: %s", n.Name, functions)
		}
		for i, argument := range n.Arguments {
			if predicate, ok := argument.(*ast.PredicateNode); ok {
				spend(&predicate.Node, 1)
			} else {
				spend(&n.Arguments[i], 2)
			}
		}
	case *ast.MemberNode:
		spend(&n.Property, 1)
	case *ast.UnaryNode:
		spend(&n.Node, 1)
	case *ast.ConditionalNode:
		spend(&n.Cond, 1)
	case *ast.SliceNode:
		spend(&n.Node, 1)
	case *ast.ArrayNode:
		spend(node, 1)
	case *ast.NilNode, *ast.BoolNode, *ast.IntegerNode, *ast.FloatNode, *ast.StringNode, *ast.ChainNode, *ast.PredicateNode, *ast.PointerNode:
	default:
		m.refusal = fmt.Errorf("a filter is one condition, without variables or objects of its own, and has only these functions: %s", functions)
	}
}

// priceOfPattern is what a regular expression may cost for each byte of text.
func (m *meter) priceOfPattern(node ast.Node) int {
	const perInstruction = 4
	literal, ok := node.(*ast.StringNode)
	if !ok {
		m.refusal = errors.New("after matches comes a regular expression in quotes")
		return 0
	}
	size, err := PatternSize(literal.Value)
	if err != nil {
		literal.Value, m.refusal = "", err // Even to compile it may be dear.
	}
	return perInstruction * size
}

// PatternSize gives about how many instructions a client's regular expression has, and an error if
// it is none, or has more than 2,000.
func PatternSize(pattern string) (int, error) {
	const maxInstructions = 2000
	if len(pattern) <= maxFilterSize {
		parsed, err := syntax.Parse(pattern, syntax.Perl)
		if err != nil {
			return 0, err
		}
		if n := instructions(parsed); n <= maxInstructions {
			return n, nil
		}
	}
	return 0, errors.New("the regular expression is too large: write a shorter one, without long repetitions")
}

func instructions(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += instructions(sub)
	}
	return n * max(1, re.Min, re.Max)
}
