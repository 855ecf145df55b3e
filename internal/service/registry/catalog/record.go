package catalog

import (
	"bytes"
	"encoding/json"
	"strconv"

	"moldau.dev/moldau/internal/schema"
)

// Record is a record of the topic _schemas. A nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	// TimestampMs is the timestamp of a replayed record. It is not set in records that a View produces.
	TimestampMs int64
}

// These are the values of the field "keytype" in record keys.
const (
	schemaKey        = "SCHEMA"
	configKey        = "CONFIG"
	modeKey          = "MODE"
	contextKey       = "CONTEXT"
	deleteSubjectKey = "DELETE_SUBJECT"
	clearSubjectKey  = "CLEAR_SUBJECT"
	noopKey          = "NOOP"
)

// highestIDsKey is the key of the _schemas record that stores the highest schema ID of each context. The record
// prevents the reuse of deleted IDs.
//
// Other registry implementations ignore it as a NOOP record. Their own NOOP keys have the JSON fields in a different
// order, so log compaction does not replace this record with one of theirs.
const highestIDsKey = `{"magic":0,"keytype":"NOOP"}`

// key is the decoded JSON key of a record in _schemas. Keys with different bytes, for example in the order of their
// fields, can decode to the same value.
type key struct {
	Type    string  `json:"keytype"`
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
	Context string  `json:"context"`
}

// bytes encodes the key in the same way as current versions of Confluent's registry.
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

// Version is one version of a subject. Its JSON form is the value of a SCHEMA record.
type Version struct {
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
	ID      int32   `json:"id"`
	// MD5 holds the GUID if Confluent's registry has stored it in the record.
	MD5 []byte `json:"md5,omitempty"`
	Content
	Deleted bool `json:"deleted"`

	GUID        schema.GUID `json:"-"`
	TimestampMs int64       `json:"-"`
	// size is the size of the record's value in bytes.
	size int
}

func (v *Version) key() key { return key{Type: schemaKey, Subject: v.Subject, Version: v.Version} }

// value is the decoded JSON value of a record in _schemas. It is used for all record types except SCHEMA.
type value struct {
	Subject Subject `json:"subject,omitempty"`
	Version int32   `json:"version,omitempty"`
	Mode    Mode    `json:"mode,omitempty"`
	Tenant  string  `json:"tenant,omitempty"`
	Context string  `json:"context,omitempty"`
	Config
	HighestIDs map[string]int32 `json:"highestIds,omitempty"`
	// UsedIDs is in the NOOP record that a restore appends. See State.usedIDs.
	UsedIDs int32 `json:"usedIds,omitempty"`
}

func marshal(v any) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // Encoding cannot fail for the types of this package.
	return bytes.TrimSpace(b.Bytes())
}
