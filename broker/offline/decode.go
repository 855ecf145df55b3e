package offline

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// ErrUnknownType is wrapped in the error for a coordinator record of a type that a later version has added.
var ErrUnknownType = errors.New("not supported by this version of Moldau")

// Decode decodes a record of an internal topic, such as __consumer_offsets, and redacts credentials. It returns nil for
// other topics. If it returns an error, the caller should show the raw record.
func Decode(topic string, key, value []byte) (*Decoded, error) {
	return decodeRecord(topic, key, value, false)
}

func decodeRecord(topic string, key, value []byte, secrets bool) (*Decoded, error) {
	if topic == kafka.ClusterMetadataTopic {
		return decodeMetadata(value, secrets)
	}
	topics, err := loadSchema()
	if err != nil {
		return nil, err
	}
	types, ok := topics[topic]
	if !ok || topic == kafka.RemoteLogMetadataTopic {
		return nil, nil
	}
	return decodeCoordinator(types, key, value)
}

// DecodeRemoteLogMetadata decodes the value of a record of __remote_log_metadata. These records have no key, so the
// result has none either. The fields that Moldau adds to Kafka's are omitted.
func DecodeRemoteLogMetadata(value []byte) (*Decoded, error) {
	topics, err := loadSchema()
	if err != nil {
		return nil, err
	}
	r := kbin.Reader{Src: value}
	frame, kind, version := r.Uvarint(), r.Uvarint(), r.Uvarint()
	m := topics[kafka.RemoteLogMetadataTopic][int16(kind)].value
	if !r.Ok() || frame != 1 || m == nil || version != 0 {
		return nil, fmt.Errorf("record type %d with version %d is not supported by this version of Moldau",
			kind, version)
	}
	data, err := m.decode(0, r.Src)
	if err != nil {
		return nil, fmt.Errorf("value of %s: %w", m.name, err)
	}
	return &Decoded{Name: m.name, Version: new(int16), Data: data}, nil
}

func decodeMetadata(value []byte, secrets bool) (*Decoded, error) {
	r, err := metadata.Decode(value)
	if err != nil {
		return nil, err
	}
	version := r.WireVersion()
	return &Decoded{Name: recordName(r), Version: &version, Data: metadataJSON(r, secrets)}, nil
}

// decodeCoordinator decodes a coordinator record. The key and the value each begin with an int16 version, and the
// version of the key identifies the record type.
func decodeCoordinator(types map[int16]recordType, key, value []byte) (*Decoded, error) {
	if len(key) < 2 {
		return nil, fmt.Errorf("the key has only %d bytes", len(key))
	}
	kind := int16(binary.BigEndian.Uint16(key))
	t, ok := types[kind]
	if !ok || t.key == nil || t.value == nil {
		return nil, fmt.Errorf("record type %d is %w", kind, ErrUnknownType)
	}
	d := &Decoded{Name: t.key.name, Data: json.RawMessage("null")}
	var err error
	// Decode the key with schema version 0. Its int16 prefix is the record type, not a schema version.
	if d.Key, err = t.key.decode(0, key[2:]); err != nil {
		return nil, fmt.Errorf("key of %s: %w", t.key.name, err)
	}
	if value == nil {
		return d, nil
	}
	if len(value) < 2 {
		return nil, fmt.Errorf("the value of %s has only %d bytes", t.value.name, len(value))
	}
	version := int16(binary.BigEndian.Uint16(value))
	if !t.value.valid.has(version) {
		return nil, fmt.Errorf("the value of %s has version %d, but only versions %d to %d are supported",
			t.value.name, version, t.value.valid.min, t.value.valid.max)
	}
	d.Version = &version
	if d.Data, err = t.value.decode(version, value[2:]); err != nil {
		return nil, fmt.Errorf("value of %s, version %d: %w", t.value.name, version, err)
	}
	return d, nil
}

var errShort = errors.New("the data ends in the middle of a field")

// decode decodes an encoded message of the given version into a JSON object.
func (m *message) decode(version int16, b []byte) (json.RawMessage, error) {
	d := schemaDecoder{Reader: kbin.Reader{Src: b}, version: version, flexible: m.flexible.has(version)}
	d.decodeObject(m.fields)
	switch {
	case !d.Ok():
		return nil, errShort
	case len(d.Src) > 0:
		return nil, fmt.Errorf("%d unexpected trailing bytes", len(d.Src))
	}
	return d.out.Bytes(), nil
}

// schemaDecoder converts an encoded message to JSON, using the message's schema.
type schemaDecoder struct {
	kbin.Reader
	version  int16
	flexible bool
	out      bytes.Buffer
}

// decodeObject writes the fields in the order of the schema, as Kafka's JSON converters do. That is not the order in
// the data, where tagged fields come last.
func (d *schemaDecoder) decodeObject(fields []*schemaField) {
	start, values := d.out.Len(), make([][]byte, len(fields))
	decode := func(i int) {
		d.decodeField(fields[i])
		values[i] = bytes.Clone(d.out.Bytes()[start:])
		d.out.Truncate(start)
	}
	for i, f := range fields {
		if d.Ok() && f.tag < 0 && f.versions.has(d.version) {
			decode(i)
		}
	}
	if d.flexible {
		d.decodeTags(fields, decode)
	}
	d.out.WriteByte('{')
	for i, value := range values {
		if value == nil {
			continue
		}
		if d.out.Len() > start+len("{") {
			d.out.WriteByte(',')
		}
		d.writeString(fields[i].name)
		d.out.WriteByte(':')
		d.out.Write(value)
	}
	d.out.WriteByte('}')
}

// decodeTags calls decode with the index of each tagged field that is present.
func (d *schemaDecoder) decodeTags(fields []*schemaField, decode func(int)) {
	for n := d.Uvarint(); n > 0 && d.Ok(); n-- {
		tag := d.Uvarint()
		body := d.Span(int(d.Uvarint()))
		if !d.Ok() {
			return
		}
		for i, f := range fields {
			if f.tag != int(tag) {
				continue
			}
			rest := d.Src
			d.Src = body
			decode(i)
			if d.Ok() {
				d.Src = rest
			}
		}
	}
}

func (d *schemaDecoder) decodeField(f *schemaField) {
	switch {
	case f.array:
		d.decodeArray(f)
	case f.kind != "":
		d.decodePrimitive(f.kind)
	case f.null.has(d.version) && !d.readPresence(f):
		d.out.WriteString("null")
	default:
		d.decodeObject(f.fields)
	}
}

// readPresence reads the presence marker of a nullable struct and reports whether the struct is non-null.
func (d *schemaDecoder) readPresence(f *schemaField) bool {
	if f.tag >= 0 {
		return d.Uvarint() > 0
	}
	return d.Int8() >= 0
}

func (d *schemaDecoder) decodeArray(f *schemaField) {
	n := int32(0)
	if d.flexible {
		n = d.CompactArrayLen()
	} else {
		n = d.ArrayLen()
	}
	if n < 0 {
		d.out.WriteString("null")
		return
	}
	d.out.WriteByte('[')
	for i := range n {
		if !d.Ok() {
			return
		}
		if i > 0 {
			d.out.WriteByte(',')
		}
		if f.kind != "" {
			d.decodePrimitive(f.kind)
		} else {
			d.decodeObject(f.fields)
		}
	}
	d.out.WriteByte(']')
}

func (d *schemaDecoder) decodePrimitive(kind string) {
	switch kind {
	case "bool":
		d.out.WriteString(strconv.FormatBool(d.Bool()))
	case "int8":
		d.writeNumber(int64(d.Int8()))
	case "int16":
		d.writeNumber(int64(d.Int16()))
	case "uint16":
		d.writeNumber(int64(d.Uint16()))
	case "int32":
		d.writeNumber(int64(d.Int32()))
	case "int64":
		d.writeNumber(d.Int64())
	case "uuid":
		d.writeString(kafka.UUID(d.Uuid()).String())
	case "string":
		s := (*string)(nil)
		if d.flexible {
			s = d.CompactNullableString()
		} else {
			s = d.NullableString()
		}
		if s == nil {
			d.out.WriteString("null")
		} else {
			d.writeString(*s)
		}
	case "bytes":
		b := []byte(nil)
		if d.flexible {
			b = d.CompactNullableBytes()
		} else {
			b = d.NullableBytes()
		}
		if b == nil {
			d.out.WriteString("null")
		} else {
			d.writeString(base64.StdEncoding.EncodeToString(b))
		}
	default:
		d.Src = nil
		d.Span(1) // The schema names an unknown field type. Make decoding fail by reading past the end of the input.
	}
}

func (d *schemaDecoder) writeNumber(n int64) {
	d.out.Write(strconv.AppendInt(d.out.AvailableBuffer(), n, 10))
}

func (d *schemaDecoder) writeString(s string) { d.out.Write(quoteJSON(s)) }

// quoteJSON returns s as a JSON string, without HTML escaping.
func quoteJSON(s string) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // Encoding a string into a buffer cannot fail.
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// decodeControl returns the type name and the decoded content of a control record. For an unknown type, the name
// contains the type's number and the content is nil.
func decodeControl(key, value []byte) (kind string, d *Decoded, err error) {
	t, err := record.ParseControlKey(key)
	if err != nil {
		return "", nil, err
	}
	kind = t.String()
	var data any
	switch t {
	case record.ControlAbort, record.ControlCommit:
		var m record.EndTxnMarker
		m, err = record.ParseEndTxnMarker(key, value)
		data = struct{ CoordinatorEpoch int32 }{m.CoordinatorEpoch}
	case record.ControlLeaderChange:
		var m *record.LeaderChange
		m, err = record.ParseLeaderChange(value)
		data = leaderChangeJSON{m.Version, m.LeaderID, voterIDs(m.Voters), voterIDs(m.GrantingVoters)}
	case record.ControlSnapshotHeader:
		data, err = record.ParseSnapshotHeader(value)
	case record.ControlSnapshotFooter:
		data, err = record.ParseSnapshotFooter(value)
	case record.ControlKRaftVersion:
		data, err = record.ParseKRaftVersion(value)
	case record.ControlVoters:
		var m *record.Voters
		m, err = record.ParseVoters(value)
		data = votersOf(m)
	default:
		return kind, nil, nil
	}
	if err != nil {
		return kind, nil, err
	}
	return kind, &Decoded{Name: kind, Data: toJSON(data)}, nil
}

// These types are the JSON forms of the control records whose fields are structured differently in Kafka's schemas than
// in package record.
type (
	leaderChangeJSON struct {
		Version                int16
		LeaderID               kafka.NodeID
		Voters, GrantingVoters []voterIDJSON
	}
	voterIDJSON struct{ VoterID kafka.NodeID }
	votersJSON  struct {
		Version int16
		Voters  []voterJSON
	}
	voterJSON struct {
		VoterID             kafka.NodeID
		VoterDirectoryID    kafka.UUID
		Endpoints           []record.VoterEndpoint
		KRaftVersionFeature versionRangeJSON
	}
	versionRangeJSON struct{ MinSupportedVersion, MaxSupportedVersion int16 }
)

func voterIDs(ids []kafka.NodeID) []voterIDJSON {
	all := make([]voterIDJSON, len(ids))
	for i, id := range ids {
		all[i] = voterIDJSON{id}
	}
	return all
}

func votersOf(m *record.Voters) votersJSON {
	all := votersJSON{Version: m.Version, Voters: make([]voterJSON, len(m.Voters))}
	for i, v := range m.Voters {
		all.Voters[i] = voterJSON{
			v.ID, v.DirectoryID, v.Endpoints, versionRangeJSON{v.MinKRaftVersion, v.MaxKRaftVersion},
		}
	}
	return all
}
