package main

import (
	"bytes"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// wholeTreeTests are the packages whose tests read the source files of other packages, or all documentation.
var wholeTreeTests = []string{"broker/internal/sim", "test/arch", "test/e2e/docs"}

// module holds the packages of the repository, by their directories relative to its root.
type module struct {
	files    fs.FS
	packages map[string]*pkg
}

// pkg is a package as "go list" describes it.
type pkg struct {
	ImportPath                               string
	Imports, TestImports, XTestImports       []string
	TestGoFiles, XTestGoFiles, EmbedPatterns []string
}

func dirOf(importPath string) string { return strings.TrimPrefix(importPath, "moldau.dev/moldau/") }

// toTest returns the packages whose tests the changed files can affect. These tests either link changed code, or can
// read a changed file.
func (m module) toTest(changed []string) []string {
	rebuilt := m.changedCode(changed)
	for size := 0; size != len(rebuilt); {
		size = len(rebuilt)
		for dir, p := range m.packages {
			if importsAny(p.Imports, rebuilt) {
				rebuilt[dir] = true
			}
		}
	}
	return m.filter(func(dir string, p *pkg) bool {
		if len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 {
			return rebuilt[dir] // The package must still compile.
		}
		return rebuilt[dir] || importsAny(slices.Concat(p.TestImports, p.XTestImports), rebuilt) ||
			slices.ContainsFunc(changed, func(file string) bool { return m.testsRead(dir, file) })
	})
}

// toLint returns the packages with a changed Go file, and those that import changed code directly. The linters also
// compile the tests behind build tags, which a changed declaration can break.
func (m module) toLint(changed []string) []string {
	code := m.changedCode(changed)
	return m.filter(func(dir string, p *pkg) bool {
		return code[dir] || importsAny(slices.Concat(p.Imports, p.TestImports, p.XTestImports), code) ||
			slices.ContainsFunc(changed, func(file string) bool {
				return file == ".golangci.yml" || path.Dir(file) == dir && path.Ext(file) == ".go"
			})
	})
}

// changedCode returns the directories with a changed non-test Go file or embedded file, including deleted directories.
// A change of go.mod selects all packages.
func (m module) changedCode(changed []string) map[string]bool {
	dirs := map[string]bool{}
	for _, file := range changed {
		if path.Ext(file) == ".go" && !strings.HasSuffix(file, "_test.go") {
			dirs[path.Dir(file)] = true
		}
		for dir, p := range m.packages {
			if file == "go.mod" || p.embeds(dir, file) {
				dirs[dir] = true
			}
		}
	}
	return dirs
}

// embeds reports whether the package in dir embeds the file, or a directory above it.
func (p *pkg) embeds(dir, file string) bool {
	for _, pattern := range p.EmbedPatterns {
		for name := file; name != "."; name = path.Dir(name) {
			if ok, _ := path.Match(path.Join(dir, strings.TrimPrefix(pattern, "all:")), name); ok {
				return true
			}
		}
	}
	return false
}

// testsRead reports whether the tests in dir can read the file. They can read their package's files, and other files
// that they name, such as a generated page. A file below group/testdata counts as read if the source of a test
// contains "group/testdata".
func (m module) testsRead(dir, file string) bool {
	if slices.Contains(wholeTreeTests, dir) || m.owner(file) == dir {
		return true
	}
	name := path.Base(file)
	if parent, _, ok := strings.Cut(file, "/testdata/"); ok {
		name = path.Base(parent) + "/testdata"
	} else if path.Ext(file) == ".go" {
		return false
	}
	p := m.packages[dir]
	return slices.ContainsFunc(slices.Concat(p.TestGoFiles, p.XTestGoFiles), func(test string) bool {
		source, err := fs.ReadFile(m.files, path.Join(dir, test))
		return err != nil || bytes.Contains(source, []byte(name))
	})
}

// owner returns the directory of the nearest package above the file, or ".".
func (m module) owner(file string) string {
	dir := path.Dir(file)
	for dir != "." && m.packages[dir] == nil {
		dir = path.Dir(dir)
	}
	return dir
}

func (m module) filter(keep func(dir string, p *pkg) bool) []string {
	var dirs []string
	for dir, p := range m.packages {
		if keep(dir, p) {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs
}

func importsAny(imports []string, dirs map[string]bool) bool {
	return slices.ContainsFunc(imports, func(imported string) bool { return dirs[dirOf(imported)] })
}
