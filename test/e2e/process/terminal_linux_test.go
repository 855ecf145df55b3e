//go:build e2e

package process

import (
	"bufio"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/pty"
)

func TestStartOnTerminalPrintsSummaryAndWarnings(t *testing.T) {
	t.Parallel()
	addresses := testport.Addresses(t, 3)
	screen, terminal := pty.Open(t)
	cmd := exec.CommandContext(t.Context(), binary, "start", "--color", "never", "-o", "log.dirs="+t.TempDir(),
		"-o", fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s", addresses[0], addresses[1]),
		"-o", "moldau.http.listener="+addresses[2], "-o", "moldau.registry.listener=", "-o", "moldau.rest.listener=",
		"-o", "moldau.connect.listener=", "-o", "moldau.sql.listener=",
		"-o", "no.such.key=1")
	cmd.Stdout, cmd.Stderr = terminal, terminal
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	_ = screen.SetReadDeadline(time.Now().Add(time.Minute))
	var shown string
	for lines := bufio.NewScanner(screen); !strings.Contains(shown, "Ctrl-C") && lines.Scan(); {
		shown += lines.Text() + "\n"
	}
	for _, want := range []string{"is ready", "Console", "consume greetings -b " + addresses[0], "no.such.key"} {
		if !strings.Contains(shown, want) {
			t.Errorf("the terminal does not show %q:\n%s", want, shown)
		}
	}
	// On an overloaded machine, the start can be slow enough to show the log.
	if strings.Contains(shown, "level=INFO") && !strings.Contains(shown, "still starting") {
		t.Errorf("the terminal shows the log:\n%s", shown)
	}
}
