package main

import (
	"path"
	"slices"
	"strings"
)

// pkg is a package as "go list" describes it.
type pkg struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
}

func dirOf(importPath string) string { return strings.TrimPrefix(importPath, "moldau.dev/moldau/") }

// toLint returns the packages with a changed Go file, and those that import changed code directly. The linters also
// compile the tests behind build tags, which a changed declaration can break.
func toLint(packages []pkg, changed []string) []string {
	var dirs []string
	for _, p := range packages {
		if slices.ContainsFunc(changed, p.isAffectedBy) {
			dirs = append(dirs, dirOf(p.ImportPath))
		}
	}
	return dirs
}

func (p *pkg) isAffectedBy(file string) bool {
	if path.Ext(file) != ".go" {
		return file == "go.mod" || file == ".golangci.yml"
	}
	hasFile := func(importPath string) bool { return dirOf(importPath) == path.Dir(file) }
	return hasFile(p.ImportPath) || !strings.HasSuffix(file, "_test.go") &&
		slices.ContainsFunc(slices.Concat(p.Imports, p.TestImports, p.XTestImports), hasFile)
}
