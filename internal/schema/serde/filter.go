package serde

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/checker"
	"github.com/expr-lang/expr/compiler"
	"github.com/expr-lang/expr/conf"
	"github.com/expr-lang/expr/parser"
	"github.com/expr-lang/expr/vm"

	"moldau.dev/moldau/internal/base/saferegexp"
)

const (
	// maxFilterSize bounds the text of a filter in bytes, and maxExpandedSize its syntax tree (see sizer).
	maxFilterSize, maxExpandedSize = 2000, 4000
	// maxPatternsSize bounds the cost of compiling all regular expressions of one filter (see measurePattern).
	maxPatternsSize = 64 << 10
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
	uses map[string]bool
	// left is the remaining budget of the current call of Matches, and done the Done channel of its context.
	left int
	done <-chan struct{}
}

// NewFilter compiles a filter, with a bounded amount of work. The error is for the person who wrote it.
//
// It runs the steps of expr.Compile separately, because that function checks types before it shows the tree to a
// visitor. The type check already takes exponential time for some trees, and it compiles regular expressions.
func NewFilter(text string) (*Filter, error) {
	if len(text) > maxFilterSize {
		return nil, fmt.Errorf("a filter has at most %d bytes", maxFilterSize)
	}
	if err := checkExpandedSize(text); err != nil {
		return nil, err
	}
	tree, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	m := meter{uses: map[string]bool{}, metered: map[ast.Node]bool{}}
	if ast.Walk(&tree.Node, &m); m.refusal != nil {
		return nil, m.refusal
	}
	f, config := &Filter{uses: m.uses}, conf.CreateNew()
	expr.Optimize(false)(config)
	expr.Function("spend", f.spend)(config)
	if _, err := new(checker.Checker).PatchAndCheck(tree, config); err != nil {
		return nil, err
	}
	if f.program, err = compiler.Compile(tree, config); err != nil {
		return nil, err
	}
	return f, nil
}

// checkExpandedSize returns an error if text is not an expression, or if its tree exceeds maxExpandedSize.
func checkExpandedSize(text string) error {
	tree, err := parser.Parse(text)
	if err != nil {
		return err
	}
	var size sizer
	if ast.Walk(&tree.Node, &size); size > maxExpandedSize {
		return errors.New("the filter is too complex: nest fewer ?: operators and chained comparisons")
	}
	return nil
}

// sizer counts the nodes and the string bytes that a walk over a syntax tree visits.
//
// The parser uses the node of x twice in "x ?: y" and in "a < x < b", so each level of nesting can double the count.
// A walk cannot be aborted. Beyond maxExpandedSize, sizer therefore replaces each visited node with a leaf, so that no
// subtree is walked again. The tree is unusable afterwards.
type sizer int

func (s *sizer) Visit(node *ast.Node) {
	if literal, ok := (*node).(*ast.StringNode); ok {
		*s += sizer(len(literal.Value))
	}
	if *s++; *s > maxExpandedSize {
		*node = &ast.NilNode{}
	}
}

// Matches reports whether the filter is true for a record. A record that lacks a field, or has it with
// another type, does not match. It returns ErrBudget if the evaluation needs too much work, and ctx.Err() if ctx
// ends first.
func (f *Filter) Matches(ctx context.Context, r Record) (bool, error) {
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
	f.done = ctx.Done()
	result, err := f.machine.Run(f.program, env)
	if err := ctx.Err(); err != nil {
		return false, err
	}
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
	select {
	case <-f.done:
		return nil, context.Canceled
	default:
	}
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
type meter struct {
	uses map[string]bool
	// metered has the nodes that need no further rewriting. A node that the parser shares is visited more than once.
	metered      map[ast.Node]bool
	patternsSize int
	refusal      error
}

func (m *meter) Visit(node *ast.Node) {
	if m.metered[*node] || m.refusal != nil {
		return
	}
	m.metered[*node] = true
	spend := func(operand *ast.Node, price int) {
		callee := &ast.IdentifierNode{Value: "spend"}
		*operand = &ast.CallNode{Callee: callee, Arguments: []ast.Node{*operand, &ast.IntegerNode{Value: price}}}
		m.metered[callee], m.metered[*operand] = true, true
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
		for i := range n.Nodes {
			spend(&n.Nodes[i], 1)
		}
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
	steps, size, err := measurePattern(literal.Value, maxPatternsSize-m.patternsSize)
	if err != nil {
		m.refusal = err
	}
	m.patternsSize += size
	return perInstruction * steps
}

// CheckPattern returns an error if a client's regular expression is invalid, or too expensive to compile or to run.
func CheckPattern(text string) error {
	_, _, err := measurePattern(text, maxPatternsSize)
	return err
}

// measurePattern returns the approximate number of instructions of a regular expression, and the cost of compiling it
// in units of saferegexp.Size. It returns an error if there are more than 2,000 instructions or the cost exceeds maxSize.
func measurePattern(text string, maxSize int) (steps, size int, err error) {
	const maxInstructions = 2000
	if size = saferegexp.FoldingSize(text); len(text) <= maxFilterSize && size <= maxSize {
		parsed, err := syntax.Parse(text, syntax.Perl)
		if err != nil {
			return 0, 0, err
		}
		if steps, size = instructions(parsed), size+saferegexp.Size(parsed); steps <= maxInstructions && size <= maxSize {
			return steps, size, nil
		}
	}
	return 0, 0, errors.New("the regular expression is too large: write a shorter one, without long repetitions")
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
