package debezium

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

const failureModeKey = "event.converting.failure.handling.mode"

// Inexact is the error of a conversion whose result is that of Debezium, but differs from the value in the database.
// The conversion returns both. The text says what has changed and what to do, and never contains the value.
type Inexact string

func (e Inexact) Error() string { return string(e) }

// HasResult reports whether a conversion has a result, given its error.
func HasResult(err error) bool {
	_, isInexact := errors.AsType[Inexact](err)
	return err == nil || isInexact
}

// ConversionFailed returns what replaces a value whose conversion has returned result and an error. An inexact result
// is kept. Otherwise event.converting.failure.handling.mode chooses between null and an error. cause must not contain
// the value.
func (e *Emitter) ConversionFailed(t *Table, position int, result any, cause error) (any, error) {
	switch column := t.Columns[position]; {
	case HasResult(cause):
		e.reportChange(t, position, cause.Error())
		return result, nil
	case e.config.settings.String(failureModeKey) == "fail" || !column.Schema.Optional:
		return nil, fmt.Errorf("cannot convert a value of the column %s.%s: %w", t.ID, column.Name, cause)
	}
	e.reportChange(t, position, "a value became null, because "+cause.Error())
	return nil, nil
}

// reportChange logs that events lack the values of a column, and raises an alert that lasts until the task restarts.
func (e *Emitter) reportChange(t *Table, position int, reason string) {
	const maxListed = 5
	if t.hasWarned[position] || e.config.settings.String(failureModeKey) == "skip" {
		return
	}
	t.hasWarned[position] = true
	name := t.Columns[position].Name
	e.logger.Warn("Events do not have the values of a column", "table", t.ID.String(), "column", name, "reason", reason)
	entry := fmt.Sprintf("In %s.%s, %s.", t.ID, name, reason)
	if slices.Contains(e.changedColumns, entry) {
		return
	}
	e.changedColumns = append(e.changedColumns[max(0, len(e.changedColumns)+1-maxListed):], entry)
	e.monitor.SetAlert("values_changed", "Events differ from the database. "+strings.Join(e.changedColumns, " ")+
		" The log names all such columns. To accept this, add them to column.exclude.list, or set "+failureModeKey+
		" to skip.")
}
