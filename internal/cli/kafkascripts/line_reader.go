package kafkascripts

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// lineReader converts lines of the form [headers delimiter] [key separator] value to records. It corresponds to
// LineMessageReader.
type lineReader struct {
	parseKey, parseHeaders, ignoreError                bool
	keySeparator, headersDelimiter, headerKeySeparator string
	headersSeparator                                   *regexp.Regexp
	// nullMarker is the text that stands for null, or nil.
	nullMarker *string
	lineNumber int
	// encode, if not nil, replaces the text of a record's key and value with their serialized form.
	encode func(*kgo.Record) error
}

func newLineReader(ctx context.Context, in *invocation) (*lineReader, error) {
	class := in.value("line-reader")
	language, hasSchema := findLanguage(class, "MessageReader")
	if !hasSchema && class != "" && simpleName(class) != "LineMessageReader" {
		return nil, cmdline.WithHint(failf("the line reader %s is not available, because it is a Java class", class),
			"'moldau produce' reads JSON and encodes records with Avro, Protobuf and JSON schemas")
	}
	p, err := toolProperties(in, "reader-config", "reader-property")
	if err != nil {
		return nil, err
	}
	r := &lineReader{
		parseKey:           p.isTrue("parse.key", "false"),
		parseHeaders:       p.isTrue("parse.headers", "false"),
		ignoreError:        p.isTrue("ignore.error", "false"),
		keySeparator:       p.get("key.separator", "\t"),
		headersDelimiter:   p.get("headers.delimiter", "\t"),
		headerKeySeparator: p.get("headers.key.separator", ":"),
	}
	separator := p.get("headers.separator", ",")
	if r.headersSeparator, err = regexp.Compile(separator); err != nil {
		return nil, err
	}
	if marker, ok := p["null.marker"]; ok {
		r.nullMarker = &marker
	}
	switch {
	case r.headersDelimiter == separator:
		return nil, failf("headers.delimiter and headers.separator may not be equal")
	case r.headersDelimiter == r.headerKeySeparator:
		return nil, failf("headers.delimiter and headers.key.separator may not be equal")
	case separator == r.headerKeySeparator:
		return nil, failf("headers.separator and headers.key.separator may not be equal")
	case r.isNull(r.keySeparator), r.isNull(separator), r.isNull(r.headersDelimiter), r.isNull(r.headerKeySeparator):
		return nil, failf("null.marker may not be equal to a separator or to headers.delimiter")
	}
	if hasSchema {
		r.encode, err = newSchemaReader(ctx, in, language, p)
	}
	return r, err
}

// parse returns the record for the next line.
func (r *lineReader) parse(line string) (*kgo.Record, error) {
	r.lineNumber++
	record := new(kgo.Record)
	rest := line
	if r.parseHeaders {
		if headers, after, ok := strings.Cut(rest, r.headersDelimiter); ok {
			if err := r.addHeaders(record, headers); err != nil {
				return nil, err
			}
			rest = after
		} else if !r.ignoreError {
			return nil, failf("No headers delimiter found on line number %d: '%s'", r.lineNumber, line)
		}
	}
	if r.parseKey {
		if key, after, ok := strings.Cut(rest, r.keySeparator); ok {
			record.Key = r.field(key)
			rest = after
		} else if !r.ignoreError {
			return nil, failf("No key separator found on line number %d: '%s'", r.lineNumber, line)
		}
	}
	record.Value = r.field(rest)
	if r.encode != nil {
		if err := r.encode(record); err != nil {
			return nil, fmt.Errorf("line %d: %w", r.lineNumber, err)
		}
	}
	return record, nil
}

func (r *lineReader) addHeaders(record *kgo.Record, headers string) error {
	if r.isNull(headers) {
		return nil
	}
	pairs := r.headersSeparator.Split(headers, -1)
	for headers != "" && len(pairs) > 0 && pairs[len(pairs)-1] == "" { // Java's split drops trailing empty strings.
		pairs = pairs[:len(pairs)-1]
	}
	for _, pair := range pairs {
		switch key, value, ok := strings.Cut(pair, r.headerKeySeparator); {
		case !ok && r.ignoreError:
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: pair})
		case !ok:
			return failf("No header key separator found in pair '%s' on line number %d", pair, r.lineNumber)
		case r.isNull(key):
			return failf("Header keys should not be equal to the null marker '%s' as they can't be null", key)
		default:
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: key, Value: r.field(value)})
		}
	}
	return nil
}

func (r *lineReader) isNull(text string) bool { return r.nullMarker != nil && text == *r.nullMarker }

// field returns the bytes of a key or a value, which are nil only for the null marker.
func (r *lineReader) field(text string) []byte {
	if r.isNull(text) {
		return nil
	}
	return []byte(text)
}

// inputLine is a line without its ending, or the error that ended the input.
type inputLine struct {
	text string
	err  error
}

// readLines reads lines in a goroutine, so that the caller can react to a signal while the input blocks. The last
// element has an error, which is io.EOF at the end of the input. A read cannot be interrupted, so after ctx is canceled
// the goroutine ends only when its read returns.
func readLines(ctx context.Context, input io.Reader) <-chan inputLine {
	lines := make(chan inputLine)
	go func() {
		scanner := bufio.NewScanner(input)
		scanner.Buffer(nil, math.MaxInt32)
		scanner.Split(splitLines)
		for line := (inputLine{}); line.err == nil; {
			switch {
			case scanner.Scan():
				line.text = scanner.Text()
			case scanner.Err() != nil:
				line = inputLine{err: fmt.Errorf("read standard input: %w", scanner.Err())}
			default:
				line = inputLine{err: io.EOF}
			}
			select {
			case lines <- line:
			case <-ctx.Done():
				return
			}
		}
	}()
	return lines
}

// splitLines is like bufio.ScanLines, but a carriage return alone also ends a line, as in Java's BufferedReader.
func splitLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	i := bytes.IndexAny(data, "\r\n")
	if i >= 0 && data[i] == '\r' && i+1 < len(data) && data[i+1] != '\n' {
		return i + 1, data[:i], nil
	}
	return bufio.ScanLines(data, atEOF)
}
