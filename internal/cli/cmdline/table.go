package cmdline

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/mattn/go-runewidth"
)

// Column is a column of a Table.
type Column struct {
	// Name is the header, in upper case.
	Name string
	// Right aligns numbers.
	Right bool
	// Shrink lets a terminal that is too narrow truncate the column.
	Shrink bool
}

// Columns gives columns by their names: a name that starts with ">" is aligned
// to the right, one that starts with "~" may be truncated.
func Columns(names ...string) []Column {
	columns := make([]Column, len(names))
	for i, name := range names {
		right, shrink := strings.HasPrefix(name, ">"), strings.HasPrefix(name, "~")
		columns[i] = Column{Name: strings.TrimLeft(name, ">~"), Right: right, Shrink: shrink}
	}
	return columns
}

// Table is an aligned table without lines: two spaces between columns, the
// header in upper case. Only on a terminal it is coloured and cut to the width.
type Table struct {
	env     *Env
	columns []Column
	rows    [][]string
}

// NewTable returns an empty table.
func NewTable(env *Env, names ...string) *Table {
	return &Table{env: env, columns: Columns(names...)}
}

// Row adds a row; cells are printed as by fmt.Sprint, an empty one as "-".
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

// WriteDone writes a table of what was done; without rows nothing, since an error
// says why.
func (t *Table) WriteDone() error {
	if len(t.rows) == 0 {
		return nil
	}
	return t.Write()
}

// Write writes the table to standard output; without rows only its header.
func (t *Table) Write() error {
	if width := t.env.Width(); width > 0 {
		t.shrink(width)
	}
	widths := t.widths()
	header := make([]string, len(t.columns))
	for i, c := range t.columns {
		header[i] = t.env.Bold(c.Name)
	}
	var out strings.Builder
	for _, row := range append([][]string{header}, t.rows...) {
		gap := 0 // Spaces at the end of a line would wrap where the table just fits.
		for i, cell := range row {
			padding := widths[i] - cellWidth(cell)
			if t.columns[i].Right {
				gap, padding = gap+padding, 0
			}
			out.WriteString(strings.Repeat(" ", gap) + cell)
			gap = padding + 2
		}
		out.WriteByte('\n')
	}
	_, err := io.WriteString(t.env.Out, out.String())
	return err
}

// widths returns the columns that the widest cell of each takes.
func (t *Table) widths() []int {
	widths := make([]int, len(t.columns))
	for i, c := range t.columns {
		widths[i] = cellWidth(c.Name)
		for _, row := range t.rows {
			widths[i] = max(widths[i], cellWidth(row[i]))
		}
	}
	return widths
}

// escapes finds what colours text and takes no room.
var escapes = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// cellWidth is how many columns of a terminal a cell takes.
func cellWidth(cell string) int {
	width := 0
	for _, r := range escapes.ReplaceAllString(cell, "") {
		width += runewidth.RuneWidth(r) // By runes: the tables of what makes one character of several are a third of a megabyte.
	}
	return width
}

// truncate cuts a cell that is too wide. It stays painted if all of it is.
func truncate(cell string, width int) string {
	if cellWidth(cell) <= width {
		return cell
	}
	plain := escapes.ReplaceAllString(cell, "")
	end, room := 0, width-cellWidth("…")
	for i, r := range plain {
		if room -= runewidth.RuneWidth(r); room < 0 {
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

// minShrunk is what truncation leaves of a column at least.
const minShrunk = 10

// shrink truncates the columns that may be, the widest first, until the table
// fits into width or they are all as narrow as they may get.
func (t *Table) shrink(width int) {
	widths, total := t.widths(), 0
	for _, w := range widths {
		total += w + 2
	}
	for total-2 > width {
		widest := -1
		for i, c := range t.columns {
			if c.Shrink && widths[i] > minShrunk && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		cut := min(total-2-width, widths[widest]-minShrunk)
		widths[widest] -= cut
		total -= cut
		for _, row := range t.rows {
			row[widest] = truncate(row[widest], widths[widest])
		}
	}
}
