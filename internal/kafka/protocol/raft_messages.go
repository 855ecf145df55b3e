package protocol

import (
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RaftMessagesKey is the key of the only API that Apache Kafka does not have. Moldau's controllers use it to exchange
// Raft messages. The key is far above Kafka's keys, which count from 0.
const RaftMessagesKey int16 = 20_000

// RaftMessagesRequest carries Raft messages from one controller to another, in order.
type RaftMessagesRequest struct {
	Version   int16
	ClusterID string
	// From and To are the node IDs of the sending and the receiving controller.
	From, To int32
	// Host and Port are the sender's address. A controller that is joining the quorum needs them to reply, because it
	// does not know the voters yet.
	Host     string
	Port     uint16
	Messages []RaftMessage
}

// RaftMessage is one Raft message. Its fields match those of the Raft library, except that log entries are record
// batches. A batch's leader epoch is the Raft term, and its offsets are the Raft indexes.
type RaftMessage struct {
	Type       int8
	From, To   uint64
	Term       int32
	LogTerm    int32
	Index      uint64
	Commit     uint64
	Reject     bool
	RejectHint uint64
	Context    []byte
	// Snapshot holds snapshot data. Index and LogTerm are the snapshot's position in the log.
	Snapshot []byte
	Batches  [][]byte
}

// RaftMessagesResponse acknowledges receipt of the messages. It does not report the result of processing them.
type RaftMessagesResponse struct {
	Version   int16
	ErrorCode int16
}

var (
	_ kmsg.Request  = (*RaftMessagesRequest)(nil)
	_ kmsg.Response = (*RaftMessagesResponse)(nil)
)

var (
	raftMessagesRequest = []field{
		{kind: text, last: forever},
		{kind: fixed4, last: forever},
		{kind: fixed4, last: forever},
		{kind: text, last: forever},
		{kind: fixed2, last: forever},
		{kind: array, last: forever, fields: []field{
			{kind: fixed1, last: forever},
			{kind: fixed8, last: forever},
			{kind: fixed8, last: forever},
			{kind: fixed4, last: forever},
			{kind: fixed4, last: forever},
			{kind: fixed8, last: forever},
			{kind: fixed8, last: forever},
			{kind: fixed1, last: forever},
			{kind: fixed8, last: forever},
			{kind: blob, last: forever},
			{kind: blob, last: forever},
			{kind: array, last: forever, fields: []field{{kind: blob, last: forever}}},
		}},
	}
	raftMessagesResponse = []field{{kind: fixed2, last: forever}}
)

// Key implements kmsg.Request.
func (*RaftMessagesRequest) Key() int16 { return RaftMessagesKey }

// MaxVersion implements kmsg.Request.
func (*RaftMessagesRequest) MaxVersion() int16 { return 0 }

// SetVersion implements kmsg.Request.
func (r *RaftMessagesRequest) SetVersion(version int16) { r.Version = version }

// GetVersion implements kmsg.Request.
func (r *RaftMessagesRequest) GetVersion() int16 { return r.Version }

// IsFlexible implements kmsg.Request.
func (*RaftMessagesRequest) IsFlexible() bool { return false }

// ResponseKind implements kmsg.Request.
func (r *RaftMessagesRequest) ResponseKind() kmsg.Response {
	return &RaftMessagesResponse{Version: r.Version}
}

// AppendTo implements kmsg.Request.
func (r *RaftMessagesRequest) AppendTo(dst []byte) []byte {
	dst = kbin.AppendString(dst, r.ClusterID)
	dst = kbin.AppendInt32(dst, r.From)
	dst = kbin.AppendInt32(dst, r.To)
	dst = kbin.AppendString(dst, r.Host)
	dst = kbin.AppendUint16(dst, r.Port)
	dst = kbin.AppendArrayLen(dst, len(r.Messages))
	for i := range r.Messages {
		m := &r.Messages[i]
		dst = kbin.AppendInt8(dst, m.Type)
		dst = kbin.AppendInt64(dst, int64(m.From))
		dst = kbin.AppendInt64(dst, int64(m.To))
		dst = kbin.AppendInt32(dst, m.Term)
		dst = kbin.AppendInt32(dst, m.LogTerm)
		dst = kbin.AppendInt64(dst, int64(m.Index))
		dst = kbin.AppendInt64(dst, int64(m.Commit))
		dst = kbin.AppendBool(dst, m.Reject)
		dst = kbin.AppendInt64(dst, int64(m.RejectHint))
		dst = kbin.AppendBytes(dst, m.Context)
		dst = kbin.AppendBytes(dst, m.Snapshot)
		dst = kbin.AppendArrayLen(dst, len(m.Batches))
		for _, b := range m.Batches {
			dst = kbin.AppendBytes(dst, b)
		}
	}
	return dst
}

// ReadFrom implements kmsg.Request. src must already be validated. The decoded byte slices alias src.
func (r *RaftMessagesRequest) ReadFrom(src []byte) error {
	b := kbin.Reader{Src: src}
	r.ClusterID = b.String()
	r.From = b.Int32()
	r.To = b.Int32()
	r.Host = b.String()
	r.Port = b.Uint16()
	for n := b.ArrayLen(); n > 0 && b.Ok(); n-- {
		m := RaftMessage{
			Type: b.Int8(), From: uint64(b.Int64()), To: uint64(b.Int64()), Term: b.Int32(), LogTerm: b.Int32(),
			Index: uint64(b.Int64()), Commit: uint64(b.Int64()), Reject: b.Bool(), RejectHint: uint64(b.Int64()),
			Context: b.Bytes(), Snapshot: b.Bytes(),
		}
		for n := b.ArrayLen(); n > 0 && b.Ok(); n-- {
			m.Batches = append(m.Batches, b.Bytes())
		}
		r.Messages = append(r.Messages, m)
	}
	return b.Complete()
}

// Key implements kmsg.Response.
func (*RaftMessagesResponse) Key() int16 { return RaftMessagesKey }

// MaxVersion implements kmsg.Response.
func (*RaftMessagesResponse) MaxVersion() int16 { return 0 }

// SetVersion implements kmsg.Response.
func (r *RaftMessagesResponse) SetVersion(version int16) { r.Version = version }

// GetVersion implements kmsg.Response.
func (r *RaftMessagesResponse) GetVersion() int16 { return r.Version }

// IsFlexible implements kmsg.Response.
func (*RaftMessagesResponse) IsFlexible() bool { return false }

// RequestKind implements kmsg.Response.
func (r *RaftMessagesResponse) RequestKind() kmsg.Request {
	return &RaftMessagesRequest{Version: r.Version}
}

// AppendTo implements kmsg.Response.
func (r *RaftMessagesResponse) AppendTo(dst []byte) []byte { return kbin.AppendInt16(dst, r.ErrorCode) }

// ReadFrom implements kmsg.Response.
func (r *RaftMessagesResponse) ReadFrom(src []byte) error {
	b := kbin.Reader{Src: src}
	r.ErrorCode = b.Int16()
	return b.Complete()
}
