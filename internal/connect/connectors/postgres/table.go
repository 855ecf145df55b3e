package postgres

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// table converts the rows of one version of a table.
type table struct {
	*debezium.Table
	// codecs has one element for each column. Its parse function is nil if the events do not contain the column.
	codecs []codec
	// namespace and name hold the table's ID, so that events can share the interface values.
	namespace, name any
}

func (s *source) newTable(ctx context.Context, q querier, id debezium.TableID, columns []columnInfo, key []string,
) (*table, error) {
	types, err := readTypes(ctx, q, columns)
	if err != nil {
		return nil, err
	}
	t := &table{codecs: make([]codec, len(columns)), namespace: id.Namespace, name: id.Name}
	described := make([]debezium.Column, len(columns))
	mapper := typeMapper{s.config, s.settings, types}
	for i, column := range columns {
		t.codecs[i] = mapper.codec(column.Type, column.Modifier)
		described[i] = describeColumn(column, t.codecs[i], types)
	}
	if t.Table, err = s.emitter.NewTable(id, described, key); err != nil {
		return nil, err
	}
	for i := range t.codecs {
		if !t.Uses(i) {
			t.codecs[i] = codec{}
		}
	}
	return t, nil
}

// convert returns the value of a column from its text.
func (t *table) convert(e *debezium.Emitter, column int, text string) (any, error) {
	parse := t.codecs[column].parse
	if parse == nil {
		return nil, nil
	}
	value, err := parse(text)
	if err != nil {
		return e.ConversionFailed(t.Table, column, value, err)
	}
	return value, nil
}

func describeColumn(info columnInfo, c codec, types typeCatalog) debezium.Column {
	declared := types[info.Type]
	base, modifier := types.resolve(info.Type, info.Modifier)
	column := debezium.Column{
		Name:     info.Name,
		TypeName: declared.Name,
		IsText: base.Kind == "e" ||
			slices.Contains([]string{"text", "varchar", "bpchar", "char", "name", "citext"}, base.Name),
	}
	if base.Element != 0 {
		base = types[base.Element]
	}
	column.Length, column.Scale = jdbcSize(base.Name, modifier)
	if info.isInSnapshot && declared.Name == "numeric" && modifier == noModifier {
		column.Length, column.Scale = 0, debezium.Unknown // Debezium asks the driver in another way here.
	}
	serial := map[string]string{"int2": "smallserial", "int4": "serial", "int8": "bigserial"}[declared.Name]
	if serial != "" && strings.Contains(info.Default, "nextval(") {
		column.TypeName = serial
	}
	if c.schema != nil {
		schema := *c.schema
		schema.Optional = schema.Optional || !info.NotNull
		schema.Default = defaultValue(info.Default, declared, c)
		column.Schema = &schema
		column.Fallback, _ = c.parse(c.zero) // An error leaves it null.
		if schema.Name == "io.debezium.time.ZonedTimestamp" {
			column.Fallback = "1970-01-01T00:00:00Z" // Unlike other values, it never has a fraction.
		}
	}
	return column
}

// defaultValue returns the default of a column's schema, or nil. As in Debezium, only some types have one, and the
// result of a function counts as zero.
func defaultValue(expression string, t typeInfo, c codec) any {
	const supported = " bit varbit bool bpchar varchar text numeric float4 float8 int2 int4 int8 json jsonb xml uuid " +
		"date time timestamp timestamptz interval "
	isEnum := t.Kind == "e"
	if expression == "" || strings.HasPrefix(expression, "NULL::") || c.schema.Type == connect.TypeStruct ||
		!isEnum && !strings.Contains(supported, " "+t.Name+" ") {
		return nil
	}
	text := expression
	const generated = `(?i)^\(?[\w.]+\(.*\)|^(current_(timestamp|time|date)|localtime|localtimestamp)$`
	if regexp.MustCompile(generated).MatchString(expression) {
		if isEnum {
			return nil
		}
		text = map[string]string{"uuid": "00000000-0000-0000-0000-000000000000", "json": "{}", "jsonb": "{}"}[t.Name]
		if text == "" {
			text = c.zero
		}
	} else if literal := regexp.MustCompile(`'((?:[^']|'')*)'`).FindStringSubmatch(expression); literal != nil {
		text = strings.ReplaceAll(literal[1], "''", "'")
	}
	value, err := c.parse(text)
	if !debezium.HasResult(err) {
		return nil
	}
	return value
}
