package jdbc

import (
	"context"
	"strings"

	"moldau.dev/moldau/connect"
)

// action is what a record does to its table.
type action uint8

const (
	skipRecord action = iota
	writeRow
	deleteRow
	truncateTable
)

// change is a record without the envelope of a change event.
type change struct {
	action action
	// row is the new row, or the old row of a delete event. It may be null unless the action is writeRow.
	row connect.Data
	// source is the field of that name in a change event.
	source *connect.Struct
}

// translate returns the write for a record. It creates or alters the table if necessary.
func (s *sink) translate(ctx context.Context, record *connect.SinkRecord) (write, error) {
	w := write{record: record}
	c, err := s.changeOf(record.Value)
	if err != nil || c.action == skipRecord {
		return w, err
	}
	key := planKey{action: c.action, topic: record.Topic, row: c.row.Schema}
	if key.table, err = s.tableOf(record.Topic, c); err != nil || key.table == "" {
		return w, err
	}
	if s.keyMode == keyRecordKey && c.action != truncateTable {
		if record.Key.Value == nil || record.Key.Schema == nil {
			return w, dataErrorf(
				"the key mode record_key needs a key with a schema. Check the records and key.converter",
			)
		}
		key.key = record.Key.Schema
	}
	p, err := s.planFor(ctx, key)
	if err != nil || p == nil {
		return w, err
	}
	w.statement, w.args = &p.statement, make([]any, len(p.columns))
	for i, column := range p.columns {
		value := column.value(record, c.row.Value)
		if value == nil && (s.replacesNull || !column.schema.Optional) {
			value = column.schema.Default
		}
		if w.args[i], err = column.argument(value); err != nil {
			return w, dataErrorf("cannot convert the field %s: %w", column.name, err)
		}
	}
	return w, nil
}

func (s *sink) changeOf(value connect.Data) (change, error) {
	switch {
	case value.Value == nil && s.canDelete && s.keyMode == keyRecordKey:
		return change{action: deleteRow}, nil
	case value.Value == nil && s.vendor == debezium:
		return change{}, nil
	case value.Value == nil:
		return change{}, dataErrorf(
			"the record is a tombstone. Set delete.enabled=true, or drop tombstones with a transform",
		)
	case value.Schema == nil:
		return change{}, dataErrorf(
			"the value has no schema. Use a converter with schemas, such as AvroConverter, or " +
				"JsonConverter with schemas.enable=true",
		)
	}
	event, isStruct := value.Value.(*connect.Struct)
	if !isStruct && (value.Schema.Type != connect.TypeString || s.stringColumn == "") {
		return change{}, dataErrorf(
			"the value must be a struct, but has the type %s. Check value.converter",
			value.Schema.Type,
		)
	}
	switch name := value.Schema.Name; {
	case s.vendor != debezium:
	case strings.Contains(name, "SchemaChangeValue"):
		return change{}, nil
	case strings.HasSuffix(name, "CloudEvents.Envelope"):
		return change{}, dataErrorf("CloudEvents are not supported. Run this connector on a Java worker")
	case strings.HasSuffix(name, ".Envelope"), name == "" && value.Schema.FieldIndex("op") >= 0:
		return s.unwrap(event)
	}
	return change{action: writeRow, row: value}, nil
}

// unwrap interprets one of Debezium's change events.
func (s *sink) unwrap(event *connect.Struct) (c change, _ error) {
	c.source, _ = event.Get("source").(*connect.Struct)
	image := "after"
	switch op := event.Get("op"); {
	case op == "t" && s.canTruncate:
		c.action = truncateTable
		return c, nil
	case op == "t", op == "d" && !s.canDelete:
		return c, nil
	case op == "d" && s.keyMode == keyRecordKey:
		c.action = deleteRow
		return c, nil
	case op == "d":
		c.action, image = deleteRow, "before"
	default:
		c.action = writeRow
	}
	row, ok := event.Get(image).(*connect.Struct)
	if !ok {
		return c, dataErrorf("the field %s of the change event is not a row", image)
	}
	c.row = connect.Data{Schema: row.Schema, Value: row}
	return c, nil
}

// tableOf returns the unparsed name of a change's table, or "" if the change must be skipped.
func (s *sink) tableOf(topic string, c change) (string, error) {
	const variable = "${source."
	table := s.tableFor(topic)
	switch {
	case table == "":
		return "", dataErrorf("topics.to.tables.mapping has no table for the topic %s", topic)
	case s.vendor != debezium || !strings.Contains(table, variable):
		return table, nil
	case c.source == nil && c.action == deleteRow:
		return "", nil // The delete event before this tombstone has removed the row.
	case c.source == nil:
		return "", dataErrorf("the name of the table uses ${source}, but the record is not a change event")
	}
	parts := strings.Split(table, variable)
	for i := 1; i < len(parts); i++ {
		field, rest, _ := strings.Cut(parts[i], "}")
		value, ok := c.source.Get(field).(string)
		if !ok {
			return "", dataErrorf(
				"the name of the table uses source.%s, but the change event has no such string",
				field,
			)
		}
		parts[i] = value + rest
	}
	return strings.Join(parts, ""), nil
}
