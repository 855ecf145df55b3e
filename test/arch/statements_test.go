package arch

import (
	"go/ast"
	"go/token"
	"go/types"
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
