package sql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/client"
	"moldau.dev/moldau/internal/sql/restapi/wire"
	"moldau.dev/moldau/internal/sql/syntax"
)

const (
	maxScriptBytes = 64 << 20
	// maxScriptDepth limits the nesting of RUN SCRIPT, so that a script that runs itself fails.
	maxScriptDepth = 10
	// excerptRadius is the number of characters that an error shows on each side of its position.
	excerptRadius = 60
)

// session runs statements and prints their results. One goroutine uses it.
type session struct {
	env    *cmdline.Env
	client *client.Client
	isJSON bool
	depth  int // the number of files that are running
	// announce shows the cluster. isAnnounced is true once it has done so for the running input.
	announce    func(context.Context) error
	isAnnounced bool
}

// script is a text with any number of statements.
type script struct {
	name string // of the file; empty for the shell and for -e
	text string
}

func (s *session) runFile(ctx context.Context, path string) error {
	if s.depth == maxScriptDepth {
		return cmdline.WithHint(fmt.Errorf("RUN SCRIPT is nested more than %d levels deep", maxScriptDepth),
			"check whether %s runs itself", path)
	}
	s.depth++
	defer func() { s.depth-- }()
	name, in := "stdin", s.env.In
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		name, in = path, file
	}
	text, err := io.ReadAll(io.LimitReader(cancelableReader{ctx, in}, maxScriptBytes+1))
	if err != nil {
		return err
	}
	if len(text) > maxScriptBytes {
		return fmt.Errorf("%s is larger than the limit of %d MiB for a script", name, maxScriptBytes>>20)
	}
	return s.runScript(ctx, script{name: name, text: string(text)})
}

// runScript runs statements until one fails.
func (s *session) runScript(ctx context.Context, script script) error {
	for _, piece := range syntax.Split(script.text) {
		err := s.announceIfDestructive(ctx, piece)
		if err != nil {
			return err
		}
		if path, ok := s.includedFile(piece); ok {
			err = s.runFile(ctx, path)
		} else {
			err = s.execute(ctx, piece.Text)
		}
		if rejection, ok := errors.AsType[*wire.Error](err); ok {
			return script.explain(piece, rejection)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// announceIfDestructive shows the cluster before the first DROP or TERMINATE statement.
func (s *session) announceIfDestructive(ctx context.Context, piece syntax.Piece) error {
	if s.isAnnounced || !hasPrefixFold(piece.Text, "DROP") && !hasPrefixFold(piece.Text, "TERMINATE") {
		return nil
	}
	s.isAnnounced = true
	return s.announce(ctx)
}

// includedFile returns the path of a valid RUN SCRIPT statement. The service reports the error of an invalid one.
func (s *session) includedFile(piece syntax.Piece) (string, bool) {
	if !hasPrefixFold(piece.Text, "RUN") {
		return "", false
	}
	piece, _ = piece.Substitute(s.client.Session.Variables)
	statement, _ := piece.Parse()
	if run, ok := statement.(*syntax.RunScript); ok {
		return run.Path, true
	}
	return "", false
}

// explain adds the place in the script to the error of one statement.
func (s script) explain(piece syntax.Piece, e *wire.Error) error {
	line, column := piece.Line, piece.Column
	message := printableLines(e.Message)
	if e.Line > 0 {
		line, column = line+e.Line-1, column+e.Column-1
		if e.Line > 1 {
			column = e.Column
		}
		// The values of variables can shift the position, because the service parses the text with those values.
		if lines := strings.Split(s.text, "\n"); line <= len(lines) {
			message += "\n" + excerpt(lines[line-1], column)
		}
	}
	if s.name != "" {
		message = fmt.Sprintf("%s:%d:%d: %s", s.name, line, column, message)
	}
	if e.Hint == "" {
		return errors.New(message)
	}
	return cmdline.WithHint(errors.New(message), "%s", printableLines(e.Hint))
}

// excerpt returns the part of a line around a column, and a second line that marks the word at the column.
func excerpt(line string, column int) string {
	runes := []rune(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, line))
	at := min(max(column-1, 0), len(runes))
	before, after := string(runes[:at]), cmdline.Truncate(string(runes[at:]), excerptRadius)
	if at > excerptRadius {
		before = "…" + string(runes[at-excerptRadius:at])
	}
	width := 1
	for word := range syntax.Tokens(after) {
		width = cmdline.CellWidth(word.Text)
		break
	}
	return before + after + "\n" + strings.Repeat(" ", cmdline.CellWidth(before)) + strings.Repeat("^", width)
}

// printableLines escapes the control characters in a message of the service, which may quote data.
func printableLines(message string) string {
	lines := strings.Split(strings.TrimRight(message, "\n"), "\n")
	for i, line := range lines {
		lines[i] = cmdline.Printable(strings.ReplaceAll(strings.TrimSuffix(line, "\r"), "\t", "    "))
	}
	return strings.Join(lines, "\n")
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// cancelableReader stops waiting for input when its context ends. A read of standard input cannot be interrupted, so
// its goroutine then remains until the process exits.
type cancelableReader struct {
	ctx context.Context
	in  io.Reader
}

func (r cancelableReader) Read(p []byte) (int, error) {
	var n int
	buffer, done := make([]byte, min(len(p), 64<<10)), make(chan error, 1)
	go func() {
		var err error
		n, err = r.in.Read(buffer)
		done <- err
	}()
	select {
	case err := <-done:
		return copy(p, buffer[:n]), err
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}
