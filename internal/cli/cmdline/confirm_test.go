package cmdline

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestConfirmationSuggestsDryRunOnlyIfCommandHasIt(t *testing.T) {
	for _, flag := range []string{"dry-run", "force"} {
		cmd := &cobra.Command{}
		confirmation := NewConfirmation(NewEnv(strings.NewReader(""), io.Discard, io.Discard), cmd)
		cmd.Flags().Bool(flag, false, "")
		hint, _ := Hint(confirmation.Ask(t.Context(), "Delete it?"))
		if strings.Contains(hint, "--dry-run") != (flag == "dry-run") {
			t.Errorf("for a command with --%s, the hint is %q", flag, hint)
		}
	}
}
