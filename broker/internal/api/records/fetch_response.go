package records

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/internal/kafka"
)

// fetchResponse encodes a Fetch response without copying records. All other bytes go into one buffer, and a gap marks
// the position in that buffer where each partition's records belong. The tests compare the encoding with that of kmsg.
//
// The layout of versions 4 to 18 is:
//
//	throttle_ms int32 | error int16, session_id int32 (v7+)
//	topics: name (to v12) or topic id (v13+)
//	  partitions: index int32 | error int16 | high watermark int64 | last stable offset int64
//	    log start offset int64 (v5+) | aborted transactions | preferred read replica int32 (v11+)
//	    records bytes | tags: diverging epoch 0, current leader 1 (v12+)
//	tags: node endpoints 0 (v16+)
type fetchResponse struct {
	version int16
	buf     []byte
	// gaps holds the positions in buf at which record batches are inserted when the response is sent, in ascending
	// order.
	gaps []gap
}

// gap marks a position in the response buffer where size bytes of records are inserted.
type gap struct {
	at   int
	size int
}

// node is a broker's endpoint in a leader hint (KIP-951).
type node struct {
	id   kafka.NodeID
	host string
	port int32
	rack *string
}

// abortedTxn identifies an aborted transaction that overlaps the returned records.
type abortedTxn struct {
	producerID  kafka.ProducerID
	firstOffset kafka.Offset
}

// fetchPartition holds the response fields of one partition, except for its records.
type fetchPartition struct {
	index            int32
	errorCode        int16
	highWatermark    kafka.Offset
	lastStableOffset kafka.Offset
	logStartOffset   kafka.Offset
	// aborted lists the aborted transactions. It is nil, and encoded as null, for read_uncommitted fetches.
	aborted              []abortedTxn
	preferredReadReplica kafka.NodeID
	recordsSize          int
	// divergingEpoch and divergingEnd are valid only if diverging is true.
	diverging      bool
	divergingEpoch kafka.LeaderEpoch
	divergingEnd   kafka.Offset
	// leader and leaderEpoch are valid only if hasLeaderHint is true.
	hasLeaderHint bool
	leader        kafka.NodeID
	leaderEpoch   kafka.LeaderEpoch
}

func (w *fetchResponse) flexible() bool { return w.version >= 12 }

// begin encodes the top-level response fields and the number of topics.
func (w *fetchResponse) begin(throttleMs int32, errorCode int16, sessionID int32, topics int) {
	w.int32(throttleMs)
	if w.version >= 7 {
		w.int16(errorCode)
		w.int32(sessionID)
	}
	w.arrayLen(topics)
}

func (w *fetchResponse) beginTopic(name string, id kafka.UUID, partitions int) {
	if w.version >= 13 {
		w.buf = append(w.buf, id[:]...)
	} else {
		w.string(name)
	}
	w.arrayLen(partitions)
}

// endTopic encodes the end of a topic entry. It must follow the topic's last partition.
func (w *fetchResponse) endTopic() {
	if w.flexible() {
		w.buf = append(w.buf, 0)
	}
}

func (w *fetchResponse) writePartition(p *fetchPartition) {
	w.int32(p.index)
	w.int16(p.errorCode)
	w.int64(int64(p.highWatermark))
	w.int64(int64(p.lastStableOffset))
	if w.version >= 5 {
		w.int64(int64(p.logStartOffset))
	}
	w.writeAbortedTxns(p.aborted)
	if w.version >= 11 {
		w.int32(int32(p.preferredReadReplica))
	}
	if w.flexible() {
		w.uvarint(p.recordsSize + 1)
	} else {
		w.int32(int32(p.recordsSize))
	}
	if p.recordsSize > 0 {
		w.gaps = append(w.gaps, gap{at: len(w.buf), size: p.recordsSize})
	}
	if w.flexible() {
		w.writePartitionTags(p)
	}
}

func (w *fetchResponse) writeAbortedTxns(aborted []abortedTxn) {
	if aborted == nil {
		w.nullArray()
		return
	}
	w.arrayLen(len(aborted))
	for _, txn := range aborted {
		w.int64(int64(txn.producerID))
		w.int64(int64(txn.firstOffset))
		if w.flexible() {
			w.buf = append(w.buf, 0)
		}
	}
}

func (w *fetchResponse) writePartitionTags(p *fetchPartition) {
	tags := byte(0)
	if p.diverging {
		tags++
	}
	if p.hasLeaderHint {
		tags++
	}
	w.buf = append(w.buf, tags)
	if p.diverging {
		// Tag 0 (diverging epoch) has 13 bytes: an int32, an int64 and an empty tag section.
		w.buf = append(w.buf, 0, 13)
		w.int32(int32(p.divergingEpoch))
		w.int64(int64(p.divergingEnd))
		w.buf = append(w.buf, 0)
	}
	if p.hasLeaderHint {
		w.buf = append(w.buf, 1, 9) // Tag 1 (current leader) has 9 bytes: two int32 values and an empty tag section.
		w.int32(int32(p.leader))
		w.int32(int32(p.leaderEpoch))
		w.buf = append(w.buf, 0)
	}
}

// end encodes the end of the response, including the endpoints of the leaders in leader hints.
func (w *fetchResponse) end(endpoints []node) {
	if !w.flexible() {
		return
	}
	if w.version < 16 || len(endpoints) == 0 {
		w.buf = append(w.buf, 0)
		return
	}
	body := appendEndpoints(nil, endpoints)
	w.buf = append(w.buf, 1, 0)
	w.uvarint(len(body))
	w.buf = append(w.buf, body...)
}

func appendEndpoints(b []byte, endpoints []node) []byte {
	b = kbin.AppendCompactArrayLen(b, len(endpoints))
	for _, n := range endpoints {
		b = kbin.AppendInt32(kbin.AppendCompactString(kbin.AppendInt32(b, int32(n.id)), n.host), n.port)
		b = append(kbin.AppendCompactNullableString(b, n.rack), 0)
	}
	return b
}

func (w *fetchResponse) int16(v int16) { w.buf = binary.BigEndian.AppendUint16(w.buf, uint16(v)) }
func (w *fetchResponse) int32(v int32) { w.buf = binary.BigEndian.AppendUint32(w.buf, uint32(v)) }
func (w *fetchResponse) int64(v int64) { w.buf = binary.BigEndian.AppendUint64(w.buf, uint64(v)) }
func (w *fetchResponse) uvarint(v int) { w.buf = binary.AppendUvarint(w.buf, uint64(v)) }

func (w *fetchResponse) arrayLen(n int) {
	if w.flexible() {
		w.uvarint(n + 1)
	} else {
		w.int32(int32(n))
	}
}

func (w *fetchResponse) nullArray() {
	if w.flexible() {
		w.buf = append(w.buf, 0)
	} else {
		w.int32(-1)
	}
}

func (w *fetchResponse) string(s string) {
	if w.flexible() {
		w.uvarint(len(s) + 1)
	} else {
		w.int16(int16(len(s)))
	}
	w.buf = append(w.buf, s...)
}
