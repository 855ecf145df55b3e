package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// maxBufferedBytes limits the records that wait for a broker's response. A full buffer blocks the thread.
	maxBufferedBytes = 16 << 20
	// batchOverhead is more than the size of a batch header and the fields of one record.
	batchOverhead = 1 << 10
	// producerIdleTime is the time without output after which a producer closes its client.
	producerIdleTime = 10 * time.Second
)

// commitRetryPolicy has short delays, because the usual cause of a retry is that the markers of the previous
// transaction are still being written.
var commitRetryPolicy = backoff.Policy{Min: time.Millisecond, Max: 200 * time.Millisecond}

// producer writes a session's records, and commits them together with its offsets. One goroutine uses it.
//
// franz-go ends a transaction only if it has produced a record in it. Offsets without any record are therefore
// committed under a second transactional ID, whose requests are sent by hand. A plain OffsetCommit would not be safe:
// if it were delayed in the network, it could overwrite the offsets of a later transaction.
//
// In Apache Kafka: StreamsProducer, RecordCollectorImpl.
type producer struct {
	// client exists only while the session has output, because it costs memory and connections.
	client  *kgo.Client
	cluster *cluster
	member  *member
	config  *Config
	// transactionalID is empty for at-least-once processing.
	transactionalID string
	offsetsOnly     transaction
	// hasRecords indicates that a record was produced since the last commit.
	hasRecords bool
	// began is the time at which the transaction got its first record.
	began time.Time
	// acknowledge is the method onAcknowledged, bound once to save an allocation for each record.
	acknowledge client.Callback
	deliveries  client.Deliveries
	failure     atomic.Pointer[error]
}

// transaction identifies the current transaction of a transactional ID.
type transaction struct {
	transactionalID string
	producerID      int64
	producerEpoch   int16
}

func newProducer(t *thread, c *cluster, m *member) *producer {
	p := &producer{cluster: c, member: m, config: &t.config}
	p.acknowledge = p.deliveries.Track(p.onAcknowledged)
	if !t.config.AtLeastOnce {
		p.transactionalID, p.offsetsOnly.transactionalID = t.name, t.name+"-offsets"
	}
	return p
}

// connect creates the client, which gets a new producer epoch.
func (p *producer) connect(ctx context.Context) error {
	t := p.member.thread
	defaults := []kgo.Opt{
		kgo.ClientID(t.name + "-producer"),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(min(t.config.CommitInterval/2, 50*time.Millisecond)),
		kgo.ProducerBatchMaxBytes(int32(t.config.Task.MaxRecordSize + batchOverhead)),
		kgo.MaxBufferedBytes(max(maxBufferedBytes, t.config.Task.MaxRecordSize+batchOverhead)),
		kgo.MaxBufferedRecords(50_000),
		kgo.UnknownTopicRetries(30),
		kgo.ConcurrentTransactionsBackoff(commitRetryPolicy.Min),
	}
	required := []kgo.Opt{kgo.RecordPartitioner(partitioner{}), kgo.RequiredAcks(kgo.AllISRAcks())}
	required = append(required, kgo.WithHooks(&t.pace))
	if !t.config.AtLeastOnce {
		required = append(required, kgo.TransactionalID(t.name), kgo.TransactionTimeout(t.config.TransactionTimeout))
	}
	var err error
	if p.client, err = kgo.NewClient(clientOptions(defaults, t.clientOptions, required...)...); err != nil {
		return fatal(fmt.Errorf("the client options are invalid for the producer: %w", err))
	}
	if p.transactionalID == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.config.TransactionTimeout)
	defer cancel()
	return retryTransient(ctx, func() error {
		_, _, err := p.client.ProducerID(ctx)
		return err
	})
}

// init fences the earlier sessions of the thread, and waits until their transactions are complete.
func (p *producer) init(ctx context.Context) error {
	if p.transactionalID == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.config.TransactionTimeout)
	defer cancel()
	for _, txn := range []*transaction{&p.offsetsOnly, {transactionalID: p.transactionalID}} {
		err := retryTransient(ctx, func() error {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID = &txn.transactionalID
			req.TransactionTimeoutMillis = int32(p.config.TransactionTimeout.Milliseconds())
			resp, err := req.RequestWith(ctx, p.cluster.client)
			if err != nil {
				return err
			}
			txn.producerID, txn.producerEpoch = resp.ProducerID, resp.ProducerEpoch
			return kerr.ErrorForCode(resp.ErrorCode)
		})
		if err != nil {
			return fmt.Errorf("initialize transactional ID %s: %w", p.transactionalID, client.ExplainError(err, ""))
		}
	}
	return nil
}

// produce sends a record, and blocks while the buffer is full. A failure is reported by err and by commit. done must
// call onAcknowledged.
func (p *producer) produce(ctx context.Context, r *kgo.Record, done client.Callback) {
	if !p.hasRecords {
		if err := p.begin(ctx); err != nil {
			p.onAcknowledged(r, err)
			return
		}
	}
	p.hasRecords = true
	p.deliveries.Produce(ctx, p.client, r, done)
}

// begin prepares for the first record after a commit.
func (p *producer) begin(ctx context.Context) error {
	err := p.err()
	if err == nil && p.client == nil {
		err = p.connect(ctx)
	}
	p.began = time.Now()
	if err == nil && p.transactionalID != "" {
		err = p.client.BeginTransaction()
	}
	return err
}

func (p *producer) onAcknowledged(r *kgo.Record, cause error) {
	if cause == nil {
		return
	}
	err := fmt.Errorf("write to topic %s: %w", r.Topic, client.ExplainError(cause, ""))
	// A changelog record has a partition. If that topic is missing, the coordinator creates it again.
	if errors.Is(cause, kerr.UnknownTopicOrPartition) && r.Partition == client.AnyPartition {
		err = fatal(client.WithHint(err, "create it with 'moldau topics create %s'", r.Topic))
	}
	p.failure.CompareAndSwap(nil, &err)
}

// err returns the first failure of a record.
func (p *producer) err() error {
	if err := p.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// bufferedSize estimates the memory of the records that are not acknowledged, in bytes.
func (p *producer) bufferedSize() int64 {
	if !p.hasRecords {
		return 0
	}
	return p.client.BufferedProduceBytes() + p.client.BufferedProduceRecords()*fetch.RecordOverhead
}

// flush waits until all records are acknowledged.
func (p *producer) flush(ctx context.Context) error {
	if !p.hasRecords {
		return p.err()
	}
	ctx, cancel := context.WithTimeout(ctx, p.config.TransactionTimeout)
	defer cancel()
	if err := p.deliveries.Flush(ctx, p.client); err != nil {
		return cmp.Or(p.err(), fmt.Errorf("wait for the brokers to acknowledge the output: %w", err))
	}
	return p.err()
}

// commit waits until all records are acknowledged, and then commits them with the offsets. After an error, the outcome
// is unknown, and the producer must not be used any more.
func (p *producer) commit(ctx context.Context, offsets map[topicPartition]task.Offset) error {
	ctx, cancel := context.WithTimeout(ctx, p.config.TransactionTimeout)
	defer cancel()
	err := p.flush(ctx)
	if err != nil {
		return err
	}
	switch {
	case p.transactionalID == "":
		err = p.commitOffsets(ctx, offsets)
	case p.hasRecords:
		err = p.commitWithRecords(ctx, offsets)
	default:
		err = p.commitWithoutRecords(ctx, offsets)
	}
	if err != nil {
		return fmt.Errorf("commit: %w", client.ExplainError(err, ""))
	}
	p.hasRecords = false
	return nil
}

func (p *producer) commitWithRecords(ctx context.Context, offsets map[topicPartition]task.Offset) error {
	id, epoch, err := p.client.ProducerID(ctx)
	if err != nil {
		return err
	}
	if err := p.addOffsets(ctx, transaction{p.transactionalID, id, epoch}, offsets); err != nil {
		return err
	}
	return client.CommitTransaction(ctx, p.client)
}

func (p *producer) commitWithoutRecords(ctx context.Context, offsets map[topicPartition]task.Offset) error {
	txn := &p.offsetsOnly
	if err := p.addOffsets(ctx, *txn, offsets); err != nil {
		return err
	}
	return retryTransient(ctx, func() error {
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = txn.transactionalID, txn.producerID, txn.producerEpoch
		req.Commit = true
		resp, err := req.RequestWith(ctx, p.cluster.client)
		if err != nil {
			return err
		}
		if resp.ErrorCode == 0 && resp.ProducerID >= 0 {
			txn.producerID, txn.producerEpoch = resp.ProducerID, resp.ProducerEpoch
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}

// addOffsets adds offsets to a transaction. The coordinator rejects them if the member has lost its tasks, which is
// what keeps a paused instance from committing. Version 5 of the request needs no AddOffsetsToTxn (KIP-890).
func (p *producer) addOffsets(ctx context.Context, txn transaction, offsets map[topicPartition]task.Offset) error {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = txn.transactionalID, txn.producerID, txn.producerEpoch
	req.Group, req.MemberID = p.cluster.group, p.member.id
	for topic, partitions := range byTopic(slices.Collect(maps.Keys(offsets))) {
		t := kmsg.TxnOffsetCommitRequestTopic{Topic: topic}
		for _, partition := range partitions {
			offset := offsets[topicPartition{topic, partition}]
			t.Partitions = append(t.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{
				Partition: partition, Offset: offset.Next, LeaderEpoch: -1, Metadata: &offset.Metadata,
			})
		}
		req.Topics = append(req.Topics, t)
	}
	return retryTransient(ctx, func() error {
		req.Generation = p.member.epoch.Load()
		resp, err := req.RequestWith(ctx, p.cluster.client)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, partition := range t.Partitions {
				err = cmp.Or(err, kerr.ErrorForCode(partition.ErrorCode))
			}
		}
		return err
	})
}

// commitOffsets commits offsets outside a transaction.
func (p *producer) commitOffsets(ctx context.Context, offsets map[topicPartition]task.Offset) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID = p.cluster.group, p.member.id
	for topic, partitions := range byTopic(slices.Collect(maps.Keys(offsets))) {
		t := kmsg.OffsetCommitRequestTopic{Topic: topic}
		for _, partition := range partitions {
			offset := offsets[topicPartition{topic, partition}]
			t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: partition, Offset: offset.Next, LeaderEpoch: -1, Metadata: &offset.Metadata,
			})
		}
		req.Topics = append(req.Topics, t)
	}
	return retryTransient(ctx, func() error {
		req.Generation = p.member.epoch.Load()
		resp, err := req.RequestWith(ctx, p.cluster.client)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, partition := range t.Partitions {
				err = cmp.Or(err, kerr.ErrorForCode(partition.ErrorCode))
			}
		}
		return err
	})
}

// retryTransient calls attempt until it succeeds, fails for a lasting reason, or ctx ends. An outdated member epoch is
// transient, because the response with the new epoch may be on its way. If the member is fenced instead, ctx ends.
func retryTransient(ctx context.Context, attempt func() error) error {
	return commitRetryPolicy.Retry(ctx, attempt, func(err error, _ int) bool {
		return isTransient(err) || errors.Is(err, kerr.StaleMemberEpoch) || errors.Is(err, kerr.IllegalGeneration)
	})
}

// explain adds a hint to the error of a session if the open transaction has outlasted its timeout. The broker's error
// says only that the producer is fenced, and the next attempt may take just as long.
func (p *producer) explain(err error) error {
	if p.config.Managed {
		return err // Its users cannot change the timeout.
	}
	if age := time.Since(p.began); p.hasRecords && p.transactionalID != "" && age >= p.config.TransactionTimeout {
		return fmt.Errorf("%w; the transaction was open for %v, so raise TransactionTimeout if this error repeats",
			err, age.Round(time.Millisecond))
	}
	return err
}

func (p *producer) closeIfIdle(now time.Time) {
	if p.client != nil && !p.hasRecords && now.Sub(p.began) > producerIdleTime {
		p.client.Close()
		p.client = nil
	}
}

// abortTimeout limits the attempt to abort at the end of a session.
const abortTimeout = 2 * time.Second

// close aborts the open transaction, if it can. Otherwise the thread's next session or the transaction timeout does.
func (p *producer) close(ctx context.Context) {
	if p.client == nil {
		return
	}
	if p.hasRecords && p.transactionalID != "" {
		client.AbortTransaction(ctx, p.client, abortTimeout)
	}
	p.client.Close()
}
