package cmdline

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// Confirmation implements the prompt and the flag -y, --yes of a destructive command.
type Confirmation struct {
	env *Env
	cmd *cobra.Command
	yes bool
}

// NewConfirmation adds -y, --yes to a command.
func NewConfirmation(env *Env, cmd *cobra.Command) *Confirmation {
	c := &Confirmation{env: env, cmd: cmd}
	cmd.Flags().BoolVarP(&c.yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// WillPrompt reports whether Ask will prompt the user.
func (c *Confirmation) WillPrompt() bool {
	return !c.yes && c.env.InIsTerminal() && c.env.ErrIsTerminal()
}

// errDeclined indicates that the user answered no.
var errDeclined = errors.New("nothing done")

// Ask prompts the user for confirmation and returns nil if the user agrees or -y was given. Without a terminal and
// without -y, it returns a usage error. If ctx is canceled first, it returns the context's error.
func (c *Confirmation) Ask(ctx context.Context, format string, args ...any) error {
	if c.yes {
		return nil
	}
	prompt := fmt.Sprintf(format, args...)
	if !c.WillPrompt() {
		hint := "add -y to skip the confirmation"
		if c.cmd.Flags().Lookup("dry-run") != nil {
			hint += ", or --dry-run to see what would be done"
		}
		return WithHint(Usagef("%s Cannot ask for confirmation without a terminal", prompt), "%s", hint)
	}
	if _, err := fmt.Fprintf(c.env.Err, "%s [y/N] ", prompt); err != nil {
		return err
	}
	done := make(chan error, 1)
	// A read from a terminal cannot be interrupted. If ctx is canceled first, for example by Ctrl-C, the goroutine
	// remains until the process exits.
	go func() { done <- readConfirmation(c.env.In) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		c.env.Notef("")
		return ctx.Err()
	}
}

func readConfirmation(r io.Reader) error {
	line, err := bufio.NewReader(r).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	default:
		return errDeclined
	}
}
