package task

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/pace"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// queueBatches and queueBytes limit the serialized batches that wait for the next round.
	queueBatches, queueBytes = 1024, 4 << 20
	// recordOverhead approximates the memory of a kgo.Record without its contents.
	recordOverhead = 200
	// roundInterval is the shortest time between the starts of two rounds. It limits the rate of transactions and of
	// offset records. maxRound is how long a round may continue because further batches are ready.
	roundInterval, maxRound = 5 * time.Millisecond, 100 * time.Millisecond
	// maxRoundRecords limits the records whose positions a round keeps in memory.
	maxRoundRecords = 1 << 18
)

// source runs a source task with two goroutines.
//
// The first one polls the connector, applies the transforms and converters, and queues the batches. The second one
// writes the batches in rounds. A round takes all batches that are ready, produces their records and their latest
// offsets, and then calls their Committed functions. In an exactly-once task, a round is one transaction. Otherwise the
// offsets are produced after the records have been acknowledged.
//
// The first error of a round ends the task, because the order of the records would otherwise be lost. The next task
// continues from the stored offsets. If it is exactly-once, it first aborts the open transaction by fencing this task,
// so the offsets that it reads are final (KIP-618).
type source struct {
	lifecycle
	producer *producer
	offsets  *offsetStore
	queue    chan *sourceBatch
	// space counts the bytes in queue.
	space *semaphore.Weighted
	// pace limits the rounds of an exactly-once task.
	pace *pace.Pace
}

// sourceBatch is a serialized connect.Batch.
type sourceBatch struct {
	// records has an element for each record of the connector. Its Topic is empty if the record has been dropped.
	records            []kgo.Record
	size               int64
	offsets            []connect.Offset
	written, committed func([]connect.Position)
	rank               func(connect.Offset) int
}

func runSource(ctx context.Context, l lifecycle) (err error) {
	s := &source{lifecycle: l, queue: make(chan *sourceBatch, queueBatches), space: semaphore.NewWeighted(queueBytes)}
	s.pace = pace.SlowStart()
	opts := []kgo.Opt{kgo.WithHooks(s.pace)}
	if s.spec.Worker.IsExactlyOnce {
		opts = append(opts, kgo.TransactionalID(TransactionalID(s.spec.Worker.GroupID, s.spec.Connector, s.spec.Index)))
	}
	if s.producer, err = s.newProducer(opts...); err != nil {
		return err
	}
	defer s.producer.client.Close()
	if s.offsets, err = s.newOffsetStore(s.producer); err != nil {
		return err
	}
	defer s.offsets.close()
	stored, err := s.takeOver(s.stopping)
	if err != nil {
		return err
	}
	defer s.closeConnector(s.Source)
	task := &connect.SourceTask{Task: s.connectorTask(), Offsets: stored, IsExactlyOnce: s.spec.Worker.IsExactlyOnce}
	task.SnapshotRequests = s.supervisor.SnapshotRequests
	err = s.monitor.await("the connector to open", 0, func() error { return s.Source.Open(ctx, task) })
	if err != nil {
		return err
	}
	close(s.opened)

	polling, stopPolling := context.WithCancel(s.stopping)
	defer stopPolling()
	var pollErr error
	go func() {
		defer close(s.queue)
		pollErr = s.poll(ctx, polling)
	}()
	if err = s.write(ctx); err != nil {
		stopPolling()
		s.end()
		for range s.queue { // The connector must not be closed before Poll has returned.
		}
	}
	return cmp.Or(err, pollErr)
}

// takeOver fences the previous instance of the task, and returns the connector's offsets.
func (s *source) takeOver(ctx context.Context) (offsets []connect.Offset, err error) {
	if err := s.offsets.prepare(ctx); err != nil {
		return nil, err
	}
	err = s.monitor.await("Kafka to return the stored offsets", 0, func() error {
		if s.spec.Worker.IsExactlyOnce {
			if _, _, err := s.producer.client.ProducerID(ctx); err != nil {
				return explainKafka(err, "cannot start the producer with the transactional ID %s",
					TransactionalID(s.spec.Worker.GroupID, s.spec.Connector, s.spec.Index))
			}
			if err := s.supervisor.Confirm(ctx); err != nil {
				return err
			}
		}
		offsets, err = s.offsets.load(ctx)
		return err
	})
	return offsets, err
}

// poll fills the queue until the context polling ends or an error occurs.
func (s *source) poll(ctx, polling context.Context) error {
	for polling.Err() == nil {
		var batch connect.Batch
		err := s.retry(polling, func() (err error) {
			s.monitor.update(func(r *Report) { r.PollingSince = time.Now() })
			defer s.monitor.update(func(r *Report) { r.PollingSince = time.Time{} })
			batch, err = s.Source.Poll(polling)
			return err
		})
		if err != nil {
			return cmp.Or(polling.Err(), err)
		}
		serialized, err := s.serialize(ctx, batch)
		if err == nil {
			err = s.space.Acquire(ctx, serialized.size)
		}
		if err != nil {
			return err
		}
		s.queue <- serialized
		s.awaitAdmission(polling)
	}
	return nil
}

func (s *source) serialize(ctx context.Context, batch connect.Batch) (*sourceBatch, error) {
	s.monitor.update(func(r *Report) { r.Read += int64(len(batch.Records)) })
	out := &sourceBatch{
		records: make([]kgo.Record, len(batch.Records)), offsets: batch.Offsets, rank: batch.OffsetRank,
		written: batch.Written, committed: batch.Committed,
	}
	prepared := map[string]bool{}
	for i := range batch.Records {
		r, serialized := &batch.Records[i], &out.records[i]
		keep, failure := s.transform(ctx, r)
		if keep && !prepared[r.Topic] {
			if err := kafka.ValidateTopicName(r.Topic); err != nil {
				keep, failure = false, &recordError{stage: stageProduce, err: err}
			} else if err := s.producer.prepare(ctx, r.Topic, s.creationSpec); err != nil {
				return nil, err
			} else {
				prepared[r.Topic] = true
				s.monitor.addTopic(r.Topic)
			}
		}
		if keep {
			failure = s.encode(ctx, r, serialized)
		}
		if keep && failure == nil {
			if err := s.producer.checkSize(serialized); err != nil && batch.Refuse != nil {
				*serialized = kgo.Record{}
				reason := fmt.Sprintf("a record for the topic %s was refused, because %v", r.Topic, err)
				s.monitor.update(func(r *Report) { r.Skipped, r.LastSkip = r.Skipped+1, reason })
				s.monitor.addSkips(SkipRefused, 1)
				batch.Refuse(i, err)
			} else if err != nil {
				failure = &recordError{stage: stageProduce, err: err}
			}
		}
		if failure != nil {
			*serialized = kgo.Record{}
			contents := func() (string, string) { return string(asJSON(r.Key)), string(asJSON(r.Value)) }
			if err := s.tolerate("a record for the topic "+r.Topic, failure, contents); err != nil {
				return nil, err
			}
		}
		out.size += int64(recordSize(serialized) + recordOverhead)
	}
	out.size = min(out.size, queueBytes)
	return out, nil
}

// write runs rounds until the queue is closed and empty.
func (s *source) write(ctx context.Context) error {
	var start time.Time
	for batch := range s.queue {
		if err := pause.For(ctx, roundInterval-time.Since(start)); err != nil {
			return err
		}
		start = time.Now()
		r := round{source: s}
		if err := r.run(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// round writes some batches and their offsets.
type round struct {
	source *source
	// records counts the records of the batches, and written those that were not dropped.
	records, written int
	// latest holds the offsets by their ranks and keys.
	latest map[int]map[string]connect.Offset
	// onWritten and onCommitted call the functions of the batches.
	onWritten, onCommitted []func()
	deliveries             client.Deliveries
	// failure is the first error of a record.
	failure atomic.Pointer[error]
}

func (r *round) run(ctx context.Context, batch *sourceBatch) error {
	producer, isTransaction := r.source.producer.client, r.source.spec.Worker.IsExactlyOnce
	if isTransaction {
		if err := producer.BeginTransaction(); err != nil {
			return explainKafka(err, "cannot begin a transaction")
		}
		defer r.source.pace.EndTransaction(r.transactionTimeout())
	}
	r.latest = map[int]map[string]connect.Offset{}
	for start := time.Now(); batch != nil; batch = r.next(ctx, start) {
		if isTransaction {
			r.source.pace.Count(len(batch.records))
		}
		_ = r.source.monitor.await(waitForKafka, 0, func() error { r.produce(ctx, batch); return nil })
	}
	err := r.source.monitor.await(waitForKafka, 0, func() error {
		if !isTransaction || r.onWritten != nil {
			if err := r.flush(ctx); err != nil {
				return err
			}
		}
		for _, callback := range r.onWritten {
			callback()
		}
		var stages [][]connect.Offset
		for _, rank := range sorts.SortedKeys(r.latest) {
			stages = append(stages, slices.Collect(maps.Values(r.latest[rank])))
		}
		return r.source.offsets.store(ctx, stages, func() error {
			if err := r.flush(ctx); err != nil || !isTransaction {
				return err
			}
			return explainKafka(client.CommitTransaction(ctx, producer), "cannot commit a transaction")
		})
	})
	if err != nil {
		r.abort(ctx)
		return err
	}
	r.source.monitor.addWritten(r.written)
	for _, callback := range r.onCommitted {
		callback()
	}
	return nil
}

func (r *round) transactionTimeout() time.Duration {
	return r.source.producer.client.OptValue(kgo.TransactionTimeout).(time.Duration)
}

const waitForKafka = "Kafka to acknowledge records. Check the health of the cluster"

// next returns the next batch of a round that began at start, or nil if the round must end.
func (r *round) next(ctx context.Context, start time.Time) *sourceBatch {
	if r.records >= maxRoundRecords || r.failure.Load() != nil {
		return nil
	}
	if r.source.spec.Worker.IsExactlyOnce && r.source.Config.String("transaction.boundary") == "interval" {
		interval := r.source.spec.Worker.OffsetFlushInterval
		if r.source.Config.IsSet("transaction.boundary.interval.ms") {
			interval = r.source.Config.Millis("transaction.boundary.interval.ms")
		}
		// Leave half of the transaction's timeout for committing it.
		interval = min(interval, r.transactionTimeout()/2)
		select {
		case batch := <-r.source.queue:
			return batch
		case <-time.After(interval - time.Since(start)):
		case <-ctx.Done():
		}
	} else if len(r.source.queue) > 0 && time.Since(start) < maxRound && !r.source.pace.IsFull() {
		return <-r.source.queue
	}
	return nil
}

// produce hands the records of a batch to the Kafka client. It blocks while the client's buffer is full.
func (r *round) produce(ctx context.Context, batch *sourceBatch) {
	done := r.deliveries.Track(func(record *kgo.Record, err error) {
		if err != nil {
			err = explainKafka(client.ExplainProduceError(err), "cannot write to the topic %s", record.Topic)
			r.failure.CompareAndSwap(nil, new(err))
		}
		// Release the contents now. The round keeps the record only for its position.
		record.Key, record.Value, record.Headers = nil, nil, nil
	})
	for i := range batch.records {
		if record := &batch.records[i]; record.Topic != "" {
			r.deliveries.Produce(ctx, r.source.producer.client, record, done)
			r.written++
		}
	}
	r.source.space.Release(batch.size)
	r.records += max(len(batch.records), 1)
	for _, offset := range batch.offsets {
		rank := 0
		if batch.rank != nil && !r.source.spec.Worker.IsExactlyOnce {
			rank = batch.rank(offset)
		}
		if r.latest[rank] == nil {
			r.latest[rank] = map[string]connect.Offset{}
		}
		r.latest[rank][offset.Key()] = offset
	}
	if batch.written != nil {
		r.onWritten = append(r.onWritten, func() { batch.written(batch.positions()) })
	}
	if batch.committed != nil {
		r.onCommitted = append(r.onCommitted, func() { batch.committed(batch.positions()) })
	}
}

func (b *sourceBatch) positions() []connect.Position {
	positions := make([]connect.Position, len(b.records))
	for i := range b.records {
		positions[i] = positionOf(&b.records[i])
		if b.records[i].Topic == "" {
			positions[i].Offset = -1
		}
	}
	return positions
}

// flush waits until all records of the round have been acknowledged.
func (r *round) flush(ctx context.Context) error {
	if err := r.deliveries.Flush(ctx, r.source.producer.client); err != nil {
		return err
	}
	if err := r.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// abort tries to end a failed transaction, so that consumers need not wait for the next task or for its timeout.
func (r *round) abort(ctx context.Context) {
	if r.source.spec.Worker.IsExactlyOnce {
		client.AbortTransaction(ctx, r.source.producer.client, time.Second)
	}
}
