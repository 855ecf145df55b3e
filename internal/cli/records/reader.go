package records

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/browse"
)

// reader polls records and prints those that are wanted, until every partition
// has been read to its end, enough records are printed, or its context ends.
type reader struct {
	env     *cmdline.Env
	client  *kgo.Client
	codec   *codec
	printer *printer
	filter  filter
	prober  *prober
	limit   int64 // How many records to print, 0 for any number.
	bounded bool  // Partitions have an end where reading stops.
	group   bool
	// patience is how long a partition may give nothing but errors that pass before a
	// reader with an end gives up.
	patience time.Duration
	troubles troubles

	// atEnd is called once, when all partitions have been read to where they
	// ended at the start.
	atEnd func()
	// settled, if it is not nil, must also say that no more partitions are to come.
	settled func(context.Context) (bool, error)

	mu      sync.Mutex // Guards the fields below: a group's callbacks change them too. Held while printing.
	cursors *cursors
	// assigned tells that the group has said which partitions are this member's.
	assigned bool
	seen     int64 // Records read, printed or not.
	marks    []*kgo.Record
}

// errStop says that the reader has done all it was asked for.
var errStop = errors.New("done")

// run reads. It returns nil when done, the error of ctx, or what went wrong.
func (r *reader) run(ctx context.Context) error {
	for {
		if r.finished() {
			if r.settled == nil {
				return nil
			}
			if done, err := r.settled(ctx); done || err != nil {
				return err
			}
		}
		fetches, err := r.poll(ctx)
		if err != nil {
			return err
		}
		err = r.take(fetches)
		r.release()
		if err != nil {
			return err
		}
		if r.troubles.pace {
			// The client asks again as soon as its errors are taken.
			_ = pause.For(ctx, troublePause) // The next poll tells of ctx.
		}
		if fetches.Empty() && r.bounded {
			r.probe(ctx)
		}
	}
}

// poll waits for records. A reader with an end waits only so long.
func (r *reader) poll(ctx context.Context) (kgo.Fetches, error) {
	pollCtx := ctx
	if r.bounded {
		var cancel context.CancelFunc
		pollCtx, cancel = context.WithTimeout(ctx, probeAfter)
		defer cancel()
	}
	fetches := r.client.PollFetches(pollCtx)
	if ctx.Err() != nil && fetches.Empty() {
		r.release()
		return nil, context.Cause(ctx)
	}
	return fetches, nil
}

// release lets the group rebalance, which polling has forbidden.
func (r *reader) release() {
	if r.group {
		r.client.AllowRebalance()
	}
}

// finished reports whether every partition has been read to its end, and says so
// once where reading goes on.
func (r *reader) finished() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cursors.open > 0 || r.group && !r.assigned {
		return false
	}
	if !r.bounded && r.atEnd != nil {
		r.atEnd()
		r.atEnd = nil
	}
	return r.bounded
}

// take prints what is wanted of fetches, and marks for commit what has been
// written.
func (r *reader) take(fetches kgo.Fetches) error {
	if err := r.failure(fetches); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marks = r.marks[:0]
	var stop error
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if stop == nil {
			stop = r.takePartition(p)
		}
	})
	if stop != nil && !errors.Is(stop, errStop) {
		return stop
	}
	// Only what has been written may be committed.
	if err := r.printer.flush(); err != nil {
		return err
	}
	if r.group {
		r.client.MarkCommitRecords(r.marks...)
	}
	return stop
}

func (r *reader) takePartition(p kgo.FetchTopicPartition) error {
	id := partitionID{Topic: p.Topic, Partition: p.Partition}
	cur, tracked := r.cursors.all[id]
	if !tracked {
		cur = &cursor{id: id, end: unbounded, done: true}
	}
	var last *kgo.Record
	defer func() {
		if last != nil {
			r.marks = append(r.marks, last)
		}
	}()
	for _, record := range p.Records {
		if r.bounded && record.Offset >= cur.end {
			r.cursors.advance(cur, cur.end)
			break
		}
		r.cursors.advance(cur, record.Offset+1)
		if !record.Attrs.IsControl() {
			r.seen++
			if err := r.codec.decode(record); err != nil {
				return err
			}
			shown := r.printer.shown(record)
			wanted, err := r.filter.holds(shown)
			if wanted {
				err = r.printer.print(shown)
			}
			if err != nil {
				return err
			}
		}
		last = record
		if r.limit > 0 && r.printer.printed >= r.limit {
			return errStop
		}
	}
	if r.bounded && cur.done && tracked {
		r.client.PauseFetchPartitions(map[string][]int32{id.Topic: {id.Partition}})
	}
	return nil
}

// failure is the error among fetches that ends the command. The client goes on
// after others, so that the person is only told.
func (r *reader) failure(fetches kgo.Fetches) error {
	var failure error
	r.troubles.pace = false
	fetches.EachError(func(topic string, partition int32, err error) {
		var loss *kgo.ErrDataLoss
		var session *kgo.ErrGroupSession
		var code *kerr.Error
		known := errors.As(err, &code)
		switch {
		case failure != nil, errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		case errors.As(err, &loss):
			r.env.Notef("%s-%d: records from offset %d on were lost; reading goes on at %d", topic, partition, loss.ConsumedTo, loss.ResetTo)
		case errors.As(err, &session) && (!known || code.Retriable):
			r.env.Notef("the group does not hear this member: %v; trying again", session.Err)
		case topic == "":
			failure = cmdline.KafkaError(err, "")
		case !known || code == kerr.CorruptMessage || !code.Retriable:
			failure = explainFetch(topic, partition, err)
		default:
			failure = r.trouble(topic, partition, code)
		}
	})
	return failure
}

// trouble takes note of an error that may pass, and gives it back if it has not for too long.
func (r *reader) trouble(topic string, partition int32, code *kerr.Error) error {
	since, tell := r.troubles.note(partitionID{Topic: topic, Partition: partition}, time.Now())
	err := explainFetch(topic, partition, code)
	switch {
	case r.bounded && since >= r.patience, code == kerr.UnknownTopicID && since >= recreatedAfter:
		return err
	case tell:
		r.env.Report(fmt.Errorf("%w; trying again", err))
	}
	return nil
}

// explainRead is explainFetch for the errors of package browse.
func explainRead(err error) error {
	if e, ok := errors.AsType[*browse.PartitionError](err); ok {
		return explainFetch(e.Topic, e.Partition, e.Err)
	}
	return err
}

// explainFetch says why there are no records of a partition, and the hint.
func explainFetch(topic string, partition int32, err error) error {
	where := topic
	if partition >= 0 { // Else it is about the whole topic.
		where = fmt.Sprintf("%s-%d", topic, partition)
	}
	const repair = "stop the broker: 'moldau log verify' then shows the damage in its log directories, and 'moldau log repair' repairs it"
	known := (*kerr.Error)(nil)
	switch {
	case errors.Is(err, kerr.KafkaStorageError):
		text := "the partition is offline: its disk has failed, or its log is damaged"
		return cmdline.WithHint(fmt.Errorf("consume %s: %w", where, cmdline.KafkaError(err, text)), "the broker's /readyz and its log say which. If it is damage, %s", repair)
	case errors.Is(err, kerr.CorruptMessage):
		return cmdline.WithHint(fmt.Errorf("consume %s: %w", where, cmdline.KafkaError(err, "the records are damaged on the broker's disk")), repair)
	case !errors.As(err, &known): // The client cannot read what came.
		return cmdline.WithHint(fmt.Errorf("consume %s: the records are damaged: %w", where, err), repair)
	default:
		return fmt.Errorf("consume %s: %w", where, cmdline.KafkaError(err, ""))
	}
}

const (
	// troublePause is between two attempts to read a partition that gives errors.
	troublePause = 100 * time.Millisecond
	// troubleOver is how long after its last error a partition is taken to be well.
	troubleOver = 5 * time.Second
	// recreatedAfter is how long a topic may be unknown by its id, as a new one is, before
	// it is taken to have been deleted, and created anew under its name.
	recreatedAfter = 3 * time.Second
)

// troubles are the partitions that give errors that may pass. They belong to the goroutine
// that reads.
type troubles struct {
	pace bool // The latest fetch had such an error.
	all  map[partitionID]*trouble
}

type trouble struct {
	first, last time.Time
	told        bool
}

// note tells for how long a partition has given nothing but errors, and whether the
// person is to be told, once.
func (ts *troubles) note(id partitionID, now time.Time) (since time.Duration, tell bool) {
	ts.pace = true
	t := ts.all[id]
	if t == nil || now.Sub(t.last) > troubleOver {
		if ts.all == nil {
			ts.all = map[partitionID]*trouble{}
		}
		t = &trouble{first: now}
		ts.all[id] = t
	}
	t.last = now
	since = now.Sub(t.first)
	tell = !t.told && since >= tellAfter
	t.told = t.told || tell
	return since, tell
}

// probe looks at partitions of which nothing has come.
func (r *reader) probe(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cur := range r.cursors.all {
		if !cur.done && ctx.Err() == nil {
			// Requests are made under the lock, which only a rebalance of the group
			// waits for.
			r.prober.advance(ctx, r.cursors, cur)
		}
	}
}

// watcher looks for topics and partitions that are new while a reader follows,
// and for topics that are gone.
type watcher struct {
	env      *cmdline.Env
	admin    *kadm.Client
	selector selector
	every    time.Duration // How often to look.
	// found is called with all topics there are of those selected.
	found func(kadm.TopicDetails)
}

// run watches until ctx ends, and calls fail when a topic is gone.
func (w *watcher) run(ctx context.Context, fail func(error)) {
	missing, lost := 0, false
	for {
		if pause.For(ctx, w.every) != nil {
			return
		}
		topics, err := w.selector.list(ctx, w.admin)
		unknown := (*unknownTopicError)(nil)
		switch {
		case ctx.Err() != nil:
			return
		case errors.As(err, &unknown):
			// A broker that has just started may not know a topic yet.
			if missing++; missing >= 2 {
				fail(fmt.Errorf("topic %s is gone: somebody has deleted it", unknown.name))
				return
			}
		case err != nil:
			if !lost {
				w.env.Notef("the cluster does not answer: %v; trying again", err)
			}
			lost = true
		default:
			if lost {
				w.env.Notef("the cluster answers again")
			}
			missing, lost = 0, false
			w.found(topics)
		}
	}
}
