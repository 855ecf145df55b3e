package diskless

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// peers holds the clients for calls to other brokers. A client sends one request to a broker at a time. That keeps the
// appends in order, but reads need several clients, because they can wait for the store.
type peers [firstReadPeer + readPeers]*peer.Client

const (
	appendPeer = iota
	cleanupPeer
	firstReadPeer
	readPeers = 8
)

// callTimeout limits the calls other than those of the cleanup.
const callTimeout = 5 * time.Second

func newPeers(o Options) (all peers) {
	for i := range all {
		options := o.Brokers
		options.ClientID = fmt.Sprintf("broker-%d-diskless", o.NodeID)
		if i != cleanupPeer {
			options.RequestTimeout = callTimeout
		}
		all[i] = peer.New(options)
	}
	return all
}

// Call carries all calls about diskless topics. Its argument is an encoded message, and its result an encoded reply.
var Call = rpc.Method[rpc.Raw, rpc.Raw]{Name: "diskless"}

// These are the values of message.method. They must never change.
const (
	methodAppend int8 = iota
	methodVerify
	methodRead
	methodFence
	methodRoll
	methodReferences
)

// message is the argument of Call. It is binary, because it crosses zones for each batch.
type message struct {
	method        int8
	appends       []appendArgs
	verifications []verifyArgs
	rolls         []rollArgs
	read          objects.Query
	// candidates and metadataOffset are the arguments of handleFence.
	candidates     segment.ObjectSet
	metadataOffset kafka.Offset
	// partition and from are the arguments of handleReferences.
	partition target
	from      kafka.Offset
}

// reply is the result of Call.
type reply struct {
	results    []result
	data       []byte
	referenced segment.ObjectSet
	// logEndOffset is set together with data by handleReferences.
	logEndOffset kafka.Offset
}

// target identifies a partition and its leader.
type target struct {
	topicID   kafka.UUID
	partition int32
	epoch     kafka.LeaderEpoch
}

func targetOf(r *replica.Replica, epoch kafka.LeaderEpoch) target {
	return target{r.TopicID(), r.TopicPartition().Partition, epoch}
}

type appendArgs struct {
	target
	batch                    record.Batch
	proof                    producerstate.VerificationResult
	needsAck, hasPredecessor bool
}

type verifyArgs struct {
	target
	producerstate.Verification
}

// result is the result of an append or of a verification.
type result struct {
	storage.AppendInfo
	epoch kafka.LeaderEpoch
	guard producerstate.Guard
	err   error
}

// Handle implements Call. The caller must have authorized the sender as a broker.
func (s *Service) Handle(ctx context.Context, payload []byte) (_ []byte, err error) {
	var m message
	var r reply
	decoder := flex.Decoder(payload)
	m.code(&decoder)
	if err := decoder.Err(); err != nil {
		return nil, kafka.Errorf(kerr.InvalidRequest, "invalid call about diskless topics: %v", err)
	}
	switch m.method {
	case methodAppend:
		r.results = s.handleAppends(m.appends)
	case methodVerify:
		r.results = s.handleVerifications(m.verifications)
	case methodRead:
		r.data, err = s.objects.ReadHere(ctx, m.read)
	case methodFence:
		r.referenced, err = s.handleFence(ctx, m.candidates, m.metadataOffset)
	case methodRoll:
		s.handleRolls(m.rolls)
	case methodReferences:
		r, err = s.handleReferences(m.partition, m.from)
	}
	if err != nil {
		return nil, kafka.Errorf(kerr.KafkaStorageError, "%v", err)
	}
	encoder := flex.Encoder(nil)
	r.code(&encoder)
	return encoder.Buffer(), nil
}

// askForRange implements objects.Options.Ask.
func (s *Service) askForRange(ctx context.Context, holder kafka.NodeID, q objects.Query) ([]byte, error) {
	call := &message{method: methodRead, read: q}
	r, err := replyOf(s.peers[firstReadPeer+uint64(q.Object.Sequence)%readPeers].Do(ctx, holder, call.request()))
	return r.data, err
}

func (m *message) request() kmsg.Request {
	c := flex.Encoder(nil)
	m.code(&c)
	return rpc.NewRequest(Call, c.Buffer())
}

// replyOf decodes the result of a request from message.request. The reply shares no memory with the response.
func replyOf(response kmsg.Response, err error) (r reply, _ error) {
	if err != nil {
		return r, err
	}
	payload, err := rpc.ResultOf(Call, response)
	if errors.Is(err, rpc.ErrUnsupported) {
		return r, errors.New("the broker does not support diskless topics")
	} else if err != nil {
		return r, err
	}
	c := flex.Decoder(payload)
	r.code(&c)
	return r, c.Err()
}

// code encodes or decodes the message. The numbers are lower bounds for the sizes of the array elements.
func (m *message) code(c *flex.Codec) {
	c.Int8(&m.method)
	switch m.method {
	case methodAppend:
		flex.Array(c, &m.appends, 80, func(a *appendArgs) { a.code(c) })
	case methodVerify:
		flex.Array(c, &m.verifications, 39, func(v *verifyArgs) {
			v.target.code(c)
			c.Int64((*int64)(&v.ProducerID))
			c.Int16((*int16)(&v.ProducerEpoch))
			c.Int32(&v.BaseSequence)
			c.Bool(&v.SupportsEpochBump)
		})
	case methodRead:
		codeWriter(c, &m.read.Object.Writer)
		c.Int64(&m.read.Object.Sequence)
		c.Int32(&m.read.Position)
		c.Int32(&m.read.Size)
		c.Bool(&m.read.IsShared)
		if m.read.Position < 0 || m.read.Size <= 0 {
			c.Fail(errors.New("the range is invalid"))
		}
	case methodFence:
		codeObjects(c, &m.candidates)
		c.Int64((*int64)(&m.metadataOffset))
	case methodRoll:
		flex.Array(c, &m.rolls, 32, func(r *rollArgs) {
			r.target.code(c)
			c.Int64((*int64)(&r.end))
		})
	case methodReferences:
		m.partition.code(c)
		c.Int64((*int64)(&m.from))
	default:
		c.Fail(fmt.Errorf("the method %d is unknown", m.method))
	}
	c.Tags()
}

func (t *target) code(c *flex.Codec) {
	c.UUID(&t.topicID)
	c.Int32(&t.partition)
	c.Int32((*int32)(&t.epoch))
}

func (a *appendArgs) code(c *flex.Codec) {
	a.target.code(c)
	c.Bytes((*[]byte)(&a.batch))
	c.Bool(&a.needsAck)
	c.Bool(&a.hasPredecessor)
	c.Tags(flex.Tagged(0, a.proof != producerstate.VerificationResult{}, func() {
		codeGuard(c, &a.proof.Guard)
		c.Int64(&a.proof.Connection.Number)
		c.Int64(&a.proof.Connection.OpenedMs)
	}))
	if c.Decoding() && c.Err() == nil {
		if err := a.batch.Check(); err != nil {
			c.Fail(err)
		}
	}
}

func (r *reply) code(c *flex.Codec) {
	flex.Array(c, &r.results, 30, func(r *result) { r.code(c) })
	c.Bytes(&r.data)
	codeObjects(c, &r.referenced)
	c.Tags(flex.Tagged(0, r.logEndOffset != 0, func() { c.Int64((*int64)(&r.logEndOffset)) }))
}

func (r *result) code(c *flex.Codec) {
	c.Int64((*int64)(&r.FirstOffset))
	c.Int64((*int64)(&r.LastOffset))
	c.Int64(&r.LogAppendTime)
	c.Int32((*int32)(&r.epoch))
	c.Bool(&r.Duplicate)
	c.Tags(flex.Tagged(0, r.guard != producerstate.NoGuard, func() { codeGuard(c, &r.guard) }),
		flex.Tagged(1, r.err != nil, func() {
			code, message := protocol.Code(r.err), protocol.Message(r.err)
			c.Int16(&code)
			c.NullableString(&message)
			r.err = kafka.ResponseError(code, message)
		}))
}

func codeGuard(c *flex.Codec, guard *producerstate.Guard) {
	value := int64(*guard)
	c.Int64(&value)
	*guard = producerstate.Guard(value)
}

func codeWriter(c *flex.Codec, w *record.WriterID) {
	c.Int32((*int32)(&w.Broker))
	c.Int64(&w.Process)
}

func codeObjects(c *flex.Codec, set *segment.ObjectSet) {
	flex.Array(c, (*[]segment.ObjectRange)(set), 28, func(r *segment.ObjectRange) {
		codeWriter(c, &r.Writer)
		c.Int64(&r.First)
		c.Int64(&r.Last)
	})
}
