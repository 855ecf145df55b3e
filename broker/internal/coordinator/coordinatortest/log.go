// Package coordinatortest provides an in-memory coordinator.Log and metadata helpers for testing coordinators.
package coordinatortest

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Log is an in-memory implementation of coordinator.Log. It treats every partition as existing and led by this broker
// until Resign is called. Log is safe for concurrent use.
type Log struct {
	mu         sync.Mutex
	partitions map[kafka.TopicPartition]*partition

	// holdCommits, if true, prevents appends from advancing the high watermark.
	holdCommits bool
	// checkErr, appendErrs and readErrs are the errors to inject into CheckAppend, Append and Read.
	checkErr     error
	appendErrs   []error
	readErrs     []error
	maxBatchSize int
	// readGate, if not nil, blocks each Read until it receives a value.
	readGate chan struct{}
}

type partition struct {
	batches       []record.Batch
	end           kafka.Offset
	highWatermark kafka.Offset
	resigned      bool
	listeners     map[int]func(kafka.Offset)
	nextListener  int
	reads         int
}

var _ coordinator.Log = (*Log)(nil)

// NewLog returns an empty log that commits every append immediately.
func NewLog() *Log {
	return &Log{partitions: make(map[kafka.TopicPartition]*partition), maxBatchSize: 1 << 20}
}

func (l *Log) partition(tp kafka.TopicPartition) *partition {
	p := l.partitions[tp]
	if p == nil {
		p = &partition{listeners: make(map[int]func(kafka.Offset))}
		l.partitions[tp] = p
	}
	return p
}

// CheckAppend implements coordinator.Log.
func (l *Log) CheckAppend(tp kafka.TopicPartition, _ kafka.LeaderEpoch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.partition(tp).resigned {
		return kerr.NotLeaderForPartition
	}
	return l.checkErr
}

// Append implements coordinator.Log.
func (l *Log) Append(tp kafka.TopicPartition, epoch kafka.LeaderEpoch, b record.Batch) (kafka.Offset, error) {
	l.mu.Lock()
	p := l.partition(tp)
	if len(l.appendErrs) > 0 {
		err := l.appendErrs[0]
		l.appendErrs = l.appendErrs[1:]
		if err != nil {
			l.mu.Unlock()
			return 0, err
		}
	}
	if p.resigned {
		l.mu.Unlock()
		return 0, kerr.NotLeaderForPartition
	}
	if err := b.Check(); err != nil {
		l.mu.Unlock()
		return 0, err
	}
	if b.Size() > l.maxBatchSize {
		l.mu.Unlock()
		return 0, kerr.MessageTooLarge
	}
	b = b.Clone()
	b.SetBaseOffset(p.end)
	b.SetLeaderEpoch(epoch)
	p.batches = append(p.batches, b)
	p.end = b.NextOffset()
	end := p.end
	call := func() {}
	if !l.holdCommits {
		call = p.advanceHighWatermark(p.end)
	}
	l.mu.Unlock()
	call()
	return end, nil
}

// AppendAs implements coordinator.Log. It does not check producer state.
func (l *Log) AppendAs(
	tp kafka.TopicPartition, epoch kafka.LeaderEpoch, b record.Batch, _ producerstate.Append,
) (kafka.Offset, error) {
	return l.Append(tp, epoch, b)
}

// advanceHighWatermark advances the high watermark and returns a function that notifies the listeners.
func (p *partition) advanceHighWatermark(highWatermark kafka.Offset) (call func()) {
	p.highWatermark = max(p.highWatermark, highWatermark)
	var fns []func(kafka.Offset)
	for _, fn := range p.listeners {
		fns = append(fns, fn)
	}
	at := p.highWatermark
	return func() {
		for _, fn := range fns {
			fn(at)
		}
	}
}

// Read implements coordinator.Log.
func (l *Log) Read(ctx context.Context, tp kafka.TopicPartition, fn func(record.Batch) error) (kafka.Offset, error) {
	l.mu.Lock()
	gate := l.readGate
	l.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	l.mu.Lock()
	p := l.partition(tp)
	p.reads++
	if len(l.readErrs) > 0 {
		err := l.readErrs[0]
		l.readErrs = l.readErrs[1:]
		l.mu.Unlock()
		return 0, err
	}
	batches := append([]record.Batch(nil), p.batches...)
	end := p.end
	resigned := p.resigned
	l.mu.Unlock()
	if resigned {
		return 0, kerr.NotLeaderForPartition
	}
	for _, b := range batches {
		if err := fn(b.Clone()); err != nil {
			return 0, err
		}
	}
	return end, nil
}

// HighWatermark implements coordinator.Log.
func (l *Log) HighWatermark(tp kafka.TopicPartition) kafka.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.partition(tp).highWatermark
}

// OnHighWatermark implements coordinator.Log.
func (l *Log) OnHighWatermark(tp kafka.TopicPartition, fn func(kafka.Offset)) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.partition(tp)
	id := p.nextListener
	p.nextListener++
	p.listeners[id] = fn
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(p.listeners, id)
	}
}

// MaxBatchSize implements coordinator.Log.
func (l *Log) MaxBatchSize(kafka.TopicPartition) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.maxBatchSize
}

// SetMaxBatchSize sets the maximum batch size in bytes.
func (l *Log) SetMaxBatchSize(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.maxBatchSize = n
}

// HoldCommits stops appends from advancing the high watermark. Use Commit to advance it.
func (l *Log) HoldCommits() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holdCommits = true
}

// Commit advances the partition's high watermark to the log end offset.
func (l *Log) Commit(tp kafka.TopicPartition) {
	l.mu.Lock()
	p := l.partition(tp)
	call := p.advanceHighWatermark(p.end)
	l.mu.Unlock()
	call()
}

// FailCheck makes CheckAppend return err. Pass nil to clear the failure.
func (l *Log) FailCheck(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkErr = err
}

// FailAppends makes the next appends return these errors in order. A nil entry lets that append succeed.
func (l *Log) FailAppends(errs ...error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.appendErrs = append(l.appendErrs, errs...)
}

// ClearFailures makes appends and reads succeed again.
func (l *Log) ClearFailures() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.appendErrs = nil
	l.readErrs = nil
}

// FailReads makes the next reads return these errors in order.
func (l *Log) FailReads(errs ...error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readErrs = append(l.readErrs, errs...)
}

// GateReads makes each Read wait for a value from the channel.
func (l *Log) GateReads(gate chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readGate = gate
}

// Resign makes appends and reads on the partition fail with NOT_LEADER_OR_FOLLOWER.
func (l *Log) Resign(tp kafka.TopicPartition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partition(tp).resigned = true
}

// Reads returns the number of Read calls for the partition.
func (l *Log) Reads(tp kafka.TopicPartition) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.partition(tp).reads
}

// Batches returns copies of the batches appended to the partition.
func (l *Log) Batches(tp kafka.TopicPartition) []record.Batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	var batches []record.Batch
	for _, b := range l.partition(tp).batches {
		batches = append(batches, b.Clone())
	}
	return batches
}
