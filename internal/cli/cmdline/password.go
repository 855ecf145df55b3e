package cmdline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// maxPasswordBytes is far more than any password has.
const maxPasswordBytes = 4 << 10

// NewPassword asks for one twice at a terminal, which does not show it; elsewhere it is the only line of
// standard input. It may be empty. When ctx ends, so does the question.
func (e *Env) NewPassword(ctx context.Context) (string, error) {
	if !e.InIsTerminal() {
		text, err := io.ReadAll(io.LimitReader(e.In, maxPasswordBytes))
		password := strings.TrimRight(string(text), "\r\n")
		if len(text) == maxPasswordBytes || strings.Contains(password, "\n") {
			return "", Usagef("standard input has more than a line with the password")
		}
		return password, err
	}
	password, err := e.askUnseen(ctx, "Password: ")
	if err != nil || password == "" {
		return "", err
	}
	again, err := e.askUnseen(ctx, "Once more: ")
	if err == nil && again != password {
		err = errors.New("the two passwords differ: nothing done")
	}
	return password, err
}

func (e *Env) askUnseen(ctx context.Context, prompt string) (string, error) {
	terminal := int(e.In.(*os.File).Fd())
	before, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	_, _ = fmt.Fprint(e.Err, prompt) // As Notef.
	defer e.Notef("")
	var typed []byte
	read := make(chan error, 1)
	go func() { // See Confirmation.Ask.
		var err error
		typed, err = term.ReadPassword(terminal)
		read <- err
	}()
	select {
	case err := <-read:
		return string(typed), err
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(terminal, before))
	}
}
