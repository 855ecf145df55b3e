package kafkascripts

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// missingValue is printed for a cell without a value.
const missingValue = "-"

// paddedTable lists the columns of a table as Kafka's group tools print it: each cell is padded with spaces to the
// width of its column, and one space separates the cells. A longer value shifts the rest of its row.
type paddedTable []paddedColumn

type paddedColumn struct {
	title string
	width int
	// grows makes the column as wide as its longest value, if that exceeds width.
	grows bool
}

// paddedRow holds the values of a row by column title.
type paddedRow map[string]any

func fixed(title string, width int) paddedColumn { return paddedColumn{title: title, width: width} }

func growing(title string, minWidth int) paddedColumn {
	return paddedColumn{title: title, width: minWidth, grows: true}
}

func (t *paddedTable) addIf(condition bool, columns ...paddedColumn) {
	if condition {
		*t = append(*t, columns...)
	}
}

// print prints an empty line, the titles and the rows.
func (t paddedTable) print(in *invocation, rows []paddedRow) {
	in.printf("\n%s\n", strings.Join(t.lines(rows), "\n"))
}

// lines returns the line of titles, followed by one line for each row.
func (t paddedTable) lines(rows []paddedRow) []string {
	lines := make([]string, 1+len(rows))
	for i, column := range t {
		cells := []string{column.title}
		for _, row := range rows {
			value, ok := row[column.title]
			if !ok {
				value = missingValue
			}
			cells = append(cells, fmt.Sprint(value))
		}
		if column.grows {
			column.width = maxLength(column.width, cells[1:])
		}
		for line, cell := range cells {
			if i > 0 {
				lines[line] += " "
			}
			lines[line] += fmt.Sprintf("%-*s", column.width, cell)
		}
	}
	return lines
}

// maxLength returns the number of characters of the longest text, but at least minimum.
func maxLength(minimum int, texts []string) int {
	for _, text := range texts {
		minimum = max(minimum, utf8.RuneCountInString(text))
	}
	return minimum
}
