package sqltest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/syntax"
)

// assertSource compares a definition with the kind, the columns and the properties that the statement lists.
func (e *execution) assertSource(s *syntax.AssertSource) error {
	source, err := e.box.Source(s.Name.Name)
	if err != nil {
		return err
	}
	if source.Kind != catalog.Kind(s.Kind) {
		return mismatch("the kind of "+source.Name+" differs", string(s.Kind), string(source.Kind))
	}
	columns, err := e.box.Planner.Columns(source.Kind, s.Columns)
	if err != nil {
		return err
	}
	if want, got := describe(columns), describe(source.Columns); len(columns) > 0 && want != got {
		return mismatch("the columns of "+source.Name+" differ", want, got)
	}
	for _, p := range s.With {
		if err := assertProperty(source, p); err != nil {
			return err
		}
	}
	return nil
}

// describe lists the key columns first, because only the order among the columns of one role affects records.
func describe(columns []catalog.Column) string {
	var items []string
	for _, role := range []catalog.Role{catalog.Key, catalog.Value, catalog.Header} {
		for _, c := range columns {
			if c.Role == role {
				items = append(items, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", c.Name, c.Type, role, c.HeaderKey)))
			}
		}
	}
	return strings.Join(items, ", ")
}

func assertProperty(s *catalog.Source, p syntax.Property) error {
	properties := map[string]string{
		"KAFKA_TOPIC":       s.Topic,
		"PARTITIONS":        strconv.Itoa(int(s.Partitions)),
		"FORMAT":            strings.Join(slices.Compact([]string{s.KeyFormat.Name, s.ValueFormat.Name}), " and "),
		"KEY_FORMAT":        s.KeyFormat.Name,
		"VALUE_FORMAT":      s.ValueFormat.Name,
		"WRAP_SINGLE_VALUE": strings.ToUpper(strconv.FormatBool(!s.ValueFormat.IsUnwrapped)),
		"TIMESTAMP":         s.TimestampColumn,
		"TIMESTAMP_FORMAT":  s.TimestampFormat,
	}
	name, want := strings.ToUpper(p.Name), p.Value.Value
	if name != "KAFKA_TOPIC" && name != "TIMESTAMP_FORMAT" {
		want = identifier(want)
	}
	switch got, ok := properties[name]; {
	case !ok:
		return syntax.Errorf(p, "the property %s cannot be asserted", name).
			WithHint("use one of %s", strings.Join(sorts.SortedKeys(properties), ", "))
	case got != want:
		return mismatch(fmt.Sprintf("%s of %s differs", name, s.Name), want, got)
	}
	return nil
}
