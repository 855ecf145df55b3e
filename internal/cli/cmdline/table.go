package cmdline

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mattn/go-runewidth"
)

// Column is a column of a Table.
type Column struct {
	// Name is the header, in upper case.
	Name string
	// Right aligns the column to the right, for numbers.
	Right bool
	// Shrink allows the column to be truncated if the terminal is too narrow.
	Shrink bool
}

// Columns returns columns with the given names. The prefix ">" aligns a column to the right, and the prefix "~" allows
// it to be truncated.
func Columns(names ...string) []Column {
	columns := make([]Column, len(names))
	for i, name := range names {
		right, shrink := strings.HasPrefix(name, ">"), strings.HasPrefix(name, "~")
		columns[i] = Column{Name: strings.TrimLeft(name, ">~"), Right: right, Shrink: shrink}
	}
	return columns
}

// Table prints aligned columns without borders, separated by two spaces. On a terminal, it is colored and truncated to
// fit the width.
type Table struct {
	env     *Env
	columns []Column
	rows    [][]string
	// flushed holds the widths of the columns at the last Flush. It is nil before the first one.
	flushed []int
}

// NewTable returns an empty table.
func NewTable(env *Env, names ...string) *Table {
	return NewTableOf(env, Columns(names...))
}

// NewTableOf is like NewTable for columns whose names are not constants.
func NewTableOf(env *Env, columns []Column) *Table {
	return &Table{env: env, columns: columns}
}

// Row appends a row. Cells are formatted with fmt.Sprint, and an empty cell is printed as "-".
func (t *Table) Row(cells ...any) {
	row := make([]string, len(t.columns))
	for i := range row {
		if i < len(cells) {
			row[i] = fmt.Sprint(cells[i])
		}
		if row[i] == "" {
			row[i] = "-"
		}
	}
	t.rows = append(t.rows, row)
}

// VerbatimRow appends a row with exactly one cell for each column. Unlike Row, it leaves an empty cell empty.
func (t *Table) VerbatimRow(cells []string) { t.rows = append(t.rows, slices.Clone(cells)) }

// WriteUnlessEmpty is like Write, but omits even the header if the table has no rows. Commands use it to list the
// operations that succeeded, so that they print only the error if all operations failed.
func (t *Table) WriteUnlessEmpty() error {
	if len(t.rows) == 0 {
		return nil
	}
	return t.Write()
}

// Write prints the table to standard output. An empty table consists of the header only.
func (t *Table) Write() error {
	_, err := io.WriteString(t.env.Out, t.render())
	return err
}

// Flush prints the rows and removes them, for a table that grows while it is printed. Only the first call prints the
// header. Later rows can widen a column, but never narrow it.
func (t *Table) Flush() error {
	err := t.Write()
	t.flushed, t.rows = t.widths(), nil
	return err
}

// Lines returns the lines that Write would print, truncated to width.
func (t *Table) Lines(width int) []string {
	var lines []string
	for line := range strings.Lines(t.render()) {
		lines = append(lines, Truncate(strings.TrimSuffix(line, "\n"), width))
	}
	return lines
}

func (t *Table) render() string {
	if width := t.env.Width(); width > 0 {
		t.shrink(width)
	}
	widths := t.widths()
	header := make([]string, len(t.columns))
	for i, c := range t.columns {
		header[i] = t.env.Bold(c.Name)
	}
	var out strings.Builder
	rows := t.rows
	if t.flushed == nil {
		rows = append([][]string{header}, rows...)
	}
	for _, row := range rows {
		gap := 0 // Write padding only before a cell, because trailing spaces could make a line wrap.
		for i, cell := range row {
			padding := widths[i] - CellWidth(cell)
			if cell == "" {
				gap += padding + 2
				continue
			}
			if t.columns[i].Right {
				gap, padding = gap+padding, 0
			}
			out.WriteString(strings.Repeat(" ", gap) + cell)
			gap = padding + 2
		}
		out.WriteByte('\n')
	}
	return out.String()
}

// widths returns the display width of each column.
func (t *Table) widths() []int {
	widths := make([]int, len(t.columns))
	copy(widths, t.flushed)
	for i, c := range t.columns {
		widths[i] = max(widths[i], CellWidth(c.Name))
		for _, row := range t.rows {
			widths[i] = max(widths[i], CellWidth(row[i]))
		}
	}
	return widths
}

// Printable quotes text that has control characters, so that the users of a topic cannot control the terminal.
func Printable(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// escapes matches ANSI color sequences, which have no display width.
var escapes = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// CellWidth returns the width of a cell in terminal columns.
func CellWidth(cell string) int {
	width := 0
	for _, r := range escapes.ReplaceAllString(cell, "") {
		// Add up the widths of single runes. Measuring grapheme clusters would need Unicode tables that add about 330
		// kB to the binary.
		width += runewidth.RuneWidth(r)
	}
	return width
}

// Truncate shortens a cell to the given width. It keeps the color if the whole cell has one color.
func Truncate(cell string, width int) string {
	if CellWidth(cell) <= width {
		return cell
	}
	plain := escapes.ReplaceAllString(cell, "")
	end, room := 0, width-CellWidth("…")
	for i, r := range plain {
		room -= runewidth.RuneWidth(r)
		if room < 0 {
			end = i
			break
		}
	}
	cut := plain[:end] + "…"
	if before, after, whole := strings.Cut(cell, plain); whole {
		return before + cut + after
	}
	return cut
}

// minTruncatedWidth is the minimum width of a truncated column.
const minTruncatedWidth = 10

// shrink truncates the shrinkable columns, widest first, until the table fits into width or all of them have the
// minimum width.
func (t *Table) shrink(width int) {
	widths, total := t.widths(), 0
	for _, w := range widths {
		total += w + 2
	}
	for total-2 > width {
		widest := -1
		for i, c := range t.columns {
			if c.Shrink && widths[i] > minTruncatedWidth && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		cut := min(total-2-width, widths[widest]-minTruncatedWidth)
		widths[widest] -= cut
		total -= cut
		for _, row := range t.rows {
			row[widest] = Truncate(row[widest], widths[widest])
		}
	}
}
