package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/recordjson"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/schema/serde"
)

// These are the output formats of 'moldau consume', in addition to JSON.
const (
	// formatText prints the value of each record, or applies the -f format.
	formatText cmdline.Format = "text"
	// formatFull prints all fields of each record on one line.
	formatFull cmdline.Format = "full"
)

// printer writes records to standard output.
type printer struct {
	w       *bufio.Writer
	append  func(dst []byte, r recordjson.Decoded, number int64) []byte
	config  printerConfig
	decode  bool // decode enables the decoding of records of internal topics.
	buf     []byte
	printed int64
}

// printerConfig controls how a printer formats records.
type printerConfig struct {
	output         cmdline.Format
	format         *format // format is the parsed -f format string. It is used only if the output format is formatText.
	keyAs, valueAs serde.Encoding
	null           string
	terminal       bool
	colored        bool
	raw            bool // raw disables the decoding of records of internal topics.
}

func newPrinter(w io.Writer, c printerConfig) *printer {
	p := &printer{w: bufio.NewWriterSize(w, 64<<10), config: c, decode: !c.raw}
	text := textOptions{null: c.null, terminal: c.terminal}
	switch c.output {
	case cmdline.FormatJSON:
		p.append = jsonAppender(c, c.terminal)
	case cmdline.FormatJSONL:
		p.append = jsonAppender(c, false)
	case formatFull:
		full := fullLine{text: text, keyAs: c.keyAs, valueAs: c.valueAs, colored: c.colored}
		p.append = func(dst []byte, r recordjson.Decoded, _ int64) []byte { return full.append(dst, r) }
	default:
		p.append = func(dst []byte, r recordjson.Decoded, number int64) []byte {
			return c.format.append(dst, r, number, text)
		}
	}
	return p
}

// displayForm returns the form of r that is filtered and printed. Records of internal topics are decoded.
func (p *printer) displayForm(r *kgo.Record) *kgo.Record {
	if p.decode && kafka.IsCoordinatorTopic(r.Topic) {
		return decodeInternal(r)
	}
	return r
}

// print writes a record to the output buffer. Call flush to write the buffer out.
func (p *printer) print(r recordjson.Decoded) error {
	p.buf = p.format(p.buf[:0], r)
	_, err := p.w.Write(p.buf)
	return err
}

// format appends the output for a record to dst, and counts the record as printed.
func (p *printer) format(dst []byte, r recordjson.Decoded) []byte {
	if p.config.keyAs == serde.EncodingSchema {
		replacePart(r.Record, "key", r.DecodedKey)
		r.DecodedKey = nil
	}
	if p.config.valueAs == serde.EncodingSchema {
		replacePart(r.Record, "value", r.DecodedValue)
		r.DecodedValue = nil
	}
	p.printed++
	return p.append(dst, r, p.printed)
}

// replacePart replaces the key or value of r with its decoded form, if there is one, because the encoding schema prints
// no original bytes. It also removes a header with the schema ID, which does not describe the decoded form.
func replacePart(r *kgo.Record, part string, d *serde.Data) {
	if d != nil {
		*serde.Part(r, part) = d.Bytes
		serde.RemoveIDHeader(r, part)
	}
}

// shownBytes returns the bytes of a key or value that an encoding prints: the original b, or the decoded form d.
func shownBytes(b []byte, d *serde.Data, as serde.Encoding) []byte {
	if d != nil && showsDecoded(as) {
		return d.Bytes
	}
	return b
}

func (p *printer) flush() error { return p.w.Flush() }

// jsonAppender returns a function that appends a record as a JSON document, either indented or on one line.
func jsonAppender(c printerConfig, indented bool) func([]byte, recordjson.Decoded, int64) []byte {
	plain := recordjson.Writer{KeyAs: c.keyAs, ValueAs: c.valueAs}
	decoded := plain
	if !c.raw {
		decoded = recordjson.Writer{KeyAs: serde.EncodingJSON, ValueAs: serde.EncodingJSON}
	}
	var document []byte
	return func(dst []byte, r recordjson.Decoded, _ int64) []byte {
		writer := plain
		if kafka.IsCoordinatorTopic(r.Topic) {
			writer = decoded
		}
		document = writer.Append(document[:0], r)
		if indented {
			var buf bytes.Buffer
			if err := json.Indent(&buf, document, "", "  "); err == nil {
				document = append(document[:0], buf.Bytes()...)
			}
		}
		if c.terminal {
			dst = appendPrintable(dst, document)
		} else {
			dst = append(dst, document...)
		}
		return append(dst, '\n')
	}
}

// fullLine formats a record on one line with its position, timestamp, key, headers and value.
type fullLine struct {
	text           textOptions
	keyAs, valueAs serde.Encoding
	colored        bool
}

func (f fullLine) append(dst []byte, r recordjson.Decoded) []byte {
	dst = f.paint(dst, "\x1b[36m", func(dst []byte) []byte { return appendPosition(dst, r.Record) })
	dst = append(dst, ' ')
	dst = f.paint(dst, "\x1b[2m", func(dst []byte) []byte { return appendTime(dst, r.Timestamp, timeUTC) })
	if n := r.DeliveryCount(); n > 0 {
		dst = strconv.AppendInt(append(dst, " delivery="...), int64(n), 10)
	}
	if r.Key != nil {
		dst = append(dst, " key="...)
		key := shownBytes(r.Key, r.DecodedKey, f.keyAs)
		dst = f.paint(dst, "\x1b[1m", func(dst []byte) []byte { return f.text.append(dst, key, f.keyAs) })
	}
	if len(r.Headers) > 0 {
		dst = append(dst, ' ', '[')
		dst = appendHeaders(dst, r.Headers, f.text)
		dst = append(dst, ']')
	}
	dst = append(dst, ' ')
	dst = f.text.append(dst, shownBytes(r.Value, r.DecodedValue, f.valueAs), f.valueAs)
	return append(dst, '\n')
}

func (f fullLine) paint(dst []byte, code string, write func([]byte) []byte) []byte {
	if !f.colored {
		return write(dst)
	}
	return append(write(append(dst, code...)), "\x1b[0m"...)
}
