package records

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// buildResponse sets the topics of p.resp from the outcomes of the writes, and counts their errors in the metrics. It
// returns the number of writes that have failed.
func (p *produceRequest) buildResponse() (failed int) {
	p.resp.Version = p.req.Version
	p.resp.Topics = p.resp.Topics[:0]
	p.resp.Brokers = p.resp.Brokers[:0]
	var topic *kmsg.ProduceResponseTopic
	for i := range p.writes {
		w := &p.writes[i]
		if i == 0 || w.topic != p.writes[i-1].topic {
			topic = p.nextTopic(w.topic)
		}
		resp := kmsg.NewProduceResponseTopicPartition()
		resp.Partition = w.tp.Partition
		resp.LogStartOffset = int64(w.result.LogStartOffset)
		if w.err == nil {
			resp.BaseOffset = int64(w.result.FirstOffset)
			resp.LogAppendTime = w.result.LogAppendTime
		} else {
			failed++
			p.failPartition(w, &resp)
		}
		topic.Partitions = append(topic.Partitions, resp)
	}
	return failed
}

// nextTopic adds a topic to the response, reusing the memory of earlier responses.
func (p *produceRequest) nextTopic(t *kmsg.ProduceRequestTopic) *kmsg.ProduceResponseTopic {
	n := len(p.resp.Topics)
	p.resp.Topics = slices.Grow(p.resp.Topics, 1)[:n+1]
	topic := &p.resp.Topics[n]
	before := topic.Partitions[:0]
	*topic = kmsg.NewProduceResponseTopic()
	topic.Topic = t.Topic
	topic.TopicID = t.TopicID
	topic.Partitions = slices.Grow(before, len(t.Partitions))
	return topic
}

// failPartition sets the error of a write in its response entry. It adds a hint if this broker is not the leader.
func (p *produceRequest) failPartition(w *write, resp *kmsg.ProduceResponseTopicPartition) {
	resp.BaseOffset = noOffset
	resp.LogAppendTime = noAppendTime
	resp.ErrorCode = p.handlers.codeOf(kmsg.Produce, w.tp, w.err)
	resp.ErrorMessage = protocol.Message(w.err)
	for _, bad := range w.result.RecordErrors {
		entry := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		entry.RelativeOffset = bad.Index
		entry.ErrorMessage = protocol.Message(&kafka.Error{Message: bad.Message})
		resp.ErrorRecords = append(resp.ErrorRecords, entry)
	}
	p.handlers.countError(kmsg.Produce, false, resp.ErrorCode, 1)
	p.handlers.Replicas.StatsFor(w.tp.Topic).FailedProduces.Add(1)
	if !errors.Is(w.err, kerr.NotLeaderForPartition) || p.req.Version < produceLeaderHints {
		return
	}
	leader, epoch, ok := p.handlers.leaderHint(w.tp, &p.rc)
	resp.CurrentLeader.LeaderID = int32(leader.id)
	resp.CurrentLeader.LeaderEpoch = int32(epoch)
	if ok && !slices.ContainsFunc(p.resp.Brokers, func(b kmsg.ProduceResponseBroker) bool {
		return b.NodeID == int32(leader.id)
	}) {
		broker := kmsg.NewProduceResponseBroker()
		broker.NodeID = int32(leader.id)
		broker.Host = leader.host
		broker.Port = leader.port
		broker.Rack = leader.rack
		p.resp.Brokers = append(p.resp.Brokers, broker)
	}
}

// appendProduceResponse appends the body of a successful Produce response (versions 3 to 13) to dst. It does not encode
// error messages, record errors or leader hints, so responses with errors are encoded by kmsg. This function exists
// because kmsg uses reflection on each partition, which allocates. The tests compare both encodings.
//
// The layout is:
//
//	topics: name (to v12) or topic id (v13+)
//	  partitions: index int32 | error int16 | base offset int64 | log append time int64
//	    log start offset int64 (v5+) | record errors, error message (v8+)
//	throttle_ms int32
func appendProduceResponse(dst []byte, resp *kmsg.ProduceResponse) []byte {
	const compactSince, messagesSince, logStartSince = 9, 8, 5
	compact := resp.Version >= compactSince
	dst = appendArrayLen(dst, len(resp.Topics), compact)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		switch {
		case resp.Version >= produceTopicIDs:
			dst = append(dst, t.TopicID[:]...)
		case compact:
			dst = append(binary.AppendUvarint(dst, uint64(len(t.Topic))+1), t.Topic...)
		default:
			dst = append(binary.BigEndian.AppendUint16(dst, uint16(len(t.Topic))), t.Topic...)
		}
		dst = appendArrayLen(dst, len(t.Partitions), compact)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			dst = binary.BigEndian.AppendUint32(dst, uint32(p.Partition))
			dst = binary.BigEndian.AppendUint16(dst, uint16(p.ErrorCode))
			dst = binary.BigEndian.AppendUint64(dst, uint64(p.BaseOffset))
			dst = binary.BigEndian.AppendUint64(dst, uint64(p.LogAppendTime))
			if resp.Version >= logStartSince {
				dst = binary.BigEndian.AppendUint64(dst, uint64(p.LogStartOffset))
			}
			switch {
			case compact: // Encode an empty RecordErrors array, a null ErrorMessage and no tagged fields.
				dst = append(dst, 1, 0, 0)
			case resp.Version >= messagesSince:
				dst = append(dst, 0, 0, 0, 0, 0xff, 0xff)
			}
		}
		if compact {
			dst = append(dst, 0)
		}
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(resp.ThrottleMillis))
	if compact {
		dst = append(dst, 0)
	}
	return dst
}

func appendArrayLen(dst []byte, n int, compact bool) []byte {
	if compact {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}
