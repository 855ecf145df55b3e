package cmdline

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"
)

// Env provides commands with access to the standard streams, the environment variables and the clock. All commands of a
// command tree share one Env. Its fields do not change while a command runs.
type Env struct {
	// In, Out and Err are the standard streams.
	In       io.Reader
	Out, Err io.Writer
	// Getenv returns the value of an environment variable, or the empty string if it is not set.
	Getenv func(string) string
	// Now returns the current time.
	Now func() time.Time
	// IsCompleting is true if a shell has asked for the completions of a command line.
	IsCompleting bool

	color colorMode
	// root is the root command, and conn is the connection of the running command. Suggest needs both. They are set
	// before the command runs, and are nil if the command does not connect to a cluster.
	root *cobra.Command
	conn commandTarget
}

// commandTarget is the cluster on which the running command acts. Connection implements it.
type commandTarget interface {
	announce(ctx context.Context) error
	clusterFlags(cmd *cobra.Command) []string
}

// NewEnv returns an Env with the given streams, the environment variables of the process, and the wall clock.
func NewEnv(in io.Reader, out, err io.Writer) *Env {
	return &Env{In: in, Out: out, Err: err, Getenv: os.Getenv, Now: time.Now, color: colorAuto}
}

// AddFlags adds the global flag --color to the flags of the root command.
func (e *Env) AddFlags(flags *pflag.FlagSet) {
	flags.Var(&e.color, "color", "color the output: auto (on a terminal, unless NO_COLOR is set), always or never")
}

// InIsTerminal reports whether standard input is a terminal.
func (e *Env) InIsTerminal() bool { return isTerminal(e.In) }

// OutIsTerminal reports whether standard output is a terminal.
func (e *Env) OutIsTerminal() bool { return isTerminal(e.Out) }

// ErrIsTerminal reports whether standard error is a terminal.
func (e *Env) ErrIsTerminal() bool { return isTerminal(e.Err) }

// Colored reports whether colors are enabled for standard output.
func (e *Env) Colored() bool { return e.colored(e.OutIsTerminal()) }

// ErrColored reports whether colors are enabled for standard error.
func (e *Env) ErrColored() bool { return e.colored(e.ErrIsTerminal()) }

func (e *Env) colored(terminal bool) bool {
	switch e.color {
	case colorAlways:
		return true
	case colorNever:
		return false
	default:
		// Any non-empty value of NO_COLOR disables colors (https://no-color.org).
		return terminal && e.Getenv("NO_COLOR") == "" && e.Getenv("TERM") != "dumb"
	}
}

// Width returns the width of the terminal in columns, or 0 if standard output is not a terminal.
func (e *Env) Width() int {
	file, ok := e.Out.(*os.File)
	if !ok || !e.OutIsTerminal() {
		return 0
	}
	if columns, err := strconv.Atoi(e.Getenv("COLUMNS")); err == nil && columns > 0 {
		return columns
	}
	width, _, err := term.GetSize(int(file.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// Height returns the height of the terminal in lines, or 0 if standard output is not a terminal.
func (e *Env) Height() int {
	if file, ok := e.Out.(*os.File); ok {
		if _, height, err := term.GetSize(int(file.Fd())); err == nil {
			return height
		}
	}
	return 0
}

// Printf writes a line of a result to standard output.
func (e *Env) Printf(format string, args ...any) error {
	_, err := fmt.Fprintf(e.Out, format+"\n", args...)
	return err
}

// Notef writes a message line to standard error. It ignores write errors, because the message is not part of the
// command's result.
func (e *Env) Notef(format string, args ...any) {
	_, _ = fmt.Fprintln(e.Err, e.SuggestIn(fmt.Sprintf(format, args...)))
}

// Warning writes a warning to standard error.
func (e *Env) Warning(message string) { e.Notef("%s %s", e.paintErr(yellow, "warning:"), message) }

func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// colorMode is the value of --color.
type colorMode string

const (
	colorAuto   colorMode = "auto"
	colorAlways colorMode = "always"
	colorNever  colorMode = "never"
)

func (m *colorMode) String() string { return string(*m) }
func (m *colorMode) Type() string   { return "when" }

func (m *colorMode) Set(s string) error {
	switch mode := colorMode(s); mode {
	case colorAuto, colorAlways, colorNever:
		*m = mode
		return nil
	default:
		return fmt.Errorf("want auto, always or never")
	}
}
