package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"regexp"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
)

// These are the output formats of 'moldau consume', in addition to JSON.
const (
	// formatText prints the value of each record, or applies the -f format.
	formatText cmdline.Format = "text"
	// formatFull prints all fields of each record on one line.
	formatFull cmdline.Format = "full"
)

// filter selects the records to print.
type filter struct {
	key    []byte // key selects the records with exactly this key. It is ignored if anyKey is set.
	anyKey bool
	value  *regexp.Regexp // value is the filter on record values. If it is nil, every value matches.

	// expression is the user's filter expression for records, or nil if there is none.
	expression func(*kgo.Record) (bool, error)
}

// matches reports whether r passes all conditions of the filter. It returns an error if the expression exceeds its
// evaluation budget.
func (f *filter) matches(r *kgo.Record) (bool, error) {
	if wanted := f.matchesKeyAndValue(r); !wanted || f.expression == nil {
		return wanted, nil
	}
	return f.expression(r)
}

func (f *filter) matchesKeyAndValue(r *kgo.Record) bool {
	if !f.anyKey && (r.Key == nil || !bytes.Equal(r.Key, f.key)) {
		return false
	}
	return f.value == nil || r.Value != nil && f.value.Match(r.Value)
}

// printer writes records to standard output.
type printer struct {
	w       *bufio.Writer
	append  func(dst []byte, r *kgo.Record, number int64) []byte
	decode  bool // decode enables the decoding of records of internal topics.
	buf     []byte
	printed int64
}

// printerConfig controls how a printer formats records.
type printerConfig struct {
	output         cmdline.Format
	format         *format // format is the parsed -f format string. It is used only if the output format is formatText.
	keyAs, valueAs encoding
	null           string
	terminal       bool
	colored        bool
	raw            bool // raw disables the decoding of records of internal topics.
}

func newPrinter(w io.Writer, c printerConfig) *printer {
	p := &printer{w: bufio.NewWriterSize(w, 64<<10), decode: !c.raw}
	text := textOptions{null: c.null, terminal: c.terminal}
	switch c.output {
	case cmdline.FormatJSON:
		p.append = jsonAppender(c, c.terminal)
	case cmdline.FormatJSONL:
		p.append = jsonAppender(c, false)
	case formatFull:
		full := fullLine{text: text, keyAs: c.keyAs, valueAs: c.valueAs, colored: c.colored}
		p.append = func(dst []byte, r *kgo.Record, _ int64) []byte { return full.append(dst, r) }
	default:
		p.append = func(dst []byte, r *kgo.Record, number int64) []byte { return c.format.append(dst, r, number, text) }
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
func (p *printer) print(r *kgo.Record) error {
	p.printed++
	p.buf = p.append(p.buf[:0], r, p.printed)
	_, err := p.w.Write(p.buf)
	return err
}

func (p *printer) flush() error { return p.w.Flush() }

// jsonAppender returns a function that appends a record as a JSON document, either indented or on one line.
func jsonAppender(c printerConfig, indented bool) func([]byte, *kgo.Record, int64) []byte {
	plain := jsonWriter{keyAs: c.keyAs, valueAs: c.valueAs}
	decoded := plain
	if !c.raw {
		decoded = jsonWriter{keyAs: encodingJSON, valueAs: encodingJSON}
	}
	var document []byte
	return func(dst []byte, r *kgo.Record, _ int64) []byte {
		writer := plain
		if kafka.IsCoordinatorTopic(r.Topic) {
			writer = decoded
		}
		document = writer.append(document[:0], r)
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
	keyAs, valueAs encoding
	colored        bool
}

func (f fullLine) append(dst []byte, r *kgo.Record) []byte {
	dst = f.paint(dst, "\x1b[36m", func(dst []byte) []byte { return appendPosition(dst, r) })
	dst = append(dst, ' ')
	dst = f.paint(dst, "\x1b[2m", func(dst []byte) []byte { return appendTime(dst, r.Timestamp, timeUTC) })
	if n := r.DeliveryCount(); n > 0 {
		dst = strconv.AppendInt(append(dst, " delivery="...), int64(n), 10)
	}
	if r.Key != nil {
		dst = append(dst, " key="...)
		dst = f.paint(dst, "\x1b[1m", func(dst []byte) []byte { return f.text.append(dst, r.Key, f.keyAs) })
	}
	if len(r.Headers) > 0 {
		dst = append(dst, ' ', '[')
		dst = appendHeaders(dst, r.Headers, f.text)
		dst = append(dst, ']')
	}
	dst = append(dst, ' ')
	dst = f.text.append(dst, r.Value, f.valueAs)
	return append(dst, '\n')
}

func (f fullLine) paint(dst []byte, code string, write func([]byte) []byte) []byte {
	if !f.colored {
		return write(dst)
	}
	return append(write(append(dst, code...)), "\x1b[0m"...)
}
