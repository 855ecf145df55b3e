package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/recordjson"
	"moldau.dev/moldau/internal/schema/serde"
)

// maxRecordSize limits the size of one input record in bytes. It is the default of socket.request.max.bytes, above
// which brokers reject a request.
const maxRecordSize = 100 << 20

// anyPartition indicates that the partitioner chooses the partition.
const anyPartition = client.AnyPartition

// inputBatch is the maximum number of records that one read of an input returns.
const inputBatch = 1024

// inputFormat is the value of --input.
type inputFormat string

const (
	inputLines inputFormat = "lines"
	inputJSON  inputFormat = "json"
	inputWhole inputFormat = "whole"
)

func (f *inputFormat) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *inputFormat) Type() string { return "format" }

// Set implements pflag.Value.
func (f *inputFormat) Set(s string) error {
	switch format := inputFormat(s); format {
	case inputLines, inputJSON, inputWhole:
		*f = format
		return nil
	default:
		return fmt.Errorf("want lines, json or whole")
	}
}

// input is a source of records to produce, in order. If read returns an error, it also returns the records that precede
// the error. At the end of the input, the error is io.EOF.
type input interface {
	read() ([]*kgo.Record, error)
}

// template converts input text to records. It holds the settings from the command-line flags, such as a fixed key, the
// key separator and the encodings.
type template struct {
	key    []byte // key is the key of all records if hasKey is set.
	hasKey bool
	// keySeparator separates the key from the value in the input text. If it is empty, the whole text is the value.
	keySeparator   []byte
	keyAs, valueAs serde.Encoding
	null           string // null is the input text that stands for a null key or value, if hasNull is set.
	hasNull        bool
	tombstone      bool // If tombstone is set, each input text is used as the record's key, and the value is null.
}

// fill sets the key and value of r from text. The record may share memory with text.
func (t *template) fill(r *kgo.Record, text []byte) error {
	r.Partition = anyPartition
	if t.tombstone {
		var err error
		r.Key, err = t.field("key", text, t.keyAs)
		return err
	}
	if len(t.keySeparator) > 0 {
		key, value, ok := bytes.Cut(text, t.keySeparator)
		if !ok {
			return fmt.Errorf("there is no key separator %q in %s", t.keySeparator, serde.QuoteShort(text))
		}
		var err error
		// Limit the key's capacity, so that an append to the key cannot overwrite the value.
		if r.Key, err = t.field("key", key[:len(key):len(key)], t.keyAs); err != nil {
			return err
		}
		text = value
	} else if t.hasKey {
		r.Key = t.key
	}
	var err error
	r.Value, err = t.field("value", text, t.valueAs)
	return err
}

func (t *template) field(name string, text []byte, as serde.Encoding) ([]byte, error) {
	if t.hasNull && string(text) == t.null {
		return nil, nil
	}
	b, err := as.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if b == nil {
		b = []byte{} // Empty text is an empty value, whereas nil would mean null.
	}
	return b, nil
}

// argsInput is an input that reads records from command-line arguments.
type argsInput struct {
	template *template
	pieces   []string
}

func (t *argsInput) read() ([]*kgo.Record, error) {
	records := make([]*kgo.Record, 0, len(t.pieces))
	for i, piece := range t.pieces {
		r := new(kgo.Record)
		if err := t.template.fill(r, []byte(piece)); err != nil {
			return records, fmt.Errorf("record %d: %w", i+1, err)
		}
		records = append(records, r)
	}
	return records, io.EOF
}

// tombstoneInput is an input with a single tombstone for the key given by -k.
type tombstoneInput struct{ key []byte }

func (k tombstoneInput) read() ([]*kgo.Record, error) {
	return []*kgo.Record{{Key: k.key, Partition: anyPartition}}, io.EOF
}

// lineInput is an input that reads delimited text.
type lineInput struct {
	template *template
	splitter *splitter
	n        int64
}

// read waits for one record and returns it with all further records that are available without blocking.
func (l *lineInput) read() ([]*kgo.Record, error) {
	// Allocate records in slabs of growing size, which keeps the cost per record low for both slow and fast inputs.
	var slab []kgo.Record
	var records []*kgo.Record
	for more := true; more && len(records) < inputBatch; {
		var piece []byte
		var err error
		if piece, more, err = l.splitter.next(); err != nil {
			return records, err
		}
		l.n++
		if len(slab) == cap(slab) {
			slab = make([]kgo.Record, 0, min(max(4, 4*cap(slab)), inputBatch/4))
		}
		slab = slab[:len(slab)+1]
		r := &slab[len(slab)-1]
		if err := l.template.fill(r, piece); err != nil {
			return records, fmt.Errorf("record %d: %w", l.n, err)
		}
		records = append(records, r)
	}
	return records, nil
}

// jsonInput is an input that reads JSON documents.
type jsonInput struct {
	reader *recordjson.Reader
	n      int64
}

// read waits for one record and returns it with all further records that are available without blocking.
func (d *jsonInput) read() ([]*kgo.Record, error) {
	var records []*kgo.Record
	for {
		r, err := d.reader.Read()
		if errors.Is(err, io.EOF) {
			return records, io.EOF
		}
		d.n++
		if err != nil {
			return records, fmt.Errorf("record %d: %w", d.n, err)
		}
		records = append(records, withStoredParts(r))
		if len(records) == inputBatch || !d.reader.More() {
			return records, nil
		}
	}
}

// wholeInput is an input that reads an entire stream as one record.
type wholeInput struct {
	template *template
	r        io.Reader
}

func (w *wholeInput) read() ([]*kgo.Record, error) {
	text, err := io.ReadAll(io.LimitReader(w.r, maxRecordSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxRecordSize {
		return nil, errRecordTooLong
	}
	r := new(kgo.Record)
	if err := w.template.fill(r, text); err != nil {
		return nil, err
	}
	return []*kgo.Record{r}, io.EOF
}

// fileInput is an input that reads several files in sequence. The name "-" means standard input.
type fileInput struct {
	stdin io.Reader
	names []string
	open  func(io.Reader) input

	current input
	file    *os.File // file is the open input file, or nil while reading from standard input.
}

func (f *fileInput) read() ([]*kgo.Record, error) {
	for len(f.names) > 0 {
		name := f.names[0]
		if f.current == nil {
			if err := f.next(name); err != nil {
				return nil, err
			}
		}
		records, err := f.current.read()
		if err == nil {
			return records, nil
		}
		if f.file != nil {
			// The file is read-only, so a close error loses no data.
			_ = f.file.Close()
		}
		f.current = nil
		f.file = nil
		f.names = f.names[1:]
		switch {
		case !errors.Is(err, io.EOF) && name != "-":
			return records, fmt.Errorf("%s: %w", name, err)
		case !errors.Is(err, io.EOF):
			return records, err
		case len(records) > 0:
			return records, nil
		}
	}
	return nil, io.EOF
}

func (f *fileInput) next(name string) error {
	if name == "-" {
		f.current = f.open(f.stdin)
		return nil
	}
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	f.file, f.current = file, f.open(file)
	return nil
}

// newInput returns a function that wraps an io.Reader in a parser for records of the given format.
func newInput(format inputFormat, delimiter []byte, t *template, now func() time.Time) func(io.Reader) input {
	return func(r io.Reader) input {
		switch format {
		case inputJSON:
			return &jsonInput{reader: recordjson.NewReader(r, t.keyAs, t.valueAs, now)}
		case inputWhole:
			return &wholeInput{template: t, r: r}
		default:
			return &lineInput{template: t, splitter: newSplitter(r, delimiter)}
		}
	}
}
