package otlp

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"iter"
	"math"
	"slices"
	"strconv"
	"time"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	logs "go.opentelemetry.io/proto/otlp/logs/v1"

	"moldau.dev/moldau/connect"
)

// logSchema describes a structured log record. Attributes are strings, because a map has one type for its values.
func logSchema() *connect.Schema {
	text := &connect.Schema{Type: connect.TypeString}
	optional := text.AsOptional()
	attributes := &connect.Schema{Type: connect.TypeMap, Key: text, Elem: optional}
	return &connect.Schema{Type: connect.TypeStruct, Name: "moldau.connect.OtlpLogRecord", Fields: []connect.Field{
		{Name: "timestamp", Schema: connect.TimestampSchema()},
		{Name: "time_unix_nano", Schema: &connect.Schema{Type: connect.TypeInt64}},
		{Name: "severity_number", Schema: &connect.Schema{Type: connect.TypeInt32}},
		{Name: "severity_text", Schema: optional},
		{Name: "event_name", Schema: optional},
		{Name: "body", Schema: optional},
		{Name: "attributes", Schema: attributes},
		{Name: "trace_id", Schema: optional},
		{Name: "span_id", Schema: optional},
		{Name: "resource", Schema: attributes},
		{Name: "scope_name", Schema: optional},
		{Name: "scope_version", Schema: optional},
		{Name: "scope_attributes", Schema: attributes},
	}}
}

// logRecords yields a record without a topic for each log record, and the size of its texts in JSON.
func logRecords(data *logs.LogsData, schema *connect.Schema) iter.Seq2[connect.Record, int] {
	now := uint64(time.Now().UnixNano())
	return func(yield func(connect.Record, int) bool) {
		for _, r := range data.GetResourceLogs() {
			resource := attributeMap(r.GetResource().GetAttributes(), text)
			resourceSize := jsonSize(resource)
			for _, s := range r.GetScopeLogs() {
				scope := s.GetScope()
				shared := []any{
					resource, nonEmpty(scope.GetName()), nonEmpty(scope.GetVersion()),
					attributeMap(scope.GetAttributes(), text),
				}
				sharedSize := resourceSize + jsonSize(shared[1:]...)
				for _, l := range s.GetLogRecords() {
					nanos := int64(cmp.Or(l.GetTimeUnixNano(), l.GetObservedTimeUnixNano(), now))
					own := []any{
						nanos / 1e6, nanos, int32(l.GetSeverityNumber()), nonEmpty(l.GetSeverityText()),
						nonEmpty(l.GetEventName()), text(l.GetBody()), attributeMap(l.GetAttributes(), text),
						nonEmpty(hex.EncodeToString(l.GetTraceId())), nonEmpty(hex.EncodeToString(l.GetSpanId())),
					}
					value := connect.NewStruct(schema, slices.Concat(own, shared)...)
					record := connect.Record{Value: connect.Data{Schema: schema, Value: value}}
					if !yield(record, sharedSize+jsonSize(own...)) {
						return
					}
				}
			}
		}
	}
}

// jsonSize returns about how many bytes the strings and maps among the values take in JSON, which is the largest of
// the converters' formats. If a sender could make a record too large for Kafka, the task would fail for all senders.
func jsonSize(values ...any) (size int) {
	for _, value := range values {
		switch value := value.(type) {
		case string:
			size += quotedSize(value)
		case map[string]any:
			for key, element := range value {
				size += quotedSize(key) + len(":null,") + jsonSize(element)
			}
		}
	}
	return size
}

func quotedSize(s string) int {
	size := len(s) + len(`""`)
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\' || c == '\n' || c == '\r' || c == '\t':
			size++
		case c < ' ':
			size += len("u0000")
		}
	}
	return size
}

func nonEmpty(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func attributeMap(attributes []*common.KeyValue, convert func(*common.AnyValue) any) map[string]any {
	m := make(map[string]any, len(attributes))
	for _, attribute := range attributes {
		m[attribute.GetKey()] = convert(attribute.GetValue())
	}
	return m
}

// text returns nil for an empty value, a string unchanged, and other values as JSON.
func text(value *common.AnyValue) any {
	switch value := plain(value).(type) {
	case nil, string:
		return value
	default:
		encoded, _ := json.Marshal(value) // The results of plain can always be encoded.
		return string(encoded)
	}
}

// plain converts a value to the types of package json. Bytes, infinities and NaN become strings.
func plain(value *common.AnyValue) any {
	switch value := value.GetValue().(type) {
	case *common.AnyValue_StringValue:
		return value.StringValue
	case *common.AnyValue_BoolValue:
		return value.BoolValue
	case *common.AnyValue_IntValue:
		return value.IntValue
	case *common.AnyValue_DoubleValue:
		if math.IsNaN(value.DoubleValue) || math.IsInf(value.DoubleValue, 0) {
			return strconv.FormatFloat(value.DoubleValue, 'g', -1, 64)
		}
		return value.DoubleValue
	case *common.AnyValue_BytesValue:
		return base64.StdEncoding.EncodeToString(value.BytesValue)
	case *common.AnyValue_KvlistValue:
		return attributeMap(value.KvlistValue.GetValues(), plain)
	case *common.AnyValue_ArrayValue:
		elements := make([]any, len(value.ArrayValue.GetValues()))
		for i, element := range value.ArrayValue.GetValues() {
			elements[i] = plain(element)
		}
		return elements
	}
	return nil
}
