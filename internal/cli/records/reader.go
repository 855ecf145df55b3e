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

// reader polls records and prints those that pass the filter. It stops when all partitions have reached their end
// offsets, when the record limit is reached, or when its context is canceled.
type reader struct {
	env     *cmdline.Env
	client  *kgo.Client
	codec   *codec
	printer *printer
	filter  filter
	prober  *prober
	limit   int64 // limit is the number of records to print, or 0 for no limit.
	bounded bool  // bounded is true if the consumer stops at fixed end offsets instead of waiting for new records.
	group   bool
	// retryTimeout is how long a partition may return only retriable errors before the command fails. It applies only
	// if reading stops at end offsets.
	retryTimeout time.Duration
	retriable    errorTracker

	// atEnd is called once, when all partitions have reached the end offsets that they had at startup.
	atEnd func()
	// isAssignmentComplete, if not nil, reports whether the consumer group has finished assigning partitions. Until it
	// has, the reader keeps running even if its own partitions are at their end offsets.
	isAssignmentComplete func(context.Context) (bool, error)

	// mu guards the fields below, which the rebalance callbacks also change. It is held while printing.
	mu      sync.Mutex
	cursors *cursors
	// assigned is true once the member has received its assignment.
	assigned bool
	seen     int64 // seen counts all records read, including those that the filter skipped.
	marks    []*kgo.Record
}

// errStop indicates that the reader has finished successfully.
var errStop = errors.New("done")

// run reads and prints records. It returns nil when all partitions have reached their end offsets, errStop when it has
// printed the maximum number of records, and otherwise the error that stopped it.
func (r *reader) run(ctx context.Context) error {
	for {
		if r.finished() {
			if r.isAssignmentComplete == nil {
				return nil
			}
			if done, err := r.isAssignmentComplete(ctx); done || err != nil {
				return err
			}
		}
		fetches, err := r.poll(ctx)
		if err != nil {
			return err
		}
		err = r.process(fetches)
		r.allowRebalance()
		if err != nil {
			return err
		}
		if r.retriable.backOff {
			// Back off after a retriable error, because franz-go sends the next fetch as soon as the error has been
			// polled. If ctx is canceled during the back-off, the next poll reports that.
			_ = pause.For(ctx, retryBackoff)
		}
		if fetches.Empty() && r.bounded {
			r.probe(ctx)
		}
	}
}

// poll waits for records. If the reader has end offsets to stop at, poll returns after probeAfter at the latest.
func (r *reader) poll(ctx context.Context) (kgo.Fetches, error) {
	pollCtx := ctx
	if r.bounded {
		var cancel context.CancelFunc
		pollCtx, cancel = context.WithTimeout(ctx, probeAfter)
		defer cancel()
	}
	fetches := r.client.PollFetches(pollCtx)
	if ctx.Err() != nil && fetches.Empty() {
		r.allowRebalance()
		return nil, context.Cause(ctx)
	}
	return fetches, nil
}

// allowRebalance unblocks the rebalances that the last poll has blocked.
func (r *reader) allowRebalance() {
	if r.group {
		r.client.AllowRebalance()
	}
}

// finished reports whether the command should stop because all partitions have been read to their end offsets.
//
// If the command keeps waiting for new records, finished always returns false. It then calls the atEnd callback once,
// when the end offsets are reached.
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

// process prints the fetched records that pass the filter, and marks the processed records for commit.
func (r *reader) process(fetches kgo.Fetches) error {
	if err := r.fatalError(fetches); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marks = r.marks[:0]
	var stop error
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if stop == nil {
			stop = r.processPartition(p)
		}
	})
	if stop != nil && !errors.Is(stop, errStop) {
		return stop
	}
	// Flush the output first. A record's offset may be committed only after the record has been printed.
	if err := r.printer.flush(); err != nil {
		return err
	}
	if r.group {
		r.client.MarkCommitRecords(r.marks...)
	}
	return stop
}

func (r *reader) processPartition(p kgo.FetchTopicPartition) error {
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
			shown, err := r.codec.decode(r.printer.displayForm(record))
			if err != nil {
				return err
			}
			wanted, err := r.filter.matches(shown)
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

// fatalError returns the first fatal error in fetches. The client retries other errors, so they are only reported to
// the user.
func (r *reader) fatalError(fetches kgo.Fetches) error {
	var failure error
	r.retriable.backOff = false
	fetches.EachError(func(topic string, partition int32, err error) {
		var loss *kgo.ErrDataLoss
		var session *kgo.ErrGroupSession
		var code *kerr.Error
		known := errors.As(err, &code)
		switch {
		case failure != nil, errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		case errors.As(err, &loss):
			r.env.Notef("%s-%d: records from offset %d on were lost; continuing at offset %d",
				topic, partition, loss.ConsumedTo, loss.ResetTo)
		case errors.As(err, &session) && (!known || code.Retriable):
			r.env.Notef("the group session failed: %v; trying again", session.Err)
		case topic == "":
			failure = cmdline.KafkaError(err, "")
		case !known || code == kerr.CorruptMessage || !code.Retriable:
			failure = explainFetch(topic, partition, err)
		default:
			failure = r.handleRetriable(topic, partition, code)
		}
	})
	return failure
}

// handleRetriable records a retriable fetch error. It returns the error if it has persisted for too long.
func (r *reader) handleRetriable(topic string, partition int32, code *kerr.Error) error {
	since, report := r.retriable.record(partitionID{Topic: topic, Partition: partition}, time.Now())
	err := explainFetch(topic, partition, code)
	switch {
	case r.bounded && since >= r.retryTimeout, code == kerr.UnknownTopicID && since >= recreatedAfter:
		return err
	case report:
		r.env.Report(fmt.Errorf("%w; trying again", err))
	}
	return nil
}

// explainRead adds a cause and a hint to a browse.PartitionError. It returns other errors unchanged.
func explainRead(err error) error {
	if e, ok := errors.AsType[*browse.PartitionError](err); ok {
		return explainFetch(e.Topic, e.Partition, e.Err)
	}
	return err
}

// explainFetch adds the partition, the cause and a hint to a fetch error.
func explainFetch(topic string, partition int32, err error) error {
	where := topic
	if partition >= 0 { // A negative partition means that the error applies to the whole topic.
		where = fmt.Sprintf("%s-%d", topic, partition)
	}
	const repair = "run 'moldau partitions scrub' to repair it from another replica. If there is none, stop the " +
		"broker and run 'moldau log repair'"
	// A Fetch response has only the error code, which is the same for local and remote records.
	const tiered = "if the topic uses tiered storage, run 'moldau store status' first"
	known := (*kerr.Error)(nil)
	switch {
	case errors.Is(err, kerr.KafkaStorageError):
		text := "the broker cannot read the records: its disk or its object store has failed, or the log is damaged"
		return cmdline.WithHint(fmt.Errorf("consume %s: %w", where, cmdline.KafkaError(err, text)),
			"%s. Otherwise check the broker's /readyz and its log. If the log is damaged, %s", tiered, repair)
	case errors.Is(err, kerr.CorruptMessage):
		text := "the records are damaged on the broker's disk or in its object store"
		return cmdline.WithHint(fmt.Errorf("consume %s: %w", where, cmdline.KafkaError(err, text)),
			"%s. If the damage is on the disk, %s", tiered, repair)
	case !errors.As(err, &known):
		// An error without a Kafka error code means that the client could not parse the records.
		return cmdline.WithHint(fmt.Errorf("consume %s: the records are damaged: %w", where, err), repair)
	default:
		return fmt.Errorf("consume %s: %w", where, cmdline.KafkaError(err, ""))
	}
}

const (
	// retryBackoff is the delay between fetches after a retriable error.
	retryBackoff = 100 * time.Millisecond
	// recoveredAfter is how long a partition must be free of fetch errors before a new error counts as a separate
	// outage.
	recoveredAfter = 5 * time.Second
	// recreatedAfter is how long fetches may fail with UNKNOWN_TOPIC_ID before the reader concludes that the topic was
	// deleted and re-created. The error occurs briefly for any new topic.
	recreatedAfter = 3 * time.Second
)

// errorTracker tracks the partitions that return retriable errors. Only the reading goroutine uses it.
type errorTracker struct {
	backOff bool // backOff is true if the latest fetch had a retriable error.
	all     map[partitionID]*errorStreak
}

type errorStreak struct {
	first, last time.Time
	reported    bool
}

// record tracks a retriable fetch error of a partition. It returns how long the partition has been failing, and whether
// to report the error now. A series of consecutive errors is reported only once.
func (ts *errorTracker) record(id partitionID, now time.Time) (since time.Duration, report bool) {
	ts.backOff = true
	t := ts.all[id]
	if t == nil || now.Sub(t.last) > recoveredAfter {
		if ts.all == nil {
			ts.all = map[partitionID]*errorStreak{}
		}
		t = &errorStreak{first: now}
		ts.all[id] = t
	}
	t.last = now
	since = now.Sub(t.first)
	report = !t.reported && since >= reportAfter
	t.reported = t.reported || report
	return since, report
}

// probe advances the read position of each unfinished partition past offsets that the consumer never returns, such as
// those of aborted transactions.
func (r *reader) probe(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, cur := range r.cursors.all {
		if !cur.done && ctx.Err() == nil {
			// It is safe to send Fetch requests while holding r.mu, because only the rebalance callbacks wait for that
			// lock.
			r.prober.advance(ctx, r.cursors, cur)
		}
	}
}

// watcher detects new topics, new partitions and deleted topics while 'moldau consume' waits for new records.
type watcher struct {
	env      *cmdline.Env
	admin    *kadm.Client
	selector selector
	interval time.Duration // interval is the time between two checks of the topic metadata.
	// onTopics is called with all existing topics that match the selected names or patterns.
	onTopics func(kadm.TopicDetails)
}

// run polls the topic metadata until ctx is canceled. It calls fail if a topic has been deleted.
func (w *watcher) run(ctx context.Context, fail func(error)) {
	missing, lost := 0, false
	for {
		if pause.For(ctx, w.interval) != nil {
			return
		}
		topics, err := w.selector.list(ctx, w.admin)
		unknown := (*unknownTopicError)(nil)
		switch {
		case ctx.Err() != nil:
			return
		case errors.As(err, &unknown):
			// Treat a topic as deleted only after two metadata lookups have failed to find it, because a broker that
			// has just started may have stale metadata.
			missing++
			if missing >= 2 {
				fail(fmt.Errorf("topic %s was deleted", unknown.name))
				return
			}
		case err != nil:
			if !lost {
				w.env.Notef("the cluster does not respond: %v; trying again", err)
			}
			lost = true
		default:
			if lost {
				w.env.Notef("the cluster responds again")
			}
			missing, lost = 0, false
			w.onTopics(topics)
		}
	}
}
