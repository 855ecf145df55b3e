package cli_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/manual/manpages"
)

func TestEveryCommandHasManualPage(t *testing.T) {
	dir := t.TempDir()
	if err := manpages.Write(dir); err != nil {
		t.Fatal(err)
	}
	everyCommand(cli.NewRoot(cmdline.NewEnv(os.Stdin, io.Discard, io.Discard)), func(cmd *cobra.Command) {
		page := filepath.Join(dir, "man/man1", strings.ReplaceAll(cmd.CommandPath(), " ", "-")+".1")
		text, err := os.ReadFile(page)
		if err != nil {
			t.Error(err)
			return
		}
		if cmd.Short == "" || strings.HasSuffix(cmd.Short, ".") {
			t.Errorf("%s: got summary %q, want a short description without a final period",
				cmd.CommandPath(), cmd.Short)
		}
		if cmd.Runnable() && !cmd.HasSubCommands() && cmd.Example == "" && cmd.Name() != "version" {
			t.Errorf("%s has no example", cmd.CommandPath())
		}
		if !strings.Contains(string(text), "SYNOPSIS") {
			t.Errorf("%s is not a manual page:\n%.200s", page, text)
		}
	})
	for _, shell := range []string{"moldau.bash", "_moldau", "moldau.fish", "moldau.ps1"} {
		text, err := os.ReadFile(filepath.Join(dir, "completions", shell))
		if err != nil || !strings.Contains(string(text), "moldau") {
			t.Errorf("%s: %v:\n%.100s", shell, err, text)
		}
	}
}

// everyCommand calls visit for cmd and all its visible descendants.
func everyCommand(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			everyCommand(sub, visit)
		}
	}
}
