package arch

import (
	"go/ast"
	"go/token"
	"testing"
)

// A reader takes "if n++; n > limit" for a condition, and misses that it changes n in both branches.
func TestNoStatementHidesInTheHeadOfIfOrSwitch(t *testing.T) {
	s := moduleSyntax(t)
	for name, file := range s.files {
		for node := range ast.Preorder(file) {
			if init := initStatement(node); init != nil && !isIdiomaticInit(init) {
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

// isIdiomaticInit reports whether a statement declares variables, or assigns results that end with err or ok.
func isIdiomaticInit(statement ast.Stmt) bool {
	assignment, ok := statement.(*ast.AssignStmt)
	if !ok {
		return false
	}
	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	return assignment.Tok == token.DEFINE || ok && (last.Name == "err" || last.Name == "ok")
}
