package task

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/resettag"
)

// Offset is the committed position of a task in one input partition.
//
// The metadata has the format of Kafka Streams, in Base64. The numbers of this outer format are big-endian:
//
//	version int8 (2) | partition time int64 | count int32 | count * counter | sections
//	counter: name length int32 | name | value int64
//	section: length int32 | tag int8 | content | 0 int64
//
// A counter belongs to the task and never decreases. Every input of the task carries all counters. They are large,
// so they hold only what Kafka Streams or release 0.2 needs to continue. Kafka Streams calls them processor metadata.
//
// The sections hold facts and marks in a compact form. Kafka Streams stops reading after the counters, and commits no
// sections. Release 0.2 takes a section for a counter, and includes it in the count, which makes it invalid. Metadata
// with a section has therefore been written by this runtime. What all inputs have in common is in sections of its own,
// because release 0.2 commits the distinct sections of all inputs together.
//
// In Apache Kafka: TopicPartitionMetadata, ProcessorMetadata.
type Offset struct {
	// Next is the offset of the next record to process.
	Next     int64
	Metadata string
}

const (
	metadataVersion = 2
	// privateCounter is the prefix of the counters that Kafka Streams does not know. It cannot start a store's name.
	privateCounter = "@"
	// offsetCounter holds the offset with which the metadata was committed. Kafka Streams commits unknown counters
	// unchanged, so a different offset shows that it has run since, and that the private counters are out of date.
	offsetCounter = privateCounter
	// oldLimitCounter is the time limit of a task of release 0.2.
	oldLimitCounter = privateCounter + "/limit"
)

// These are the tags of the sections. No name of a counter starts with a byte up to lastTag.
const (
	factsTag = iota
	marksTag
	paddingTag
	outputMarksTag
	lastTag = 0x1f
)

// sectionOverhead is the size of a section without content.
const sectionOverhead = 4 + 1 + 8

// metadata is the decoded form of Offset.Metadata.
type metadata struct {
	time int64
	// counters is nil if the metadata has another format.
	counters map[string]int64
	// sections holds the tag and the content of each section.
	sections [][]byte
}

func (m metadata) encode(next int64) Offset {
	appendEntry := func(data, name []byte, value int64) []byte {
		return appendInt64(append(binary.BigEndian.AppendUint32(data, uint32(len(name))), name...), value)
	}
	data := appendInt64(append(make([]byte, 0, 256), metadataVersion), m.time)
	data = binary.BigEndian.AppendUint32(data, uint32(len(m.counters)))
	for _, name := range sorts.SortedKeys(m.counters) {
		data = appendEntry(data, []byte(name), m.counters[name])
	}
	for _, section := range m.sections {
		data = appendEntry(data, section, 0)
	}
	return Offset{Next: next, Metadata: base64.StdEncoding.EncodeToString(data)}
}

var errTruncatedMetadata = errors.New("it is truncated; commit the offset again without metadata")

// parseMetadata returns no time and nil counters for metadata that Kafka Streams cannot have written, such as the
// member ID that some consumers commit. If an operator has reset the offset, the result has no marks.
func parseMetadata(o Offset) (metadata, error) {
	from, earlier, isReset := resettag.Cut(o.Metadata)
	if !isReset {
		return decodeMetadata(o.Metadata)
	}
	m, err := decodeMetadata(earlier)
	m.move(from, o.Next)
	m.removeMarks()
	return m, err
}

func decodeMetadata(text string) (metadata, error) {
	const headerSize = 1 + 8
	data, err := base64.StdEncoding.DecodeString(text)
	switch {
	case err != nil, len(data) < headerSize, data[0] != 1 && data[0] != metadataVersion:
		return metadata{time: noTime}, nil
	}
	m := metadata{time: min(max(readInt64(data[1:]), noTime), maxTimestamp), counters: map[string]int64{}}
	if len(data) < headerSize+4 {
		return m, nil
	}
	count := int64(binary.BigEndian.Uint32(data[headerSize:]))
	for data = data[headerSize+4:]; len(data) > 0; count-- {
		if len(data) < 4 || int64(len(data)) < 4+int64(binary.BigEndian.Uint32(data))+8 {
			return m, errTruncatedMetadata
		}
		end := 4 + int(binary.BigEndian.Uint32(data))
		if name := data[4:end]; len(name) == 0 || name[0] > lastTag {
			m.counters[string(name)] = readInt64(data[end:])
		} else if count <= 0 {
			m.sections = append(m.sections, name)
		}
		data = data[end+8:]
	}
	return m, nil
}

// isOurs reports whether this runtime or release 0.2 has written the metadata of an offset.
func (m metadata) isOurs(next int64) bool {
	own, ok := m.counters[offsetCounter]
	return ok && (own == next || len(m.sections) > 0)
}

// move makes the metadata belong to another offset, and reports whether it has changed.
func (m metadata) move(from, to int64) bool {
	if !m.isOurs(from) {
		return false
	}
	m.counters[offsetCounter] = to
	return true
}

// MovedTo returns the offset from which a task continues if its log no longer has o.Next. Changing only that field
// would make metadata of release 0.2 look as if Kafka Streams had committed it.
func (o Offset) MovedTo(next int64) Offset {
	if m, err := parseMetadata(o); err == nil && m.move(o.Next, next) {
		return m.encode(next)
	}
	return Offset{Next: next, Metadata: o.Metadata}
}

// Time returns the highest event time that the task has processed from the partition, or -1.
func (o Offset) Time() int64 {
	m, _ := parseMetadata(o) // The task that owns the partition reports malformed metadata.
	return m.time
}

// HasWaitingRecords reports whether records before o.Next wait in a sort buffer, so that no operator has seen them.
func (o Offset) HasWaitingRecords() bool {
	_, ok := o.facts()[unsortedFact]
	return ok
}

// counter returns a number that is committed with the offsets. A counter must never decrease.
func (t *Task) counter(name string) *int64 {
	if t.counters[name] == nil {
		t.counters[name] = new(int64(noTime))
	}
	return t.counters[name]
}

// Offset returns what the shell must commit for the input, together with the task's stores and output.
func (in *Input) Offset() Offset {
	return in.newMetadata(in.step.task.describe(), in.describe()).encode(in.Position())
}

func (in *Input) newMetadata(ofTask, ofInput map[string]int64) metadata {
	m := metadata{time: in.time, counters: map[string]int64{offsetCounter: in.Position()}}
	for name, value := range in.step.task.counters {
		m.counters[name] = *value
	}
	if len(ofTask) > 0 {
		m.sections = append(m.sections, encodeFacts(ofTask))
	}
	m.sections = append(m.sections, encodeFacts(ofInput))
	return m
}

// MaxMetadataSize returns the size that the metadata of the input can reach with the given marks. It ignores their
// offsets and epochs.
func (in *Input) MaxMetadataSize(marks ...[]Mark) int {
	t, ofTask, ofInput := in.step.task, map[string]int64{}, in.describe()
	for name := range t.facts {
		ofTask[name] = maxTimestamp
	}
	for _, code := range skipCodes {
		if in == t.inputs[0] {
			ofInput[skippedFact+code] = 0
		}
	}
	ofInput[unorderedFact], ofInput[limitFact], ofInput[awaitsFact] = 0, 0, 0
	if in.buffer != nil {
		ofInput[mixingFact], ofInput[unsortedFact], ofInput[bufferedFact] = 0, 0, 0
	}
	for name := range ofInput {
		ofInput[name] = maxTimestamp
	}
	m := in.newMetadata(ofTask, ofInput)
	for _, list := range marks {
		list = slices.Clone(list)
		for i := range list {
			list[i].Offset = highOffset
			list[i].Epoch = highEpoch
		}
		m.addMarks(list)
	}
	m.sections = append(m.sections, []byte{paddingTag})
	return len(m.encode(0).Metadata)
}

// PaddedTo returns the offset with metadata of a size that MaxMetadataSize has returned. CutMarks removes the padding.
func (o Offset) PaddedTo(size int) Offset {
	m, _ := parseMetadata(o) // Such metadata is well-formed.
	padding := make([]byte, 1+max(0, o.roomIn(size)-sectionOverhead))
	padding[0] = paddingTag
	m.sections = append(m.sections, padding)
	return m.encode(o.Next)
}

// roomIn returns the number of bytes that sections can add before the metadata exceeds the given size in Base64.
func (o Offset) roomIn(size int) int {
	used := base64.RawStdEncoding.DecodedLen(len(strings.TrimRight(o.Metadata, "=")))
	return base64.StdEncoding.DecodedLen(size) - used
}

// loadMetadata restores the partition time, the counters and the facts.
func (t *Task) loadMetadata(in *Input, committed Offset) error {
	m, err := parseMetadata(committed)
	if err != nil || m.counters == nil {
		return err
	}
	facts := m.facts()
	in.time = m.time
	in.isUnordered = in.isUnordered || facts[unorderedFact] != 0
	in.mixing = min(mixing(facts[mixingFact]), mixed)
	if limit, ok := facts[limitFact]; ok {
		in.timeLimit = limit
	}
	for name, value := range facts {
		// The inputs agree, unless one of them has been missing from an earlier version of the topology.
		t.loadedFacts[name] = max(t.loadedFacts[name], value)
	}
	maps.Copy(t.skipped, skippedIn(facts))
	t.handedOver = t.handedOver || !m.isOurs(committed.Next)
	t.lacksFacts = t.lacksFacts || facts == nil
	delete(m.counters, offsetCounter)
	for name, value := range m.counters {
		counter := t.counter(name)
		*counter = max(*counter, value)
	}
	return nil
}
