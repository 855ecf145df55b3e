package sql

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func TestTestFilesDetermineTheExitStatus(t *testing.T) {
	const examples = "../../../examples/sql"
	failing := filepath.Join(t.TempDir(), "a.sql")
	os.WriteFile(failing, []byte("--@test: broken\nDROP STREAM a;"), 0o600)
	for _, c := range []struct {
		args   []string
		status int
		want   string
	}{
		{[]string{examples}, 0, "2 passed, 0 failed"},
		{[]string{examples, failing}, 1, "a.sql:2: stream or table A does not exist"},
		{[]string{examples, failing, "--run", "large"}, 0, "1 passed, 0 failed"},
		{[]string{failing, "-o", "json"}, 1, `"failure"`},
		{[]string{examples, "--run", "nothing"}, 1, "no test has a name"},
		{[]string{t.TempDir()}, 1, "no tests in"},
	} {
		var out strings.Builder
		status := run(t, cmdline.NewEnv(nil, &out, &out), nil, append([]string{"test"}, c.args...)...)
		if status != c.status || !strings.Contains(out.String(), c.want) {
			t.Errorf("%v: want the status %d and %q, got %d and:\n%s", c.args, c.status, c.want, status, &out)
		}
	}
}
