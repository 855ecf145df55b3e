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

// maxPasswordBytes limits the size of a password that is read from standard input.
const maxPasswordBytes = 4 << 10

// ReadNewPassword reads a new password, which may be empty. On a terminal it prompts twice without echo, and stops
// waiting when ctx is canceled. Otherwise the password must be the only line of standard input.
func (e *Env) ReadNewPassword(ctx context.Context) (string, error) {
	if !e.InIsTerminal() {
		text, err := io.ReadAll(io.LimitReader(e.In, maxPasswordBytes))
		password := strings.TrimRight(string(text), "\r\n")
		if len(text) == maxPasswordBytes || strings.Contains(password, "\n") {
			return "", Usagef("standard input must contain only one line with the password")
		}
		return password, err
	}
	password, err := e.promptWithoutEcho(ctx, "Password: ")
	if err != nil || password == "" {
		return "", err
	}
	again, err := e.promptWithoutEcho(ctx, "Repeat the password: ")
	if err == nil && again != password {
		err = errors.New("the passwords do not match: nothing was changed")
	}
	return password, err
}

func (e *Env) promptWithoutEcho(ctx context.Context, prompt string) (string, error) {
	terminal := int(e.In.(*os.File).Fd())
	before, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	_, _ = fmt.Fprint(e.Err, prompt) // A failure to print the prompt is not an error of the command.
	defer e.Notef("")
	var typed []byte
	read := make(chan error, 1)
	go func() { // A read from a terminal cannot be interrupted, so it runs in its own goroutine.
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
