package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestChangeSelectsThePackagesThatItCanBreak(t *testing.T) {
	imports := func(dir string) []string { return []string{"fmt", "moldau.dev/moldau/" + dir} }
	tests := []string{"x_test.go"}
	m := module{
		packages: map[string]*pkg{
			"log":       {TestGoFiles: tests},
			"replica":   {Imports: imports("log"), EmbedPatterns: []string{"all:pages"}},
			"node":      {Imports: imports("replica"), TestGoFiles: tests},
			"client":    {XTestImports: imports("node"), XTestGoFiles: tests},
			"cli":       {Imports: append(imports("client"), imports("deleted")...), TestGoFiles: tests},
			"test/arch": {TestGoFiles: tests},
		},
		files: fstest.MapFS{
			"log/x_test.go":    {},
			"node/x_test.go":   {Data: []byte(`"../log/testdata"`)},
			"client/x_test.go": {},
			"cli/x_test.go":    {Data: []byte(`"../docs/commands.md"`)},
		},
	}
	const all = "cli client log node replica test/arch"
	for _, c := range []struct{ changed, test, lint string }{
		{"", "", ""},
		{"log/log.go", "client log node replica test/arch", "log replica"},
		{"log/x_test.go", "log test/arch", "log"},
		{"log/testdata/a/b.txt", "log node test/arch", ""},
		{"replica/pages/a/b.html", "client node replica test/arch", "node replica"},
		{"deleted/x.go", "cli test/arch", "cli"},
		{"docs/commands.md", "cli test/arch", ""},
		{"go.mod", all, all},
		{".golangci.yml", "test/arch", all},
	} {
		if got := strings.Join(m.toTest(strings.Fields(c.changed)), " "); got != c.test {
			t.Errorf("%q: tests %q, want %q", c.changed, got, c.test)
		}
		if got := strings.Join(m.toLint(strings.Fields(c.changed)), " "); got != c.lint {
			t.Errorf("%q: lints %q, want %q", c.changed, got, c.lint)
		}
	}
}
