package kafkascripts

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// formatter converts records to the output of kafka-console-consumer. It corresponds to DefaultMessageFormatter.
type formatter struct {
	// columns holds a function for each column to print, in order.
	columns                                                    []func(*kgo.Record) (string, error)
	keySeparator, lineSeparator, headersSeparator, nullLiteral string
	key, value, header                                         deserializer
}

func newFormatter(in *invocation) (*formatter, error) {
	switch class := in.value("formatter"); simpleName(class) {
	case "", "DefaultMessageFormatter":
	case "NoOpMessageFormatter":
		return new(formatter), nil
	default:
		return nil, cmdline.WithHint(failf("the formatter %s is not available, because it is a Java class", class),
			"'moldau consume' decodes internal topics, and records with Avro, Protobuf and JSON schemas")
	}
	p, err := toolProperties(in, "formatter-config", "formatter-property")
	if err != nil {
		return nil, err
	}
	f := &formatter{
		keySeparator:     p.get("key.separator", "\t"),
		lineSeparator:    p.get("line.separator", "\n"),
		headersSeparator: p.get("headers.separator", ","),
		nullLiteral:      p.get("null.literal", "null"),
	}
	if f.key, err = findDeserializer(p.get("key.deserializer", in.value("key-deserializer"))); err != nil {
		return nil, err
	}
	if f.value, err = findDeserializer(p.get("value.deserializer", in.value("value-deserializer"))); err != nil {
		return nil, err
	}
	if f.header, err = findDeserializer(p["headers.deserializer"]); err != nil {
		return nil, err
	}
	f.selectColumns(p)
	return f, nil
}

func (f *formatter) selectColumns(p stringProperties) {
	add := func(property, fallback string, column func(*kgo.Record) (string, error)) {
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
	add("print.key", "false", func(r *kgo.Record) (string, error) { return f.decode(f.key, r.Key) })
	add("print.value", "true", func(r *kgo.Record) (string, error) { return f.decode(f.value, r.Value) })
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
			"'moldau consume' decodes records with Avro, Protobuf and JSON schemas")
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
