//go:build e2e

package sql

import (
	"path/filepath"
	"testing"
)

func TestKsqlDBClientsForPython(t *testing.T) {
	t.Parallel()
	run(t, filepath.Join(*tools, "venv/bin/python"), "testdata/ksqldb_clients.py", startNode(t).rest)
}

func TestKsqlDBClientForNode(t *testing.T) {
	t.Parallel()
	run(t, "node", "testdata/ksqldb_client.cjs", *tools, startNode(t).rest)
}
