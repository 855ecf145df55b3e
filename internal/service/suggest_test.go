package service_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Without -b, a command that a user copies from a response would act on the default cluster of the user's shell.
func TestCLICommandsInHintsIncludeClusterAddress(t *testing.T) {
	command := regexp.MustCompile(`".*moldau (acls|cluster|configs|groups|partitions|quotas|schemas|topics|users) `)
	continuation := regexp.MustCompile(`(\()\n\s*|" \+\n\s*"|"\+\n\s*"`)
	for _, dir := range []string{".", "console", "registry", "registry/catalog", "rest"} {
		files, _ := filepath.Glob(filepath.Join(dir, "*.go"))
		if len(files) == 0 {
			t.Errorf("%s has no Go files", dir)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			// Join calls and string concatenations that span several source lines, so that each can be matched as one
			// line.
			joined := continuation.ReplaceAllString(string(text), "$1")
			for line := range strings.Lines(joined) {
				if command.MatchString(line) && !strings.Contains(line, " -b ") &&
					!strings.Contains(line, "SuggestCommand(") {
					t.Errorf("%s suggests a command without -b; use Identity.SuggestCommand:\n%s", file, line)
				}
			}
		}
	}
}
