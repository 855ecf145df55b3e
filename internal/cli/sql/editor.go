package sql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/syntax"
)

const (
	firstPrompt        = "sql> "
	continuationPrompt = "  -> "
	// maxListed limits the candidates that Tab lists.
	maxListed = 60
)

// editor reads statements from a terminal. The terminal is in raw mode only during read.
type editor struct {
	env      *cmdline.Env
	terminal *term.Terminal
	// earlier holds the finished lines of the current input.
	earlier     string
	isDiscarded bool
}

func newEditor(ctx context.Context, env *cmdline.Env, history *history, names *completer) *editor {
	device := struct {
		io.Reader
		io.Writer
	}{&keyboard{in: cancelableReader{ctx, env.In}}, env.Out}
	e := &editor{env: env, terminal: term.NewTerminal(device, firstPrompt)}
	e.terminal.History = history
	e.terminal.AutoCompleteCallback = func(line string, cursor int, key rune) (string, int, bool) {
		switch key {
		case keyDiscard:
			e.isDiscarded = true
			return line + "^C", cursor, true
		case '\t':
			before := e.complete(ctx, names, line[:cursor], line[cursor:])
			return before + line[cursor:], len(before), true
		}
		return "", 0, false
	}
	return e
}

// read returns the next complete statements or command. It returns io.EOF after Ctrl-D.
func (e *editor) read() (_ string, err error) {
	fd := int(e.env.In.(*os.File).Fd())
	mode, err := term.MakeRaw(fd)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, term.Restore(fd, mode)) }()
	e.terminal.SetBracketedPasteMode(true) // A pasted tab must not complete a word.
	defer e.terminal.SetBracketedPasteMode(false)
	for e.earlier = ""; ; {
		line, err := e.readLine()
		if err != nil && !errors.Is(err, term.ErrPasteIndicator) {
			return "", err
		}
		e.earlier += line + "\n"
		if e.isDiscarded {
			e.earlier, e.isDiscarded = "", false
		} else if shellCommand(e.earlier) != "" || !syntax.Incomplete(e.earlier) {
			return e.earlier, nil
		}
	}
}

func (e *editor) readLine() (string, error) {
	prompt := firstPrompt
	if e.earlier != "" {
		prompt = continuationPrompt
	}
	e.terminal.SetPrompt(e.env.Bold(prompt))
	if width := e.env.Width(); width > 0 {
		if err := e.terminal.SetSize(width, e.env.Height()); err != nil {
			return "", err
		}
	}
	return e.terminal.ReadLine()
}

// complete extends the text before the cursor as far as all candidates agree. If that adds nothing, it lists them.
func (e *editor) complete(ctx context.Context, names *completer, before, after string) string {
	if strings.TrimSpace(before) == "" {
		return before + "  "
	}
	word, candidates := names.candidates(ctx, e.earlier+before, after)
	if len(candidates) == 0 {
		return before
	}
	if common := commonPrefix(candidates); len(candidates) == 1 || len(common) > len(word) {
		return strings.TrimSuffix(before, word) + common
	}
	if len(candidates) > maxListed {
		candidates = append(candidates[:maxListed], fmt.Sprintf("and %d more", len(candidates)-maxListed))
	}
	_, _ = fmt.Fprintln(e.terminal, strings.Join(candidates, "  ")) // If the terminal is gone, the next read fails.
	return before
}

func commonPrefix(words []string) string {
	prefix := []rune(words[0])
	for _, word := range words {
		for !strings.HasPrefix(word, string(prefix)) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return string(prefix)
}

const (
	keyCtrlC = 0x03
	// keyDiscard is a Unicode noncharacter, which no keyboard sends.
	keyDiscard = '\uFDD0'
)

// keyboard replaces Ctrl-C with keyDiscard and Enter, because term.Terminal would treat it as the end of the input.
type keyboard struct {
	in     io.Reader
	unread bytes.Buffer
}

func (k *keyboard) Read(p []byte) (int, error) {
	if k.unread.Len() == 0 {
		n, err := k.in.Read(p)
		if n == 0 {
			return 0, err
		}
		k.unread.Write(bytes.ReplaceAll(p[:n], []byte{keyCtrlC}, []byte(string(keyDiscard)+"\r")))
	}
	return k.unread.Read(p)
}
