package kafkascripts

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// internalTopicFormatter returns one of Kafka's formatters for internal topics, or nil. class has no package.
func internalTopicFormatter(class string, toTerminal bool) formatFunc {
	asJSON := func(r coordinatorRecord) (string, error) {
		if toTerminal { // Kafka separates the objects with nothing.
			return r.json() + "\n", nil
		}
		return r.json(), nil
	}
	const (
		legacyOffsetCommit, offsetCommit, groupMetadata = 0, 1, 2
		offsets, transactions                           = kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic
	)
	switch class {
	case "OffsetsMessageFormatter":
		return coordinatorFormatter(offsets, asJSON, legacyOffsetCommit, offsetCommit)
	case "GroupMetadataMessageFormatter":
		return coordinatorFormatter(offsets, asJSON, groupMetadata)
	case "ShareGroupMessageFormatter":
		return coordinatorFormatter(offsets, asJSON, 10, 11, 12, 13, 14, 15) // These are all types of share groups.
	case "TransactionLogMessageFormatter":
		return coordinatorFormatter(transactions, asJSON)
	case "ShareGroupStateMessageFormatter":
		return coordinatorFormatter(kafka.ShareGroupStateTopic, asJSON)
	case "GroupMetadataManager$OffsetsMessageFormatter":
		return coordinatorFormatter(offsets, formatKafka3Offset, legacyOffsetCommit, offsetCommit)
	case "GroupMetadataManager$GroupMetadataMessageFormatter":
		return coordinatorFormatter(offsets, formatKafka3Group, groupMetadata)
	case "TransactionLog$TransactionLogMessageFormatter":
		return coordinatorFormatter(transactions, formatKafka3Transaction)
	case "RemoteLogMetadataSerde$RemoteLogMetadataFormatter":
		return withOffsetInError(formatRemoteLogMetadata)
	case "CheckpointFormatter":
		return mirrorFormatter(formatCheckpoint)
	case "HeartbeatFormatter":
		return mirrorFormatter(formatHeartbeat)
	case "OffsetSyncFormatter":
		return mirrorFormatter(formatOffsetSync)
	}
	return nil
}

func withOffsetInError(format formatFunc) formatFunc {
	return func(r *kgo.Record) (string, error) {
		text, err := format(r)
		if err != nil {
			return "", failf("Could not read record at offset %d due to: %v", r.Offset, err)
		}
		return text, nil
	}
}

// coordinatorRecord is a decoded record of a coordinator. Its Version is nil if it is a tombstone.
type coordinatorRecord struct {
	*offline.Decoded
	recordType uint16
}

// coordinatorFormatter returns a formatter for the records of a coordinator's topic, or of a copy of that topic. It
// prints the given record types, or all known types if there are none. It corresponds to
// CoordinatorRecordMessageFormatter.
func coordinatorFormatter(topic string, format func(coordinatorRecord) (string, error), types ...uint16) formatFunc {
	return withOffsetInError(func(r *kgo.Record) (string, error) {
		if r.Key == nil {
			return "", nil
		}
		if len(types) > 0 && len(r.Key) >= 2 && !slices.Contains(types, binary.BigEndian.Uint16(r.Key)) {
			return "", nil
		}
		decoded, err := offline.Decode(topic, r.Key, r.Value)
		if errors.Is(err, offline.ErrUnknownType) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		return format(coordinatorRecord{decoded, binary.BigEndian.Uint16(r.Key)})
	})
}

// transactionStatusField matches a field of a transaction record. It cannot match inside a string, where quotes are
// escaped.
var transactionStatusField = regexp.MustCompile(`,"transactionStatus":-?\d+`)

func (r coordinatorRecord) json() string {
	key := fmt.Sprintf(`{"key":{"type":%d,"data":%s}`, r.recordType, r.Key)
	if r.Version == nil {
		return key + `,"value":null}`
	}
	data := transactionStatusField.ReplaceAllStringFunc(string(r.Data), func(field string) string {
		name, number, _ := strings.Cut(field, ":")
		status, _ := strconv.Atoi(number)
		return fmt.Sprintf("%s:%q", name, transactionState(status))
	})
	return fmt.Sprintf(`%s,"value":{"version":%d,"data":%s}}`, key, *r.Version, data)
}

func transactionState(status int) string {
	return enumName(status, "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort",
		"Dead", "PrepareEpochFence")
}

// enumName returns the name with the index n, or the number if there is none.
func enumName(n int, names ...string) string {
	if n < 0 || n >= len(names) {
		return strconv.Itoa(n)
	}
	return names[n]
}

// topicIDPartition is the JSON form of Kafka's TopicIdPartition.
type topicIDPartition struct {
	Name, ID  string
	Partition int32
}

func (p topicIDPartition) String() string { return fmt.Sprintf("%s:%s-%d", p.ID, p.Name, p.Partition) }

// remoteLogMetadata holds the fields of all records of __remote_log_metadata.
type remoteLogMetadata struct {
	RemoteLogSegmentID struct {
		TopicIDPartition topicIDPartition
		ID               string
	}
	TopicIDPartition                                         topicIDPartition
	StartOffset, EndOffset, MaxTimestampMs, EventTimestampMs int64
	BrokerID, SegmentSizeInBytes                             int32
	SegmentLeaderEpochs                                      []struct{ LeaderEpoch, Offset int64 }
	CustomMetadata                                           []byte
	RemoteLogSegmentState, RemotePartitionDeleteState        int
	TxnIndexEmpty                                            bool
}

// formatRemoteLogMetadata corresponds to RemoteLogMetadataFormatter.
func formatRemoteLogMetadata(r *kgo.Record) (string, error) {
	decoded, err := offline.DecodeRemoteLogMetadata(r.Value)
	if err != nil {
		return "", err
	}
	var m remoteLogMetadata
	if err := json.Unmarshal(decoded.Data, &m); err != nil {
		return "", err
	}
	return fmt.Sprintf("partition: %d, offset: %d, value: %s{%s}\n", r.Partition, r.Offset, decoded.Name,
		m.fields(decoded.Name)), nil
}

// fields returns the fields that the Java class with the given name prints.
func (m remoteLogMetadata) fields(class string) string {
	id := fmt.Sprintf("remoteLogSegmentId=RemoteLogSegmentId{topicIdPartition=%s, id=%s}",
		m.RemoteLogSegmentID.TopicIDPartition, m.RemoteLogSegmentID.ID)
	state := enumName(m.RemoteLogSegmentState,
		"COPY_SEGMENT_STARTED", "COPY_SEGMENT_FINISHED", "DELETE_SEGMENT_STARTED", "DELETE_SEGMENT_FINISHED")
	custom := "Optional.empty"
	if m.CustomMetadata != nil {
		custom = fmt.Sprintf("Optional[CustomMetadata{%d bytes}]", len(m.CustomMetadata))
	}
	switch class {
	case "RemoteLogSegmentMetadataUpdate":
		return fmt.Sprintf("%s, customMetadata=%s, state=%s, eventTimestampMs=%d, brokerId=%d",
			id, custom, state, m.EventTimestampMs, m.BrokerID)
	case "RemotePartitionDeleteMetadata":
		state = enumName(m.RemotePartitionDeleteState,
			"DELETE_PARTITION_MARKED", "DELETE_PARTITION_STARTED", "DELETE_PARTITION_FINISHED")
		return fmt.Sprintf("topicPartition=%s, state=%s, eventTimestampMs=%d, brokerId=%d",
			m.TopicIDPartition, state, m.EventTimestampMs, m.BrokerID)
	}
	sorts.SortFunc(m.SegmentLeaderEpochs, func(a, b struct{ LeaderEpoch, Offset int64 }) int {
		return cmp.Compare(a.LeaderEpoch, b.LeaderEpoch)
	})
	var epochs []string
	for _, e := range m.SegmentLeaderEpochs {
		epochs = append(epochs, fmt.Sprintf("%d=%d", e.LeaderEpoch, e.Offset))
	}
	return fmt.Sprintf("%s, startOffset=%d, endOffset=%d, brokerId=%d, maxTimestampMs=%d, eventTimestampMs=%d, "+
		"segmentLeaderEpochs={%s}, segmentSizeInBytes=%d, customMetadata=%s, state=%s, txnIdxEmpty=%t",
		id, m.StartOffset, m.EndOffset, m.BrokerID, m.MaxTimestampMs, m.EventTimestampMs,
		strings.Join(epochs, ", "), m.SegmentSizeInBytes, custom, state, m.TxnIndexEmpty)
}

// mirrorFormatter returns a formatter for one of MirrorMaker's topics.
func mirrorFormatter(format func(key, value *kbin.Reader) string) formatFunc {
	return withOffsetInError(func(r *kgo.Record) (string, error) {
		key, value := &kbin.Reader{Src: r.Key}, &kbin.Reader{Src: r.Value}
		text := format(key, value)
		if !key.Ok() || !value.Ok() {
			return "", errors.New("the data ends in the middle of a field")
		}
		return text + "\n", nil
	})
}

func formatCheckpoint(key, value *kbin.Reader) string {
	value.Int16() // There is only one version.
	return fmt.Sprintf("Checkpoint{consumerGroupId=%s, topicPartition=%s-%d, upstreamOffset=%d, downstreamOffset=%d, "+
		"metadata=%s}", key.String(), key.String(), key.Int32(), value.Int64(), value.Int64(), value.String())
}

func formatHeartbeat(key, value *kbin.Reader) string {
	value.Int16() // There is only one version.
	return fmt.Sprintf("Heartbeat{sourceClusterAlias=%s, targetClusterAlias=%s, timestamp=%d}",
		key.String(), key.String(), value.Int64())
}

func formatOffsetSync(key, value *kbin.Reader) string {
	return fmt.Sprintf("OffsetSync{topicPartition=%s-%d, upstreamOffset=%d, downstreamOffset=%d}",
		key.String(), key.Int32(), value.Int64(), value.Int64())
}
