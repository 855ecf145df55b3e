// Package skiplog has the entries of the processing log, which shows the rows that persistent queries have skipped.
//
// All queries of a service write to one internal topic. Its records are Entry values as JSON. No user reads them
// directly: the engine checks the user's permissions for each entry, and converts it to a row of the stream that Source
// describes.
//
// In ksqlDB: ProcessingLogger, ProcessingLogMessageSchema.
package skiplog

import (
	"encoding/json"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/types"
)

// StreamName is the name under which statements read the log.
const StreamName = "KSQL_PROCESSING_LOG"

// Query describes the query that an entry is about.
type Query struct {
	ID string `json:"id"`
	// Inputs and Sink are topics. They decide which users see the entry. Sink may be empty.
	Inputs []string `json:"inputs"`
	Sink   string   `json:"sink,omitempty"`
}

// Entry describes one skipped row, or counts rows that have no entries of their own.
type Entry struct {
	Query Query `json:"query"`
	// Reason is a task.DropReason.Code, or one of the reasons of this package.
	Reason string `json:"reason"`
	Kind   Kind   `json:"kind"`
	Error  string `json:"error"`
	Count  int64  `json:"count"`
	// Position is nil unless the row comes directly from a record in one of the inputs.
	Position *Position `json:"position,omitempty"`
	// Timestamp is that of the record, in milliseconds since 1970. It is nil if no record is the cause.
	Timestamp *int64 `json:"timestamp,omitempty"`
	// Key and Value are the start of the record. They are nil if they are null or withheld.
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

// Position locates a record.
type Position struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Kind is ksqlDB's type of a message.
type Kind int

// These are the kinds of entries.
const (
	Deserialization Kind = 0
	Processing      Kind = 1
	Serialization   Kind = 3
)

// Source returns the definition of the stream.
//
// Differs from ksqlDB: KSQL_PROCESSING_LOG always exists and includes the rows, but shows a user only the entries of
// queries whose sources that user may read. It has further columns with the reason and the offset, and a limit for each
// query. It has no entries of push queries or of failures that stop a query, and SHOW STREAMS does not list it. Of the
// settings `ksql.logging.processing.*`, only rows.include has an effect. ksqlDB shows all entries to every reader.
func Source(topic string) *catalog.Source {
	text := func(name string) types.Field { return types.Field{Name: name, Type: types.String} }
	group := func(name string, fields ...types.Field) types.Field {
		return types.Field{Name: name, Type: types.Struct(fields...)}
	}
	message, cause := text("ERRORMESSAGE"), types.Field{Name: "CAUSE", Type: types.Array(types.String)}
	return &catalog.Source{
		Name: StreamName, Kind: catalog.Stream, Topic: topic, Partitions: 1, IsReadOnly: true, IsProcessingLog: true,
		KeyFormat: catalog.Format{Name: format.Kafka}, ValueFormat: catalog.Format{Name: format.JSON},
		Columns: []catalog.Column{
			{Name: "LOGGER", Type: types.String},
			{Name: "LEVEL", Type: types.String},
			{Name: "TIME", Type: types.Bigint},
			{Name: "MESSAGE", Type: types.Struct(
				types.Field{Name: "TYPE", Type: types.Integer},
				group("DESERIALIZATIONERROR", text("TARGET"), message, text("RECORDB64"), cause, text("topic")),
				group("RECORDPROCESSINGERROR", message, text("RECORD"), cause),
				group("PRODUCTIONERROR", message),
				group("SERIALIZATIONERROR", text("TARGET"), message, text("RECORD"), cause, text("topic")),
				group("KAFKASTREAMSTHREADERROR", message, text("THREADNAME"), cause),
			)},
			{Name: "QUERY_ID", Type: types.String},
			{Name: "REASON", Type: types.String},
			{Name: "ERROR", Type: types.String},
			{Name: "ROW_COUNT", Type: types.Bigint},
			{Name: "RECORD_TOPIC", Type: types.String},
			{Name: "RECORD_PARTITION", Type: types.Integer},
			{Name: "RECORD_OFFSET", Type: types.Bigint},
			{Name: "RECORD_TIME", Type: types.Bigint},
			{Name: "RECORD_KEY", Type: types.String},
			{Name: "RECORD_VALUE", Type: types.String},
		},
	}
}

// Row returns the entry as a record of the stream. It has the place of the record stored, which holds the entry. key
// and value are the readable forms of Key and Value, or nil.
func (e *Entry) Row(stored *kgo.Record, key, value any) *kgo.Record {
	details := map[string]any{"errorMessage": e.Error, "cause": []string{e.Error}, "record": value, "target": "value"}
	if strings.HasPrefix(e.Error, "decode the key") || strings.HasPrefix(e.Error, "encode the key") {
		details["target"] = "key"
	}
	row := map[string]any{
		"logger": "processing." + e.Query.ID, "level": "ERROR", "time": stored.Timestamp.UnixMilli(),
		"query_id": e.Query.ID, "reason": e.Reason, "error": e.Error, "row_count": e.Count,
		"record_time": e.Timestamp, "record_key": key, "record_value": value,
	}
	if p := e.Position; p != nil {
		row["record_topic"], row["record_partition"], row["record_offset"] = p.Topic, p.Partition, p.Offset
	}
	field := "recordProcessingError"
	switch e.Kind {
	case Deserialization:
		field = "deserializationError"
		delete(details, "record")
		details["topic"], details["recordB64"] = row["record_topic"], e.Value
		if details["target"] == "key" {
			details["recordB64"] = e.Key
		}
	case Serialization:
		field = "serializationError"
		details["topic"] = e.Query.Sink
	default:
		delete(details, "target")
	}
	row["message"] = map[string]any{"type": e.Kind, field: details}
	return &kgo.Record{
		Topic: stored.Topic, Partition: stored.Partition, Offset: stored.Offset, Timestamp: stored.Timestamp,
		Value: encode(row),
	}
}

func encode(value any) []byte {
	data, err := json.Marshal(value)
	invariant.Assert(err == nil, "an entry has only text, bytes and integers")
	return data
}
