package records

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/order"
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
//
// A request takes these steps, and each step handles all its writes:
//
//  1. collectWrites resolves and authorizes the topics.
//  2. checkSchemas and verifyTransaction ask the schema registry and the transaction coordinator, if necessary.
//  3. appendVerified appends each write, rejects it, or defers it. A deferred write is appended after an upload.
//  4. await waits until the replicas have the batches.
//  5. finish builds and sends the response.
//
// The connection's next request is handled after step 3, which keeps the batches in order.
type produceRequest struct {
	handlers *Handlers
	rc       request.Context
	request  *network.Request
	conn     *produceConnection
	req      kmsg.ProduceRequest
	resp     kmsg.ProduceResponse
	// writes has one entry for each partition in the request, in the same order.
	writes []write
	// transaction holds the request's transactional batches. Before they are appended, the transaction coordinator must
	// confirm that their partitions belong to the transaction.
	transaction txn.Write
	appends     replica.Appends
	// awaited is the buffer for the argument of replica.Manager.Await.
	awaited []replica.Appended
	// hasDeferred is true if any write is deferred.
	hasDeferred bool
	// extraBytes and extraWait are what the admission of the writes adds to the request's size and throttle time.
	extraBytes int
	extraWait  time.Duration
	// encoded is the buffer for the body of a successful response. parts wraps encoded for the network layer, and is a
	// field to avoid an allocation per request.
	encoded []byte
	parts   [1]network.Part
	// onVerified, onAcknowledged and onSent are method values that are created once, to avoid allocations per request.
	onVerified     func()
	onAcknowledged func(bool)
	onSent         func()
}

// write is the part of a Produce request for one partition.
type write struct {
	// topic is the topic as the request names it. tp.Topic is empty if its ID is unknown.
	topic *kmsg.ProduceRequestTopic
	tp    kafka.TopicPartition
	// records refers to the request's buffer, and must not be used after the request has been released.
	records []byte
	// schema is nil unless the batch needs schema validation.
	schema *schemaCheck
	// deferred is not nil if the write is deferred, and forwarded if the leader has started its verification.
	deferred  *deferredWrite
	forwarded *forwardedVerification
	// identity is set by batchOrder if it needs it.
	identity order.Batch

	// result and err are the outcome so far. After an error, only LogStartOffset and RecordErrors of result are valid.
	result replica.Appended
	err    error
}

// produceConnection is the state of a connection that outlives its Produce requests.
type produceConnection struct {
	order batchOrder
	// uploads is nil until the first deferred write. It is set once, by the handler of a request.
	uploads *uploadSession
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
	if r.Conn.ProduceState == nil {
		r.Conn.ProduceState = new(produceConnection)
	}
	p.conn = r.Conn.ProduceState.(*produceConnection)
	p.hasDeferred = false
	p.extraBytes = 0
	p.extraWait = 0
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

// verify runs the authorization, schema and transaction checks of a Produce request, and then appends its batches.
func (p *produceRequest) verify(ctx context.Context) {
	if !p.isTransactional() {
		p.collectWrites()
		p.checkSchemas(ctx, func(p *produceRequest, _ context.Context) { p.appendVerified() })
		return
	}
	if err := p.authorizeTransaction(); err != nil {
		p.rejectAll(err)
		return
	}
	p.collectWrites()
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
	p.handlers.VerifyTransaction(ctx, &p.transaction, p.onVerified)
}

func (p *produceRequest) authorizeTransaction() error {
	if p.req.TransactionID == nil {
		return kerr.TransactionalIDAuthorizationFailed // Transactional batches require a transactional ID.
	}
	return p.rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(*p.req.TransactionID))
}

// collectWrites fills in p.writes. The writes to a topic that is unknown or not permitted get their error.
func (p *produceRequest) collectWrites() {
	image := p.handlers.image()
	for i := range p.req.Topics {
		t := &p.req.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		name, err := topicOf(image, p.req.Version >= produceTopicIDs, t.Topic, t.TopicID)
		if err == nil {
			err = p.authorizeTopic(name)
		}
		for j := range t.Partitions {
			p.writes = append(p.writes, write{})
			w := &p.writes[len(p.writes)-1]
			w.topic = t
			w.tp = kafka.TopicPartition{Topic: name, Partition: t.Partitions[j].Partition}
			w.records = t.Partitions[j].Records
			w.result.LogStartOffset = kafka.UnknownOffset
			w.err = err
		}
	}
}

func (p *produceRequest) authorizeTopic(name string) error {
	if err := p.rc.Authorize(kmsg.ACLOperationWrite, request.Topic(name)); err != nil {
		return err
	}
	if kafka.WriteNeedsClusterAction(name) && !p.rc.Allows(kmsg.ACLOperationClusterAction, request.Cluster) {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

// collectTransactionalBatches collects the transactional batches for verification. It skips partitions that the client
// may not write to, because adding them to the transaction would write a transaction marker to them. If the request
// lists a partition twice, the transaction coordinator verifies that partition's first batch.
func (p *produceRequest) collectTransactionalBatches() error {
	t := &p.transaction
	if t.Batches == nil {
		t.Batches = map[kafka.TopicPartition]txn.Batch{}
	}
	for i := range p.writes {
		w := &p.writes[i]
		if w.err != nil || p.isProtectedTopic(w.tp.Topic) {
			continue
		}
		b, err := record.ReadProduce(w.records, p.req.Version)
		if err != nil || !b.IsTransactional() || !b.HasProducerID() {
			continue
		}
		req := p.rc.Transaction(*p.req.TransactionID, int64(b.ProducerID()), int16(b.ProducerEpoch()))
		if len(t.Batches) > 0 && req != t.Request {
			return kafka.Errorf(kerr.InvalidProducerIDMapping,
				"Transactional records contained more than one producer ID")
		}
		t.Request = req
		t.SupportsAbortable = p.req.Version >= produceAbortable
		if _, isListed := t.Batches[w.tp]; !isListed {
			t.Batches[w.tp] = txn.Batch{BaseSequence: b.BaseSequence()}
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
	switch {
	case p.hasDeferred:
		p.submitDeferred()
	case p.req.Acks == int16(replica.AcksNone):
		p.finishUnacknowledged(p.buildResponse())
	default:
		p.request.Release() // The records are now in the log, so release the request buffer before waiting.
		p.request.Park()
		p.await()
	}
}

// await calls finish when all writes that have been appended are acknowledged.
func (p *produceRequest) await() {
	for i := range p.writes {
		if w := &p.writes[i]; w.err == nil {
			p.awaited = append(p.awaited, w.result)
		}
	}
	p.handlers.Replicas.Await(p.awaited, millis(p.req.TimeoutMillis), p.onAcknowledged)
}

// rejectAll fails every partition of the request with err, without appending anything.
func (p *produceRequest) rejectAll(err error) {
	failed := 0
	for i := range p.req.Topics {
		failed += len(p.req.Topics[i].Partitions)
	}
	resp := protocol.ErrorResponse(&p.req, err)
	if resp == nil {
		p.finishUnacknowledged(failed)
		return
	}
	p.handlers.countError(kmsg.Produce, false, protocol.Code(err), failed)
	resp.(*kmsg.ProduceResponse).ThrottleMillis = p.throttle(0)
	p.request.Respond(network.Response{Message: resp, Done: p.onSent})
}

// appendAll appends, rejects or defers each write, and attributes the new records of each topic to the client.
//
// Differs from Kafka: if a Produce request lists a partition twice, both batches are appended and each gets a result.
// Kafka silently drops the first batch.
func (p *produceRequest) appendAll() {
	var written topicWrites
	for i := range p.writes {
		w := &p.writes[i]
		predecessor := p.conn.order.receive(w)
		if w.err == nil {
			w.err = p.append(w, predecessor, &written)
		} else {
			p.handlers.Replicas.StatsFor(w.tp.Topic).Produces.Add(1)
		}
		p.conn.order.record(w)
		isLastOfTopic := i+1 == len(p.writes) || p.writes[i+1].topic != w.topic
		if isLastOfTopic && written.records > 0 {
			p.request.Conn.MarkProducer()
			principal := cmp.Or(p.rc.User.Principal, p.rc.Principal)
			p.handlers.Replicas.RecordWriter(written.stats, principal, p.rc.ClientID, written.records)
			written = topicWrites{}
		}
	}
	p.appends.Done()
}

// topicWrites counts the new records of the topic to which stats belongs.
type topicWrites struct {
	stats   *replica.TopicStats
	records int64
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

// append validates a write, and appends or defers it. It adds the new records to written. The checks run in the same
// order as in Kafka, so that a request with several problems gets the same error.
func (p *produceRequest) append(w *write, predecessor order.Predecessor, written *topicWrites) error {
	r, missing := p.handlers.Replicas.Replica(w.tp)
	if missing == nil {
		r.RecordProduce()
	} else {
		p.handlers.Replicas.StatsFor(w.tp.Topic).Produces.Add(1)
	}
	if errors.Is(missing, kerr.UnknownTopicOrPartition) {
		return missing
	}
	if id := kafka.UUID(w.topic.TopicID); missing == nil && !id.IsZero() && id != r.TopicID() {
		// The topic was deleted and re-created, and the local replica still belongs to the old topic.
		missing = kerr.UnknownTopicID
	}
	batch, proof, err := p.parseBatch(w)
	acks := replica.Acks(p.req.Acks)
	switch {
	case err != nil:
		return err
	case acks < replica.AcksAll || acks > replica.AcksLeader:
		return kerr.InvalidRequiredAcks
	case p.isProtectedTopic(w.tp.Topic):
		return kafka.Errorf(kerr.InvalidTopicException, "Cannot append to internal topic %s", w.tp.Topic)
	case missing != nil:
		return missing
	}

	as := proof.Append(record.Client)
	as.TimeMs, w.result.RecordErrors, err = p.checkHeaders(r, batch)
	if err == nil {
		w.result.RecordErrors, err = p.schemaError(w, r)
	}
	if err != nil {
		w.result.LogStartOffset = r.Log().LogStartOffset()
		return err
	}
	as.HasPredecessor = hasPredecessor(r, batch, predecessor)
	if p.mustDefer(w, r) {
		err = p.deferWrite(w, r, batch, proof, as.HasPredecessor)
	} else {
		w.result, err = p.appends.Append(r, batch, acks, as)
	}
	if err != nil {
		w.setLogStart(r, err)
		countRejection(r.Stats(), len(w.records), err)
	} else if !w.result.Duplicate {
		written.stats = r.Stats()
		written.records += int64(batch.Count())
	}
	return err
}

// hasPredecessor returns the value of producerstate.Append.HasPredecessor for a batch.
func hasPredecessor(r *replica.Replica, batch record.Batch, predecessor order.Predecessor) bool {
	if predecessor != order.Rejected {
		return predecessor == order.Deferred
	}
	// The log detects the gap if it knows the producer. The flag would replace Kafka's error for that gap.
	_, isKnown := r.Log().NextSequence(batch.ProducerID(), batch.ProducerEpoch())
	return !isKnown
}

// countRejection updates the metrics for a batch of size bytes that the log has rejected with err.
func countRejection(stats *replica.TopicStats, size int, err error) {
	if errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge) {
		stats.BytesRejected.Add(int64(size))
	}
	if errors.Is(err, kerr.CorruptMessage) {
		stats.CorruptBatches.Add(1)
	}
}

// setLogStart sets the log start offset in the result of a write that a replica has rejected with err.
func (w *write) setLogStart(r *replica.Replica, err error) {
	w.result.LogStartOffset = kafka.UnknownOffset
	if includesLogStart(err) {
		w.result.LogStartOffset = r.Log().LogStartOffset()
	}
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
func (p *produceRequest) parseBatch(w *write) (record.Batch, producerstate.VerificationResult, error) {
	batch, err := record.ReadProduce(w.records, p.req.Version)
	if err != nil || !batch.IsTransactional() {
		return batch, producerstate.VerificationResult{}, err
	}
	verified := p.transaction.Batches[w.tp]
	return batch, verified.Proof, verified.Err
}

// finish sends the response. It is called when every batch has been acknowledged, has failed or has timed out.
func (p *produceRequest) finish(bool) {
	for i := range p.writes {
		w := &p.writes[i]
		if w.err == nil {
			isFinal, err := w.result.Acknowledged()
			if !isFinal {
				err = kerr.RequestTimedOut
			}
			w.err = err
		}
		if w.deferred != nil {
			p.conn.settle(p.handlers, w.deferred, w.identity, w.err)
		}
	}
	failed := p.buildResponse()
	p.handlers.countError(kmsg.Produce, false, 0, len(p.writes)-failed)
	if failed > 0 {
		p.request.Respond(network.Response{Message: &p.resp, Done: p.onSent})
		return
	}
	p.encoded = appendProduceResponse(p.encoded[:0], &p.resp)
	p.parts[0].Bytes = p.encoded
	p.request.Respond(network.Response{Parts: p.parts[:], Done: p.onSent})
}

// finishUnacknowledged completes a request with acks=0, of whose writes the given number has failed. Such a request has
// no response, so an error closes the connection, which makes the producer refresh its metadata.
func (p *produceRequest) finishUnacknowledged(failed int) {
	if failed > 0 {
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
	p.conn = nil
	if protocol.Elements(&p.req) > maxPooledPartitions {
		return
	}
	clear(p.writes)
	p.writes = p.writes[:0]
	clear(p.awaited)
	p.awaited = p.awaited[:0]
	clear(p.transaction.Batches)
	for i := range p.req.Topics {
		for j := range p.req.Topics[i].Partitions {
			// Drop the reference to the records, because their network buffer may already be in use for another
			// request.
			p.req.Topics[i].Partitions[j].Records = nil
		}
	}
	produceRequestPool.Put(p)
}
