//go:build e2e

package console

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

const prompt = "$ "

// terminal is an interactive shell on a pseudo-terminal, which script(1) of util-linux provides.
type terminal struct {
	t      *testing.T
	keys   io.Writer
	output *bufio.Reader
	shown  strings.Builder
}

// openTerminal starts a shell in dir. At the end of the test, it interrupts the running command and exits the shell.
func openTerminal(t *testing.T, dir string) *terminal {
	output, screen, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	cmd := exec.Command("script", "-qfc", "stty cols 90; PS1='"+prompt+"' exec bash --norc --noediting", "/dev/null")
	cmd.Dir, cmd.Stdout = dir, screen
	cmd.Env = []string{"TERM=xterm", "PATH=/usr/bin:/bin", "HISTFILE=/dev/null"}
	keys, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	term := &terminal{t: t, keys: keys, output: bufio.NewReader(output)}
	t.Cleanup(func() {
		_ = output.SetReadDeadline(time.Now().Add(time.Minute))
		term.send("\x03", prompt)
		term.send("exit\n", "exit")
		_ = cmd.Wait() // The shell exits with the status of the interrupted command.
		_ = output.Close()
	})
	_ = output.SetReadDeadline(time.Now().Add(2 * time.Minute))
	term.send("", prompt)
	return term
}

// run types a command, and waits until the terminal shows the text until.
func (term *terminal) run(command, until string) { term.send(command+"\n", until) }

func (term *terminal) send(keys, until string) {
	_, err := io.WriteString(term.keys, keys)
	for start := term.shown.Len(); err == nil && !strings.HasSuffix(term.shown.String()[start:], until); {
		var b byte
		b, err = term.output.ReadByte()
		term.shown.WriteByte(b)
	}
	if err != nil {
		term.t.Fatalf("waiting for %q: %v\n%s", until, err, &term.shown)
	}
}

// screen returns what the terminal has shown, with its color codes and without a final prompt.
func (term *terminal) screen() string {
	return strings.TrimSpace(strings.TrimSuffix(strings.ReplaceAll(term.shown.String(), "\r", ""), prompt))
}
