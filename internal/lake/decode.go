package lake

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/datafile"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/rowavro"
	"moldau.dev/moldau/internal/schema/row/rowjson"
	"moldau.dev/moldau/internal/schema/row/rowproto"
	"moldau.dev/moldau/internal/schema/serde"
)

const (
	// valueColumn holds a value that is not a struct, and bytesColumn holds one without a schema that is not text.
	valueColumn = "value"
	bytesColumn = "value_bytes"
	// maxFormats is the number of schema IDs that one round remembers.
	maxFormats = 256
)

// errDeleted is the result of decoding a change event that deletes its row.
var errDeleted = errors.New("the event deletes a row")

// format is one way in which the values of a topic become columns.
type format struct {
	fields []row.Field
	// decode returns one value for each field. The values do not share the memory of payload.
	decode func(payload []byte) ([]any, error)

	// encoder converts the rows of this format to layout. Both are nil until the format is used.
	layout  *datafile.Layout
	encoder *datafile.Encoder
}

// failingFormat returns a format that turns every record into a row with an error.
func failingFormat(problem error) *format {
	return &format{decode: func([]byte) ([]any, error) { return nil, problem }}
}

// singleColumn returns a format with one column.
func singleColumn(name string, t *row.Type, decode func([]byte) (any, error)) *format {
	return &format{fields: []row.Field{{Name: name, Type: t}}, decode: func(payload []byte) ([]any, error) {
		value, err := decode(payload)
		return []any{value}, err
	}}
}

// decoder finds the format of each record in one round. It is not safe for concurrent use.
type decoder struct {
	settings tableconfig.Topic
	// subject and keySubject are the subjects of the topic's values and keys.
	subject, keySubject string
	registry            registryclient.Transport
	cache               *serde.Cache

	// null is for tombstones. text and binary are for values without a schema.
	null, text, binary *format
	// byPrefix maps a schema ID, including any Protobuf message indexes, to its format.
	byPrefix map[string]*format
	// byID holds the results of lookUp.
	byID map[schema.ID]lookupResult
	// unframed is the format of values without a schema ID if the topic's subject exists, and nil otherwise. It is
	// valid if knowsSubject is true.
	unframed     *format
	knowsSubject bool
	// hasKeySubject says whether keySubject exists. It is nil until that is known.
	hasKeySubject *bool
}

// lookupResult holds either a schema, or the reason why the records with its ID cannot be decoded.
type lookupResult struct {
	schema  *serde.Schema
	problem error
}

func newDecoder(
	topic string,
	settings tableconfig.Topic,
	registry registryclient.Transport,
	cache *serde.Cache,
) *decoder {
	d := &decoder{
		settings: settings, subject: topic + "-value", keySubject: topic + "-key", registry: registry, cache: cache,
		byPrefix: map[string]*format{}, byID: map[schema.ID]lookupResult{},
		null: &format{decode: func([]byte) ([]any, error) { return nil, nil }},
		text: singleColumn(valueColumn, stringType, func(b []byte) (any, error) { return string(b), nil }),
		binary: singleColumn(bytesColumn, bytesType, func(b []byte) (any, error) {
			return bytes.Clone(b), nil
		}),
	}
	if settings.Mode == tableconfig.Debezium {
		d.text = singleColumn(valueColumn, stringType, unwrapJSONEvent)
		d.binary = failingFormat(errNoEvent)
	}
	return d
}

// formatOf returns the format of a record's value, and the bytes to pass to its decode function. It fails only if the
// registry is unavailable. Any problem of the record itself leads to a format whose decode function fails.
func (d *decoder) formatOf(ctx context.Context, in *input) (_ *format, payload []byte, _ error) {
	if in.Value == nil {
		return d.null, nil, nil
	}
	if !d.settings.UsesSchemas {
		return d.schemaless(in.Value), in.Value, nil
	}
	framed := in.Value
	for _, h := range slices.Backward(in.Headers) { // The last header takes precedence, as in Confluent's clients.
		if h.Key == schema.ValueIDHeader && h.Value != nil {
			framed = slices.Concat(h.Value, in.Value)
			break
		}
	}
	var problem error
	if id, rest, ok := schema.ReadID(framed); ok && id != (schema.ID{}) {
		found, err := d.schemaByID(ctx, id)
		if err != nil {
			return nil, nil, err
		}
		if found.schema != nil {
			f, payload := d.formatFor(found.schema, framed, rest)
			return f, payload, nil
		}
		problem = found.problem
	}
	if err := d.lookUpSubject(ctx); err != nil {
		return nil, nil, err
	}
	switch {
	case problem != nil && (d.unframed != nil || !errors.Is(problem, errUnknownSchema)):
		return failingFormat(problem), nil, nil
	case d.unframed != nil:
		return d.unframed, in.Value, nil
	}
	// The topic has no schema, so any bytes that look like an unknown schema ID are just data.
	return d.schemaless(in.Value), in.Value, nil
}

// keyPrefix returns the length of the schema ID in the key of a Debezium event, or 0 if it has none. The ID changes
// with the key's schema, although the key still belongs to the same row. It fails only if the registry is unavailable.
//
// A binary key, such as a big-endian number, can look like a schema ID, and cutting it would merge different rows. The
// subject of the keys must therefore exist. The value cannot decide this, because a tombstone has none.
func (d *decoder) keyPrefix(ctx context.Context, in *input) (int, error) {
	_, rest, isFramed := schema.ReadID(in.Key)
	isKeyID := func(h record.Header) bool { return h.Key == schema.KeyIDHeader && h.Value != nil }
	if d.settings.Mode != tableconfig.Debezium || !d.settings.UsesSchemas || !isFramed ||
		slices.ContainsFunc(in.Headers, isKeyID) {
		return 0, nil
	}
	if d.hasKeySubject == nil {
		latest, err := d.lookUp(ctx, func(s *serde.Schemas) (*serde.Schema, error) {
			_, err := s.Version(d.keySubject, -1)
			return nil, err
		})
		if err != nil {
			return 0, err
		}
		d.hasKeySubject = new(latest.problem == nil)
	}
	if !*d.hasKeySubject {
		return 0, nil
	}
	return len(in.Key) - len(rest), nil
}

func (d *decoder) schemaless(value []byte) *format {
	if utf8.Valid(value) && bytes.IndexByte(value, 0) < 0 {
		return d.text
	}
	return d.binary
}

var errUnknownSchema = errors.New("the registry does not have it")

func (d *decoder) schemaByID(ctx context.Context, id schema.ID) (lookupResult, error) {
	result, ok := d.byID[id]
	if ok {
		return result, nil
	}
	result, err := d.lookUp(ctx, func(s *serde.Schemas) (*serde.Schema, error) { return s.ByID(id, d.subject) })
	if err != nil {
		return result, err
	}
	if result.problem != nil {
		result.problem = fmt.Errorf("cannot use the schema with the ID %v: %w", id, result.problem)
	}
	if len(d.byID) >= maxFormats {
		clear(d.byID)
	}
	d.byID[id] = result
	return result, nil
}

// lookUpSubject sets d.unframed.
func (d *decoder) lookUpSubject(ctx context.Context) error {
	if d.knowsSubject {
		return nil
	}
	latest, err := d.lookUp(ctx, func(s *serde.Schemas) (*serde.Schema, error) {
		version, err := s.Version(d.subject, -1)
		if err != nil {
			return nil, err
		}
		return s.ByID(schema.ID{Number: version.ID}, d.subject)
	})
	switch {
	case err != nil:
		return err
	case errors.Is(latest.problem, errUnknownSchema):
	case latest.schema != nil && latest.schema.Type() == serde.JSONSchema:
		d.unframed = d.newFormat(latest.schema, nil, nil)
	default:
		d.unframed = failingFormat(fmt.Errorf("the value has no schema ID, although the subject %s exists: "+
			"produce with a serializer of the schema registry", d.subject))
	}
	d.knowsSubject = true
	return nil
}

// lookUp calls find. A definite response of the registry, such as "not found", is in the result. Any other failure is
// returned as an error, so that the round is retried. A row with an error would stay in the table forever.
func (d *decoder) lookUp(
	ctx context.Context, find func(*serde.Schemas) (*serde.Schema, error),
) (result lookupResult, unavailable error) {
	const subjectNotFound, schemaNotFound = 40401, 40403
	transport := func(ctx context.Context, method, target string, body []byte, out any) error {
		err := d.registry(ctx, method, target, body, out)
		e, isResponse := errors.AsType[*httperror.Error](err)
		switch {
		case isResponse && e.Code >= subjectNotFound && e.Code <= schemaNotFound:
			return errUnknownSchema
		case errors.Is(err, registryclient.ErrOtherTopic):
		case err != nil:
			unavailable = fmt.Errorf("the schema registry is unavailable: %w", err)
		}
		return err
	}
	result.schema, result.problem = find(serde.NewSchemas(ctx, d.cache, transport))
	return result, unavailable
}

// formatFor returns the format of a value with a schema, and its payload. rest is the part of framed after the ID.
func (d *decoder) formatFor(s *serde.Schema, framed, rest []byte) (_ *format, payload []byte) {
	var indexes []int
	payload = rest
	if s.Type() == serde.Protobuf {
		var ok bool
		if indexes, payload, ok = schema.ReadIndexes(rest); !ok {
			return failingFormat(errors.New("the Protobuf message indexes are missing or malformed")), nil
		}
	}
	prefix := framed[:len(framed)-len(payload)]
	f := d.byPrefix[string(prefix)]
	if f == nil {
		if len(d.byPrefix) >= maxFormats {
			clear(d.byPrefix)
		}
		f = d.newFormat(s, indexes, bytes.Clone(rest[:len(rest)-len(payload)]))
		d.byPrefix[string(prefix)] = f
	}
	return f, payload
}

// rowCodec is the codec of one of the three schema languages.
type rowCodec interface {
	Type() *row.Type
	Decode(payload []byte) (any, error)
}

// newFormat returns the format for a schema. For Protobuf, indexes select the message, and encodedIndexes is their
// form in a record.
func (d *decoder) newFormat(s *serde.Schema, indexes []int, encodedIndexes []byte) *format {
	isEvent := d.settings.Mode == tableconfig.Debezium
	codec, err := newCodec(s.Parsed(), indexes)
	switch {
	case errors.Is(err, row.ErrRecursive) && !isEvent:
		return singleColumn(valueColumn, stringType, func(payload []byte) (any, error) {
			document, err := s.ToJSON(slices.Concat(encodedIndexes, payload))
			return string(document), err
		})
	case err != nil:
		return failingFormat(fmt.Errorf("the value's schema cannot become columns: %w", err))
	case isEvent:
		return eventFormat(codec)
	case codec.Type().Kind != row.Struct:
		return singleColumn(valueColumn, codec.Type(), codec.Decode)
	}
	fields := codec.Type().Fields
	return &format{fields: fields, decode: func(payload []byte) ([]any, error) {
		value, err := codec.Decode(payload)
		if value == nil {
			return make([]any, len(fields)), err
		}
		return value.([]any), err
	}}
}

func newCodec(s *schema.Schema, indexes []int) (rowCodec, error) {
	switch s.Type() {
	case schema.Avro:
		return rowavro.NewCodec(s)
	case schema.Protobuf:
		message, err := s.Message(indexes)
		if err != nil {
			return nil, err
		}
		return rowproto.NewCodec(message)
	default:
		t, err := rowjson.TypeOf(s)
		if err != nil {
			return nil, err
		}
		return rowjson.NewCodec(t)
	}
}

var errNoEvent = errors.New("the value is not a Debezium change event with the fields op and after: " +
	"use iceberg.mode=upsert for events that are already unwrapped")

// checkOperation returns nil if a Debezium event sets its row to the field after, and errDeleted if it deletes the row.
func checkOperation(op string, hasAfter bool) error {
	switch {
	case op == "d":
		return errDeleted
	case hasAfter && (op == "c" || op == "u" || op == "r"):
		return nil
	case op == "":
		return errNoEvent
	}
	return fmt.Errorf("the change event has the operation %.10q, and cannot be applied to one row", op)
}

// eventFormat returns the format whose columns are the fields of the struct after in Debezium's envelope. For
// MongoDB, after is a string with the whole document, which goes to one column.
func eventFormat(codec rowCodec) *format {
	envelope := codec.Type().Fields
	op := slices.IndexFunc(envelope, func(f row.Field) bool { return f.Name == "op" })
	after := slices.IndexFunc(envelope, func(f row.Field) bool { return f.Name == "after" })
	if op < 0 || after < 0 {
		return failingFormat(errNoEvent)
	}
	fields := envelope[after].Type.Fields
	switch t := envelope[after].Type; t.Kind {
	case row.Struct:
	case row.String, row.JSON:
		fields = []row.Field{{Name: valueColumn, Type: t}}
	default:
		return failingFormat(errNoEvent)
	}
	return &format{fields: fields, decode: func(payload []byte) ([]any, error) {
		value, err := codec.Decode(payload)
		if err != nil {
			return nil, err
		}
		event, ok := value.([]any)
		if !ok {
			return nil, errNoEvent
		}
		operation, _ := event[op].(string)
		values, isStruct := event[after].([]any)
		if !isStruct {
			values = []any{event[after]}
		}
		return values, checkOperation(operation, event[after] != nil)
	}}
}

// unwrapJSONEvent returns the field after of an event from Kafka Connect's JsonConverter, with or without the wrapper
// that schemas.enable=true adds.
func unwrapJSONEvent(document []byte) (any, error) {
	type envelope struct {
		Op    string           `json:"op"`
		After *json.RawMessage `json:"after"`
	}
	var wrapper struct {
		envelope
		Payload envelope `json:"payload"`
	}
	if json.Unmarshal(document, &wrapper) != nil {
		return nil, errNoEvent
	}
	event := wrapper.envelope
	if event.Op == "" {
		event = wrapper.Payload
	}
	if err := checkOperation(event.Op, event.After != nil); err != nil {
		return nil, err
	}
	var text string
	if bytes.HasPrefix(*event.After, []byte(`"`)) && json.Unmarshal(*event.After, &text) == nil {
		return text, nil // The event is from MongoDB.
	}
	return string(*event.After), nil
}
