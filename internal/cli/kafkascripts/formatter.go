package kafkascripts

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// formatFunc returns the text that kafka-console-consumer prints for a record. It corresponds to MessageFormatter.
type formatFunc func(*kgo.Record) (string, error)

// newFormatter returns the formatter that --formatter names.
func newFormatter(ctx context.Context, in *invocation) (formatFunc, error) {
	p, err := toolProperties(in, "formatter-config", "formatter-property")
	if err != nil {
		return nil, err
	}
	p["key.deserializer"] = p.get("key.deserializer", in.value("key-deserializer"))
	p["value.deserializer"] = p.get("value.deserializer", in.value("value-deserializer"))
	class := in.value("formatter")
	if format := internalTopicFormatter(simpleName(class), in.env.OutIsTerminal()); format != nil {
		return format, nil
	}
	if language, ok := findLanguage(class, "MessageFormatter"); ok {
		return newSchemaFormatter(ctx, in, language, p)
	}
	hint := "'moldau consume' decodes internal topics, and records with Avro, Protobuf and JSON schemas"
	switch simpleName(class) {
	case "", "DefaultMessageFormatter", "LoggingMessageFormatter":
		f, err := newColumnFormatter(p)
		return f.format, err
	case "NoOpMessageFormatter":
		return new(formatter).format, nil
	case "GroupMetadataManager", "TransactionLog", "RemoteLogMetadataSerde":
		hint = "put the class in single quotes, because the shell has removed the part that starts with $"
	}
	return nil, cmdline.WithHint(failf("the formatter %s is not available, because it is a Java class", class),
		"%s", hint)
}

// formatter prints parts of a record as columns. It corresponds to DefaultMessageFormatter.
type formatter struct {
	// columns holds a function for each column to print, in order.
	columns                                                    []formatFunc
	keySeparator, lineSeparator, headersSeparator, nullLiteral string
	// key and value return the text of these columns.
	key, value formatFunc
	header     deserializer
}

func newColumnFormatter(p stringProperties) (*formatter, error) {
	f := &formatter{
		keySeparator:     p.get("key.separator", "\t"),
		lineSeparator:    p.get("line.separator", "\n"),
		headersSeparator: p.get("headers.separator", ","),
		nullLiteral:      p.get("null.literal", "null"),
	}
	key, keyErr := findDeserializer(p["key.deserializer"])
	value, valueErr := findDeserializer(p["value.deserializer"])
	header, headerErr := findDeserializer(p["headers.deserializer"])
	f.key = func(r *kgo.Record) (string, error) { return f.decode(key, r.Key) }
	f.value = func(r *kgo.Record) (string, error) { return f.decode(value, r.Value) }
	f.header = header
	f.selectColumns(p)
	return f, cmp.Or(keyErr, valueErr, headerErr)
}

func (f *formatter) selectColumns(p stringProperties) {
	add := func(property, fallback string, column formatFunc) {
		if p.isTrue(property, fallback) {
			f.columns = append(f.columns, column)
		}
	}
	add("print.timestamp", "false", func(r *kgo.Record) (string, error) { return formatTimestamp(r), nil })
	add("print.partition", "false", func(r *kgo.Record) (string, error) {
		return fmt.Sprint("Partition:", r.Partition), nil
	})
	add("print.offset", "false", func(r *kgo.Record) (string, error) { return fmt.Sprint("Offset:", r.Offset), nil })
	// Kafka's console consumer passes neither of these two values to its formatter.
	add("print.delivery", "false", func(*kgo.Record) (string, error) { return "Delivery:NOT_PRESENT", nil })
	add("print.epoch", "false", func(*kgo.Record) (string, error) { return "Epoch:NOT_PRESENT", nil })
	add("print.headers", "false", f.formatHeaders)
	add("print.key", "false", func(r *kgo.Record) (string, error) { return f.key(r) })
	add("print.value", "true", func(r *kgo.Record) (string, error) { return f.value(r) })
}

// format returns the text for a record, including the line separator.
func (f *formatter) format(r *kgo.Record) (string, error) {
	if len(f.columns) == 0 {
		return "", nil
	}
	texts := make([]string, len(f.columns))
	for i, column := range f.columns {
		var err error
		if texts[i], err = column(r); err != nil {
			return "", err
		}
	}
	return strings.Join(texts, f.keySeparator) + f.lineSeparator, nil
}

func formatTimestamp(r *kgo.Record) string {
	switch r.Attrs.TimestampType() {
	case 0:
		return fmt.Sprint("CreateTime:", r.Timestamp.UnixMilli())
	case 1:
		return fmt.Sprint("LogAppendTime:", r.Timestamp.UnixMilli())
	default:
		return "NO_TIMESTAMP"
	}
}

func (f *formatter) formatHeaders(r *kgo.Record) (string, error) {
	if len(r.Headers) == 0 {
		return "NO_HEADERS", nil
	}
	texts := make([]string, len(r.Headers))
	for i, h := range r.Headers {
		value, err := f.decode(f.header, h.Value)
		if err != nil {
			return "", err
		}
		texts[i] = h.Key + ":" + value
	}
	return strings.Join(texts, f.headersSeparator), nil
}

func (f *formatter) decode(d deserializer, data []byte) (string, error) {
	switch {
	case data == nil:
		return f.nullLiteral, nil
	case d.size != 0 && len(data) != d.size:
		return "", &exception{
			class:   "org.apache.kafka.common.errors.SerializationException",
			message: fmt.Sprintf("Size of data received by %s is not %d", d.name, d.size),
		}
	default:
		return d.text(data), nil
	}
}

// deserializer corresponds to a class in org.apache.kafka.common.serialization.
type deserializer struct {
	name string
	// size is the number of bytes of every value, or 0 if it varies.
	size int
	text func([]byte) string
}

// findDeserializer returns the deserializer for a Java class. Without a class, the bytes are printed unchanged.
func findDeserializer(class string) (deserializer, error) {
	name, order := simpleName(class), binary.BigEndian
	d := deserializer{name: name}
	switch name {
	case "", "StringDeserializer", "ByteArrayDeserializer", "UUIDDeserializer":
		d.text = func(b []byte) string { return string(b) }
	case "BytesDeserializer":
		d.text = escapeBytes
	case "BooleanDeserializer":
		d.size = 1
		d.text = func(b []byte) string { return strconv.FormatBool(b[0] != 0) }
	case "ShortDeserializer":
		d.size = 2
		d.text = func(b []byte) string { return fmt.Sprint(int16(order.Uint16(b))) }
	case "IntegerDeserializer":
		d.size = 4
		d.text = func(b []byte) string { return fmt.Sprint(int32(order.Uint32(b))) }
	case "LongDeserializer":
		d.size = 8
		d.text = func(b []byte) string { return fmt.Sprint(int64(order.Uint64(b))) }
	case "FloatDeserializer":
		d.size = 4
		d.text = func(b []byte) string { return jdk.FormatFloat(float64(math.Float32frombits(order.Uint32(b))), 32) }
	case "DoubleDeserializer":
		d.size = 8
		d.text = func(b []byte) string { return jdk.FormatFloat(math.Float64frombits(order.Uint64(b)), 64) }
	default:
		return d, cmdline.WithHint(failf("the deserializer %s is not available, because it is a Java class", class),
			"for records with a schema, use kafka-avro-console-consumer, its counterparts for Protobuf and JSON "+
				"Schema, or 'moldau consume'")
	}
	return d, nil
}

// escapeBytes returns the result of Bytes.toString.
func escapeBytes(data []byte) string {
	var text strings.Builder
	for _, b := range data {
		if b >= ' ' && b <= '~' && b != '\\' {
			text.WriteByte(b)
		} else {
			fmt.Fprintf(&text, `\x%02X`, b)
		}
	}
	return text.String()
}

// orNull returns the text that Java prints for a string that may be null.
func orNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}
