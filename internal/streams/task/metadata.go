package task

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
)

// Offset is the committed position of a task in one input partition.
//
// The metadata has the format of Kafka Streams, in Base64. All numbers are big-endian:
//
//	version int8 (2) | partition time int64 | count int32 | count * (name length int32 | name | value int64)
//
// The named values are the task's counters, which Kafka Streams calls processor metadata. Every input of a task carries
// all of them.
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
)

// counter returns a number that is committed with the offsets. A counter must never decrease.
func (t *Task) counter(name string, initial int64) *int64 {
	if t.counters[name] == nil {
		t.counters[name] = &initial
	}
	return t.counters[name]
}

// Offset returns what the shell must commit for the input, together with the task's stores and output.
func (in *Input) Offset() Offset {
	next, counters := in.Position(), in.step.task.counters
	appendCounter := func(data []byte, name string, value int64) []byte {
		data = binary.BigEndian.AppendUint32(data, uint32(len(name)))
		return appendInt64(append(data, name...), value)
	}
	data := appendInt64([]byte{metadataVersion}, in.time)
	data = binary.BigEndian.AppendUint32(data, uint32(len(counters)+1))
	data = appendCounter(data, offsetCounter, next)
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		data = appendCounter(data, name, *counters[name])
	}
	return Offset{Next: next, Metadata: base64.StdEncoding.EncodeToString(data)}
}

var errTruncatedMetadata = errors.New("it is truncated; commit the offset again without metadata")

// metadata is the decoded form of Offset.Metadata.
type metadata struct {
	time     int64
	counters map[string]int64
}

// parseMetadata returns no time and nil counters for metadata that Kafka Streams cannot have written, such as the
// member ID that some consumers commit.
func parseMetadata(text string) (metadata, error) {
	const headerSize = 1 + 8
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(data) < headerSize || data[0] != 1 && data[0] != metadataVersion {
		return metadata{time: noTime}, nil
	}
	m := metadata{time: min(max(readInt64(data[1:]), noTime), maxTimestamp), counters: map[string]int64{}}
	data = data[min(len(data), headerSize+4):] // The entries fill the rest, so their count is not needed.
	for len(data) > 0 {
		if len(data) < 4 || int64(len(data)) < 4+int64(binary.BigEndian.Uint32(data))+8 {
			return m, errTruncatedMetadata
		}
		end := 4 + int(binary.BigEndian.Uint32(data))
		m.counters[string(data[4:end])] = readInt64(data[end:])
		data = data[end+8:]
	}
	return m, nil
}

// loadMetadata restores the partition time and the counters.
func (t *Task) loadMetadata(in *Input, committed Offset) error {
	m, err := parseMetadata(committed.Metadata)
	if err != nil || m.counters == nil {
		return err
	}
	in.time = m.time
	isOurs := false
	for name, value := range m.counters {
		if name == offsetCounter {
			isOurs = value == committed.Next
		} else {
			counter := t.counter(name, value)
			*counter = max(*counter, value)
		}
	}
	t.handedOver = t.handedOver || !isOurs
	return nil
}
