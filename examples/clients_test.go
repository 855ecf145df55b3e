package examples

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const pagePath = "../docs/getting-started/clients.md"

func TestPageShowsEveryFileUnchanged(t *testing.T) {
	page, err := os.ReadFile(pagePath)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{
		"java/pom.xml", "java/Hello.java",
		"python/requirements.txt", "python/hello.py",
		"go/main.go",
		"node/package.json", "node/hello.js",
	} {
		want, err := os.ReadFile(filepath.Join("clients", name))
		if err != nil {
			t.Fatal(err)
		}
		if got := blockAfter(string(page), "examples/clients/"+name+")"); got != string(want) {
			t.Errorf("%s does not show %s as it is. Copy the file into the page, which has:\n%s", pagePath, name, got)
		}
	}
}

// blockAfter returns the contents of the first code block that follows marker, or "" if there is none.
func blockAfter(page, marker string) string {
	_, rest, _ := strings.Cut(page, marker)
	_, rest, _ = strings.Cut(rest, "```")
	_, rest, _ = strings.Cut(rest, "\n") // Skip the name of the language.
	block, _, _ := strings.Cut(rest, "```")
	return block
}
