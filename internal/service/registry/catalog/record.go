package catalog

import (
	"bytes"
	"encoding/json"
	"strconv"

	"moldau.dev/moldau/internal/schema"
)

// Record is one of the topic _schemas. A nil Value removes what the key names.
type Record struct {
	Key, Value []byte
	// TimestampMs is set in records that are replayed.
	TimestampMs int64
}

// The types of keys.
const (
	schemaKey        = "SCHEMA"
	configKey        = "CONFIG"
	modeKey          = "MODE"
	contextKey       = "CONTEXT"
	deleteSubjectKey = "DELETE_SUBJECT"
	clearSubjectKey  = "CLEAR_SUBJECT"
	noopKey          = "NOOP"
)

// highestIDsKey keeps the highest id of each context when the schema that had it is gone. Other
// registries pass over it as a NOOP, and compaction tells it from theirs by the order of its fields.
const highestIDsKey = `{"magic":0,"keytype":"NOOP"}`

// key is what a record's key means, however it is spelled.
type key struct {
	Type    string  `json:"keytype"`
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
	Context string  `json:"context"`
}

// bytes spells the key as Confluent's registry does today.
func (k key) bytes() []byte {
	b := append(append(make([]byte, 0, 80+len(k.Subject)), `{"keytype":"`+k.Type...), '"')
	if k.Subject != "" {
		b = schema.AppendQuoted(append(b, `,"subject":`...), string(k.Subject))
	}
	switch k.Type {
	case schemaKey:
		return append(strconv.AppendInt(append(b, `,"version":`...), int64(k.Version), 10), `,"magic":1}`...)
	case contextKey:
		b = schema.AppendQuoted(append(b, `,"tenant":"default","context":`...), k.Context)
	}
	return append(b, `,"magic":0}`...)
}

// Version is a version of a subject, and the value of its record.
type Version struct {
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
	ID      int32   `json:"id"`
	// MD5 is the GUID, where Confluent's registry has written it down.
	MD5 []byte `json:"md5,omitempty"`
	Content
	Deleted bool `json:"deleted"`

	GUID        schema.GUID `json:"-"`
	TimestampMs int64       `json:"-"`
	// size is the bytes of its record.
	size int
}

func (v *Version) key() key { return key{Type: schemaKey, Subject: v.Subject, Version: v.Version} }

// value is that of all records but a version's.
type value struct {
	Subject Subject `json:"subject,omitempty"`
	Version int32   `json:"version,omitempty"`
	Mode    Mode    `json:"mode,omitempty"`
	Tenant  string  `json:"tenant,omitempty"`
	Context string  `json:"context,omitempty"`
	Config
	HighestIDs map[string]int32 `json:"highestIds,omitempty"`
}

func marshal(v any) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // The types of this package can all be written.
	return bytes.TrimSpace(b.Bytes())
}
