package transforms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
)

const placementKey = "table.fields.additional.placement"

func outboxPlugin() connect.Plugin {
	column := func(name, fallback, content string) connect.Setting {
		return connect.Setting{Name: name, Default: fallback, Doc: "The column with " + content + "."}
	}
	choice := func(name, doc string, values ...string) connect.Setting {
		return connect.Setting{Name: name, Default: values[0], Values: values, Doc: doc}
	}
	flag := func(name, doc string) connect.Setting {
		return connect.Setting{Name: name, Type: connect.SettingBool, Default: "false", Doc: doc}
	}
	return connect.Plugin{
		Class: debeziumPackage + "outbox.EventRouter", Doc: "Turns the rows of an outbox table into events.",
		Settings: []connect.Setting{
			column("table.field.event.id", "id", "the event's ID, which becomes the header id"),
			column("table.field.event.key", "aggregateid", "the key"),
			column("table.field.event.payload", "payload", "the value"),
			column("table.field.event.timestamp", "", "the timestamp. The default is the time of the change event"),
			column("table.field.event.schema.version", "", "the version of the envelope's schema"),
			column("route.by.field", "aggregatetype", "the text from which the topic is derived"),
			{
				Name: placementKey,
				Type: connect.SettingList,
				Doc:  "Further columns as column:placement[:name], where placement is header, envelope or partition.",
			},
			choice(
				"table.field.additional.missing",
				"What to do if a further column does not exist.",
				"error",
				"ignore",
			),
			{
				Name:    "route.topic.regex",
				Default: "(?<routedByValue>.*)",
				Doc:     "A regular expression for route.by.field.",
			},
			{Name: "route.topic.replacement", Default: "outbox.event.${routedByValue}", Doc: "The topic."},
			flag("route.tombstone.on.empty.payload", "Write a tombstone if the payload is null or blank."),
			choice("table.op.invalid.behavior", "Log and skip an updated row, or fail.", "warn", "error", "fatal"),
			flag("table.expand.json.payload", "Parse a payload in JSON, and infer its schema."),
			choice("table.json.payload.null.behavior", "What a null member becomes.", "ignore", "optional_bytes"),
			choice(
				"table.json.payload.empty.array.behavior",
				"What an empty array becomes.",
				"ignore",
				"optional_string",
			),
			{Name: "field.name.adjustment.mode", Default: "none", Support: connect.Unsupported},
			{
				Name: "table.fields.additional.error.on.missing", Default: "true", Support: connect.Unsupported,
				Doc: "Set table.field.additional.missing to ignore.",
			},
			{Name: "table.field.event.type", Support: connect.Ignored},
			{Name: "tracing.*", Support: connect.Ignored},
		},
		NewTransform: newOutbox,
	}
}

// outbox is EventRouter.
type outbox struct {
	// These are the names of columns. timestamp and version may be empty.
	id, key, payload, routeBy, timestamp, version string

	topic           *rewriter
	placements      []placement
	hasEnvelope     bool
	ignoresMissing  bool
	writesTombstone bool
	onUpdate        string
	// expander is nil unless payloads are expanded.
	expander   *expander
	envelopeOf func(outboxEnvelope) (*layout, error)
}

// placement is an element of table.fields.additional.placement.
type placement struct{ column, place, name string }

// outboxEnvelope holds everything on which the schema of an envelope depends.
type outboxEnvelope struct {
	row, payload *connect.Schema
	route        string
	version      int32
}

func newOutbox(config *connect.Config) (_ connect.Transform, err error) {
	o := &outbox{
		id:      config.String("table.field.event.id"),
		key:     config.String("table.field.event.key"),
		payload: config.String("table.field.event.payload"),
		routeBy: config.String("route.by.field"),
		timestamp: config.String(
			"table.field.event.timestamp",
		),
		version:         config.String("table.field.event.schema.version"),
		ignoresMissing:  config.String("table.field.additional.missing") == "ignore",
		writesTombstone: config.Bool("route.tombstone.on.empty.payload"),
		onUpdate:        config.String("table.op.invalid.behavior"),
	}
	o.envelopeOf = memo.Func(o.envelopeLayout)
	for _, element := range config.List(placementKey) {
		parts := append(strings.Split(element, ":"), "", "")
		p := placement{
			strings.TrimSpace(parts[0]),
			strings.ToLower(strings.TrimSpace(parts[1])),
			strings.TrimSpace(parts[2]),
		}
		if !slices.Contains([]string{"header", "envelope", "partition"}, p.place) {
			return nil, connect.Invalidf(placementKey, "%q needs a placement, such as %s:header", element, p.column)
		}
		p.name = cmp.Or(p.name, p.column)
		o.placements, o.hasEnvelope = append(o.placements, p), o.hasEnvelope || p.place == "envelope"
	}
	if config.Bool("table.expand.json.payload") {
		o.expander = &expander{
			keepsNull:        config.String("table.json.payload.null.behavior") != "ignore",
			keepsEmptyArrays: config.String("table.json.payload.empty.array.behavior") != "ignore",
		}
	}
	o.topic, err = newRewriter(config, "route.topic.regex", "route.topic.replacement")
	return o.apply, err
}

func (o *outbox) apply(r *connect.Record) (bool, error) {
	event, ok := r.Value.Value.(*connect.Struct)
	if !ok || !isEnvelope(r.Value) {
		return r.Value.Value != nil, nil
	}
	switch event.Get("op") {
	case "d":
		return false, nil
	case "u":
		return false, o.rejectUpdate(r)
	}
	row, err := asStruct(event.Get("after"))
	if err != nil {
		return false, errors.New("the event has no inserted row. Do not truncate an outbox table; delete its rows")
	}
	route, err := typedField[string](row, o.routeBy)
	if err != nil || route == nil {
		return false, cmp.Or(err, fmt.Errorf("the column %s is null, so the event has no topic", o.routeBy))
	}
	result := connect.Record{Offset: r.Offset, Headers: r.Headers}
	result.Topic, _ = o.topic.rewrite(*route)
	var keyErr, valueErr, timeErr error
	result.Key, keyErr = field(row, o.key)
	result.Value, valueErr = o.value(row, *route)
	result.Timestamp, timeErr = o.time(event, row)
	if err := errors.Join(keyErr, valueErr, timeErr, o.place(&result, row)); err != nil {
		return false, err
	}
	*r = result
	return true, nil
}

func (o *outbox) rejectUpdate(r *connect.Record) error {
	level := slog.LevelWarn
	switch o.onUpdate {
	case "fatal":
		return errors.New("a row of the outbox table was updated. Only insert and delete rows, or set " +
			"table.op.invalid.behavior to warn")
	case "error":
		level = slog.LevelError
	}
	//nolint:sloglint // A transform has no logger. The default one of a task's process is the task's.
	slog.Log(context.Background(), level, "Skipping an update of an outbox table", "topic", r.Topic)
	return nil
}

// place sets the headers and the partition.
func (o *outbox) place(r *connect.Record, row *connect.Struct) error {
	id, err := field(row, o.id)
	if err != nil {
		return err
	}
	addHeader(r, "id", id)
	for _, p := range o.placements {
		switch data, err := field(row, p.column); {
		case err != nil && !o.ignoresMissing:
			return err
		case err != nil:
		case p.place == "header":
			addHeader(r, p.name, data)
		case p.place == "partition":
			if r.Partition, err = typedField[int32](row, p.column); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *outbox) time(event, row *connect.Struct) (time.Time, error) {
	if o.timestamp != "" {
		if n, err := typedField[int64](row, o.timestamp); err != nil {
			return time.Time{}, err
		} else if n != nil {
			return debeziumTime(*n, row.Schema.Fields[row.Schema.FieldIndex(o.timestamp)])
		}
	}
	if millis, ok := event.Get("ts_ms").(int64); ok {
		return time.UnixMilli(millis), nil
	}
	return time.Time{}, nil
}

func debeziumTime(n int64, f connect.Field) (time.Time, error) {
	switch f.Schema.Name {
	case "io.debezium.time.Timestamp":
		return time.UnixMilli(n), nil
	case "io.debezium.time.MicroTimestamp":
		return time.UnixMilli(n / 1e3), nil
	case "io.debezium.time.NanoTimestamp":
		return time.UnixMilli(n / 1e6), nil
	}
	return time.Time{}, fmt.Errorf("the column %s must be a timestamp without a time zone", f.Name)
}

func (o *outbox) value(row *connect.Struct, route string) (connect.Data, error) {
	payload, err := field(row, o.payload)
	text, isText := payload.Value.(string)
	switch {
	case err != nil, o.writesTombstone && (payload.Value == nil || isText && strings.TrimSpace(text) == ""):
		return connect.Data{}, err
	case o.expander != nil && isText:
		if payload, err = o.expander.expand(o.payload, payload); err != nil {
			return connect.Data{}, err
		}
	}
	if !o.hasEnvelope {
		return payload, nil
	}
	return o.wrap(payload, row, route)
}

func (o *outbox) wrap(payload connect.Data, row *connect.Struct, route string) (connect.Data, error) {
	key := outboxEnvelope{row: row.Schema, payload: payload.Schema, route: route}
	if o.version != "" {
		if version, err := typedField[int32](row, o.version); err != nil {
			return connect.Data{}, err
		} else if version != nil {
			key.version = *version
		}
	}
	l, err := o.envelopeOf(key)
	if err != nil {
		return connect.Data{}, err
	}
	envelope, err := l.build(row, true)
	if err != nil {
		return connect.Data{}, err
	}
	envelope.Values[0] = payload.Value
	return connect.Data{Schema: l.schema, Value: envelope}, nil
}

func (o *outbox) envelopeLayout(e outboxEnvelope) (*layout, error) {
	name := e.route
	if last := strings.LastIndexByte(e.row.Name, '.') + 1; e.row.Name != "" {
		name = e.row.Name[:last] + e.route + "." + e.row.Name[last:]
	}
	l := newLayout(&connect.Schema{Type: connect.TypeStruct, Name: name, Version: int(e.version)})
	l.add("payload", e.payload, -1)
	for _, p := range o.placements {
		if i := e.row.FieldIndex(p.column); i >= 0 && p.place == "envelope" {
			l.add(p.name, e.row.Fields[i].Schema, i)
		}
	}
	return l, l.err
}
