package cmdline

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// Format is the output format of a command.
type Format string

// These are the output formats.
const (
	// FormatTable prints aligned columns and human-readable sizes.
	FormatTable Format = "table"
	// FormatJSON prints one JSON document, in which numbers are not rounded and have no units.
	FormatJSON Format = "json"
	// FormatJSONL prints one JSON document per line, so that programs can read the output while the command runs.
	FormatJSONL Format = "jsonl"
)

// Output is the flag -o, --output of a command.
type Output struct {
	env     *Env
	format  Format
	formats []Format
}

// NewOutput adds the flag -o, --output to cmd and its subcommands. The first of the formats is the default. If no
// formats are given, they are table and json.
func NewOutput(env *Env, cmd *cobra.Command, formats ...Format) *Output {
	if len(formats) == 0 {
		formats = []Format{FormatTable, FormatJSON}
	}
	o := &Output{env: env, format: formats[0], formats: formats}
	cmd.PersistentFlags().VarP(o, "output", "o", "output `format`: "+o.list())
	env.CompleteFlag(cmd, "output", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		var names []string
		for _, f := range o.formats {
			names = append(names, string(f))
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	})
	return o
}

// Format returns the selected output format.
func (o *Output) Format() Format { return o.format }

// JSON reports whether the selected output format is [FormatJSON].
func (o *Output) JSON() bool { return o.format == FormatJSON }

// Write calls table if the output format is FormatTable. Otherwise it prints value as JSON.
func (o *Output) Write(value any, table func() error) error {
	if o.format == FormatTable {
		return table()
	}
	return o.env.WriteJSON(value)
}

func (o *Output) String() string { return string(o.format) }

// Type implements pflag.Value.
func (o *Output) Type() string { return "format" }

// Set implements pflag.Value.
func (o *Output) Set(s string) error {
	if !slices.Contains(o.formats, Format(s)) {
		return fmt.Errorf("want %s", o.list())
	}
	o.format = Format(s)
	return nil
}

func (o *Output) list() string {
	names := make([]string, len(o.formats))
	for i, f := range o.formats {
		names[i] = string(f)
	}
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

// WriteJSON writes a value to standard output as one indented JSON document.
func (e *Env) WriteJSON(value any) error { return encode(e.Out, value, "  ") }

// WriteJSONLine writes a value to standard output as one line of JSON.
func (e *Env) WriteJSONLine(value any) error { return encode(e.Out, value, "") }

func encode(w io.Writer, value any, indent string) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", indent)
	return encoder.Encode(value)
}
