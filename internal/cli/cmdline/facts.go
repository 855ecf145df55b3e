package cmdline

import (
	"fmt"
	"io"
	"strings"
)

// Facts is a list of names and values that is printed with one pair per line.
type Facts struct {
	env    *Env
	names  []string
	values []string
}

// NewFacts returns an empty list of name-value pairs.
func NewFacts(env *Env) *Facts { return &Facts{env: env} }

// Add appends a name and its value. An empty value is printed as "-".
func (f *Facts) Add(name string, value any) {
	text := fmt.Sprint(value)
	if text == "" {
		text = "-"
	}
	f.names = append(f.names, name)
	f.values = append(f.values, text)
}

// Write prints the list to standard output with the values aligned.
func (f *Facts) Write() error {
	width := 0
	for _, name := range f.names {
		width = max(width, len(name))
	}
	var b strings.Builder
	for i, name := range f.names {
		b.WriteString(f.env.Faint(name) + strings.Repeat(" ", width-len(name)+2) + f.values[i] + "\n")
	}
	_, err := io.WriteString(f.env.Out, b.String())
	return err
}
