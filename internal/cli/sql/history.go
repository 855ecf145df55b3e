package sql

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/syntax"
)

const maxHistoryEntries, maxHistoryEntryBytes = 1000, 16 << 10

// history is a term.History of whole inputs. Its file has one input on each line. Shells append to the file, so several
// of them can run at once.
type history struct {
	path    string   // empty if the history is not saved
	entries []string // the oldest first
}

func historyPath(env *cmdline.Env) string {
	if path := env.Getenv("MOLDAU_SQL_HISTORY"); path != "" {
		return path
	}
	if state := env.Getenv("XDG_STATE_HOME"); state != "" {
		return filepath.Join(state, "moldau", "sql_history")
	}
	if home := env.Getenv("HOME"); home != "" {
		return filepath.Join(home, ".local", "state", "moldau", "sql_history")
	}
	return ""
}

// openHistory reads the file, and shortens it if it has grown to twice the limit. With an error, it returns a history
// that is not saved.
func openHistory(path string) (*history, error) {
	h := &history{}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	lines := strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' })
	h.entries = newest(lines)
	if len(lines) >= 2*maxHistoryEntries {
		err = os.WriteFile(path, []byte(strings.Join(h.entries, "\n")+"\n"), 0o600)
	}
	if err == nil {
		h.path = path
	}
	return h, err
}

// Add does nothing. The terminal calls it for each line, but an entry is a whole input.
func (h *history) Add(string) {}

func (h *history) Len() int { return len(h.entries) }

func (h *history) At(age int) string { return h.entries[len(h.entries)-1-age] }

// record adds an input. After an error, the history is no longer saved.
func (h *history) record(input string) error {
	entry := oneLine(input)
	if entry == "" || len(entry) > maxHistoryEntryBytes || h.Len() > 0 && h.At(0) == entry {
		return nil
	}
	h.entries = newest(append(h.entries, entry))
	if h.path == "" || strings.HasPrefix(input, " ") || mayContainSecret(entry) {
		return nil
	}
	file, err := os.OpenFile(h.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		_, err = file.WriteString(entry + "\n")
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		h.path = ""
	}
	return err
}

func newest(entries []string) []string { return entries[max(len(entries)-maxHistoryEntries, 0):] }

// oneLine returns the same statements without comments and line breaks, because the editor has only one line. It
// returns "" if that is impossible.
func oneLine(input string) string {
	var out strings.Builder
	end := 0
	for t := range syntax.Tokens(input) {
		if t.Kind == syntax.CommentToken {
			continue
		}
		if end > 0 && t.Offset > end {
			out.WriteByte(' ')
		}
		switch {
		case !strings.ContainsAny(t.Text, "\n\r\t"):
			out.WriteString(t.Text)
		case t.Kind == syntax.StringToken:
			escaped := strconv.Quote(t.Value)
			out.WriteString(" E" + syntax.QuoteString(escaped[1:len(escaped)-1]))
		default:
			return ""
		}
		end = t.End()
	}
	return out.String()
}

func mayContainSecret(entry string) bool {
	entry = strings.ToLower(entry)
	return slices.ContainsFunc([]string{"password", "secret", "source connector ", "sink connector "},
		func(word string) bool { return strings.Contains(entry, word) })
}
