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
	// maxFilterSize limits the text of a filter in bytes. maxExpandedSize limits the size of its syntax tree (see
	// sizer).
	maxFilterSize, maxExpandedSize = 2000, 4000
	// maxPatternsSize bounds the cost of compiling all regular expressions of one filter (see measurePattern).
	maxPatternsSize = 64 << 10
	// budget limits the work of evaluating a filter on one record. One unit is about a nanosecond. Each operand and
	// each element of an operand costs stepCost units, and each byte of a string costs one unit.
	budget, stepCost = 50_000_000, 100
	// functions lists the built-in functions of the expr library that a filter may call. The running time and the
	// result size of each are bounded by the size of its arguments.
	functions = "abs all any ceil count filter find first float floor get hasPrefix hasSuffix indexOf int keys last " +
		"len lower max mean min none one round sum trimPrefix trimSuffix type upper values"
	variables = "key value headers partition offset timestamp"
)

// ErrBudget indicates that a filter needs too much work for one record.
var ErrBudget = errors.New(
	"the filter exceeds its budget for one record: use fewer nested loops, or a simpler regular expression")

// Filter is a condition on a record, written in the language of github.com/expr-lang/expr. It is not safe for
// concurrent use.
type Filter struct {
	program *vm.Program
	machine vm.VM
	// uses contains the variables that the expression refers to. Matches computes only these.
	uses map[string]bool
	// remaining is the work that the current call of Matches may still do. It has the same unit as budget, about a
	// nanosecond. done is the Done channel of that call's context.
	remaining int
	done      <-chan struct{}
}

// NewFilter compiles a filter with a bounded amount of work. The error is meant for the author of the filter.
//
// NewFilter does not call expr.Compile, but runs its steps separately. expr.Compile would check types before a visitor
// could measure the expression. That check takes exponential time for some expressions, and it compiles regular
// expressions.
func NewFilter(text string) (*Filter, error) {
	if len(text) > maxFilterSize {
		return nil, fmt.Errorf("the filter is longer than the limit of %d bytes", maxFilterSize)
	}
	if err := checkExpandedSize(text); err != nil {
		return nil, err
	}
	tree, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	m := meter{uses: map[string]bool{}, metered: map[ast.Node]bool{}}
	ast.Walk(&tree.Node, &m)
	if m.err != nil {
		return nil, m.err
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
	ast.Walk(&tree.Node, &size)
	if size > maxExpandedSize {
		return errors.New("the filter is too complex: nest fewer ?: operators and chained comparisons")
	}
	return nil
}

// sizer is an AST visitor that measures a filter expression by counting its nodes and string bytes.
//
// The count can grow exponentially with the nesting depth. In "x ?: y" and "a < x < b", the parser uses the node of x
// twice, so x is visited twice.
//
// The expr library cannot abort a walk. Once the count exceeds maxExpandedSize, sizer therefore replaces each visited
// node with a leaf, so that no subtree is walked again. The tree is unusable afterwards.
type sizer int

func (s *sizer) Visit(node *ast.Node) {
	if literal, ok := (*node).(*ast.StringNode); ok {
		*s += sizer(len(literal.Value))
	}
	*s++
	if *s > maxExpandedSize {
		*node = &ast.NilNode{}
	}
}

// Matches reports whether the filter is true for a record. A record does not match if a field is missing or has an
// unexpected type. Matches returns ErrBudget if the evaluation needs too much work, and ctx.Err() if ctx ends first.
func (f *Filter) Matches(ctx context.Context, r Record) (bool, error) {
	env := map[string]any{
		"partition": int(r.Partition),
		"offset":    int(r.Offset),
		"timestamp": int(r.Timestamp.UnixMilli()),
	}
	if f.uses["key"] {
		env["key"] = convertNumbers(r.Key.tree())
	}
	if f.uses["value"] {
		env["value"] = convertNumbers(r.Value.tree())
	}
	if f.uses["headers"] {
		headers := map[string]any{}
		for _, h := range r.Headers {
			headers[h.Key] = nil
			if h.Value != nil {
				headers[h.Key] = string(h.Value)
			}
		}
		env["headers"] = headers
	}
	// Raise the filter's work limit in proportion to the size of the record, so that a filter can always scan the value
	// once.
	f.remaining = budget + 4*len(r.Record.Value)
	f.done = ctx.Done()
	result, err := f.machine.Run(f.program, env)
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if f.remaining < 0 || err != nil && strings.HasPrefix(err.Error(), "memory budget") {
		// Match the error text, because the expr library has no error type for exceeding its memory budget.
		return false, fmt.Errorf("offset %d of partition %d: %w", r.Offset, r.Partition, ErrBudget)
	}
	return as[bool](result), nil
}

// convertNumbers replaces each json.Number in tree with an int if it is an integer, and with a float64 otherwise.
func convertNumbers(tree any) any {
	switch tree := tree.(type) {
	case json.Number:
		if n, err := tree.Int64(); err == nil {
			return int(n)
		}
		f, _ := tree.Float64() // A number that is out of range becomes infinity.
		return f
	case []any:
		for i, element := range tree {
			tree[i] = convertNumbers(element)
		}
	case map[string]any:
		for name, field := range tree {
			tree[name] = convertNumbers(field)
		}
	}
	return tree
}

// spend deducts the cost of an operand from the filter's work limit. It returns the operand unchanged, or ErrBudget if
// the limit is exceeded. Its arguments are the operand and its cost per byte. Calls to spend are inserted into the
// user's filter expression when it is compiled (see meter).
func (f *Filter) spend(arguments ...any) (any, error) {
	select {
	case <-f.done:
		return nil, context.Canceled
	default:
	}
	f.charge(arguments[0], as[int](arguments[1]))
	if f.remaining < 0 {
		return nil, ErrBudget
	}
	return arguments[0], nil
}

func (f *Filter) charge(value any, cost int) {
	f.remaining -= stepCost
	if f.remaining < 0 {
		return
	}
	switch value := value.(type) {
	case string:
		f.remaining -= len(value) * cost
	case []any:
		for _, element := range value {
			f.charge(element, cost)
		}
	case map[string]any:
		for name, field := range value {
			f.remaining -= len(name)
			f.charge(field, cost)
		}
	}
}

// meter is an AST visitor that instruments a filter expression to limit its running time, because the expr library
// limits only memory. It wraps every operand in a call to Filter.spend, and rejects constructs that could create large
// values.
type meter struct {
	uses map[string]bool
	// metered contains the AST nodes that are already instrumented or need no instrumentation. It prevents
	// instrumenting a node twice, because the parser shares some nodes between several parents.
	metered      map[ast.Node]bool
	patternsSize int
	err          error
}

func (m *meter) Visit(node *ast.Node) {
	if m.metered[*node] || m.err != nil {
		return
	}
	m.metered[*node] = true
	spend := func(operand *ast.Node, cost int) {
		callee := &ast.IdentifierNode{Value: "spend"}
		*operand = &ast.CallNode{Callee: callee, Arguments: []ast.Node{*operand, &ast.IntegerNode{Value: cost}}}
		m.metered[callee], m.metered[*operand] = true, true
	}
	switch n := (*node).(type) {
	case *ast.IdentifierNode:
		m.uses[n.Value] = true
		if !slices.Contains(strings.Fields(variables), n.Value) {
			m.err = fmt.Errorf("unknown variable %s in the filter: use one of %s, or put text in quotes",
				n.Value, variables)
		}
	case *ast.BinaryNode:
		cost := 1
		switch n.Operator {
		case "..":
			m.err = errors.New("filters do not support ranges: write x >= 1 && x <= 5")
		case "matches":
			cost = m.patternCost(n.Right)
		}
		spend(&n.Left, cost)
		_, literal := n.Right.(*ast.StringNode)
		if !literal { // Leave a regular expression as a literal, so that the expr library compiles it only once.
			spend(&n.Right, 1)
		}
	case *ast.BuiltinNode:
		if !slices.Contains(strings.Fields(functions), n.Name) {
			m.err = fmt.Errorf("filters do not support the function %s; the available functions are: %s",
				n.Name, functions)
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
	case *ast.NilNode, *ast.BoolNode, *ast.IntegerNode, *ast.FloatNode, *ast.StringNode, *ast.ChainNode,
		*ast.PredicateNode, *ast.PointerNode:
	default:
		m.err = fmt.Errorf("a filter must be a single condition that declares no variables or objects and calls only "+
			"these functions: %s", functions)
	}
}

// patternCost returns the worst-case cost of matching a regular expression, per byte of input.
func (m *meter) patternCost(node ast.Node) int {
	const perInstruction = 4
	literal, ok := node.(*ast.StringNode)
	if !ok {
		m.err = errors.New("the operator matches must be followed by a regular expression in quotes")
		return 0
	}
	steps, size, err := measurePattern(literal.Value, maxPatternsSize-m.patternsSize)
	if err != nil {
		m.err = err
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
// in units of saferegexp.Size. It returns an error if there are more than 2,000 instructions or the cost exceeds
// maxSize.
func measurePattern(text string, maxSize int) (steps, size int, err error) {
	const maxInstructions = 2000
	size = saferegexp.FoldingSize(text)
	if len(text) <= maxFilterSize && size <= maxSize {
		parsed, err := syntax.Parse(text, syntax.Perl)
		if err != nil {
			return 0, 0, err
		}
		steps, size = instructions(parsed), size+saferegexp.Size(parsed)
		if steps <= maxInstructions && size <= maxSize {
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
