package client

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Deliveries lets a producer wait until it has learned the result of every record. The zero value is ready to use.
//
// kgo.Client.Flush is not enough for that, because it waits only for buffered records. The client rejects some records
// without buffering them, for example if they are larger than its buffer or if their context has ended. It calls their
// callbacks later, from another goroutine. A caller that commits after Flush could therefore miss a lost record.
//
// One goroutine calls Produce and Flush.
type Deliveries struct {
	pending sync.WaitGroup
}

// Callback is the callback of a record, as Deliveries.Track returns it. It can be used for any number of records.
type Callback struct {
	call func(*kgo.Record, error)
}

// Track returns a Callback that passes the result of each record to done.
func (d *Deliveries) Track(done func(*kgo.Record, error)) Callback {
	return Callback{func(r *kgo.Record, err error) {
		done(r, err)
		d.pending.Done()
	}}
}

// Produce is like kgo.Client.Produce. done must come from d.Track.
func (d *Deliveries) Produce(ctx context.Context, producer *kgo.Client, r *kgo.Record, done Callback) {
	d.pending.Add(1)
	producer.Produce(ctx, r, done.call)
}

// Flush blocks until the callbacks of all records have returned. It fails only if ctx ends first.
func (d *Deliveries) Flush(ctx context.Context, producer *kgo.Client) error {
	if err := producer.Flush(ctx); err != nil {
		return err
	}
	d.pending.Wait()
	return nil
}
