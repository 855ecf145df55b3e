package browse

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// The number of bytes fetched per partition starts at firstFetchSize. It grows up to fetchSize as long as the reader
// consumes everything that it fetches.
const firstFetchSize, fetchSize = 32 << 10, 1 << 20

// fetchResult is the outcome of one fetch request.
type fetchResult struct {
	broker int32
	large  bool
	// offsets maps each partition in the Fetch request to the offset that was requested.
	offsets map[*partition]int64
	resp    *kmsg.FetchResponse
	err     error
}

// advance sends Fetch requests for the partitions that need more records, and then waits for at most one response and
// processes it.
func (r *Reader) advance(timeout time.Duration) error {
	if len(r.wantsLarge) == 0 {
		// Only one reader at a time may fetch oversized record batches. This reader has none left to fetch, so it
		// releases its lease.
		r.releaseLargeLease()
	}
	if !r.query.Follow && r.Remaining() == 0 {
		return io.EOF
	}
	if time.Since(r.described) > metadataAge {
		if err := r.refreshMetadata(); err != nil {
			return err
		}
	}
	r.sendFetches(timeout)
	// Wait slightly longer than the Fetch request's max wait time, so that the response can arrive. Canceling the
	// request would close its connection.
	timer := time.NewTimer(timeout + 50*time.Millisecond)
	defer timer.Stop()
	select {
	case a := <-r.results:
		delete(r.inFlight, a.broker)
		return r.handleResult(a)
	case <-timer.C:
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *Reader) sendFetches(wait time.Duration) {
	wanted := map[int32][]*partition{}
	behind := map[int32]bool{}
	merging := map[int32]bool{}
	for _, p := range r.partitions {
		switch {
		case len(p.queue) > 0:
			merging[p.leader] = true
		case p.next < p.end || r.query.Follow:
			wanted[p.leader] = append(wanted[p.leader], p)
			behind[p.leader] = behind[p.leader] || p.next < p.end
		}
	}
	for broker, partitions := range wanted {
		// Only one Fetch per broker may be in flight, and a Fetch at the end of the log blocks until new records
		// arrive. Do not send such a Fetch while another partition on the same broker still has buffered records. It
		// would delay that partition's next Fetch.
		if !r.inFlight[broker] && (behind[broker] || !merging[broker]) {
			r.sendFetch(broker, partitions, wait)
		}
	}
	for broker := range r.wantsLarge {
		if !r.inFlight[broker] {
			delete(r.wantsLarge, broker)
		}
	}
}

func (r *Reader) sendFetch(broker int32, partitions []*partition, wait time.Duration) {
	// The broker fills a Fetch response in the order of the request. Put the partitions with the oldest timestamps
	// first, because the merge by timestamp needs their records next.
	slices.SortStableFunc(partitions, func(a, b *partition) int {
		return cmp.Compare(a.lastTimestamp, b.lastTimestamp)
	})
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = 1
	req.MaxBytes = fetchSize
	req.MaxWaitMillis = int32(max(0, wait.Milliseconds()))
	req.SessionEpoch = -1
	req.IsolationLevel = r.resolver().Isolation
	a := fetchResult{broker: broker, large: r.wantsLarge[broker], offsets: map[*partition]int64{}}
	for _, p := range partitions {
		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != p.id.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.id.Topic, TopicID: p.topicID})
		}
		part := kmsg.NewFetchRequestTopicPartition()
		topic := &req.Topics[len(req.Topics)-1]
		part.Partition = p.id.Partition
		part.CurrentLeaderEpoch = p.leaderEpoch
		part.FetchOffset = p.next
		part.PartitionMaxBytes = p.fetchSize
		topic.Partitions, a.offsets[p] = append(topic.Partitions, part), p.next
	}
	client, delay := r.conn.Client, time.Until(r.notBefore)
	if a.large {
		client = r.conn.largeClient
	}
	r.inFlight[broker] = true
	r.fetchers.Go(func() {
		select {
		case <-time.After(delay):
		case <-r.ctx.Done():
			return
		}
		a.err = kerr.LeaderNotAvailable
		if broker >= 0 {
			a.resp, a.err = req.RequestWith(r.ctx, client.Broker(int(broker)))
		}
		select {
		case r.results <- a:
		case <-r.ctx.Done():
		}
	})
}

func (r *Reader) handleResult(a fetchResult) error {
	delete(r.wantsLarge, a.broker)
	if a.err == nil {
		a.err = kerr.ErrorForCode(a.resp.ErrorCode)
	}
	failures := map[*partition]error{}
	if a.err != nil {
		for p := range a.offsets {
			failures[p] = a.err
		}
	} else if err := r.conn.browser.compute(r.ctx, func() error { return r.scanAll(a, failures) }); err != nil {
		failures, a.err = nil, err
	}
	// franz-go has no error value for an oversized response, so match the message.
	if a.err != nil && !a.large &&
		(errors.Is(a.err, compress.ErrTooLarge) || strings.Contains(a.err.Error(), "large response size")) {
		return r.acquireLargeLease(a.broker)
	}
	if len(failures) == 0 {
		return a.err
	}
	return r.handleFailures(failures)
}

// scanAll scans the records in a Fetch response. It stops early if the reader has used up its CPU time slice. It stores
// per-partition errors in the failures map.
func (r *Reader) scanAll(a fetchResult, failures map[*partition]error) error {
	// Old Fetch versions identify a topic by name, and new versions by ID.
	type name struct {
		topic     string
		topicID   [16]byte
		partition int32
	}
	requested := make(map[name]*partition, 2*len(a.offsets))
	for p, offset := range a.offsets {
		if p.next == offset { // Ignore the data of a partition whose position has changed since the request was sent.
			requested[name{topic: p.id.Topic, partition: p.id.Partition}] = p
			requested[name{topicID: p.topicID, partition: p.id.Partition}] = p
		}
	}
	s, fetched := scan{Reader: r, maxDecompressed: normalSize}, 0
	if a.large {
		s.maxDecompressed = largeSize
	}
	defer func() { r.notBefore = r.conn.browser.charge(max(fetched, s.size)) }()
	for _, topic := range a.resp.Topics {
		for i := range topic.Partitions {
			got := &topic.Partitions[i]
			fetched += len(got.RecordBatches)
			switch p := requested[name{topic.Topic, topic.TopicID, got.Partition}]; {
			case p == nil:
			case got.ErrorCode != 0:
				failures[p] = kerr.ErrorForCode(got.ErrorCode)
			default:
				p.failingSince = time.Time{}
				if err := s.scanPartition(p, got); err != nil {
					return &PartitionError{p.id, err}
				}
			}
		}
	}
	return nil
}

// handleFailures prepares a retry of the failed partitions, or returns the error that stops the reader.
func (r *Reader) handleFailures(failures map[*partition]error) error {
	for p, err := range failures {
		if p.failingSince.IsZero() {
			p.failingSince = time.Now()
		}
		code, _ := errors.AsType[*kerr.Error](err)
		if code != nil && !code.Retriable && code != kerr.OffsetOutOfRange ||
			time.Since(p.failingSince) > leaderTimeout {
			return &PartitionError{p.id, err}
		}
		if code == kerr.OffsetOutOfRange {
			resolver := r.resolver()
			nearest, err := resolver.Resolve(r.ctx, Position{kind: atOffset, n: p.next}, []kafka.TopicPartition{p.id})
			if err != nil {
				return err
			}
			p.next = nearest[p.id]
			p.end = min(p.end, resolver.ends[p.id])
		}
	}
	if err := pause.For(r.ctx, retryBackoff); err != nil {
		return err
	}
	return r.refreshMetadata()
}

func (r *Reader) acquireLargeLease(broker int32) (err error) {
	if r.conn.largeClient == nil {
		if r.conn.largeClient, err = r.conn.connect(kgo.BrokerMaxReadBytes(largeSize)); err != nil {
			return err
		}
	}
	if r.largeLease == nil {
		if r.largeLease, err = acquireLease(r.ctx, r.conn.browser.largeBatches); err != nil {
			return err
		}
	}
	r.wantsLarge[broker], r.notBefore = true, r.conn.browser.charge(0)
	return nil
}

func (r *Reader) releaseLargeLease() {
	r.largeLease.Release()
	r.largeLease = nil
}
