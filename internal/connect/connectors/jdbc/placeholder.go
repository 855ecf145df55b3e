package jdbc

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
)

// placeholder is the default of Debezium's unavailable.value.placeholder. It replaces a large value that an update has
// not changed, and that the source's log therefore lacks.
const (
	placeholder     = "__debezium_unavailable_value"
	unavailableMark = 'x'
)

// unavailableFields returns one character for each field of the new row, which is unavailableMark for a placeholder. It
// returns "" if there is none. It raises an alert if the placeholder will be stored, because the row is new.
func (s *sink) unavailableFields(c change, table string) string {
	row, ok := c.row.Value.(*connect.Struct)
	if !ok || c.action != writeRow || !slices.ContainsFunc(row.Values, isPlaceholder) {
		return ""
	}
	if c.isNewRow || s.insertMode == modeInsert {
		s.reportPlaceholder(table)
	}
	return joinEach(row.Values, "", func(value any) string {
		if isPlaceholder(value) {
			return string(unavailableMark)
		}
		return "-"
	})
}

func isPlaceholder(value any) bool {
	switch value := value.(type) {
	case string:
		return value == placeholder
	case []byte:
		return string(value) == placeholder
	case []any:
		return len(value) == 1 && isPlaceholder(value[0])
	}
	return false
}

func (s *sink) reportPlaceholder(table string) {
	s.task.Monitor.SetAlert("placeholder_stored", fmt.Sprintf("A row of the table %s has %s instead of a large "+
		"value. Set REPLICA IDENTITY FULL on the source table, and correct the row.", table, placeholder))
}

// checkPlaceholders raises an alert if an upsert has stored a placeholder, because the table lacked the row. It must
// run after the writes.
func (s *sink) checkPlaceholders(ctx context.Context, writes []write) error {
	const maxRows = 500
	if s.insertMode != modeUpsert {
		return nil
	}
	byPlan := map[*plan][]write{}
	for _, w := range writes {
		if slices.ContainsFunc(w.plan.columns, isUnavailable) {
			byPlan[w.plan] = append(byPlan[w.plan], w)
		}
	}
	for p, all := range byPlan {
		for part := range slices.Chunk(all, maxRows) {
			sql, args := s.placeholderQuery(p, part)
			rows, err := s.queryAll(ctx, sql, args...)
			if err != nil {
				return fmt.Errorf("cannot search the table %s for placeholders: %w", p.table, err)
			}
			if len(rows) > 0 {
				s.reportPlaceholder(p.table.String())
			}
		}
	}
	return nil
}

func isUnavailable(c column) bool { return c.isUnavailable }

// placeholderQuery returns a query that has a result if one of the written rows has a placeholder. It checks only one
// column, because a new row gets all placeholders of its record.
func (s *sink) placeholderQuery(p *plan, writes []write) (sql string, args []any) {
	rows := joinEach(writes, " OR ", func(w write) string {
		var equations []string
		for i, c := range p.columns {
			if c.isKey {
				args = append(args, w.args[i])
				equations = append(equations, s.db.quote(c.name)+" = "+c.expression(s.db.placeholder(len(args))))
			}
		}
		return strings.Join(equations, " AND ")
	})
	// These expressions remove the syntax of JSON, bytes and arrays. PostgreSQL shows bytes in hexadecimal.
	name := s.db.quote(p.columns[slices.IndexFunc(p.columns, isUnavailable)].name)
	text := choose(s.db, "btrim("+name+"::text, "+s.db.literal(`{}"\x`)+")", `TRIM('"' FROM `+name+")")
	// Unlike the update itself, the comparison would make PostgreSQL read and decompress each large value.
	isSmall := choose(s.db, "pg_column_size("+name+") < 2048", "TRUE")
	return fmt.Sprintf("SELECT 1 FROM %s WHERE (%s) AND %s AND %s IN ('%s', '%[5]x') LIMIT 1",
		p.table.sql(s.db), rows, isSmall, text, placeholder), args
}
