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

// command runs a command of the binary against a node.
func command(t *testing.T, node *moldau.Process, args ...string) (out string, code int) {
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

// flip damages the file at one of its bytes, in place.
func flip(t *testing.T, file string, at int64) {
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

// Whoever cannot read damaged records is told what they are, and led to the hint.
func TestConsumerIsLedToTheRepairOfDamage(t *testing.T) {
	dir := t.TempDir()
	n := start(t, dir)
	if out, code := command(t, n, "produce", "events", "--create", "one", "two", "three"); code != 0 {
		t.Fatal(out)
	}
	consume := []string{"consume", "events", "--to", "end", "-X", "request.timeout.ms=2000"}
	flip(t, filepath.Join(dir, "events-0", "00000000000000000000.log"), 70) // In the first record.
	out, code := command(t, n, consume...)
	if code != 1 || !strings.Contains(out, "consume events-0: ") || !strings.Contains(out, "damaged") || !strings.Contains(out, "moldau log repair") {
		t.Errorf("a damaged batch: exit code %d: %s", code, out)
	}
	n.Kill() // A start checks what was not shut down cleanly.
	n = start(t, dir)
	out, code = command(t, n, consume...)
	if code != 1 || !strings.Contains(out, "consume events-0: the partition is offline") || !strings.Contains(out, "moldau log repair") {
		t.Errorf("a partition that is offline: exit code %d: %s", code, out)
	}
	stop(t, n)
	if out, code := command(t, n, "log", "repair", "--yes", dir); code != 0 {
		t.Errorf("repair: %s", out)
	}
	n = start(t, dir)
	if out, code = command(t, n, consume...); code != 0 {
		t.Errorf("after the repair: exit code %d: %s", code, out)
	}
	stop(t, n)
}
