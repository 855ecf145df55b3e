package main

import (
	"strings"
	"testing"
)

func TestChangeSelectsThePackagesThatItCanBreak(t *testing.T) {
	const module = "moldau.dev/moldau/"
	packages := []pkg{
		{ImportPath: module + "cli", Imports: []string{module + "client", module + "deleted"}},
		{ImportPath: module + "client", XTestImports: []string{module + "node"}},
		{ImportPath: module + "log", Imports: []string{"fmt"}},
		{ImportPath: module + "node", Imports: []string{module + "replica"}},
		{ImportPath: module + "replica", Imports: []string{module + "log"}},
	}
	const all = "cli client log node replica"
	for changed, want := range map[string]string{
		"":                     "",
		"log/log.go":           "log replica",
		"log/x_test.go":        "log",
		"log/testdata/a/b.txt": "",
		"node/node.go":         "client node",
		"deleted/x.go":         "cli",
		"docs/commands.md":     "",
		"go.mod":               all,
		".golangci.yml":        all,
	} {
		if got := strings.Join(toLint(packages, strings.Fields(changed)), " "); got != want {
			t.Errorf("%q: lints %q, want %q", changed, got, want)
		}
	}
}
