package mirror

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

const (
	// fetchWait is how long the source may hold a fetch.
	fetchWait = 500 * time.Millisecond
	// silenceLimit is the time without a response after which the lag is unknown.
	silenceLimit = 3 * time.Second
	// A worker has one fetch in flight, so a distant source needs large responses. Their size adapts between these
	// limits. All workers of a mirror together stay within fetchMemory, as far as minFetchBytes allows.
	minFetchBytes = 128 << 10
	maxFetchBytes = 32 << 20
	fetchMemory   = 128 << 20
	// replicationPause is how long a partition is left out if the local followers have not kept up.
	replicationPause = 20 * time.Millisecond
)

// retryPolicy delays the next comparison of a partition that has failed.
var retryPolicy = backoff.Policy{Min: 50 * time.Millisecond, Max: 3 * time.Second}

type workerID struct {
	leader kafka.NodeID
	lane   int
}

// worker copies the partitions of one lane that one broker of the source leads.
type worker struct {
	link   *link
	lane   int
	leader leader
	stop   context.CancelFunc
	// assigned holds the next list of tasks, or nil if it has not changed.
	assigned atomic.Pointer[[]*task]
	wake     wakeup.Signal
	// waitingSinceMs is the Unix time at which the pending request was sent, or 0.
	waitingSinceMs atomic.Int64
	// currentAtMs is a Unix time at or before which the source made the last response that has been applied.
	currentAtMs atomic.Int64
	// isThrottled is true if a quota has emptied the last response, which then says nothing about the partitions.
	isThrottled atomic.Bool

	// Only the worker's goroutine uses the fields below, and the callback for which it waits.
	core     *fetcher.Fetcher
	slots    map[fetcher.Key]*slot
	index    fetchIndex[*slot]
	failed   map[*slot]struct{} // failed holds the slots that need a comparison, including new ones.
	paused   map[*slot]struct{} // paused holds the slots that wait for their followers.
	byName   bool
	maxBytes int
	// isBehind is true if the last response has left a partition with a backlog. link.numBehind counts such workers.
	isBehind bool
	// refreshedAt is the time of the last lookup of the ends of paused partitions.
	refreshedAt time.Time
}

// slot is a worker's own state of a task.
type slot struct {
	*task
	key      fetcher.Key
	failures int
	retryAt  time.Time
	// replicateTo is the high watermark that ends a pause.
	replicateTo kafka.Offset
}

func newWorker(l *link, id workerID) *worker {
	return &worker{
		link: l, lane: id.lane, leader: leader{client: l.source.fetches[id.lane], id: id.leader},
		wake:     wakeup.NewSignal(),
		core:     fetcher.New(time.Second),
		maxBytes: minFetchBytes, failed: map[*slot]struct{}{}, paused: map[*slot]struct{}{},
	}
}

func (w *worker) isSilent() bool {
	since := w.waitingSinceMs.Load()
	return since != 0 && time.Since(time.UnixMilli(since)) > silenceLimit
}

func (w *worker) setBehind(isBehind bool) {
	switch {
	case isBehind && !w.isBehind:
		w.link.numBehind.Add(1)
	case !isBehind && w.isBehind:
		w.link.numBehind.Add(-1)
	}
	w.isBehind = isBehind
}

func (w *worker) run(ctx context.Context) {
	defer w.setBehind(false)
	for ctx.Err() == nil {
		tasks := w.assigned.Swap(nil)
		if tasks != nil {
			w.replaceTasks(*tasks)
		}
		wait := min(w.compareDue(ctx), w.resumePaused(ctx))
		if tasks != nil {
			w.throttle(ctx, 0, 0) // A partition must not escape the throttle by changing its worker.
		}
		now := time.Now()
		if next, ok := w.core.Next(now); !ok {
			w.wake.Wait(ctx, wait)
		} else if size := w.fetch(ctx, &next, min(wait, fetchWait)); size > 0 {
			w.throttle(ctx, size, time.Since(now))
		}
	}
}

// replaceTasks keeps the state of the tasks that remain. It starts a new fetch session, so that no request has to name
// a partition that is gone.
func (w *worker) replaceTasks(tasks []*task) {
	old := w.slots
	w.slots = map[fetcher.Key]*slot{}
	w.index = fetchIndex[*slot]{}
	w.byName = false
	for _, t := range tasks {
		key := fetcher.Key{TopicID: t.replica.TopicID(), Partition: t.tp.Partition}
		s := old[key]
		if s == nil || s.task != t {
			s = &slot{task: t, key: key}
			w.failed[s] = struct{}{}
		} else {
			delete(old, key)
		}
		w.slots[key] = s
		w.byName = w.byName || t.route.topicID.IsZero()
		w.index.put(t.tp, t.route, s)
	}
	for key, s := range old {
		w.core.Unfollow(key)
		delete(w.failed, s)
		delete(w.paused, s)
	}
	w.core.RequestLost()
}

// compareDue compares the partitions whose turn it is, and starts to fetch them. It returns the time until the next.
func (w *worker) compareDue(ctx context.Context) time.Duration {
	var due []*slot
	var probes []*probe
	for s := range w.failed {
		if !s.retryAt.After(time.Now()) {
			due = append(due, s)
			probes = append(probes, newProbe(s.replica, s.route, s.replica.Log().LogEndOffset()))
		}
	}
	if len(due) > 0 {
		w.waitingSinceMs.Store(time.Now().UnixMilli())
		w.leader.compare(ctx, probes)
		w.recordGaps(ctx, due, probes)
		w.waitingSinceMs.Store(0)
	}
	now, wait := time.Now(), time.Hour
	for i, s := range due {
		if s.do(func() error { return s.begin(probes[i]) }) != nil {
			w.retryLater(s, now)
			continue
		}
		delete(w.failed, s)
		w.core.Follow(s.key, s.route.epoch, s.state())
	}
	for s := range w.failed {
		wait = min(wait, s.retryAt.Sub(now))
	}
	return max(wait, time.Millisecond)
}

// recordGaps stores the offsets that the source has deleted before they were copied. A probe fails if that is not
// possible, because the log keeps no trace of a gap that it has skipped.
func (w *worker) recordGaps(ctx context.Context, slots []*slot, probes []*probe) {
	gaps := map[string][]metadata.Gap{}
	var skipping []*probe
	for i, p := range probes {
		if p.err != nil || p.end >= p.sourceStart {
			continue
		}
		slots[i].mu.Lock()
		if !slots[i].isStarting(p.end) && !slots[i].staysDiverged(p) {
			gap := metadata.Gap{Partition: p.tp.Partition, Start: p.end, End: p.sourceStart}
			gaps[p.tp.Topic] = append(gaps[p.tp.Topic], gap)
			skipping = append(skipping, p)
		}
		slots[i].mu.Unlock()
	}
	if len(gaps) == 0 {
		return
	}
	service, change := w.link.service, metadata.MirrorChange{Mirror: w.link.name}
	for name, ofTopic := range gaps {
		if image := service.image(); image.MirroredTopic(name).State == mirrortag.Mirroring {
			t := image.NewMirroredTopicChange(name, mirrortag.Mirroring)
			t.Gaps = ofTopic
			change.Topics = append(change.Topics, t)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := service.commitAll(ctx, change); err != nil {
		for _, p := range skipping {
			p.err = fmt.Errorf("cannot record that the source has deleted uncopied records: %w", err)
		}
	}
}

func (s *slot) state() fetcher.State {
	log := s.replica.Log()
	return fetcher.State{LogEndOffset: log.LogEndOffset(), LastFetchedEpoch: log.LastEpoch()}
}

// retryLater stops fetching a partition until it has been compared again.
func (w *worker) retryLater(s *slot, now time.Time) {
	w.core.Unfollow(s.key)
	delete(w.paused, s)
	// Round the time, so that the partitions share their requests.
	delay := retryPolicy.Delay(s.failures)
	w.failed[s] = struct{}{}
	s.retryAt = now.Add(delay).Round(delay)
	s.failures++
	w.link.wake.Notify()
}

// resumePaused fetches the partitions again whose followers have caught up. It returns the time until the next check.
// It keeps the source's ends of the others current, because their lag would otherwise be too low.
func (w *worker) resumePaused(ctx context.Context) time.Duration {
	for s := range w.paused {
		if s.replica.Log().HighWatermark() >= s.replicateTo {
			delete(w.paused, s)
			w.core.Follow(s.key, s.route.epoch, s.state())
		}
	}
	if len(w.paused) == 0 {
		return time.Hour
	}
	if time.Since(w.refreshedAt) >= linkInterval {
		w.refreshEnds(ctx, maps.Keys(w.paused))
		w.refreshedAt = time.Now()
	}
	return replicationPause
}

// fetch sends one request, applies its response, and returns the number of record bytes in it.
func (w *worker) fetch(ctx context.Context, next *fetcher.Request, wait time.Duration) (size int) {
	sent, done := time.Now(), make(chan error, 1)
	w.waitingSinceMs.Store(sent.UnixMilli())
	var elapsed time.Duration
	err := w.leader.client.Send(w.leader.id, w.newRequest(next, wait), func(resp kmsg.Response, err error) {
		elapsed = time.Since(sent)
		if err == nil { // The records are valid only during this callback.
			w.waitingSinceMs.Store(0)
			size, err = w.applyResponse(ctx, resp.(*kmsg.FetchResponse))
		}
		done <- err
	})
	if err == nil {
		err = <-done
	}
	if err != nil || size > 0 {
		w.adapt(size, sent, elapsed)
	}
	switch {
	case err != nil:
		w.failAll(fmt.Errorf("cannot fetch from the source: %w", err))
		return 0
	case w.isThrottled.Load():
		return 0
	case size == 0 && elapsed >= wait:
		sent = sent.Add(wait)
	}
	w.currentAtMs.Store(sent.UnixMilli())
	return size
}

// adapt changes the size of the next response and the number of lanes, so that a fetch carries as much as it can well
// within silenceLimit.
func (w *worker) adapt(size int, sent time.Time, elapsed time.Duration) {
	isFull, isSlow, hasMoved := size > w.maxBytes/2, elapsed > silenceLimit/2, false
	switch {
	case isSlow && w.maxBytes == minFetchBytes:
		hasMoved = w.link.lanes.halve(sent)
	case isSlow:
		w.maxBytes /= 2
	case isFull && elapsed < silenceLimit/4:
		w.maxBytes = min(2*w.maxBytes, maxFetchBytes)
		fallthrough
	case isFull && w.maxBytes > minFetchBytes:
		hasMoved = w.link.lanes.double(sent)
	}
	if hasMoved {
		w.link.wake.Notify()
	}
}

// throttle waits until the mirror's throttle covers the bytes that the worker has fetched. The time that the fetch took
// counts towards that wait. One batch can take many seconds, so it looks up the source's ends meanwhile. The lag would
// otherwise be too low.
func (w *worker) throttle(ctx context.Context, size int, took time.Duration) {
	rate := float64(w.link.definition.Spec.ThrottleBytesPerSecond)
	for isWaiting := rate > 0; isWaiting; size = 0 {
		step, cancel := context.WithTimeout(ctx, linkInterval)
		w.link.limiter.WithLead(took).Wait(step, size, func() float64 { return rate })
		isWaiting = step.Err() != nil && ctx.Err() == nil
		cancel()
		if isWaiting {
			w.refreshEnds(ctx, maps.Values(w.slots))
		}
	}
}

// refreshEnds looks up the source's ends of partitions that are not being fetched.
func (w *worker) refreshEnds(ctx context.Context, slots iter.Seq[*slot]) {
	probes := map[*slot]*probe{}
	for s := range slots {
		if _, hasFailed := w.failed[s]; !hasFailed {
			probes[s] = &probe{tp: s.tp, route: s.route}
		}
	}
	w.waitingSinceMs.Store(time.Now().UnixMilli())
	w.leader.listOffsets(ctx, slices.Collect(maps.Values(probes)), replica.LatestTimestamp)
	w.waitingSinceMs.Store(0)
	for s, p := range probes {
		err := s.do(func() error {
			s.sourceEnd = max(s.sourceEnd, p.sourceEnd)
			return p.err
		})
		if err != nil {
			w.retryLater(s, time.Now())
		}
	}
}

// failAll makes all partitions start again with a comparison, because the broker may have restarted with other data.
func (w *worker) failAll(err error) {
	w.core.RequestLost()
	w.maxBytes = minFetchBytes
	w.setBehind(false)
	now := time.Now()
	for _, s := range w.slots {
		if _, hasFailed := w.failed[s]; !hasFailed {
			_ = s.do(func() error { return err })
			w.retryLater(s, now)
		}
	}
}

func (w *worker) newRequest(next *fetcher.Request, wait time.Duration) *kmsg.FetchRequest {
	req := newFetch(w.link.limitFetch(w.maxBytes, w.isBehind))
	req.SessionID = next.SessionID
	req.SessionEpoch = next.SessionEpoch
	req.MaxWaitMillis = int32(wait.Milliseconds())
	if w.byName {
		req.Version = lastFetchByName
	}
	for _, wanted := range next.Partitions {
		s := w.slots[wanted.Key]
		if p := addToFetch(req, s.tp, s.route, wanted.LogEndOffset, maxFetchBytes); s.route.epoch >= 0 {
			p.LastFetchedEpoch = int32(wanted.LastFetchedEpoch)
		}
	}
	for _, key := range next.Forgotten {
		s := w.slots[key]
		req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{
			Topic: s.tp.Topic, TopicID: s.route.topicID, Partitions: []int32{key.Partition},
		})
	}
	return req
}

func (w *worker) applyResponse(ctx context.Context, resp *kmsg.FetchResponse) (size int, _ error) {
	if err := sourceError(resp.ErrorCode); err != nil {
		return 0, err
	}
	w.isThrottled.Store(resp.ThrottleMillis > 0 && len(resp.Topics) == 0)
	w.core.RequestSucceeded(resp.SessionID)
	now, hasBacklog := time.Now(), false
	w.index.each(resp, func(s *slot, got *kmsg.FetchResponseTopicPartition) {
		step, requested := w.core.HandlePartition(s.key, nil, false, now)
		if step == fetcher.Ignore {
			return
		}
		size += len(got.RecordBatches)
		placeholders, lookupErr := s.findPlaceholders(ctx, got.RecordBatches)
		err := s.do(func() error {
			if lookupErr != nil {
				return lookupErr
			}
			return s.apply(got, placeholders)
		})
		if err != nil {
			w.retryLater(s, now)
			return
		}
		state := s.state()
		s.failures = 0
		w.core.StepSucceeded(requested, state)
		// While it catches up, a leader must not outrun its followers, or they would drop out of the ISR.
		isBehind := state.LogEndOffset < kafka.Offset(got.HighWatermark)
		hasBacklog = hasBacklog || isBehind
		if isBehind && s.replica.Log().HighWatermark() < requested.LogEndOffset {
			w.core.Unfollow(s.key)
			w.paused[s] = struct{}{}
			s.replicateTo = requested.LogEndOffset
		}
	})
	w.setBehind(hasBacklog)
	return size, nil
}
