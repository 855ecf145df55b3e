package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/streams/freshness"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// maxFetchSize limits one response, and is shared among its partitions within the two limits below.
	maxFetchSize     = 2 << 20
	minPartitionSize = 16 << 10
	maxPartitionSize = 512 << 10
	// idleFetchWait is how long a broker holds a fetch without records. busyFetchWait applies instead if another
	// partition of that broker will need a fetch soon.
	idleFetchWait = 250 * time.Millisecond
	busyFetchWait = 5 * time.Millisecond
	// maxFetchWait is the limit up to which the wait grows while no records arrive.
	maxFetchWait = 5 * time.Second
	// The metadata is refreshed after retryDelay if a fetch has failed, and otherwise after metadataMaxAge.
	retryDelay     = 100 * time.Millisecond
	metadataMaxAge = 15 * time.Second
)

// cursor is the position of a reader in a partition.
type cursor struct {
	topicPartition
	next fetch.Position
	// hasLeaderEpoch indicates that next has the epoch of a leader, in which the log may never get a record.
	hasLeaderEpoch bool
	// trail, if not nil, is extended up to next.
	trail trail
	// isFull reports whether the reader has enough records for now. It may be nil.
	isFull func() bool
	// deliver receives the result of each fetch, even if it has no records.
	deliver func(task.Fetched) error
	// queued returns the number of delivered records that the reader still holds. It may be nil. recordSize is their
	// average memory in bytes.
	queued     func() int
	recordSize int64
	// hasResult indicates that deliver has been called. The first fetch does not wait, because a task does not process
	// any input until it has heard from all of its partitions.
	hasResult bool
	// unstable is the number of offsets that an open transaction withheld from the last fetch.
	unstable int64
	// isStale indicates that the last attempt to fetch has failed, so the end of the partition is unknown.
	isStale bool
	// fetching indicates that a request is in flight, and failed that the cursor waits for new metadata.
	fetching, failed, closed bool
}

// startAt moves the cursor to an offset that the log has had while its leader had the given epoch.
func (c *cursor) startAt(offset int64, leaderEpoch int32) {
	c.next, c.hasLeaderEpoch = fetch.NewPosition(offset, leaderEpoch), true
}

// lacksOnlyEpoch reports whether err means only that the log has forgotten the cursor's epoch, which had no records.
func (c *cursor) lacksOnlyEpoch(err error) bool {
	truncated, ok := errors.AsType[*fetch.TruncatedError](err)
	return ok && c.hasLeaderEpoch && truncated.End >= c.next.Offset
}

// fetcher reads committed records from a changing set of partitions. One goroutine owns it, and passes each element of
// results to handle.
//
// It schedules its own Fetch requests, because franz-go's consumer reports nothing about a partition without new
// records. A task must know that such a partition is exhausted, and a restore must get past offsets that compaction has
// removed.
type fetcher struct {
	// hasRestored is set when a store has applied records of its changelog. The owner clears it.
	hasRestored bool

	cluster   *cluster
	scheduler *scheduler
	// size limits one response, and held is the input memory that the readers were last known to hold, in bytes.
	size int
	held int64
	// activeAt is the time at which a cursor was last added or has last moved.
	activeAt time.Time
	// topics holds the metadata of the topics of all cursors.
	topics    map[string]fetch.Metadata
	refreshAt time.Time
	// cursors is ordered so that a partition that has just returned records comes last.
	cursors []*cursor
	// busy holds the brokers with a request in flight. The function interrupts the request if its wait is long.
	busy map[int32]func()
	// throttledUntil holds the time at which a broker accepts fetches again. A fetch sent before that time would wait
	// inside kgo.Client, and would block the heartbeats.
	throttledUntil map[int32]time.Time
	results        chan fetchResult
	requests       sync.WaitGroup
}

type fetchResult struct {
	broker  int32
	cursors []*cursor
	// partitions has the same indexes as cursors. It is empty if the request has failed.
	partitions []partitionResult
	// size is the input memory that the records have taken.
	size int64
	// throttledUntil is zero if the broker has not throttled the client.
	throttledUntil time.Time
}

type partitionResult struct {
	fetch.Chunk
	// end is the last stable offset, and unstable is its distance from the high watermark.
	end         int64
	unstable    int64
	leaderEpoch int32
	size        int64
	err         error
	passed      trail
}

func newFetcher(c *cluster, s *scheduler) *fetcher {
	return &fetcher{
		cluster: c, scheduler: s, size: maxFetchSize, results: make(chan fetchResult),
		topics: map[string]fetch.Metadata{}, busy: map[int32]func(){}, throttledUntil: map[int32]time.Time{},
	}
}

// close waits for the requests, whose context must have ended, and releases the input memory.
func (f *fetcher) close() {
	f.requests.Wait()
	f.scheduler.addInput(-f.held)
}

// releaseMemory returns the memory of the records that the readers have processed.
func (f *fetcher) releaseMemory() {
	var held int64
	for _, c := range f.cursors {
		if c.queued != nil {
			held += int64(c.queued()) * c.recordSize
		}
	}
	f.scheduler.addInput(held - f.held)
	f.held = held
}

// loadTopics refreshes the metadata of the known topics, and adds the given ones if they exist. It fails if a known
// topic has been re-created or has more partitions, because its readers must then start again.
func (f *fetcher) loadTopics(ctx context.Context, topics ...string) error {
	for topic := range f.topics {
		topics = append(topics, topic)
	}
	f.refreshAt = time.Now().Add(retryDelay)
	found, err := f.cluster.metadata(ctx, slices.Compact(sorts.Sorted(slices.Values(topics))))
	if isFatal(err) {
		return err
	} else if err != nil {
		return nil // Keep the known leaders. The cluster may be reachable again at the next attempt.
	}
	for topic, m := range found {
		old, known := f.topics[topic]
		if known && (old.ID != m.ID || old.Cluster != m.Cluster || len(old.Leaders) != len(m.Leaders)) {
			return fmt.Errorf("topic %s was re-created or restored, or its number of partitions has changed", topic)
		}
		f.topics[topic] = m
	}
	f.refreshAt = time.Now().Add(metadataMaxAge)
	for _, c := range f.cursors {
		c.failed = false
	}
	return nil
}

// leaderEpoch returns the last known leader epoch of a partition whose topic is loaded.
func (f *fetcher) leaderEpoch(tp topicPartition) int32 {
	return f.topics[tp.topic].Leaders[tp.partition].Epoch
}

// add starts to read a partition whose topic is loaded. To stop, set the cursor's field closed.
func (f *fetcher) add(c *cursor) { f.cursors, f.activeAt = append(f.cursors, c), time.Now() }

// send starts a request to each broker that has none in flight and leads a partition whose reader needs records. The
// caller must call it again within untilNextSend. The requests end with ctx, after which the caller calls close.
func (f *fetcher) send(ctx context.Context) error {
	f.cursors = slices.DeleteFunc(f.cursors, func(c *cursor) bool { return c.closed })
	f.releaseMemory()
	if !time.Now().Before(f.refreshAt) {
		if err := f.loadTopics(ctx); err != nil {
			return err
		}
	}
	maps.DeleteFunc(f.throttledUntil, func(_ int32, end time.Time) bool { return !time.Now().Before(end) })
	wanted, withheld := map[int32][]*cursor{}, map[int32]bool{}
	for _, c := range f.cursors {
		switch broker := f.topics[c.topic].Leaders[c.partition].Broker; {
		case c.fetching || !f.throttledUntil[broker].IsZero():
		case broker < 0:
			f.retryLater(c)
		case c.failed || c.isFull != nil && c.isFull():
			withheld[broker] = true
		case f.busy[broker] != nil:
			f.busy[broker]()
		default:
			wanted[broker] = append(wanted[broker], c)
		}
	}
	for broker, cursors := range wanted {
		quiet := time.Since(f.activeAt)
		wait := min(max(quiet/2, idleFetchWait), maxFetchWait)
		if withheld[broker] || slices.ContainsFunc(cursors, func(c *cursor) bool { return !c.hasResult }) {
			wait = min(max(quiet/4, busyFetchWait), idleFetchWait)
		}
		f.start(ctx, broker, cursors, wait)
	}
	return nil
}

// untilNextSend returns the time until the metadata is due or a throttle ends.
func (f *fetcher) untilNextSend() time.Duration {
	wait := time.Until(f.refreshAt)
	for _, end := range f.throttledUntil {
		wait = min(wait, time.Until(end))
	}
	return wait
}

func (f *fetcher) retryLater(c *cursor) {
	c.failed, c.isStale = true, true
	if soon := time.Now().Add(retryDelay); soon.Before(f.refreshAt) {
		f.refreshAt = soon
	}
}

func (f *fetcher) start(ctx context.Context, broker int32, cursors []*cursor, wait time.Duration) {
	request := fetch.Request{MaxWait: wait, MaxBytes: int32(f.size)}
	partitionSize := int32(min(max(f.size/len(f.cursors), minPartitionSize), maxPartitionSize))
	requested := make([]fetch.Cursor, len(cursors))
	for i, c := range cursors {
		requested[i] = f.topics[c.topic].Cursor(c.partition, c.next, partitionSize)
		c.fetching = true
	}
	requestCtx, cancel := context.WithTimeout(ctx, wait+2*requestTimeout)
	f.busy[broker] = func() {
		if wait > idleFetchWait { // An interruption costs the connection.
			cancel()
		}
	}
	f.requests.Go(func() {
		defer cancel()
		result := fetchResult{broker: broker, cursors: cursors}
		if fetched, err := request.Send(requestCtx, f.cluster.client.Broker(int(broker)), requested...); err == nil {
			if throttle := fetched[0].Throttle; throttle > 0 {
				result.throttledUntil = time.Now().Add(throttle)
			}
			decode := func() int64 {
				result.partitions, result.size = decodeResults(fetched)
				return result.size
			}
			if slices.ContainsFunc(fetched, fetch.Result.HasBatches) {
				f.scheduler.admitInput(ctx, decode)
			} else {
				decode()
			}
		}
		select {
		case f.results <- result:
		case <-ctx.Done():
			f.scheduler.addInput(-result.size)
		}
	})
}

// memoryOf estimates the memory of decoded records in bytes.
func memoryOf(records []*kgo.Record) (size int64) {
	for _, r := range records {
		size += int64(fetch.RecordOverhead + len(r.Key) + len(r.Value))
		for _, h := range r.Headers {
			size += int64(fetch.HeaderOverhead + len(h.Key) + len(h.Value))
		}
	}
	return size
}

// decodeResults runs outside the owner's goroutine.
func decodeResults(fetched []fetch.Result) (results []partitionResult, size int64) {
	results = make([]partitionResult, len(fetched))
	decoder := fetch.Decoder{MaxBatchSize: record.MaxStoredDecompressed}
	for i, r := range fetched {
		chunk, err := decoder.Decode(r, fetch.NoEnd)
		results[i] = partitionResult{chunk, r.End, 0, r.Cursor.LeaderEpoch, memoryOf(chunk.Records), err, nil}
		if r.Data != nil {
			results[i].unstable = max(0, r.Data.HighWatermark-r.End)
		}
		results[i].passed = trailOf(r, chunk.Next)
		size += results[i].size
	}
	return results, size
}

// handle delivers the records of a response. After an error, the fetcher must not be used any more.
func (f *fetcher) handle(result fetchResult) error {
	delete(f.busy, result.broker)
	isThrottled := !result.throttledUntil.IsZero()
	if isThrottled {
		f.throttledUntil[result.broker] = result.throttledUntil
	}
	f.held += result.size
	var served []*cursor
	for i, c := range result.cursors {
		c.fetching = false
		p := partitionResult{err: kerr.NetworkException}
		if len(result.partitions) > 0 {
			p = result.partitions[i]
		}
		switch {
		case c.closed:
		case isThrottled && errors.Is(p.err, kerr.ThrottlingQuotaExceeded):
			// retryLater would leave the partition out of the next request, and could thereby starve it.
		case kerr.IsRetriable(p.err) && !errors.Is(p.err, kerr.CorruptMessage):
			f.retryLater(c)
		case c.lacksOnlyEpoch(p.err):
			c.startAt(c.next.Offset, p.leaderEpoch)
		case errors.Is(p.err, compress.ErrTooLarge):
			return fatal(client.WithHint(
				fmt.Errorf("fetch %s at offset %d: %w", c.topicPartition, c.next.Offset, p.err),
				"skip the batch with 'moldau groups reset', and lower max.decompressed.message.bytes of the topic"))
		case p.err != nil:
			return fmt.Errorf("fetch %s at offset %d: %w",
				c.topicPartition, c.next.Offset, client.ExplainError(p.err, ""))
		default:
			if p.Next.Offset > c.next.Offset {
				served, f.activeAt = append(served, c), time.Now()
				c.hasLeaderEpoch = false
			}
			if c.trail != nil {
				for _, position := range p.passed {
					c.trail.add(position)
				}
			}
			if len(p.Records) > 0 {
				c.recordSize = p.size / int64(len(p.Records))
				freshness.Fetches(c.topic).Add(1)
			}
			c.next, c.hasResult = p.Next, true
			c.unstable, c.isStale = p.unstable, false
			if err := c.deliver(task.Fetched{Records: p.Records, Next: p.Next.Offset, End: p.end}); err != nil {
				return err
			}
		}
	}
	// A broker fills a response in the order of the request, so the other partitions go first next time.
	others := slices.DeleteFunc(f.cursors, func(c *cursor) bool { return slices.Contains(served, c) })
	f.cursors = append(others, served...)
	return nil
}
