package sql

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/restapi/wire"
)

// view prints the rows of one result.
type view interface {
	// add receives an event with one value for each column. It may buffer a bounded amount of rows.
	add(*wire.Event) error
	// flush prints the buffered rows.
	flush() error
}

// maxBufferedBytes is the size of the values at which a view prints its rows.
const maxBufferedBytes = 256 << 10

// jsonView prints each row as a JSON object on one line.
type jsonView struct {
	out    io.Writer
	names  [][]byte // as JSON strings
	buffer bytes.Buffer
}

func newJSONView(env *cmdline.Env, header wire.Header) *jsonView {
	v := &jsonView{out: env.Out}
	for _, column := range header.Columns {
		name, _ := json.Marshal(column.Name) // Every string can be encoded.
		v.names = append(v.names, name)
	}
	return v
}

func (v *jsonView) add(event *wire.Event) error {
	separator := '{'
	for i, value := range event.Row {
		fmt.Fprintf(&v.buffer, "%c%s:%s", separator, v.names[i], value)
		separator = ','
	}
	if event.IsDeleted {
		v.buffer.WriteString(`,"_deleted":true`)
	}
	v.buffer.WriteString("}\n")
	if v.buffer.Len() < maxBufferedBytes {
		return nil
	}
	return v.flush()
}

func (v *jsonView) flush() error {
	_, err := v.buffer.WriteTo(v.out)
	return err
}

// listView appends rows to a table. It never truncates a value.
type listView struct {
	env      *cmdline.Env
	header   wire.Header
	table    *cmdline.Table
	buffered int // bytes
}

func (v *listView) add(event *wire.Event) error {
	cells := cellsOf(v.env, event.Row)
	for i, column := range v.header.Columns {
		v.buffered += len(event.Row[i])
		if event.IsDeleted && !column.IsKey {
			cells[i] = ""
		}
	}
	if last := len(cells) - 1; event.IsDeleted {
		cells[last] = strings.TrimPrefix(cells[last]+" "+v.env.Faint("(deleted)"), " ")
	}
	v.table.VerbatimRow(cells)
	if v.buffered < maxBufferedBytes {
		return nil
	}
	return v.flush()
}

func (v *listView) flush() error {
	v.buffered = 0
	return v.table.Flush()
}

// liveMargin is the number of lines of the terminal that a liveView needs for the header, the footer and the cursor.
const liveMargin = 3

// liveView shows the current rows of a table on a terminal, and redraws them in place. The cursor cannot return to a
// line that has left the screen, so the view keeps only the most recently changed rows that fit.
type liveView struct {
	env    *cmdline.Env
	header wire.Header

	rows      []liveRow // in the order of their first appearance
	capacity  int       // the number of rows that fit, or 0 if the terminal must be measured again
	changes   int
	isPartial bool // a row has been evicted
	isCurrent bool // the screen shows rows
	drawn     int  // the number of lines on the screen
}

type liveRow struct {
	*wire.Event
	change int // the value of liveView.changes at the row's last change
}

func (v *liveView) add(event *wire.Event) error {
	v.changes++
	v.isCurrent = false
	i := slices.IndexFunc(v.rows, func(row liveRow) bool { return row.Key == event.Key })
	switch {
	case i >= 0 && event.IsDeleted:
		v.rows = slices.Delete(v.rows, i, i+1)
	case i >= 0:
		v.rows[i] = liveRow{event, v.changes}
	case !event.IsDeleted:
		v.rows = append(v.rows, liveRow{event, v.changes})
	}
	if v.capacity == 0 {
		v.capacity = max(v.env.Height()-liveMargin, 1)
	}
	for len(v.rows) > v.capacity {
		oldest := slices.MinFunc(v.rows, func(a, b liveRow) int { return cmp.Compare(a.change, b.change) })
		v.rows = slices.DeleteFunc(v.rows, func(row liveRow) bool { return row == oldest })
		v.isPartial = true
	}
	return nil
}

func (v *liveView) flush() error {
	if v.isCurrent {
		return nil
	}
	columns := columnsOf(v.header)
	for i := range columns {
		columns[i].Shrink = !columns[i].Right
	}
	table := cmdline.NewTableOf(v.env, columns)
	for _, row := range v.rows {
		table.VerbatimRow(cellsOf(v.env, row.Row))
	}
	footer := fmt.Sprintf("Rows: %d. Changes: %d.", len(v.rows), v.changes)
	if v.isPartial {
		footer = fmt.Sprintf("Only the most recently changed rows fit. Changes: %d.", v.changes)
	}
	width := v.env.Width()
	err := v.draw(append(table.Lines(width), v.env.Faint(cmdline.Truncate(footer, width))))
	v.isCurrent, v.capacity = true, 0
	return err
}

// erase removes the table from the screen until the next flush, so that other text can be printed above it.
func (v *liveView) erase() error {
	v.isCurrent = false
	return v.draw(nil)
}

// draw replaces the lines on the screen. It uses one write to avoid flicker.
func (v *liveView) draw(lines []string) error {
	const cursorUp, eraseBelow = "\x1b[%dA", "\r\x1b[J"
	var out bytes.Buffer
	if v.drawn > 0 {
		fmt.Fprintf(&out, cursorUp+eraseBelow, v.drawn)
	}
	for _, line := range lines {
		out.WriteString(line + "\n")
	}
	v.drawn = len(lines)
	_, err := out.WriteTo(v.env.Out)
	return err
}

func columnsOf(header wire.Header) []cmdline.Column {
	columns := make([]cmdline.Column, len(header.Columns))
	for i, column := range header.Columns {
		kind, _, _ := strings.Cut(column.Type, "(")
		isNumber := kind == "INTEGER" || kind == "BIGINT" || kind == "DOUBLE" || kind == "DECIMAL"
		columns[i] = cmdline.Column{Name: cmdline.Printable(column.Name), Right: isNumber}
	}
	return columns
}

func cellsOf(env *cmdline.Env, row []json.RawMessage) []string {
	cells := make([]string, len(row))
	for i, value := range row {
		if string(value) == "null" {
			cells[i] = env.Faint("NULL")
		} else {
			cells[i] = cmdline.Printable(textOf(value))
		}
	}
	return cells
}

// textOf returns the content of a JSON string, and the JSON of any other value.
func textOf(value json.RawMessage) string {
	var text string
	if value[0] == '"' && json.Unmarshal(value, &text) == nil {
		return text
	}
	return string(value)
}
