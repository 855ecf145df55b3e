package sql

import (
	"context"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/client"
	"moldau.dev/moldau/internal/sql/restapi/wire"
	"moldau.dev/moldau/internal/sql/syntax"
)

const (
	// completionTimeout limits the requests for one press of Tab.
	completionTimeout = 2 * time.Second
	// maxDescribed limits the sources whose columns are candidates.
	maxDescribed = 20
)

// completer finds the words that can complete an input. It asks the service for names only when it needs them.
type completer struct {
	client *client.Client
	// lists holds the first column of the result of each statement that the completer has run.
	lists map[string][]string
}

// forget discards the names, which a statement may have changed.
func (c *completer) forget() { c.lists = nil }

// candidates returns the unfinished word at the end of before, and its completions in alphabetical order. They are in
// lower case if the word is. after is the text behind the cursor.
func (c *completer) candidates(ctx context.Context, before, after string) (word string, candidates []string) {
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	previous := ";"
	for t := range syntax.Tokens(before) {
		if t.End() == len(before) && t.Kind != syntax.SymbolToken {
			word = t.Text
		} else if t.Kind != syntax.CommentToken {
			previous = t.Value
		}
	}
	for _, candidate := range c.wordsAfter(ctx, previous, before+after) {
		content, isQuoted := strings.CutPrefix(candidate, "`")
		if !hasPrefixFold(candidate, word) && !hasPrefixFold(content, word) {
			continue
		}
		if !isQuoted && word != strings.ToUpper(word) {
			candidate = strings.ToLower(candidate)
		}
		candidates = append(candidates, candidate)
	}
	sorts.Sort(candidates)
	return word, slices.Compact(candidates)
}

// wordsAfter returns the keywords and names that are likely after the token previous in an input.
func (c *completer) wordsAfter(ctx context.Context, previous, input string) []string {
	switch previous {
	case ";":
		return syntax.KeywordsAfter("")
	case "SHOW", "LIST", "CREATE", "DROP", "ALTER", "INSERT", "RUN":
		return syntax.KeywordsAfter(previous)
	case "EMIT":
		return []string{string(syntax.EmitChanges), string(syntax.EmitFinal)}
	case "FROM", "JOIN", "INTO", "STREAM", "TABLE", "DESCRIBE":
		return c.sources(ctx)
	case "TERMINATE", "PAUSE", "RESUME":
		return c.list(ctx, "SHOW QUERIES")
	case ".":
		return c.columns(ctx, input)
	}
	return slices.Concat(syntax.Keywords(), c.list(ctx, "SHOW FUNCTIONS"), c.sources(ctx), c.columns(ctx, input))
}

func (c *completer) sources(ctx context.Context) []string {
	return slices.Concat(c.list(ctx, "SHOW STREAMS"), c.list(ctx, "SHOW TABLES"))
}

// columns returns the columns of the sources that an input names. The user types the SELECT list before FROM, so all
// sources count if the input names none.
func (c *completer) columns(ctx context.Context, input string) []string {
	all := c.sources(ctx)
	var sources, columns []string
	for t := range syntax.Tokens(input) {
		if name := syntax.QuoteName(t.Value); slices.Contains(all, name) && !slices.Contains(sources, name) {
			sources = append(sources, name)
		}
	}
	if sources == nil {
		sources = all
	}
	for _, source := range sources[:min(len(sources), maxDescribed)] {
		columns = append(columns, c.list(ctx, "DESCRIBE "+source)...)
	}
	return columns
}

// list returns the names in the first column of a statement's result, with quotes where they need them. It does not
// report errors, because a message would garble the input.
func (c *completer) list(ctx context.Context, statement string) []string {
	names, ok := c.lists[statement]
	if ok {
		return names
	}
	err := c.client.Execute(ctx, statement, func(event *wire.Event) error {
		if len(event.Row) > 0 {
			if name := textOf(event.Row[0]); cmdline.Printable(name) == name {
				names = append(names, syntax.QuoteName(name))
			}
		}
		return nil
	})
	if err == nil {
		if c.lists == nil {
			c.lists = map[string][]string{}
		}
		c.lists[statement] = names
	}
	return names
}
