package arch

import (
	"go/ast"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// opaqueTypes lists the internal types that a public type may embed under an unexported name. They have no exported
// field or method.
var opaqueTypes = []string{
	"internal/streams/bridge.Handle", "internal/streams/bridge.StoresHandle", "internal/streams/bridge.StoresOwner",
	"internal/nodehooks.Holder",
}

// isPublic reports whether a package is part of the Go API. docs/reference/stability.md excludes broker/offline.
func isPublic(dir string) bool {
	excluded := []string{"broker/internal", "broker/offline", "cmd", "examples", "internal", "test"}
	return !IsBelow(dir, excluded)
}

// A program cannot name an internal type, and its documentation is not shown with that of the public package.
func TestPublicPackagesExposeNoInternalType(t *testing.T) {
	for _, files := range packageFiles(t, isPublic) {
		s := &surface{t: t, fset: moduleSyntax(t).positions, parts: map[string][]declaration{}}
		for _, file := range files {
			s.add(file)
		}
		for name := range s.parts {
			if token.IsExported(name) {
				s.visitName(name)
			}
		}
	}
}

// surface finds the internal identifiers that the users of one package can reach. It needs no type checker, and so
// compiles nothing.
type surface struct {
	t    *testing.T
	fset *token.FileSet
	// parts holds the declarations of each top-level name that has not been visited. A type has its exported methods.
	parts map[string][]declaration
}

type declaration struct {
	file *ast.File
	node ast.Node
}

func (s *surface) add(file *ast.File) {
	add := func(name string, node ast.Node) { s.parts[name] = append(s.parts[name], declaration{file, node}) }
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.TypeSpec:
			add(node.Name.Name, node)
		case *ast.FuncDecl:
			if node.Name.IsExported() {
				add(ownerOf(node), node.Type)
			}
		case *ast.ValueSpec:
			for i, name := range node.Names {
				switch {
				case !name.IsExported():
				case node.Type != nil:
					add(name.Name, node.Type)
				case i < len(node.Values) && !strings.HasPrefix(name.Name, "Err"): // A sentinel has the type error.
					add(name.Name, node.Values[i])
				}
			}
		}
		return false
	})
}

// ownerOf returns the name of a function, or that of the type of a method's receiver.
func ownerOf(f *ast.FuncDecl) string {
	if f.Recv != nil {
		for node := range ast.Preorder(f.Recv.List[0].Type) {
			if name, ok := node.(*ast.Ident); ok {
				return name.Name
			}
		}
	}
	return f.Name.Name
}

func (s *surface) visitName(name string) {
	parts := s.parts[name]
	delete(s.parts, name)
	for _, part := range parts {
		s.visit(part.file, part.node, token.IsExported(name))
	}
}

// visit checks a node and the types that it names. isExported is true if the node is part of an exported name.
func (s *surface) visit(file *ast.File, node ast.Node, isExported bool) {
	ast.Inspect(node, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.StructType:
			for _, field := range node.Fields.List {
				if field.Names == nil || slices.ContainsFunc(field.Names, (*ast.Ident).IsExported) {
					s.visit(file, field.Type, isExported)
				}
			}
		case *ast.Field:
			s.visit(file, node.Type, isExported)
		case *ast.Ident:
			s.visitName(node.Name)
		case *ast.SelectorExpr:
			name := qualifiedName(file, node)
			if IsBelow(name, []string{"internal", "broker/internal"}) &&
				(isExported || !slices.Contains(opaqueTypes, name)) {
				s.t.Errorf("%s: the public API exposes %s; declare a public type", s.fset.Position(node.Pos()), name)
			}
		default:
			return true
		}
		return false
	})
}

// qualifiedName returns a name such as internal/kafka.Offset, or "" if the selector does not start with a package.
func qualifiedName(file *ast.File, selector *ast.SelectorExpr) string {
	for _, spec := range file.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		name := path.Base(imported)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if qualifier, ok := selector.X.(*ast.Ident); ok && qualifier.Name == name {
			return strings.TrimPrefix(imported, module) + "." + selector.Sel.Name
		}
	}
	return ""
}

// packageFiles returns the files of the packages that match, by directory. Test files are left out.
func packageFiles(t *testing.T, matches func(dir string) bool) map[string][]*ast.File {
	t.Helper()
	packages := map[string][]*ast.File{}
	for _, name := range sourceFiles(t) {
		if dir := path.Dir(name); matches(dir) {
			packages[dir] = append(packages[dir], moduleSyntax(t).files[name])
		}
	}
	return packages
}
