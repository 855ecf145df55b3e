package protocol

import (
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TwoPhaseCommitVersion is the version of InitProducerId that adds two-phase commit (KIP-939). Apache Kafka 4.4
// considers it unstable, and kmsg does not have it.
const TwoPhaseCommitVersion int16 = 6

// TwoPhaseCommitTimeoutMs is the transaction timeout that marks a producer with two-phase commit, both in
// __transaction_state and in DescribeTransactions. The transactions of such a producer never time out.
const TwoPhaseCommitTimeoutMs int32 = math.MaxInt32

// InitProducerIDV6Request is an InitProducerId request of version 6. It ignores SetVersion, because a broker that
// received it in an older version would abort the transaction that the client wants to keep.
type InitProducerIDV6Request struct {
	TransactionalID          *string
	TransactionTimeoutMillis int32
	ProducerID               int64
	ProducerEpoch            int16
	// Enable2PC requests that the producer's transactions never time out.
	Enable2PC bool
	// KeepPreparedTxn requests that an open transaction is kept, so that this client can commit or abort it.
	KeepPreparedTxn bool
}

// InitProducerIDV6Response is the response to an InitProducerIDV6Request.
type InitProducerIDV6Response struct {
	ThrottleMillis int32
	ErrorCode      int16
	ProducerID     int64
	ProducerEpoch  int16
	// OngoingTxnProducerID and OngoingTxnProducerEpoch identify the transaction that was kept. They are -1 if there is
	// none.
	OngoingTxnProducerID    int64
	OngoingTxnProducerEpoch int16
}

var (
	_ kmsg.Request             = (*InitProducerIDV6Request)(nil)
	_ kmsg.Response            = (*InitProducerIDV6Response)(nil)
	_ kmsg.ThrottleResponse    = (*InitProducerIDV6Response)(nil)
	_ kmsg.SetThrottleResponse = (*InitProducerIDV6Response)(nil)
)

var (
	initProducerIDV6Request = []field{
		{kind: nullableText, last: forever},
		{kind: fixed4, last: forever},
		{kind: fixed8, last: forever},
		{kind: fixed2, last: forever},
		{kind: fixed1, last: forever},
		{kind: fixed1, last: forever},
		{kind: tags, last: forever},
	}
	initProducerIDV6Response = []field{
		{kind: fixed4, last: forever},
		{kind: fixed2, last: forever},
		{kind: fixed8, last: forever},
		{kind: fixed2, last: forever},
		{kind: fixed8, last: forever},
		{kind: fixed2, last: forever},
		{kind: tags, last: forever},
	}
)

func isInitProducerIDV6(key, version int16) bool {
	return key == kmsg.InitProducerID.Int16() && version == TwoPhaseCommitVersion
}

// Key implements kmsg.Request.
func (*InitProducerIDV6Request) Key() int16 { return kmsg.InitProducerID.Int16() }

// MaxVersion implements kmsg.Request.
func (*InitProducerIDV6Request) MaxVersion() int16 { return TwoPhaseCommitVersion }

// SetVersion implements kmsg.Request. It does nothing.
func (*InitProducerIDV6Request) SetVersion(int16) {}

// GetVersion implements kmsg.Request.
func (*InitProducerIDV6Request) GetVersion() int16 { return TwoPhaseCommitVersion }

// IsFlexible implements kmsg.Request.
func (*InitProducerIDV6Request) IsFlexible() bool { return true }

// ResponseKind implements kmsg.Request.
func (*InitProducerIDV6Request) ResponseKind() kmsg.Response {
	return &InitProducerIDV6Response{
		ProducerID: -1, ProducerEpoch: -1, OngoingTxnProducerID: -1, OngoingTxnProducerEpoch: -1,
	}
}

// AppendTo implements kmsg.Request.
func (r *InitProducerIDV6Request) AppendTo(dst []byte) []byte {
	dst = kbin.AppendCompactNullableString(dst, r.TransactionalID)
	dst = kbin.AppendInt32(dst, r.TransactionTimeoutMillis)
	dst = kbin.AppendInt64(dst, r.ProducerID)
	dst = kbin.AppendInt16(dst, r.ProducerEpoch)
	dst = kbin.AppendBool(dst, r.Enable2PC)
	dst = kbin.AppendBool(dst, r.KeepPreparedTxn)
	return kbin.AppendUvarint(dst, 0) // There are no tagged fields.
}

// ReadFrom implements kmsg.Request.
func (r *InitProducerIDV6Request) ReadFrom(src []byte) error {
	b := kbin.Reader{Src: src}
	r.TransactionalID = b.CompactNullableString()
	r.TransactionTimeoutMillis = b.Int32()
	r.ProducerID = b.Int64()
	r.ProducerEpoch = b.Int16()
	r.Enable2PC = b.Bool()
	r.KeepPreparedTxn = b.Bool()
	kmsg.SkipTags(&b)
	return b.Complete()
}

// Key implements kmsg.Response.
func (*InitProducerIDV6Response) Key() int16 { return kmsg.InitProducerID.Int16() }

// MaxVersion implements kmsg.Response.
func (*InitProducerIDV6Response) MaxVersion() int16 { return TwoPhaseCommitVersion }

// SetVersion implements kmsg.Response. It does nothing.
func (*InitProducerIDV6Response) SetVersion(int16) {}

// GetVersion implements kmsg.Response.
func (*InitProducerIDV6Response) GetVersion() int16 { return TwoPhaseCommitVersion }

// IsFlexible implements kmsg.Response.
func (*InitProducerIDV6Response) IsFlexible() bool { return true }

// RequestKind implements kmsg.Response.
func (*InitProducerIDV6Response) RequestKind() kmsg.Request { return new(InitProducerIDV6Request) }

// Throttle implements kmsg.ThrottleResponse.
func (r *InitProducerIDV6Response) Throttle() (int32, bool) { return r.ThrottleMillis, true }

// SetThrottle implements kmsg.SetThrottleResponse.
func (r *InitProducerIDV6Response) SetThrottle(millis int32) { r.ThrottleMillis = millis }

// AppendTo implements kmsg.Response.
func (r *InitProducerIDV6Response) AppendTo(dst []byte) []byte {
	dst = kbin.AppendInt32(dst, r.ThrottleMillis)
	dst = kbin.AppendInt16(dst, r.ErrorCode)
	dst = kbin.AppendInt64(dst, r.ProducerID)
	dst = kbin.AppendInt16(dst, r.ProducerEpoch)
	dst = kbin.AppendInt64(dst, r.OngoingTxnProducerID)
	dst = kbin.AppendInt16(dst, r.OngoingTxnProducerEpoch)
	return kbin.AppendUvarint(dst, 0) // There are no tagged fields.
}

// ReadFrom implements kmsg.Response.
func (r *InitProducerIDV6Response) ReadFrom(src []byte) error {
	b := kbin.Reader{Src: src}
	r.ThrottleMillis = b.Int32()
	r.ErrorCode = b.Int16()
	r.ProducerID = b.Int64()
	r.ProducerEpoch = b.Int16()
	r.OngoingTxnProducerID = b.Int64()
	r.OngoingTxnProducerEpoch = b.Int16()
	kmsg.SkipTags(&b)
	return b.Complete()
}
