package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// A reader takes "if n++; n > limit" for a condition, and misses that it changes n in both branches.
func TestNoStatementHidesInTheHeadOfIfOrSwitch(t *testing.T) {
	s := moduleSyntax(t)
	for name, file := range s.files {
		for node := range ast.Preorder(file) {
			if init := initStatement(node); init != nil && !isIdiomaticInit(node, init) {
				t.Errorf("%s:%d: move the statement before the semicolon to a line of its own",
					name, s.positions.Position(init.Pos()).Line)
			}
		}
	}
}

// initStatement returns the statement in the head of an if or a switch statement, or nil.
func initStatement(node ast.Node) ast.Stmt {
	switch node := node.(type) {
	case *ast.IfStmt:
		return node.Init
	case *ast.SwitchStmt:
		return node.Init
	case *ast.TypeSwitchStmt:
		return node.Init
	}
	return nil
}

// isIdiomaticInit reports whether the statement in the head of node declares variables, or assigns results that end
// with err or ok. The condition of an if statement must then use that last result.
func isIdiomaticInit(node ast.Node, statement ast.Stmt) bool {
	assignment, ok := statement.(*ast.AssignStmt)
	if !ok {
		return false
	}
	if assignment.Tok == token.DEFINE {
		return true
	}
	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	if !ok || last.Name != "err" && last.Name != "ok" {
		return false
	}
	branch, isIf := node.(*ast.IfStmt)
	return !isIf || usesName(branch.Cond, last.Name)
}

func usesName(expression ast.Expr, name string) bool {
	for node := range ast.Preorder(expression) {
		if identifier, ok := node.(*ast.Ident); ok && identifier.Name == name {
			return true
		}
	}
	return false
}

// Without the second call, must.Get would ignore the error.
func TestMustGetReceivesTheTest(t *testing.T) {
	s := moduleSyntax(t)
	for name, file := range s.files {
		called := map[ast.Node]bool{}
		for node := range ast.Preorder(file) {
			call, ok := node.(*ast.CallExpr)
			if !ok {
				continue
			}
			called[call.Fun] = true
			if !called[call] && types.ExprString(call.Fun) == "must.Get" {
				t.Errorf("%s:%d: write must.Get(...)(t)", name, s.positions.Position(call.Pos()).Line)
			}
		}
	}
}

// unpackedCode lists the directories in which the rules against packed lines are enforced.
var unpackedCode = []string{"broker", "internal/flow", "internal/manifest", "internal/streams/task"}

// forEachStatement calls visit for the assignments, loops and binary expressions in unpackedCode, without tests. It
// skips the children of a node if visit returns false.
func forEachStatement(t *testing.T, visit func(node ast.Node, position string) bool) {
	s := moduleSyntax(t)
	for name, file := range s.files {
		if !IsBelow(name, unpackedCode) || strings.HasSuffix(name, "_test.go") || ast.IsGenerated(file) {
			continue
		}
		ast.Inspect(file, func(node ast.Node) bool {
			switch node.(type) {
			case *ast.BinaryExpr, *ast.AssignStmt, *ast.ForStmt:
				return visit(node, fmt.Sprintf("%s:%d", name, s.positions.Position(node.Pos()).Line))
			}
			return true
		})
	}
}

// In "a, b = x, y", a reader must match each value with its variable, and must check whether the order matters.
func TestParallelAssignmentsAreRelated(t *testing.T) {
	inLoopHead := map[ast.Node]bool{}
	forEachStatement(t, func(node ast.Node, position string) bool {
		switch node := node.(type) {
		case *ast.ForStmt:
			inLoopHead[node.Init] = true
			inLoopHead[node.Post] = true
		case *ast.AssignStmt:
			if node.Tok == token.ASSIGN && len(node.Rhs) > 1 && !inLoopHead[node] && !readsEarlierTarget(node) {
				t.Errorf("%s: write one assignment per line", position)
			}
		}
		return true
	})
}

// readsEarlierTarget reports whether a parallel assignment needs the old value of a variable that it sets, like a swap.
func readsEarlierTarget(assignment *ast.AssignStmt) bool {
	for i, target := range assignment.Lhs {
		if index, ok := target.(*ast.IndexExpr); ok {
			target = index.X
		}
		for _, later := range slices.Concat(assignment.Rhs[i+1:], assignment.Lhs[i+1:]) {
			for node := range ast.Preorder(later) {
				if part, ok := node.(ast.Expr); ok && types.ExprString(part) == types.ExprString(target) {
					return true
				}
			}
		}
	}
	return false
}

// In "a && b || c", a reader must recall the precedence, and must guess what each part means.
func TestConditionsDoNotMixAndWithOr(t *testing.T) {
	forEachStatement(t, func(node ast.Node, position string) bool {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR || !hasAndOperand(or) {
			return true
		}
		t.Errorf("%s: name the parts of the condition, or list them in a case of a switch", position)
		return false
	})
}

// hasAndOperand reports whether a chain of || has an operand with &&.
func hasAndOperand(expression ast.Expr) bool {
	binary, ok := ast.Unparen(expression).(*ast.BinaryExpr)
	if ok && binary.Op == token.LOR {
		return hasAndOperand(binary.X) || hasAndOperand(binary.Y)
	}
	return ok && binary.Op == token.LAND
}
