package recordjson

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/schema/serde"
)

// jsonRecord is a record as produce reads it from JSON. The RawMessage fields distinguish JSON null from a missing
// field, which is nil.
type jsonRecord struct {
	Topic         *string         `json:"topic"`
	Partition     *int32          `json:"partition"`
	Timestamp     json.RawMessage `json:"timestamp"`
	TimestampType string          `json:"timestampType"`
	Key           json.RawMessage `json:"key"`
	KeyBase64     *string         `json:"keyBase64"`
	Value         json.RawMessage `json:"value"`
	ValueBase64   *string         `json:"valueBase64"`
	Headers       json.RawMessage `json:"headers"`
	KeyChecksum   *uint32         `json:"keyChecksum"`
	ValueChecksum *uint32         `json:"valueChecksum"`
	Masked        bool            `json:"masked"`
	// Offset and LeaderEpoch are accepted but ignored, because the broker assigns them to a new record.
	Offset      json.RawMessage `json:"offset"`
	LeaderEpoch json.RawMessage `json:"leaderEpoch"`
}

const jsonFields = "topic, partition, timestamp, key, keyBase64, value, valueBase64 and headers"

// Record is a record that a Reader has read.
type Record struct {
	*kgo.Record
	// StoredKey and StoredValue are nil unless the document has the bytes in base64. A topic's schema checks such
	// bytes, but does not encode them.
	StoredKey, StoredValue *serde.Stored
}

// Reader reads records from a sequence of JSON documents or from a JSON array.
type Reader struct {
	decoder        *json.Decoder
	buffered       *bufio.Reader
	keyAs, valueAs serde.Encoding
	now            func() time.Time
	array, started bool
}

// NewReader returns a Reader for keys and values in the given encodings. now is the base of relative timestamps.
func NewReader(r io.Reader, keyAs, valueAs serde.Encoding, now func() time.Time) *Reader {
	buffered := bufio.NewReaderSize(r, 64<<10)
	decoder := json.NewDecoder(buffered)
	decoder.DisallowUnknownFields()
	return &Reader{decoder: decoder, buffered: buffered, keyAs: keyAs, valueAs: valueAs, now: now}
}

// Read returns the next record, or io.EOF. If the document omits them, the partition is client.AnyPartition and the
// topic is empty.
func (j *Reader) Read() (Record, error) {
	if !j.started {
		j.started = true
		first, err := firstByte(j.buffered)
		if err != nil {
			return Record{}, err
		}
		if first == '[' {
			j.array = true
			if _, err := j.decoder.Token(); err != nil {
				return Record{}, err
			}
		}
	}
	if j.array && !j.decoder.More() {
		switch _, err := j.decoder.Token(); {
		case errors.Is(err, io.EOF):
			return Record{}, errors.New("the JSON array is not complete")
		case err != nil:
			return Record{}, jsonError(err)
		}
		j.array = false
	}
	var doc jsonRecord
	if err := j.decoder.Decode(&doc); err != nil {
		return Record{}, jsonError(err)
	}
	r, err := doc.record(j.keyAs, j.valueAs, j.now())
	return Record{r, stored(doc.KeyBase64, doc.KeyChecksum), stored(doc.ValueBase64, doc.ValueChecksum)}, err
}

func stored(inBase64 *string, checksum *uint32) *serde.Stored {
	if inBase64 == nil {
		return nil
	}
	return &serde.Stored{Checksum: checksum}
}

// More reports whether another complete line is buffered, so that the next document can be read without blocking.
func (j *Reader) More() bool {
	rest, ok := j.decoder.Buffered().(*bytes.Reader)
	if !ok || rest.Len() < 2 {
		return false
	}
	// Skip the newline that ended the previous document.
	var head [512]byte
	n, _ := rest.ReadAt(head[:], 1)
	return bytes.IndexByte(head[:n], '\n') >= 0
}

// firstByte returns the first byte of r that is not white space, without consuming it.
func firstByte(r *bufio.Reader) (byte, error) {
	for {
		b, err := r.ReadByte()
		if err != nil {
			return 0, err
		}
		if b != ' ' && b != '\t' && b != '\r' && b != '\n' {
			return b, r.UnreadByte()
		}
	}
}

// jsonError rewrites an error of encoding/json as a message for users.
func jsonError(err error) error {
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	// The decoder has no sentinel for input that ends between the elements of an array.
	if errors.Is(err, io.ErrUnexpectedEOF) || err.Error() == "unexpected end of JSON input" {
		return errors.New("the JSON document is not complete")
	}
	if typeErr := (*json.UnmarshalTypeError)(nil); errors.As(err, &typeErr) {
		if typeErr.Field == "" {
			return fmt.Errorf("a JSON %s is not a record: want an object with %s", typeErr.Value, jsonFields)
		}
		return fmt.Errorf("%s cannot be a JSON %s", typeErr.Field, typeErr.Value)
	}
	message := strings.TrimPrefix(err.Error(), "json: ")
	if strings.HasPrefix(message, "unknown field") {
		return fmt.Errorf("%s: want %s", message, jsonFields)
	}
	return fmt.Errorf("not JSON: %s", message)
}

func (d *jsonRecord) record(keyAs, valueAs serde.Encoding, now time.Time) (*kgo.Record, error) {
	if d.Masked {
		return nil, errors.New("the record was masked when it was exported, so it differs from the original: " +
			"export it as a user in moldau.http.unmasked.users")
	}
	err := cmp.Or(chooseForm("key", &d.Key, &d.KeyBase64, d.KeyChecksum, keyAs),
		chooseForm("value", &d.Value, &d.ValueBase64, d.ValueChecksum, valueAs))
	if err != nil {
		return nil, err
	}
	r := &kgo.Record{Partition: client.AnyPartition}
	if d.Topic != nil {
		r.Topic = *d.Topic
	}
	if d.Partition != nil {
		r.Partition = *d.Partition
		if r.Partition < 0 {
			return nil, fmt.Errorf("partition %d is negative", r.Partition)
		}
	}
	if r.Timestamp, err = parseJSONTime(d.Timestamp, now); err != nil {
		return nil, err
	}
	if r.Key, err = parseJSONBytes("key", d.Key, d.KeyBase64, keyAs); err != nil {
		return nil, err
	}
	if d.Value == nil && d.ValueBase64 == nil {
		return nil, errors.New(`there is no value: want "value", which may be null for a tombstone`)
	}
	if r.Value, err = parseJSONBytes("value", d.Value, d.ValueBase64, valueAs); err != nil {
		return nil, err
	}
	r.Headers, err = parseJSONHeaders(d.Headers)
	return r, err
}

// chooseForm removes one of the two forms of a decoded key or value. It keeps the original bytes, unless the caller has
// asked for encoding with a schema.
func chooseForm(field string, decoded *json.RawMessage, original **string, checksum *uint32, as serde.Encoding) error {
	switch {
	case *decoded == nil || checksum == nil:
	case as == serde.EncodingSchema:
		*original = nil
		// Pass on the JSON text. Otherwise "1" could become a number, and a schema's null a tombstone.
		if !isNull(*decoded) || serde.Checksum(*decoded) == *checksum {
			*decoded = AppendString(nil, []byte(*decoded))
		}
	case *original == nil:
	case serde.Checksum(*decoded) == *checksum:
		*decoded = nil
	default:
		return fmt.Errorf("%s has been changed, but %[1]sBase64 has the original bytes: remove %[1]sBase64 to write "+
			"the changed %[1]s, or remove %[1]s to write the original", field)
	}
	return nil
}

func isNull(raw json.RawMessage) bool { return len(raw) == 0 || raw[0] == 'n' }

// parseJSONBytes converts a JSON field to the bytes of a record key, value or header value. It decodes the field's text
// with the given encoding. That text is the content of a JSON string, or the compact form of any other JSON value.
func parseJSONBytes(field string, raw json.RawMessage, inBase64 *string, as serde.Encoding) ([]byte, error) {
	if inBase64 != nil {
		if raw != nil {
			return nil, fmt.Errorf("%s and %sBase64 exclude each other", field, field)
		}
		b, err := base64.StdEncoding.DecodeString(*inBase64)
		if err != nil {
			return nil, fmt.Errorf("%sBase64: %s is not valid base64", field, serde.QuoteShort([]byte(*inBase64)))
		}
		return b, nil
	}
	if isNull(raw) {
		return nil, nil
	}
	text := []byte(nil)
	switch {
	case raw[0] == '"' && bytes.IndexByte(raw, '\\') < 0 && utf8.Valid(raw):
		text = raw[1 : len(raw)-1] // A string without escapes is the most common case and needs no copy.
	case raw[0] == '"':
		var s string
		if err := json.Unmarshal(raw, &s); err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
		text = []byte(s)
	default:
		var compact bytes.Buffer
		if err := json.Compact(&compact, raw); err != nil {
			return nil, fmt.Errorf("%s: %w", field, err)
		}
		text = compact.Bytes()
	}
	b, err := as.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", field, err)
	}
	return b, nil
}

// parseJSONTime parses a timestamp in Unix milliseconds or as text. It returns the zero time if the field is missing or
// null.
func parseJSONTime(raw json.RawMessage, now time.Time) (time.Time, error) {
	if isNull(raw) {
		return time.Time{}, nil
	}
	if ms, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		return time.UnixMilli(ms), nil
	}
	var s string
	if err := json.Unmarshal(raw, &s); err != nil {
		return time.Time{}, fmt.Errorf("timestamp: %s is neither milliseconds since 1970 nor a time as text",
			serde.QuoteShort(raw))
	}
	t, err := human.ParseInstant(s, now)
	if err != nil {
		return time.Time{}, fmt.Errorf("timestamp: %w", err)
	}
	return t, nil
}

// jsonHeader is a record header as produce reads it from JSON.
type jsonHeader struct {
	Key         *string         `json:"key"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 *string         `json:"valueBase64"`
}

// parseJSONHeaders reads headers from an array of objects with key and value,
// or from one object of names and values.
func parseJSONHeaders(raw json.RawMessage) ([]kgo.RecordHeader, error) {
	if isNull(raw) {
		return nil, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	var headers []kgo.RecordHeader
	open, err := decoder.Token()
	if err != nil {
		return nil, fmt.Errorf("headers: %w", err)
	}
	if open != json.Delim('[') && open != json.Delim('{') {
		return nil, fmt.Errorf("headers: want an array or an object, not %s", serde.QuoteShort(raw))
	}
	for decoder.More() {
		var h jsonHeader
		if open == json.Delim('{') {
			name, err := decoder.Token()
			if err != nil {
				return nil, fmt.Errorf("headers: %w", err)
			}
			key, _ := name.(string)
			h.Key = &key
			if err := decoder.Decode(&h.Value); err != nil {
				return nil, fmt.Errorf("headers: %w", err)
			}
		} else {
			decoder.DisallowUnknownFields()
			if err := decoder.Decode(&h); err != nil || h.Key == nil {
				return nil, errors.New(`headers: want objects with "key" and "value" or "valueBase64"`)
			}
		}
		field := "header " + strconv.Quote(*h.Key) + " value"
		value, err := parseJSONBytes(field, h.Value, h.ValueBase64, serde.EncodingText)
		if err != nil {
			return nil, err
		}
		headers = append(headers, kgo.RecordHeader{Key: *h.Key, Value: value})
	}
	return headers, nil
}
