package records

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/txn"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// Versions of Produce at which something changes.
const (
	produceLeaderHints       = 10 // KIP-951
	produceAbortable         = 11 // KIP-890
	produceTopicIDs          = 13 // KIP-516
	adminClientID            = "__admin_client"
	noOffset                 = int64(kafka.UnknownOffset)
	noAppendTime       int64 = -1
)

// production is one Produce request on its way. It is pooled: a steady producer
// causes no allocation but that of its response.
type production struct {
	handlers *Handlers
	rc       request.Context
	request  *network.Request
	req      kmsg.ProduceRequest
	resp     kmsg.ProduceResponse
	// topics is parallel to those of the request.
	topics []producedTopic
	// write has the transactional batches.
	write txn.Write
	// appended is parallel to the partitions of the request, in order; those
	// refused at once are zero.
	appended []replica.Appended
	appends  replica.Appends
	// inspections is parallel to them too, up to the last whose topic checks schema ids.
	inspections []inspection
	// refused counts the partitions that got an error.
	refused int
	// encoded is the body of a response without errors, and parts names it to the network.
	encoded []byte
	parts   [1]network.Part
	// verified, settled and sent are its methods, bound once.
	verified func()
	settled  func(bool)
	sent     func()
}

var productions sync.Pool

func newProduction(h *Handlers, rc request.Context, r *network.Request) *production {
	p, ok := productions.Get().(*production)
	if !ok {
		p = new(production)
		p.verified, p.settled, p.sent = p.appendVerified, p.finish, p.release
	}
	p.handlers, p.rc, p.request, p.refused = h, rc, r, 0
	return p
}

// Produce appends batches. The response follows when they are acknowledged, so that the
// client's next request can be appended meanwhile.
func (h *Handlers) Produce(ctx context.Context, rc request.Context, r *network.Request) {
	p := newProduction(h, rc, r)
	if err := protocol.DecodeInto(&p.req, r.Header, r.Body); err != nil {
		r.Close(err)
		p.release()
		return
	}
	p.verify(ctx)
}

// verify settles what has to be known before anything of the request is appended, and goes on
// with appendVerified. It is the one place where a produce may wait before it appends. The
// connection's next request cannot overtake it: it is held until this one is parked.
func (p *production) verify(ctx context.Context) {
	if !p.isTransactional() {
		p.resolveTopics()
		p.inspect(ctx, func(p *production, _ context.Context) { p.appendVerified() })
		return
	}
	if err := p.authorizeTransaction(); err != nil {
		p.refuseAll(err)
		return
	}
	p.resolveTopics()
	p.inspect(ctx, (*production).verifyTransaction)
}

func (p *production) verifyTransaction(ctx context.Context) {
	if err := p.collectWrite(); err != nil {
		p.refuseAll(err)
		return
	}
	p.handlers.VerifyTransaction(ctx, &p.write, p.verified)
}

func (p *production) authorizeTransaction() error {
	if p.req.TransactionID == nil {
		return kerr.TransactionalIDAuthorizationFailed // No transaction can have these batches.
	}
	return p.rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(*p.req.TransactionID))
}

// producedTopic is a topic of the request, with the reason if the client cannot write to it.
type producedTopic struct {
	name string
	err  error
}

func (p *production) resolveTopics() {
	p.topics = p.topics[:0]
	image := p.handlers.image()
	for i := range p.req.Topics {
		t := &p.req.Topics[i]
		name, err := topicOf(image, p.req.Version >= produceTopicIDs, t.Topic, t.TopicID)
		if err == nil && len(t.Partitions) > 0 {
			err = p.rc.Authorize(kmsg.ACLOperationWrite, request.Topic(name))
		}
		p.topics = append(p.topics, producedTopic{name, err})
	}
}

// collectWrite finds the transactional batches. A partition that the client may not write to must not
// get into its transaction: it would get the marker.
func (p *production) collectWrite() error {
	w := &p.write
	if w.Batches == nil {
		w.Batches = map[kafka.TopicPartition]txn.Batch{}
	}
	for i, topic := range p.topics {
		if topic.err != nil || p.closedTo(topic.name) {
			continue
		}
		for _, part := range slices.Backward(p.req.Topics[i].Partitions) { // The first batch of a partition counts.
			b, err := record.ReadProduce(part.Records, p.req.Version)
			if err != nil || !b.IsTransactional() || !b.HasProducerID() {
				continue
			}
			req := p.rc.Transaction(*p.req.TransactionID, int64(b.ProducerID()), int16(b.ProducerEpoch()))
			if len(w.Batches) > 0 && req != w.Request {
				return kafka.Errorf(kerr.InvalidProducerIDMapping, "Transactional records contained more than one producer ID")
			}
			w.Request, w.KnowsAbortable = req, p.req.Version >= produceAbortable
			w.Batches[kafka.TopicPartition{Topic: topic.name, Partition: part.Partition}] = txn.Batch{BaseSequence: b.BaseSequence()}
		}
	}
	return nil
}

// closedTo reports whether a topic is for coordinators only.
func (p *production) closedTo(topic string) bool {
	return kafka.IsInternalTopic(topic) && p.rc.ClientID != adminClientID
}

// appendVerified appends, and answers when what was appended is acknowledged.
func (p *production) appendVerified() {
	began := busySince(&p.rc)
	p.appendAll()
	p.resp.ThrottleMillis = p.throttle(busyFor(began))
	if p.req.Acks == int16(replica.AcksNone) {
		p.finishUnacknowledged()
		return
	}
	r := p.request
	r.Release() // The records are in the log; waiting must not cost memory.
	r.Park()
	p.handlers.Replicas.Await(p.appended, millis(p.req.TimeoutMillis), p.settled)
}

// refuseAll answers that nothing of the request was appended.
func (p *production) refuseAll(err error) {
	for i := range p.req.Topics {
		p.refused += len(p.req.Topics[i].Partitions)
	}
	resp := protocol.ErrorResponse(&p.req, err)
	if resp == nil {
		p.finishUnacknowledged()
		return
	}
	p.handlers.countError(kmsg.Produce, false, protocol.Code(err), p.refused)
	resp.(*kmsg.ProduceResponse).ThrottleMillis = p.throttle(0)
	p.request.Respond(network.Response{Message: resp, Done: p.sent})
}

// appendAll appends every partition's batch and prepares the response.
//
// Differs from Kafka: a partition that the request names twice gets both batches
// and both answers, where Kafka drops the first batch without a word.
func (p *production) appendAll() {
	p.resp = kmsg.ProduceResponse{Version: p.req.Version, Topics: p.resp.Topics[:0], Brokers: p.resp.Brokers[:0]}
	p.appended = p.appended[:0]
	for i := range p.req.Topics {
		t := &p.req.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		name, topicErr := p.topics[i].name, p.topics[i].err
		answer := p.nextTopic(len(t.Partitions))
		answer.Topic, answer.TopicID = t.Topic, t.TopicID
		for j := range t.Partitions {
			part := &t.Partitions[j]
			tp := kafka.TopicPartition{Topic: name, Partition: part.Partition}
			a, err := nothing(), topicErr
			if err == nil {
				a, err = p.append(tp, t.TopicID, part.Records)
			} else {
				p.handlers.Replicas.StatsFor(name).Produces.Add(1)
			}
			if err != nil {
				a.Discard()
			}
			p.appended = append(p.appended, a)
			answer.Partitions = append(answer.Partitions, p.answer(tp, &a, err))
		}
	}
	p.appends.Done()
}

// nextTopic adds a topic to the response, in memory of earlier responses.
func (p *production) nextTopic(partitions int) *kmsg.ProduceResponseTopic {
	n := len(p.resp.Topics)
	p.resp.Topics = slices.Grow(p.resp.Topics, 1)[:n+1]
	topic := &p.resp.Topics[n]
	before := topic.Partitions[:0]
	*topic = kmsg.NewProduceResponseTopic()
	topic.Partitions = slices.Grow(before, partitions)
	return topic
}

// isTransactional reports whether the request has a transactional batch.
func (p *production) isTransactional() bool {
	for i := range p.req.Topics {
		for j := range p.req.Topics[i].Partitions {
			records := p.req.Topics[i].Partitions[j].Records
			if peeked, err := record.Peek(records); err == nil && peeked.Magic == record.Magic &&
				len(records) >= record.HeaderSize && record.Batch(records).IsTransactional() {
				return true
			}
		}
	}
	return false
}

// nothing is what has been appended of a batch that was refused at once.
func nothing() replica.Appended {
	return replica.Appended{AppendInfo: storage.AppendInfo{LogStartOffset: kafka.UnknownOffset}}
}

// append appends one partition's records as they came. The checks are in Kafka's
// order, so that a request with several faults has the same answer.
func (p *production) append(tp kafka.TopicPartition, topicID kafka.UUID, records []byte) (replica.Appended, error) {
	r, missing := p.handlers.Replicas.Replica(tp)
	if missing == nil {
		r.Stats().Produces.Add(1)
	} else {
		p.handlers.Replicas.StatsFor(tp.Topic).Produces.Add(1)
	}
	if errors.Is(missing, kerr.UnknownTopicOrPartition) {
		return nothing(), missing
	}
	if missing == nil && !topicID.IsZero() && topicID != r.TopicID() {
		missing = kerr.UnknownTopicID // The topic was deleted and created again, and its log is about to be.
	}
	batch, proof, err := p.batchOf(tp, records)
	acks := replica.Acks(p.req.Acks)
	switch {
	case err != nil:
		return nothing(), err
	case acks < replica.AcksAll || acks > replica.AcksLeader:
		return nothing(), kerr.InvalidRequiredAcks
	case p.closedTo(tp.Topic):
		return nothing(), kafka.Errorf(kerr.InvalidTopicException, "Cannot append to internal topic %s", tp.Topic)
	case missing != nil:
		return nothing(), missing
	}
	if bad, err := p.schemaVerdict(r); err != nil {
		return replica.Appended{AppendInfo: storage.AppendInfo{LogStartOffset: r.Log().LogStartOffset(), RecordErrors: bad}}, err
	}
	a, err := p.appends.Append(r, batch, acks, proof.Append(record.Client))
	if err != nil {
		a.LogStartOffset = kafka.UnknownOffset
		if tellsLogStart(err) {
			a.LogStartOffset = r.Log().LogStartOffset()
		}
		if errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge) {
			r.Stats().BytesRejected.Add(int64(len(records)))
		}
	}
	return a, err
}

// tellsLogStart is whether the answer to a batch that was refused has the log
// start offset: not where the log itself is not what the client takes it for, or
// no record of the batch was looked at.
func tellsLogStart(err error) bool {
	for _, silent := range []error{
		kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.CorruptMessage,
		kerr.KafkaStorageError, kerr.UnknownTopicID,
	} {
		if errors.Is(err, silent) {
			return false
		}
	}
	return true
}

// batchOf returns the one batch that a Produce request may carry for a partition.
func (p *production) batchOf(tp kafka.TopicPartition, records []byte) (record.Batch, producerstate.Proof, error) {
	batch, err := record.ReadProduce(records, p.req.Version)
	if err != nil || !batch.IsTransactional() {
		return batch, producerstate.Proof{}, err
	}
	verified := p.write.Batches[tp]
	return batch, verified.Proof, verified.Err
}

// answer fills in one partition's response.
func (p *production) answer(tp kafka.TopicPartition, a *replica.Appended, err error) kmsg.ProduceResponseTopicPartition {
	resp := kmsg.NewProduceResponseTopicPartition()
	resp.Partition = tp.Partition
	resp.BaseOffset, resp.LogAppendTime, resp.LogStartOffset = noOffset, noAppendTime, int64(a.LogStartOffset)
	if err != nil {
		p.refuse(tp, &resp, err)
		for _, bad := range a.RecordErrors {
			entry := kmsg.NewProduceResponseTopicPartitionErrorRecord()
			entry.RelativeOffset, entry.ErrorMessage = bad.Index, kmsg.StringPtr(bad.Message)
			resp.ErrorRecords = append(resp.ErrorRecords, entry)
		}
		return resp
	}
	resp.BaseOffset, resp.LogAppendTime = int64(a.FirstOffset), a.LogAppendTime
	return resp
}

// refuse writes an error into a partition's response, with a hint to the leader.
func (p *production) refuse(tp kafka.TopicPartition, resp *kmsg.ProduceResponseTopicPartition, err error) {
	p.refused++
	resp.ErrorCode, resp.ErrorMessage = p.handlers.codeOf(kmsg.Produce, tp, err), protocol.Message(err)
	p.handlers.countError(kmsg.Produce, false, resp.ErrorCode, 1)
	p.handlers.Replicas.StatsFor(tp.Topic).FailedProduces.Add(1)
	resp.BaseOffset, resp.LogAppendTime = noOffset, noAppendTime
	if !errors.Is(err, kerr.NotLeaderForPartition) || p.req.Version < produceLeaderHints {
		return
	}
	leader, epoch, ok := p.handlers.leaderHint(tp, &p.rc)
	resp.CurrentLeader.LeaderID, resp.CurrentLeader.LeaderEpoch = int32(leader.id), int32(epoch)
	if ok && !slices.ContainsFunc(p.resp.Brokers, func(b kmsg.ProduceResponseBroker) bool { return b.NodeID == int32(leader.id) }) {
		broker := kmsg.NewProduceResponseBroker()
		broker.NodeID, broker.Host, broker.Port, broker.Rack = int32(leader.id), leader.host, leader.port, leader.rack
		p.resp.Brokers = append(p.resp.Brokers, broker)
	}
}

// finish answers when every batch is acknowledged, refused or out of time.
func (p *production) finish(bool) {
	i := 0
	for t := range p.resp.Topics {
		topic := &p.resp.Topics[t]
		for j := range topic.Partitions {
			p.settle(topic, &topic.Partitions[j], &p.appended[i])
			i++
		}
	}
	p.handlers.countError(kmsg.Produce, false, 0, i-p.refused)
	if p.refused > 0 {
		p.request.Respond(network.Response{Message: &p.resp, Done: p.sent})
		return
	}
	p.encoded = appendProduced(p.encoded[:0], &p.resp)
	p.parts[0].Bytes = p.encoded
	p.request.Respond(network.Response{Parts: p.parts[:], Done: p.sent})
}

func (p *production) settle(topic *kmsg.ProduceResponseTopic, resp *kmsg.ProduceResponseTopicPartition, a *replica.Appended) {
	if resp.ErrorCode != 0 {
		return
	}
	acknowledged, err := a.Acknowledged()
	if !acknowledged {
		err = kerr.RequestTimedOut
	}
	if err != nil {
		name, _ := topicOf(p.handlers.image(), p.req.Version >= produceTopicIDs, topic.Topic, topic.TopicID)
		p.refuse(kafka.TopicPartition{Topic: name, Partition: resp.Partition}, resp, err)
	}
}

// finishUnacknowledged ends a request with acks=0. It has no response to carry
// an error, so that the connection is closed: the producer then looks at the
// metadata again.
func (p *production) finishUnacknowledged() {
	if p.refused > 0 {
		p.request.Close(errUnacknowledged)
	} else {
		p.request.RespondNothing()
	}
	p.release()
}

var errUnacknowledged = errors.New("a produce request with acks=0 failed, which only closing the connection can tell its client")

func (p *production) release() {
	p.rc, p.request, p.handlers = request.Context{}, nil, nil
	if protocol.Elements(&p.req) > keepPartitions {
		return
	}
	clear(p.appended)
	clear(p.inspections)
	p.inspections = p.inspections[:0]
	clear(p.write.Batches)
	for i := range p.req.Topics {
		for j := range p.req.Topics[i].Partitions {
			p.req.Topics[i].Partitions[j].Records = nil // The frame is somebody else's by now.
		}
	}
	productions.Put(p)
}
