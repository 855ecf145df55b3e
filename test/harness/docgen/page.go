package docgen

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

var update = flag.Bool("update", false, "write the generated pages of docs/")

// Page fails the test if the named file does not contain exactly text. With -update, it writes text to the file
// instead. The name is a slash-separated path relative to the module root.
func Page(t *testing.T, name, text string) {
	t.Helper()
	root, err := moduleRoot()
	must.OK(t, err)
	path := filepath.Join(root, filepath.FromSlash(name))
	if *update {
		must.OK(t, os.WriteFile(path, []byte(text), 0o644))
		return
	}
	if page, err := os.ReadFile(path); err != nil || string(page) != text {
		t.Errorf("%s is out of date (%v): run make generate", name, err)
	}
}

// Backquotes replaces each ´ in text with a backquote. It lets a raw string literal hold Markdown with code.
func Backquotes(text string) string { return strings.ReplaceAll(text, "´", "`") }

// moduleRoot returns the nearest directory at or above the working directory that contains go.mod.
func moduleRoot() (string, error) {
	dir, err := filepath.Abs(".")
	for err == nil {
		if _, err = os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent != dir {
			dir, err = parent, nil
		}
	}
	return "", err
}
