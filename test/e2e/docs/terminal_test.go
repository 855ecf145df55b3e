//go:build e2e && linux

package docs

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/pty"
)

// shellSetup defines the function that runs a block. The block is sourced, so its variables and its working directory
// persist. The function then prints the exit status as an escape sequence. Status 141 is SIGPIPE, which a command
// receives in a pipeline that ends with head.
const shellSetup = `
set -o pipefail
trap : INT
run_block() {
	trap 'block_status=$?; [ $block_status = 141 ] || return $block_status 2>/dev/null' ERR
	source "$1"
}
report_status() {
	printf '\033]status;%d\a' $(($? == 141 ? 0 : $?))
	trap - ERR
}
`

var (
	statusSequence = regexp.MustCompile(`\x1b\]status;(\d+)\a`)
	escapeSequence = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]|\x1b\][^\a\x1b]*(\a|\x1b\\)`)
	lineEnd        = regexp.MustCompile(`\r+\n`)
	overwritten    = regexp.MustCompile(`(?m)^.*\r`)
)

// A terminal is a shell on a pseudo-terminal. The shell reads its commands from a pipe, so it prints no prompts, and
// the commands can read the keyboard.
type terminal struct {
	t        *testing.T
	keyboard io.Writer
	commands io.Writer
	screen   string // The file that receives all output.
	start    int    // The position in screen at which the output of the current step starts.
}

// openTerminal starts a shell. The command line in prefix, if there is one, moves the shell to another host. The shell
// ends with the PID namespace.
func openTerminal(t *testing.T, name string, prefix ...string) *terminal {
	control, tty := pty.Open(t)
	defer tty.Close()
	script, commands, err := os.Pipe()
	must.OK(t, err)
	defer script.Close()
	screen, err := os.Create(filepath.Join(terminalsDir, name))
	must.OK(t, err)

	args := append(prefix, "bash", "/dev/fd/3")
	shell := exec.Command(args[0], args[1:]...)
	shell.Stdin, shell.Stdout, shell.Stderr = tty, tty, tty
	shell.ExtraFiles = []*os.File{script}
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must.OK(t, shell.Start())
	go io.Copy(screen, control) // The copy ends with an error when the shell exits.

	_, err = io.WriteString(commands, shellSetup)
	must.OK(t, err)
	return &terminal{t: t, keyboard: control, commands: commands, screen: screen.Name()}
}

// run starts a block of commands and does not wait for it.
func (term *terminal) run(block string) {
	term.clear()
	_, err := fmt.Fprintf(term.commands, "run_block %s; report_status\n", writeTemp(term.t, block))
	must.OK(term.t, err)
}

func (term *terminal) press(key string) {
	term.clear()
	_, err := io.WriteString(term.keyboard, key)
	must.OK(term.t, err)
}

// clear makes read ignore the output so far.
func (term *terminal) clear() {
	info, err := os.Stat(term.screen)
	must.OK(term.t, err)
	term.start = int(info.Size())
}

// A result is the state of the commands in a terminal.
type result struct {
	output string // The visible text.
	ended  bool
	status int
}

// read returns what has happened since the last call of run, press or clear.
func (term *terminal) read() result {
	screen, err := os.ReadFile(term.screen)
	must.OK(term.t, err)
	text := lineEnd.ReplaceAllString(string(screen[term.start:]), "\n")
	r := result{output: overwritten.ReplaceAllString(escapeSequence.ReplaceAllString(text, ""), "")}
	if m := statusSequence.FindStringSubmatch(text); m != nil {
		r.ended = true
		r.status, err = strconv.Atoi(m[1])
		must.OK(term.t, err)
	}
	return r
}

// writeTemp writes text to a new file and returns its path.
func writeTemp(t *testing.T, text string) string {
	file, err := os.CreateTemp(blocksDir, "")
	must.OK(t, err)
	_, err = file.WriteString(text)
	must.OK(t, err)
	must.OK(t, file.Close())
	return file.Name()
}
