package mirror

import (
	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/connect"
)

// This file has the records of MirrorMaker's internal topics. Their fields have the encoding of Kafka's protocol.

// offsetSync says that the record at the offset upstream of the source was written to the offset downstream.
type offsetSync struct{ upstream, downstream int64 }

func appendPartition(dst []byte, p connect.TopicPartition) []byte {
	return kbin.AppendInt32(kbin.AppendString(dst, p.Topic), p.Partition)
}

func readPartition(r *kbin.Reader) connect.TopicPartition {
	return connect.TopicPartition{Topic: r.String(), Partition: r.Int32()}
}

func (s offsetSync) encode(source connect.TopicPartition) (key, value []byte) {
	return appendPartition(nil, source), kbin.AppendInt64(kbin.AppendInt64(nil, s.upstream), s.downstream)
}

func decodeOffsetSync(key, value []byte) (source connect.TopicPartition, s offsetSync, ok bool) {
	k, v := kbin.Reader{Src: key}, kbin.Reader{Src: value}
	source, s = readPartition(&k), offsetSync{v.Int64(), v.Int64()}
	return source, s, k.Ok() && v.Ok()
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
}

// formatVersion is the first field of the values of checkpoints and heartbeats.
const formatVersion = 0

func (c checkpoint) encode(k checkpointKey) (key, value []byte) {
	value = kbin.AppendInt64(kbin.AppendInt64(kbin.AppendInt16(nil, formatVersion), c.upstream), c.downstream)
	return appendPartition(kbin.AppendString(nil, k.group), k.TopicPartition), kbin.AppendString(value, c.metadata)
}

func decodeCheckpoint(key, value []byte) (_ checkpointKey, _ checkpoint, ok bool) {
	k, v := kbin.Reader{Src: key}, kbin.Reader{Src: value}
	version := v.Int16()
	decodedKey, c := checkpointKey{k.String(), readPartition(&k)}, checkpoint{v.Int64(), v.Int64(), v.String()}
	return decodedKey, c, version == formatVersion && k.Ok() && v.Ok()
}

func encodeHeartbeat(source, target string, millis int64) (key, value []byte) {
	return kbin.AppendString(kbin.AppendString(nil, source), target),
		kbin.AppendInt64(kbin.AppendInt16(nil, formatVersion), millis)
}

// internalRecord returns a record for an internal topic, which has one partition.
func internalRecord(topic string, key, value []byte) connect.Record {
	return connect.Record{Topic: topic, Partition: new(int32), Key: connect.Bytes(key), Value: connect.Bytes(value)}
}
