//go:build e2e

package sql

import (
	"path/filepath"
	"testing"
)

// TestAnalystsTools runs the real tools, which take minutes to install. Only "make analysts-test" selects it.
func TestAnalystsTools(t *testing.T) {
	n := startNode(t)
	n.execute(t, shopScript)
	url := "://alice@" + n.postgres + "/moldau"
	t.Run("pandas", func(t *testing.T) {
		run(t, filepath.Join(*tools, "pandas/bin/python"), "testdata/pandas_client.py", "postgresql+psycopg"+url)
	})
	t.Run("Superset", func(t *testing.T) {
		t.Setenv("SUPERSET_HOME", t.TempDir())
		run(t, filepath.Join(*tools, "superset/bin/python"), "testdata/superset_client.py", "postgresql"+url)
	})
}
