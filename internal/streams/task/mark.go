package task

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
)

// markPrefix starts the name of a counter that holds a Mark. The rest of the name is the Base64 of the two checksums
// and the epoch, and the counter's value is the offset.
const (
	markPrefix     = privateCounter + "#"
	markFieldsSize = 12
)

// Mark is a position in the task's partition of a topic. Unlike a bare offset, it identifies the history of that log.
// The shell commits marks in the metadata of the offsets. A Task never sees them.
//
// Kafka Streams and earlier releases commit marks again without updating them, so a mark may be outdated.
type Mark struct {
	// topic and topicID are checksums, because brokers limit the metadata of an offset to 4 KiB by default.
	topic, topicID uint32
	// Offset is an offset that the log has reached while its leader had the given Epoch. Epoch is -1 if it is unknown.
	Offset int64
	Epoch  int32
}

// NewMark returns a position in the topic with the given name and ID.
func NewMark(topic string, topicID [16]byte, offset int64, epoch int32) Mark {
	return Mark{crc32.ChecksumIEEE([]byte(topic)), crc32.ChecksumIEEE(topicID[:]), offset, epoch}
}

// HasName reports whether the mark belongs to a topic with the given name.
func (m Mark) HasName(topic string) bool { return m.topic == crc32.ChecksumIEEE([]byte(topic)) }

// HasID reports whether the mark belongs to the topic with the given ID.
func (m Mark) HasID(topicID [16]byte) bool { return m.topicID == crc32.ChecksumIEEE(topicID[:]) }

// metadataHeaderSize is the size of the version, the partition time and the count in Offset.Metadata.
const metadataHeaderSize = 1 + 8 + 4

// WithMarks returns the offset with marks appended to its metadata, which must be empty or come from Input.Offset.
func (o Offset) WithMarks(marks ...Mark) Offset {
	data, _ := base64.StdEncoding.DecodeString(o.Metadata) // Such metadata is well-formed.
	if len(data) == 0 {
		data = binary.BigEndian.AppendUint32(appendInt64([]byte{metadataVersion}, noTime), 0)
	}
	for _, m := range marks {
		fields := binary.BigEndian.AppendUint32(make([]byte, 0, markFieldsSize), m.topic)
		fields = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(fields, m.topicID), uint32(m.Epoch))
		name := markPrefix + base64.RawURLEncoding.EncodeToString(fields)
		data = appendInt64(append(binary.BigEndian.AppendUint32(data, uint32(len(name))), name...), m.Offset)
	}
	return Offset{Next: o.Next, Metadata: encodeWithCount(data, len(marks))}
}

// CutMarks reverses WithMarks. It leaves metadata of any other form unchanged.
func (o Offset) CutMarks() (_ Offset, marks []Mark) {
	data, err := base64.StdEncoding.DecodeString(o.Metadata)
	if err != nil || len(data) < metadataHeaderSize || data[0] != metadataVersion {
		return o, nil
	}
	kept := slices.Clone(data[:metadataHeaderSize])
	for entries := (kbin.Reader{Src: data[metadataHeaderSize:]}); len(entries.Src) > 0; {
		rest := entries.Src
		name, value := entries.Bytes(), entries.Int64()
		if !entries.Ok() {
			return o, nil // New reports the malformed metadata.
		}
		encoded, hasPrefix := strings.CutPrefix(string(name), markPrefix)
		fields, err := base64.RawURLEncoding.DecodeString(encoded)
		if !hasPrefix || err != nil || len(fields) != markFieldsSize {
			kept = append(kept, rest[:len(rest)-len(entries.Src)]...)
			continue
		}
		marks = append(marks, Mark{
			topic: binary.BigEndian.Uint32(fields), topicID: binary.BigEndian.Uint32(fields[4:]),
			Offset: value, Epoch: int32(binary.BigEndian.Uint32(fields[8:])),
		})
	}
	if marks != nil && len(kept) == metadataHeaderSize {
		return Offset{Next: o.Next}, marks
	}
	return Offset{Next: o.Next, Metadata: encodeWithCount(kept, -len(marks))}, marks
}

// encodeWithCount adds a difference to the count in decoded metadata, and returns its text.
func encodeWithCount(data []byte, difference int) string {
	count := data[metadataHeaderSize-4:]
	binary.BigEndian.PutUint32(count, binary.BigEndian.Uint32(count)+uint32(difference))
	return base64.StdEncoding.EncodeToString(data)
}
