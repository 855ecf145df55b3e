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

// A partition is asked for firstFetchSize bytes, and for more while all of them are of use.
const firstFetchSize, fetchSize = 32 << 10, 1 << 20

// answer is what has come of a fetch.
type answer struct {
	broker int32
	large  bool
	// offsets are those that were asked for.
	offsets map[*partition]int64
	resp    *kmsg.FetchResponse
	err     error
}

// advance asks the brokers that have something to tell, and takes one answer.
func (r *Reader) advance(patience time.Duration) error {
	if len(r.wantsLarge) == 0 {
		r.leaveLarge() // Large results are given out before anything is fetched.
	}
	if r.query.Key != nil {
		r.conn.browser.Index.skip(r.partitions, r.query.Key)
		if r.due() != nil {
			return nil
		}
	}
	if !r.query.Follow && r.Remaining() == 0 {
		return io.EOF
	}
	if time.Since(r.described) > metadataAge {
		if err := r.describe(); err != nil {
			return err
		}
	}
	r.askAll(patience)
	// A broker that waits as long should be first: to leave its fetch costs the connection.
	timer := time.NewTimer(patience + 50*time.Millisecond)
	defer timer.Stop()
	select {
	case a := <-r.answers:
		delete(r.asked, a.broker)
		return r.take(a)
	case <-timer.C:
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *Reader) askAll(wait time.Duration) {
	wanted, behind, merging := map[int32][]*partition{}, map[int32]bool{}, map[int32]bool{}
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
		// A fetch that waits would be in the way of a partition whose queue is about to run empty.
		if !r.asked[broker] && (behind[broker] || !merging[broker]) {
			r.ask(broker, partitions, wait)
		}
	}
	for broker := range r.wantsLarge {
		if !r.asked[broker] {
			delete(r.wantsLarge, broker)
		}
	}
}

func (r *Reader) ask(broker int32, partitions []*partition, wait time.Duration) {
	// A response is filled in order, and the merge waits for those that are furthest behind.
	slices.SortStableFunc(partitions, func(a, b *partition) int { return cmp.Compare(a.clock, b.clock) })
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis, req.SessionEpoch = 1, fetchSize, int32(max(0, wait.Milliseconds())), -1
	req.IsolationLevel = r.resolver().Isolation
	a := answer{broker: broker, large: r.wantsLarge[broker], offsets: map[*partition]int64{}}
	for _, p := range partitions {
		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != p.id.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.id.Topic, TopicID: p.topicID})
		}
		one, topic := kmsg.NewFetchRequestTopicPartition(), &req.Topics[len(req.Topics)-1]
		one.Partition, one.CurrentLeaderEpoch, one.FetchOffset, one.PartitionMaxBytes = p.id.Partition, p.leaderEpoch, p.next, p.fetchSize
		topic.Partitions, a.offsets[p] = append(topic.Partitions, one), p.next
	}
	client, delay := r.conn.Client, time.Until(r.notBefore)
	if a.large {
		client = r.conn.large
	}
	r.asked[broker] = true
	r.fetchers.Go(func() {
		select {
		case <-time.After(delay):
		case <-r.ctx.Done():
			return
		}
		if a.err = kerr.LeaderNotAvailable; broker >= 0 {
			a.resp, a.err = req.RequestWith(r.ctx, client.Broker(int(broker)))
		}
		select {
		case r.answers <- a:
		case <-r.ctx.Done():
		}
	})
}

func (r *Reader) take(a answer) error {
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
	// The client has no error of its own for a response beyond its bound.
	if a.err != nil && !a.large && (errors.Is(a.err, compress.ErrTooLarge) || strings.Contains(a.err.Error(), "large response size")) {
		return r.enterLarge(a.broker)
	}
	if len(failures) == 0 {
		return a.err
	}
	return r.mend(failures)
}

// scanAll looks at the records of an answer, for one turn at a processor, and notes which
// partitions have an error.
func (r *Reader) scanAll(a answer, failures map[*partition]error) error {
	// Old versions answer with the topic's name, new ones with its id.
	type name struct {
		topic     string
		topicID   [16]byte
		partition int32
	}
	asked := make(map[name]*partition, 2*len(a.offsets))
	for p, offset := range a.offsets {
		if p.next == offset { // Else a new leader, or the index, was faster.
			asked[name{topic: p.id.Topic, partition: p.id.Partition}], asked[name{topicID: p.topicID, partition: p.id.Partition}] = p, p
		}
	}
	s, fetched := scan{Reader: r, maxUnpacked: usualSize}, 0
	if a.large {
		s.maxUnpacked = largeSize
	}
	defer func() { r.notBefore = r.conn.browser.pay(max(fetched, s.size)) }()
	for _, topic := range a.resp.Topics {
		for i := range topic.Partitions {
			got := &topic.Partitions[i]
			fetched += len(got.RecordBatches)
			switch p := asked[name{topic.Topic, topic.TopicID, got.Partition}]; {
			case p == nil:
			case got.ErrorCode != 0:
				failures[p] = kerr.ErrorForCode(got.ErrorCode)
			default:
				p.stuckSince = time.Time{}
				if err := s.partition(p, got); err != nil {
					return &PartitionError{p.id, err}
				}
			}
		}
	}
	return nil
}

// mend prepares another attempt, or gives the error that ends the reader.
func (r *Reader) mend(failures map[*partition]error) error {
	for p, err := range failures {
		if p.stuckSince.IsZero() {
			p.stuckSince = time.Now()
		}
		code, _ := errors.AsType[*kerr.Error](err)
		if code != nil && !code.Retriable && code != kerr.OffsetOutOfRange || time.Since(p.stuckSince) > leaderPatience {
			return &PartitionError{p.id, err}
		}
		if code == kerr.OffsetOutOfRange {
			resolver := r.resolver()
			nearest, err := resolver.Resolve(r.ctx, Position{kind: atOffset, n: p.next}, []kafka.TopicPartition{p.id})
			if err != nil {
				return err
			}
			p.next, p.end, p.keys = nearest[p.id], min(p.end, resolver.ends[p.id]), keyRun{}
		}
	}
	if err := pause.For(r.ctx, retryPause); err != nil {
		return err
	}
	return r.describe()
}

func (r *Reader) enterLarge(broker int32) (err error) {
	if r.conn.large == nil {
		if r.conn.large, err = r.conn.connect(kgo.BrokerMaxReadBytes(largeSize)); err != nil {
			return err
		}
	}
	if r.largeTurn == nil {
		if r.largeTurn, err = awaitTurn(r.ctx, r.conn.browser.large); err != nil {
			return err
		}
	}
	r.wantsLarge[broker], r.notBefore = true, r.conn.browser.pay(0)
	return nil
}

func (r *Reader) leaveLarge() {
	r.largeTurn.Release()
	r.largeTurn = nil
}
