package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

const (
	root   = "../.."
	module = "moldau.dev/moldau/"
)

// pkg describes one package of this module. Its test files are left out.
type pkg struct {
	// imports maps each imported path to a file that imports it. Paths in this module are relative to its root.
	imports map[string]string
	// docs lists the files that have a package comment.
	docs []string
}

// syntax holds the syntax trees of all Go files in the module. The tests share them, and must not modify them.
type syntax struct {
	positions *token.FileSet
	// files is keyed by the path relative to the module's root.
	files map[string]*ast.File
}

// parseModule parses each file only once, because that takes most of the time of these tests.
var parseModule = sync.OnceValues(func() (syntax, error) {
	s := syntax{token.NewFileSet(), map[string]*ast.File{}}
	return s, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && isIgnoredDir(path):
			return filepath.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go"):
			return nil
		}
		name := strings.TrimPrefix(filepath.ToSlash(path), root+"/")
		s.files[name], err = parser.ParseFile(s.positions, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		return err
	})
})

func moduleSyntax(t *testing.T) syntax {
	t.Helper()
	s, err := parseModule()
	if err != nil || len(s.files) == 0 {
		t.Fatalf("found %d Go files; error: %v", len(s.files), err)
	}
	return s
}

// sourceFiles is like goFiles, but leaves out test files.
func sourceFiles(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(goFiles(t), func(file string) bool { return strings.HasSuffix(file, "_test.go") })
}

// goFiles returns the sorted paths of all Go files in the module, relative to its root.
func goFiles(t *testing.T) []string {
	t.Helper()
	return slices.Sorted(maps.Keys(moduleSyntax(t).files))
}

// isIgnoredDir reports whether a directory is hidden, holds test data or build output, or is another module.
func isIgnoredDir(dir string) bool {
	name := filepath.Base(dir)
	if strings.HasPrefix(name, ".") || name == "testdata" || name == "bin" {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// readPackages returns the imports and package comments of every package.
func readPackages(t *testing.T) map[string]*pkg {
	t.Helper()
	packages := map[string]*pkg{}
	for _, file := range goFiles(t) {
		if err := addFile(packages, file, moduleSyntax(t).files[file]); err != nil {
			t.Fatal(err)
		}
	}
	return packages
}

func addFile(packages map[string]*pkg, name string, parsed *ast.File) error {
	dir := path.Dir(name)
	if packages[dir] == nil {
		packages[dir] = &pkg{imports: map[string]string{}}
	}
	if strings.HasSuffix(name, "_test.go") {
		return nil // The import rules do not apply to tests, which may start a whole broker.
	}
	if documented(parsed) {
		packages[dir].docs = append(packages[dir].docs, name)
	}
	for _, spec := range parsed.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return err
		}
		packages[dir].imports[strings.TrimPrefix(imported, module)] = name
	}
	return nil
}

func documented(file *ast.File) bool {
	return file.Doc != nil && len(strings.TrimSpace(file.Doc.Text())) > 0
}

func TestEveryPackageHasOnePackageComment(t *testing.T) {
	for name, p := range readPackages(t) {
		if len(p.docs) != 1 {
			t.Errorf("package %s has %d package comments, want 1: %v", name, len(p.docs), p.docs)
		}
	}
}

// vagueFileName matches file names that do not describe the content, such as util.go.
var vagueFileName = regexp.MustCompile(`(^|_)(base|common|helpers?|misc|new|old|types|utils?|v?2)(_test)?\.go$`)

func TestFileNamesAreDescriptive(t *testing.T) {
	for _, file := range goFiles(t) {
		if vagueFileName.MatchString(path.Base(file)) {
			t.Errorf("%s: name the file after its content", file)
		}
	}
}
