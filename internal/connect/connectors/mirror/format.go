package mirror

import (
	"encoding/json"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
)

// This file has the records of MirrorMaker's internal topics. Their fields have the encoding of Kafka's protocol.

// offsetSync says that the record at the offset upstream of the source was written to the offset downstream.
type offsetSync struct {
	upstream, downstream int64
	basis
}

// basis names the histories of the source and of the copy to which an offset sync or a checkpoint applies. It is stored
// as JSON in a header, which MirrorMaker 2 ignores. The records of MirrorMaker 2 have the zero value.
type basis struct {
	Source mark `json:"source"`
	Copy   mark `json:"copy"`
	// RewindFrom is set in a checkpoint that has gone back, until the group has followed it in the target. It is the
	// highest offset that the mirror may have committed there.
	RewindFrom int64 `json:"rewindFrom,omitempty"`
}

const basisHeader = "moldau.basis"

func (b basis) marshal() []byte {
	text, _ := json.Marshal(b) // It cannot fail for strings and integers.
	return text
}

func basisOf(r *kgo.Record) (b basis, ok bool) {
	for _, h := range r.Headers {
		if h.Key == basisHeader {
			err := json.Unmarshal(h.Value, &b)
			return b, err == nil
		}
	}
	return b, true
}

// checkLengths returns an error if a text does not fit into a string of these records, which has a 16-bit length.
func checkLengths(texts ...string) error {
	for _, text := range texts {
		if len(text) > math.MaxInt16 {
			return fmt.Errorf("the text %.40q has %d bytes, but MirrorMaker's records allow only %d", text, len(text),
				math.MaxInt16)
		}
	}
	return nil
}

func appendPartition(dst []byte, p connect.TopicPartition) []byte {
	return kbin.AppendInt32(kbin.AppendString(dst, p.Topic), p.Partition)
}

func readPartition(r *kbin.Reader) connect.TopicPartition {
	return connect.TopicPartition{Topic: r.String(), Partition: r.Int32()}
}

// record returns the record of a sync. MirrorMaker 2 ignores the bytes of keySuffix.
func (s offsetSync) record(source connect.TopicPartition, keySuffix []byte) *kgo.Record {
	return &kgo.Record{
		Key:     append(appendPartition(nil, source), keySuffix...),
		Value:   kbin.AppendInt64(kbin.AppendInt64(nil, s.upstream), s.downstream),
		Headers: []kgo.RecordHeader{{Key: basisHeader, Value: s.marshal()}},
	}
}

func decodeOffsetSync(r *kgo.Record) (source connect.TopicPartition, s offsetSync, ok bool) {
	k, v := kbin.Reader{Src: r.Key}, kbin.Reader{Src: r.Value}
	b, ok := basisOf(r)
	source, s = readPartition(&k), offsetSync{v.Int64(), v.Int64(), b}
	return source, s, ok && k.Ok() && v.Ok()
}

// checkpointKey identifies a group's offset in a partition of the target.
type checkpointKey struct {
	group string
	connect.TopicPartition
}

// checkpoint holds the committed offset of a group in the source, and its translation.
type checkpoint struct {
	upstream, downstream int64
	metadata             string
	basis
}

// formatVersion is the first field of the values of checkpoints and heartbeats.
const formatVersion = 0

// record returns the record of a checkpoint. The caller must have checked the lengths of the group and the metadata.
func (c checkpoint) record(topic string, k checkpointKey) connect.Record {
	value := kbin.AppendInt64(kbin.AppendInt64(kbin.AppendInt16(nil, formatVersion), c.upstream), c.downstream)
	r := internalRecord(topic, appendPartition(kbin.AppendString(nil, k.group), k.TopicPartition),
		kbin.AppendString(value, c.metadata))
	r.Headers = []connect.Header{{Key: basisHeader, Data: connect.Bytes(c.marshal())}}
	return r
}

func decodeCheckpoint(r *kgo.Record) (_ checkpointKey, _ checkpoint, ok bool) {
	k, v := kbin.Reader{Src: r.Key}, kbin.Reader{Src: r.Value}
	b, ok := basisOf(r)
	version := v.Int16()
	key, c := checkpointKey{k.String(), readPartition(&k)}, checkpoint{v.Int64(), v.Int64(), v.String(), b}
	return key, c, ok && version == formatVersion && k.Ok() && v.Ok()
}

func encodeHeartbeat(source, target string, millis int64) (key, value []byte) {
	return kbin.AppendString(kbin.AppendString(nil, source), target),
		kbin.AppendInt64(kbin.AppendInt16(nil, formatVersion), millis)
}

// internalRecord returns a record for an internal topic, which has one partition.
func internalRecord(topic string, key, value []byte) connect.Record {
	return connect.Record{Topic: topic, Partition: new(int32), Key: connect.Bytes(key), Value: connect.Bytes(value)}
}
