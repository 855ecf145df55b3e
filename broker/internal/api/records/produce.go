package records

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// These constants are the Produce API versions that introduced a change in behavior.
const (
	produceLeaderHints       = 10 // From this Produce version on, errors include the current leader (KIP-951).
	produceAbortable         = 11 // From this Produce version on, clients understand TRANSACTION_ABORTABLE (KIP-890).
	produceTopicIDs          = 13 // From this Produce version on, topics are identified by ID (KIP-516).
	adminClientID            = "__admin_client"
	noOffset                 = int64(kafka.UnknownOffset)
	noAppendTime       int64 = -1
)

// produceRequest holds the state of one in-flight Produce request. It is pooled, so that a steady producer causes no
// allocations except for its response.
type produceRequest struct {
	handlers *Handlers
	rc       request.Context
	request  *network.Request
	req      kmsg.ProduceRequest
	resp     kmsg.ProduceResponse
	// topics has one entry for each topic in the request, in the same order.
	topics []producedTopic
	// write holds the request's transactional batches. Before they are appended, the transaction coordinator must
	// confirm that their partitions belong to the transaction.
	write txn.Write
	// appended has one entry for each partition in the request, in the same order. The entry is empty if the batch was
	// rejected immediately.
	appended []replica.Appended
	appends  replica.Appends
	diskless disklessProduce
	// schemaChecks holds the schema validation state of each partition, in request order. Trailing partitions whose
	// topics have no schema validation have no entry.
	schemaChecks []schemaCheck
	// written counts the records that were appended to the current topic, and stats belongs to that topic.
	written int64
	stats   *replica.TopicStats
	// failed counts the partitions that have an error.
	failed int
	// indexWait is the throttle time that the indexes of delay topics need.
	indexWait time.Duration
	// expansion is the number of bytes by which the batches for delay topics grow when they are decompressed.
	expansion int
	// encoded is the buffer for the body of a successful response. parts wraps encoded for the network layer, and is a
	// field to avoid an allocation per request.
	encoded []byte
	parts   [1]network.Part
	// onVerified, onAcknowledged and onSent are method values that are created once, to avoid allocations per request.
	onVerified     func()
	onAcknowledged func(bool)
	onSent         func()
}

// produceConnection is the state that orders the batches of one connection.
type produceConnection struct {
	retries pendingRetries
	// diskless is nil until the first write to a diskless topic.
	diskless *diskless.Session
}

// connection must not be called after the request has been parked, because the next request may then be running.
func (p *produceRequest) connection() *produceConnection {
	conn := p.request.Conn
	if conn.ProduceState == nil {
		conn.ProduceState = new(produceConnection)
	}
	return conn.ProduceState.(*produceConnection)
}

var produceRequestPool sync.Pool

func newProduceRequest(h *Handlers, rc request.Context, r *network.Request) *produceRequest {
	p, ok := produceRequestPool.Get().(*produceRequest)
	if !ok {
		p = new(produceRequest)
		p.onVerified = p.appendVerified
		p.onAcknowledged = p.finish
		p.onSent = p.release
	}
	p.handlers = h
	p.rc = rc
	p.request = r
	p.failed, p.indexWait = 0, 0
	p.expansion = 0
	return p
}

// Produce appends record batches. The response is sent asynchronously once the batches are acknowledged, so that the
// client's next request can be appended in the meantime.
func (h *Handlers) Produce(ctx context.Context, rc request.Context, r *network.Request) {
	p := newProduceRequest(h, rc, r)
	if err := protocol.DecodeInto(&p.req, r.Header, r.Body); err != nil {
		r.Close(err)
		p.release()
		return
	}
	if p.req.Acks == int16(replica.AcksNone) {
		r.Conn.UsesAcksZero = true
	}
	h.Refresher.promptProducer(r.Conn)
	p.verify(ctx)
}

// verify runs the authorization, schema and transaction checks of a Produce request, and then appends its batches. The
// checks can take time. The connection's next request is not handled until they finish, which keeps the batches in
// order.
func (p *produceRequest) verify(ctx context.Context) {
	if !p.isTransactional() {
		p.resolveTopics()
		p.checkSchemas(ctx, func(p *produceRequest, _ context.Context) { p.appendVerified() })
		return
	}
	if err := p.authorizeTransaction(); err != nil {
		p.rejectAll(err)
		return
	}
	p.resolveTopics()
	p.checkSchemas(ctx, (*produceRequest).verifyTransaction)
}

func (p *produceRequest) verifyTransaction(ctx context.Context) {
	if err := p.collectTransactionalBatches(); err != nil {
		p.rejectAll(err)
		return
	}
	if forwarded := p.forwardedVerifications(); len(forwarded) > 0 {
		go p.verifyForwarded(ctx, forwarded)
		return
	}
	p.handlers.VerifyTransaction(ctx, &p.write, p.onVerified)
}

func (p *produceRequest) authorizeTransaction() error {
	if p.req.TransactionID == nil {
		return kerr.TransactionalIDAuthorizationFailed // Transactional batches require a transactional ID.
	}
	return p.rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(*p.req.TransactionID))
}

// producedTopic is a resolved topic of a Produce request. err is set if the client cannot write to the topic.
type producedTopic struct {
	name string
	err  error
}

func (p *produceRequest) resolveTopics() {
	p.topics = p.topics[:0]
	image := p.handlers.image()
	for i := range p.req.Topics {
		t := &p.req.Topics[i]
		name, err := topicOf(image, p.req.Version >= produceTopicIDs, t.Topic, t.TopicID)
		if err == nil && len(t.Partitions) > 0 {
			err = p.rc.Authorize(kmsg.ACLOperationWrite, request.Topic(name))
		}
		if err == nil && kafka.WriteNeedsClusterAction(name) &&
			!p.rc.Allows(kmsg.ACLOperationClusterAction, request.Cluster) {
			err = kerr.TopicAuthorizationFailed
		}
		p.topics = append(p.topics, producedTopic{name, err})
	}
}

// collectTransactionalBatches collects the transactional batches for verification. It skips partitions that the client
// may not write to, because adding them to the transaction would write a transaction marker to them.
func (p *produceRequest) collectTransactionalBatches() error {
	w := &p.write
	if w.Batches == nil {
		w.Batches = map[kafka.TopicPartition]txn.Batch{}
	}
	for i, topic := range p.topics {
		if topic.err != nil || p.isProtectedTopic(topic.name) {
			continue
		}
		for _, part := range slices.Backward(p.req.Topics[i].Partitions) {
			// Iterate backward. If the request lists a partition twice, the transaction coordinator then verifies that
			// partition's first batch.
			b, err := record.ReadProduce(part.Records, p.req.Version)
			if err != nil || !b.IsTransactional() || !b.HasProducerID() {
				continue
			}
			req := p.rc.Transaction(*p.req.TransactionID, int64(b.ProducerID()), int16(b.ProducerEpoch()))
			if len(w.Batches) > 0 && req != w.Request {
				return kafka.Errorf(kerr.InvalidProducerIDMapping,
					"Transactional records contained more than one producer ID")
			}
			w.Request, w.SupportsAbortable = req, p.req.Version >= produceAbortable
			w.Batches[kafka.TopicPartition{
				Topic:     topic.name,
				Partition: part.Partition,
			}] = txn.Batch{BaseSequence: b.BaseSequence()}
		}
	}
	return nil
}

// isProtectedTopic reports whether topic is an internal topic that this client must not write to.
func (p *produceRequest) isProtectedTopic(topic string) bool {
	return kafka.IsCoordinatorTopic(topic) && p.rc.ClientID != adminClientID
}

// appendVerified appends the batches, and arranges for the response to be sent when they are acknowledged.
func (p *produceRequest) appendVerified() {
	began := busySince(&p.rc)
	p.appendAll()
	p.resp.ThrottleMillis = p.throttle(busyFor(began))
	if len(p.diskless.writes) > 0 {
		p.submitDiskless()
		return
	}
	if p.req.Acks == int16(replica.AcksNone) {
		p.finishUnacknowledged()
		return
	}
	r := p.request
	r.Release() // The records are now in the log, so release the request buffer before waiting.
	r.Park()
	p.handlers.Replicas.Await(p.appended, millis(p.req.TimeoutMillis), p.onAcknowledged)
}

// rejectAll fails every partition of the request with err, without appending anything.
func (p *produceRequest) rejectAll(err error) {
	for i := range p.req.Topics {
		p.failed += len(p.req.Topics[i].Partitions)
	}
	resp := protocol.ErrorResponse(&p.req, err)
	if resp == nil {
		p.finishUnacknowledged()
		return
	}
	p.handlers.countError(kmsg.Produce, false, protocol.Code(err), p.failed)
	resp.(*kmsg.ProduceResponse).ThrottleMillis = p.throttle(0)
	p.request.Respond(network.Response{Message: resp, Done: p.onSent})
}

// appendAll appends every partition's batch and prepares the response.
//
// Differs from Kafka: if a Produce request lists a partition twice, both batches are appended and each gets a result.
// Kafka silently drops the first batch.
func (p *produceRequest) appendAll() {
	p.resp = kmsg.ProduceResponse{Version: p.req.Version, Topics: p.resp.Topics[:0], Brokers: p.resp.Brokers[:0]}
	p.appended = p.appended[:0]
	retries := &p.connection().retries
	for i := range p.req.Topics {
		t := &p.req.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		name, topicErr := p.topics[i].name, p.topics[i].err
		topicResp := p.nextTopic(len(t.Partitions))
		topicResp.Topic, topicResp.TopicID = t.Topic, t.TopicID
		for j := range t.Partitions {
			part := &t.Partitions[j]
			tp := kafka.TopicPartition{Topic: name, Partition: part.Partition}
			hasPredecessor := retries.receive(t, j)
			a, err := rejectedAppend(), topicErr
			if err == nil {
				a, err = p.append(tp, t.TopicID, part.Records, hasPredecessor)
			} else {
				p.handlers.Replicas.StatsFor(name).Produces.Add(1)
			}
			if err != nil {
				a.Discard()
				retries.reject(t, j, err)
			}
			p.appended = append(p.appended, a)
			topicResp.Partitions = append(topicResp.Partitions, p.partitionResponse(tp, &a, err))
		}
		p.recordWriter()
	}
	p.appends.Done()
}

// recordWriter attributes the records that were appended to the current topic to the client.
func (p *produceRequest) recordWriter() {
	if p.written > 0 {
		p.request.Conn.MarkProducer()
		p.handlers.Replicas.RecordWriter(p.stats, cmp.Or(p.rc.User.Principal, p.rc.Principal), p.rc.ClientID, p.written)
	}
	p.written, p.stats = 0, nil
}

// nextTopic adds a topic to the response, reusing the memory of earlier responses.
func (p *produceRequest) nextTopic(partitions int) *kmsg.ProduceResponseTopic {
	n := len(p.resp.Topics)
	p.resp.Topics = slices.Grow(p.resp.Topics, 1)[:n+1]
	topic := &p.resp.Topics[n]
	before := topic.Partitions[:0]
	*topic = kmsg.NewProduceResponseTopic()
	topic.Partitions = slices.Grow(before, partitions)
	return topic
}

// isTransactional reports whether the request has a transactional batch.
func (p *produceRequest) isTransactional() bool {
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

// rejectedAppend returns the append result for a batch that was rejected immediately.
func rejectedAppend() replica.Appended {
	return replica.Appended{AppendInfo: storage.AppendInfo{LogStartOffset: kafka.UnknownOffset}}
}

// append validates and appends one partition's records. The checks run in the same order as in Kafka, so that a request
// with several problems gets the same error.
func (p *produceRequest) append(
	tp kafka.TopicPartition, topicID kafka.UUID, records []byte, hasPredecessor bool,
) (replica.Appended, error) {
	r, missing := p.handlers.Replicas.Replica(tp)
	if missing == nil {
		r.RecordProduce()
	} else {
		p.handlers.Replicas.StatsFor(tp.Topic).Produces.Add(1)
	}
	if errors.Is(missing, kerr.UnknownTopicOrPartition) {
		return rejectedAppend(), missing
	}
	if missing == nil && !topicID.IsZero() && topicID != r.TopicID() {
		// The topic was deleted and re-created, and the local replica still belongs to the old topic.
		missing = kerr.UnknownTopicID
	}
	batch, proof, err := p.parseBatch(tp, records)
	acks := replica.Acks(p.req.Acks)
	switch {
	case err != nil:
		return rejectedAppend(), err
	case acks < replica.AcksAll || acks > replica.AcksLeader:
		return rejectedAppend(), kerr.InvalidRequiredAcks
	case p.isProtectedTopic(tp.Topic):
		return rejectedAppend(), kafka.Errorf(kerr.InvalidTopicException, "Cannot append to internal topic %s",
			tp.Topic)
	case missing != nil:
		return rejectedAppend(), missing
	}
	appendMs, bad, err := p.checkQueueRules(r, batch)
	if err == nil {
		bad, err = p.schemaError(r)
	}
	if err != nil {
		return replica.Appended{
			AppendInfo: storage.AppendInfo{LogStartOffset: r.Log().LogStartOffset(), RecordErrors: bad},
		}, err
	}
	a, err := p.appendBatch(r, batch, proof, appendMs, hasPredecessor)
	if err != nil {
		a.LogStartOffset = kafka.UnknownOffset
		if includesLogStart(err) {
			a.LogStartOffset = r.Log().LogStartOffset()
		}
		if errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge) {
			r.Stats().BytesRejected.Add(int64(len(records)))
		}
		if errors.Is(err, kerr.CorruptMessage) {
			r.Stats().CorruptBatches.Add(1)
		}
	}
	return a, err
}

func (p *produceRequest) appendBatch(
	r *replica.Replica, batch record.Batch, proof producerstate.VerificationResult, appendMs int64, hasPredecessor bool,
) (replica.Appended, error) {
	if hasPredecessor {
		// The log detects a gap if it knows the producer. The flag would replace Kafka's error for that gap.
		_, isKnown := r.Log().NextSequence(batch.ProducerID(), batch.ProducerEpoch())
		hasPredecessor = !isKnown
	}
	if p.isDiskless(r) || p.diskless.verified[r.TopicPartition()] != nil {
		return p.addDisklessWrite(r, batch, proof, hasPredecessor)
	}
	as := proof.Append(record.Client)
	as.TimeMs, as.HasPredecessor = appendMs, hasPredecessor
	a, err := p.appends.Append(r, batch, replica.Acks(p.req.Acks), as)
	if err == nil && !a.Duplicate {
		p.written += int64(a.LastOffset - a.FirstOffset + 1)
		p.stats = r.Stats()
	}
	return a, err
}

// includesLogStart reports whether the response for a batch that was rejected with err includes the log start offset.
// The offset is omitted if the partition is unavailable on this broker, or if the batch was rejected before its records
// were validated.
func includesLogStart(err error) bool {
	for _, omitted := range []error{
		kerr.UnknownTopicOrPartition, kerr.NotLeaderForPartition, kerr.MessageTooLarge, kerr.RecordListTooLarge,
		kerr.CorruptMessage,
		kerr.KafkaStorageError, kerr.UnknownTopicID,
	} {
		if errors.Is(err, omitted) {
			return false
		}
	}
	return true
}

// parseBatch parses the single batch that a Produce request may carry for a partition. For a transactional batch, it
// also returns the verification result.
func (p *produceRequest) parseBatch(
	tp kafka.TopicPartition, records []byte,
) (record.Batch, producerstate.VerificationResult, error) {
	batch, err := record.ReadProduce(records, p.req.Version)
	if err != nil || !batch.IsTransactional() {
		return batch, producerstate.VerificationResult{}, err
	}
	verified := p.write.Batches[tp]
	return batch, verified.Proof, verified.Err
}

// partitionResponse returns the response entry for one partition.
func (p *produceRequest) partitionResponse(
	tp kafka.TopicPartition, a *replica.Appended, err error,
) kmsg.ProduceResponseTopicPartition {
	resp := kmsg.NewProduceResponseTopicPartition()
	resp.Partition = tp.Partition
	resp.BaseOffset = noOffset
	resp.LogAppendTime = noAppendTime
	resp.LogStartOffset = int64(a.LogStartOffset)
	if err != nil {
		p.failPartition(tp, &resp, err)
		for _, bad := range a.RecordErrors {
			entry := kmsg.NewProduceResponseTopicPartitionErrorRecord()
			entry.RelativeOffset = bad.Index
			entry.ErrorMessage = protocol.Message(&kafka.Error{Message: bad.Message})
			resp.ErrorRecords = append(resp.ErrorRecords, entry)
		}
		return resp
	}
	resp.BaseOffset, resp.LogAppendTime = int64(a.FirstOffset), a.LogAppendTime
	return resp
}

// failPartition sets an error in a partition's response entry, and adds a leader hint if this broker is not the leader.
func (p *produceRequest) failPartition(tp kafka.TopicPartition, resp *kmsg.ProduceResponseTopicPartition, err error) {
	p.failed++
	resp.ErrorCode = p.handlers.codeOf(kmsg.Produce, tp, err)
	resp.ErrorMessage = protocol.Message(err)
	p.handlers.countError(kmsg.Produce, false, resp.ErrorCode, 1)
	p.handlers.Replicas.StatsFor(tp.Topic).FailedProduces.Add(1)
	resp.BaseOffset, resp.LogAppendTime = noOffset, noAppendTime
	if !errors.Is(err, kerr.NotLeaderForPartition) || p.req.Version < produceLeaderHints {
		return
	}
	leader, epoch, ok := p.handlers.leaderHint(tp, &p.rc)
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

// finish sends the response. It is called when every batch has been acknowledged, has failed or has timed out.
func (p *produceRequest) finish(bool) {
	i := 0
	for t := range p.resp.Topics {
		topic := &p.resp.Topics[t]
		for j := range topic.Partitions {
			p.completePartition(topic, &topic.Partitions[j], &p.appended[i])
			i++
		}
	}
	p.settleDiskless()
	p.handlers.countError(kmsg.Produce, false, 0, i-p.failed)
	if p.failed > 0 {
		p.request.Respond(network.Response{Message: &p.resp, Done: p.onSent})
		return
	}
	p.encoded = appendProduceResponse(p.encoded[:0], &p.resp)
	p.parts[0].Bytes = p.encoded
	p.request.Respond(network.Response{Parts: p.parts[:], Done: p.onSent})
}

func (p *produceRequest) completePartition(
	topic *kmsg.ProduceResponseTopic, resp *kmsg.ProduceResponseTopicPartition, a *replica.Appended,
) {
	if resp.ErrorCode != 0 {
		return
	}
	acknowledged, err := a.Acknowledged()
	if !acknowledged {
		err = kerr.RequestTimedOut
	}
	if err != nil {
		name, _ := topicOf(p.handlers.image(), p.req.Version >= produceTopicIDs, topic.Topic, topic.TopicID)
		p.failPartition(kafka.TopicPartition{Topic: name, Partition: resp.Partition}, resp, err)
	}
}

// finishUnacknowledged completes a request with acks=0. Such a request has no response, so an error closes the
// connection, which makes the producer refresh its metadata.
func (p *produceRequest) finishUnacknowledged() {
	if p.failed > 0 {
		p.request.Close(errUnacknowledged)
	} else {
		p.request.RespondNothing()
	}
	p.release()
}

var errUnacknowledged = errors.New("a produce request with acks=0 failed; closing the connection to notify the client")

func (p *produceRequest) release() {
	p.rc = request.Context{}
	p.request = nil
	p.handlers = nil
	p.diskless = disklessProduce{}
	if protocol.Elements(&p.req) > maxPooledPartitions {
		return
	}
	clear(p.appended)
	clear(p.schemaChecks)
	p.schemaChecks = p.schemaChecks[:0]
	clear(p.write.Batches)
	for i := range p.req.Topics {
		for j := range p.req.Topics[i].Partitions {
			// Drop the reference to the records, because their network buffer may already be in use for another
			// request.
			p.req.Topics[i].Partitions[j].Records = nil
		}
	}
	produceRequestPool.Put(p)
}
