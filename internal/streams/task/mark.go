package task

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
)

// No real partition exceeds this offset or this leader epoch. They only serve to estimate the size of a mark.
const highOffset, highEpoch = 1<<48 - 1, 1<<19 - 1

// Marks have two encodings, each in its own kind of section of the metadata:
//
//   - addMarks encodes the marks that a task needs in order to start. They belong to the task's own partition of
//     different topics, so each one names its topic and has no partition number. None is ever left out.
//   - WithOutputMarks encodes the marks of output partitions. There can be hundreds for one topic, so they share the
//     topic and have partition numbers. They are optional, and Shortened removes them.
//
// The code needs both encodings. Release 0.3.0 commits both, so both must be read. Its instances also read the offsets
// that newer ones commit during a rolling upgrade, so both must be written.

// Mark is a position in the task's partition of a topic. Unlike a bare offset, it identifies the history of that log.
// The shell commits marks in the metadata of the offsets. A Task never sees them. They are lost if another program
// commits the offset, and if an operator resets it.
type Mark struct {
	// These are checksums, because the size of the metadata is limited. cluster is 0 if it is unknown.
	topic, topicID, cluster uint32
	// Partition is set only in an output mark, which can belong to any partition.
	Partition int32
	// Offset is an offset that the log has reached. Epoch is the leader epoch of the record before it if the mark
	// IsExact, and otherwise that of a leader which had that record. It is -1 if it is unknown.
	Offset int64
	Epoch  int32
}

// NewMark returns a position in the topic with the given name and ID.
func NewMark(topic string, topicID [16]byte, offset int64, epoch int32) Mark {
	return Mark{
		topic: crc32.ChecksumIEEE([]byte(topic)), topicID: crc32.ChecksumIEEE(topicID[:]), Offset: offset, Epoch: epoch,
	}
}

// InCluster returns the mark with the ID of its cluster.
func (m Mark) InCluster(id string) Mark {
	m.cluster = crc32.ChecksumIEEE([]byte(id))
	return m
}

// IsExact reports whether Epoch is that of the record before Offset. That is true of the marks that a task commits,
// and only these have a cluster.
func (m Mark) IsExact() bool { return m.cluster != 0 }

// IsForeignTo reports whether the mark is known to come from another cluster than the given one.
func (m Mark) IsForeignTo(clusterID string) bool {
	return m.cluster != 0 && m != m.InCluster(clusterID)
}

// HasName reports whether the mark belongs to a topic with the given name.
func (m Mark) HasName(topic string) bool { return m.topic == crc32.ChecksumIEEE([]byte(topic)) }

// HasID reports whether the mark belongs to the topic with the given ID.
func (m Mark) HasID(topicID [16]byte) bool { return m.topicID == crc32.ChecksumIEEE(topicID[:]) }

// WithMarks returns the offset with a further section of marks. The metadata must be empty or come from Input.Offset.
func (o Offset) WithMarks(marks ...Mark) Offset {
	if len(marks) == 0 {
		return o
	}
	m, _ := parseMetadata(o) // Such metadata is well-formed.
	m.addMarks(marks)
	return m.encode(o.Next)
}

// WithOutputMarks is like WithMarks, for marks that Shortened removes. It adds only as many of the first marks as fit
// into metadata of the given size, and returns their number. It leaves room for PaddedTo.
//
// A task can write to hundreds of partitions, so the section names each topic only once:
//
//	topic: 0 | topic int32 | topic ID int32 | cluster int32 | marks
//	mark:  partition + 1 uvarint | offset varint | epoch varint
func (o Offset) WithOutputMarks(size int, marks ...Mark) (_ Offset, added int) {
	room := o.roomIn(size) - 2*sectionOverhead
	var topics [][]byte
	for _, mark := range marks {
		header := append(make([]byte, 0, 1+3*4), 0)
		for _, checksum := range []uint32{mark.topic, mark.topicID, mark.cluster} {
			header = binary.BigEndian.AppendUint32(header, checksum)
		}
		entry := kbin.AppendUvarint(make([]byte, 0, 32), uint32(mark.Partition)+1)
		entry = kbin.AppendVarint(kbin.AppendVarlong(entry, mark.Offset), mark.Epoch)
		i := slices.IndexFunc(topics, func(topic []byte) bool { return bytes.HasPrefix(topic, header) })
		if i < 0 {
			i = len(topics)
			topics = append(topics, nil)
			entry = slices.Concat(header, entry)
		}
		room -= len(entry)
		if room < 0 {
			break
		}
		topics[i] = append(topics[i], entry...)
		added++
	}
	if added == 0 {
		return o, 0
	}
	m, _ := parseMetadata(o) // Such metadata is well-formed.
	m.sections = append(m.sections, append([]byte{outputMarksTag}, slices.Concat(topics...)...))
	return m.encode(o.Next), added
}

// decodeOutputMarks ignores a malformed end of the content.
func decodeOutputMarks(content []byte) (marks []Mark) {
	var mark Mark
	for r := (kbin.Reader{Src: content}); len(r.Src) > 0; {
		mark.Partition = int32(r.Uvarint()) - 1
		if mark.Partition < 0 {
			mark.topic = r.Uint32()
			mark.topicID = r.Uint32()
			mark.cluster = r.Uint32()
			continue
		}
		mark.Offset = r.Varlong()
		mark.Epoch = r.Varint()
		if r.Ok() {
			marks = append(marks, mark)
		}
	}
	return marks
}

// Shortened returns the offset without the output marks and the padding. A task can continue without them.
func (o Offset) Shortened() Offset {
	m, err := parseMetadata(o)
	isOptional := func(s []byte) bool { return s[0] == outputMarksTag || s[0] == paddingTag }
	if err != nil || !slices.ContainsFunc(m.sections, isOptional) {
		return o
	}
	m.sections = slices.DeleteFunc(m.sections, isOptional)
	return m.encode(o.Next)
}

// addMarks appends a section unless there are no marks. Each mark has this form:
//
//	topic int32 | topic ID int32 | offset varint | 2 * epoch + flag varint | cluster int32 if the flag is 1
//
// Without the flag, the cluster is that of the previous mark.
func (m *metadata) addMarks(marks []Mark) {
	if len(marks) == 0 {
		return
	}
	section, cluster := []byte{marksTag}, uint32(0)
	for _, mark := range marks {
		section = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(section, mark.topic), mark.topicID)
		section = binary.AppendVarint(section, mark.Offset)
		if mark.cluster == cluster {
			section = binary.AppendVarint(section, 2*int64(mark.Epoch))
			continue
		}
		cluster = mark.cluster
		section = binary.BigEndian.AppendUint32(binary.AppendVarint(section, 2*int64(mark.Epoch)+1), cluster)
	}
	m.sections = append(m.sections, section)
}

// decodeMarks ignores a malformed end of the content.
func decodeMarks(content []byte) (marks []Mark) {
	var mark Mark
	for r := (kbin.Reader{Src: content}); len(r.Src) > 0; {
		mark.topic = r.Uint32()
		mark.topicID = r.Uint32()
		mark.Offset = r.Varlong()
		epoch := r.Varlong()
		mark.Epoch = int32(epoch >> 1)
		if epoch&1 == 1 {
			mark.cluster = r.Uint32()
		}
		if !r.Ok() {
			break
		}
		marks = append(marks, mark)
	}
	return marks
}

// removeMarks removes the marks and the padding, and returns the marks.
func (m *metadata) removeMarks() (marks []Mark) {
	for _, section := range m.sections {
		switch section[0] {
		case marksTag:
			marks = append(marks, decodeMarks(section[1:])...)
		case outputMarksTag:
			marks = append(marks, decodeOutputMarks(section[1:])...)
		}
	}
	m.sections = slices.DeleteFunc(m.sections, func(s []byte) bool {
		return s[0] == marksTag || s[0] == outputMarksTag || s[0] == paddingTag
	})
	return marks
}

// CutMarks reverses WithMarks. It leaves metadata without marks unchanged.
func (o Offset) CutMarks() (Offset, []Mark) {
	m, err := parseMetadata(o)
	marks := m.removeMarks()
	switch {
	case err != nil || marks == nil:
		return o, nil // New reports malformed metadata.
	case len(m.counters) == 0:
		return Offset{Next: o.Next}, marks
	}
	return m.encode(o.Next), marks
}
