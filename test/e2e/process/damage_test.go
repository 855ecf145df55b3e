//go:build e2e

package process

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/test/harness/moldau"
)

// runCommand runs a CLI command against a node and returns its output and exit code.
func runCommand(t *testing.T, node *moldau.Process, args ...string) (out string, code int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), "MOLDAU_BROKERS="+node.Addr())
	text, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return string(text), exit.ExitCode()
	} else if err != nil {
		t.Fatal(err)
	}
	return string(text), 0
}

// corruptByte flips bits in one byte of a file.
func corruptByte(t *testing.T, file string, at int64) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	b := []byte{0}
	_, readErr := f.ReadAt(b, at)
	b[0] ^= 0x55
	_, writeErr := f.WriteAt(b, at)
	if err := errors.Join(readErr, writeErr, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// When a consumer hits corrupt records, the error must name the partition and point to "moldau log repair".
func TestConsumeErrorSuggestsLogRepair(t *testing.T) {
	dir := t.TempDir()
	n := start(t, dir)
	if out, code := runCommand(t, n, "produce", "events", "--create", "one", "two", "three"); code != 0 {
		t.Fatal(out)
	}
	consume := []string{"consume", "events", "--to", "end", "-X", "request.timeout.ms=2000"}
	// Corrupt byte 70 of the segment, which is inside the first record.
	corruptByte(t, filepath.Join(dir, "events-0", "00000000000000000000.log"), 70)
	out, code := runCommand(t, n, consume...)
	if code != 1 || !strings.Contains(out, "consume events-0: ") || !strings.Contains(out, "damaged") ||
		!strings.Contains(out, "moldau log repair") {
		t.Errorf("consume a corrupt batch: exit code %d: %s", code, out)
	}
	n.Kill() // Kill the node, so that its next start runs log recovery and finds the corrupt batch.
	n = start(t, dir)
	out, code = runCommand(t, n, consume...)
	if code != 1 || !strings.Contains(out, "consume events-0: the broker cannot read the records") ||
		!strings.Contains(out, "moldau log repair") {
		t.Errorf("consume an offline partition: exit code %d: %s", code, out)
	}
	stop(t, n)
	if out, code := runCommand(t, n, "log", "repair", "--yes", dir); code != 0 {
		t.Errorf("repair: %s", out)
	}
	n = start(t, dir)
	out, code = runCommand(t, n, consume...)
	if code != 0 {
		t.Errorf("after the repair: exit code %d: %s", code, out)
	}
	stop(t, n)
}
