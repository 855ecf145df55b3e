package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestArchitectureDocMentionsEverySubsystem(t *testing.T) {
	text := readFile(t, "ARCHITECTURE.md")
	for name := range subsystemImports(readPackages(t)) {
		if !strings.Contains(text, "`"+name+"`") {
			t.Errorf("ARCHITECTURE.md does not mention `%s`", name)
		}
	}
}

// directDependency matches a line of go.mod that requires a module and has no "// indirect" comment.
var directDependency = regexp.MustCompile(`(?m)^\t(\S+) v\S+$`)

func TestEveryDependencyIsJustifiedInADR(t *testing.T) {
	const adr = "docs/internals/adr/0003-dependencies.md"
	text := readFile(t, adr)
	dependencies := directDependency.FindAllStringSubmatch(readFile(t, "go.mod"), -1)
	if len(dependencies) == 0 {
		t.Fatal("found no dependencies in go.mod")
	}
	for _, match := range dependencies {
		if !strings.Contains(text, "`"+match[1]+"`") {
			t.Errorf("%s does not mention `%s`: add a row that explains why it is needed", adr, match[1])
		}
	}
}

// formatPage matches the name of a page in docs/internals/formats/README.md.
var formatPage = regexp.MustCompile(`[a-z.-]+\.md`)

func TestFormatPagesAreListedInReadme(t *testing.T) {
	dir := filepath.Join(root, "docs", "internals", "formats")
	text, err := os.ReadFile(filepath.Join(dir, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{"README.md": true}
	for _, name := range formatPage.FindAllString(string(text), -1) {
		named[name] = true
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Errorf("README.md names %s: %v", name, err)
		}
	}
	pages, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages {
		if !named[page.Name()] {
			t.Errorf("README.md does not name %s", page.Name())
		}
	}
}
