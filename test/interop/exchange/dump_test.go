//go:build e2e

package exchange

import (
	"context"
	"path/filepath"
	"testing"
)

// dumpAll runs Apache Kafka's dump-log tool on every file of a data directory and reports its problems as test errors.
// The node must be stopped.
func dumpAll(ctx context.Context, t *testing.T, dir string) {
	t.Helper()
	_, problems, err := kafka.Dump(ctx, dir, compactedTopic)
	check(t, err, "dump")
	for _, c := range problems {
		t.Error(c)
	}
}

// countFiles returns the number of files that match the glob pattern formed by joining the arguments.
func countFiles(t *testing.T, pattern ...string) int {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(pattern...))
	check(t, err, "look for files")
	return len(found)
}
