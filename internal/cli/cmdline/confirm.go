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

// Confirmation implements the prompt and the flag -y, --yes of a destructive command. It also shows the cluster that
// the command is about to change.
type Confirmation struct {
	env *Env
	cmd *cobra.Command
	yes bool
	// service is nil if the command changes the cluster through the Kafka protocol.
	service interface{ Announce(context.Context) error }
}

// NewConfirmation adds -y, --yes to a command.
func NewConfirmation(env *Env, cmd *cobra.Command) *Confirmation {
	c := &Confirmation{env: env, cmd: cmd}
	cmd.Flags().BoolVarP(&c.yes, "yes", "y", false, "do not ask for confirmation")
	annotateDestructive(cmd)
	return c
}

// NewConfirmation is like the function NewConfirmation, for a command that changes the cluster through the service.
func (r *Service) NewConfirmation(cmd *cobra.Command) *Confirmation {
	c := NewConfirmation(r.conn.env, cmd)
	c.service = r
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
//
// Ask first shows the cluster, also with -y, if standard error is a terminal or the command uses a context.
func (c *Confirmation) Ask(ctx context.Context, format string, args ...any) error {
	if err := c.announce(ctx); err != nil || c.yes {
		return err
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

func (c *Confirmation) announce(ctx context.Context) error {
	switch {
	case c.cmd.Annotations[announced] != "":
		return nil
	case c.service != nil:
		return c.service.Announce(ctx)
	case c.env.conn != nil:
		return c.env.conn.announce(ctx)
	}
	return nil // The command changes only local files.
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
