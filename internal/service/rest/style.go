package rest

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
)

// style is how v3 writes a record that is read: in the form in which it takes one to be produced.
type style struct {
	// maxBytes bounds the key, the value, and all headers together.
	maxBytes int
	// asText has documents and offsets in strings, for JavaScript, which rounds above 2⁵³.
	asText bool
}

type shownRecord struct {
	Partition        int32         `json:"partition_id"`
	Offset           any           `json:"offset"`
	Timestamp        string        `json:"timestamp"`
	Headers          []shownHeader `json:"headers"`
	HeadersTruncated bool          `json:"headers_truncated,omitempty"`
	HeadersMasked    bool          `json:"headers_masked,omitempty"`
	Key              *shownData    `json:"key"`
	Value            *shownData    `json:"value"`
}

type shownHeader struct {
	Name  string  `json:"name"`
	Value []byte  `json:"value"`
	Text  *string `json:"text,omitempty"`
}

type shownData struct {
	Type       serde.Type `json:"type"`
	Data       any        `json:"data"`
	Size       int        `json:"size"`
	SchemaID   int32      `json:"schema_id,omitempty"`
	SchemaGUID string     `json:"schema_guid,omitempty"`
	Truncated  bool       `json:"truncated,omitempty"`
	Masked     bool       `json:"masked,omitempty"`
	Problem    string     `json:"problem,omitempty"`
}

func (s style) record(r serde.Record) shownRecord {
	fitting := 0
	for room := s.maxBytes; fitting < min(len(r.Headers), maxRecords); fitting++ {
		if room -= 1 + len(r.Headers[fitting].Key) + len(r.Headers[fitting].Value); room < 0 {
			break
		}
	}
	return shownRecord{
		Partition: r.Partition, Offset: s.offset(r.Offset), Timestamp: formatTime(r.Timestamp), Key: s.data(r.Key), Value: s.data(r.Value),
		HeadersMasked:    r.HeadersMasked,
		HeadersTruncated: fitting < len(r.Headers), Headers: each(r.Headers[:fitting], func(h kgo.RecordHeader) shownHeader {
			shown := shownHeader{Name: h.Key, Value: h.Value}
			if h.Value != nil && serde.IsText(h.Value) {
				shown.Text = new(string(h.Value))
			}
			return shown
		}),
	}
}

func (s style) offset(offset int64) any {
	if s.asText {
		return strconv.FormatInt(offset, 10)
	}
	return offset
}

func (s style) place(p *browse.Place) object {
	if p == nil {
		return nil
	}
	return object{"partition_id": p.Partition, "offset": s.offset(p.Offset)}
}

func (s style) data(d *serde.Data) *shownData {
	if d == nil {
		return nil
	}
	shown := &shownData{Type: d.Type, Size: d.Size, SchemaID: d.Schema.Number, Truncated: len(d.Bytes) > s.maxBytes, Masked: d.Masked, Problem: d.Problem}
	if d.Schema.GUID != (schema.GUID{}) {
		shown.SchemaGUID = d.Schema.GUID.String()
	}
	switch b := d.Bytes[:min(len(d.Bytes), s.maxBytes)]; {
	case d.Type == serde.Binary:
		shown.Data = b
	case d.IsJSON() && !s.asText && !shown.Truncated:
		shown.Data = json.RawMessage(b)
	default:
		shown.Data = strings.ToValidUTF8(string(b), "")
	}
	return shown
}
