package arch

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// brokerTestBinaries lists the directories whose tests link package broker. Each adds seconds to "make test", and to
// "make check" after any change in the broker.
var brokerTestBinaries = []string{
	"broker/internal/node", "examples", "internal/cli", "internal/connect/worker", "internal/integration",
	"internal/service/registry", "internal/sql/engine", "moldautest", "streams",
}

// cheapToRecompile lists the small packages that a test binary may compile again. Packages whose names end in
// "test" are always allowed.
var cheapToRecompile = []string{
	"broker", "internal/base/vfs/faultfs", "internal/base/vfs/memfs", "internal/cli/manual/manpages",
	"internal/objstore/memstore", "internal/streams/driver", "streams/registry",
}

func TestFewTestBinariesLinkTheBroker(t *testing.T) {
	for dir, binary := range testBinaries(t) {
		switch isListed := slices.Contains(brokerTestBinaries, dir); {
		case binary.linked["broker"] && !isListed:
			t.Errorf("the tests of %s link the broker: move those that need it to one of %v", dir, brokerTestBinaries)
		case !binary.linked["broker"] && isListed:
			t.Errorf("the tests of %s no longer link the broker: remove it from brokerTestBinaries", dir)
		}
	}
}

// The go command compiles a package again together with its internal tests. If external tests in the same directory use
// an importer of that package, it must compile the importer again too.
func TestNoTestBinaryRecompilesALargePackage(t *testing.T) {
	packages := readPackages(t)
	for dir, binary := range testBinaries(t) {
		if !binary.hasInternalTests {
			continue
		}
		for name := range binary.linked {
			if name == dir || strings.HasSuffix(name, "test") || slices.Contains(cheapToRecompile, name) {
				continue
			}
			dependencies := map[string]bool{}
			addWithImports(dependencies, packages, name)
			if dependencies[dir] {
				t.Errorf("the tests of %s compile %s again: move the external tests to another directory", dir, name)
			}
		}
	}
}

type testBinary struct {
	// linked is the set of this module's packages in the binary.
	linked           map[string]bool
	hasInternalTests bool
}

// testBinaries returns the binaries that "make test" links, by their directories.
func testBinaries(t *testing.T) map[string]*testBinary {
	packages := readPackages(t)
	binaries := map[string]*testBinary{}
	for name, file := range moduleSyntax(t).files {
		if !strings.HasSuffix(name, "_test.go") || needsTestTag(file) {
			continue
		}
		dir := path.Dir(name)
		if binaries[dir] == nil {
			binaries[dir] = &testBinary{linked: map[string]bool{}}
		}
		binary := binaries[dir]
		if !strings.HasSuffix(file.Name.Name, "_test") {
			binary.hasInternalTests = true
		}
		addWithImports(binary.linked, packages, dir)
		for _, spec := range file.Imports {
			addWithImports(binary.linked, packages, strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module))
		}
	}
	return binaries
}

func needsTestTag(file *ast.File) bool {
	tags := []string{"e2e", "planted", "synctests"}
	return len(file.Comments) > 0 && slices.ContainsFunc(tags, func(tag string) bool {
		return strings.HasPrefix(file.Comments[0].List[0].Text, "//go:build "+tag)
	})
}

// addWithImports adds a package of this module to a set, together with those that it imports directly or indirectly.
func addWithImports(set map[string]bool, packages map[string]*pkg, name string) {
	if packages[name] == nil || set[name] {
		return
	}
	set[name] = true
	for imported := range packages[name].imports {
		addWithImports(set, packages, imported)
	}
}
