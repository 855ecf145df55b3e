package group

import (
	"context"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
)

// resolver matches subscription regular expressions against topic names in the background, because with many topics
// that is too slow for an event loop. Each group has at most one query in progress. Queries run in round-robin time
// slices, so an expensive expression delays only its own group.
type resolver struct {
	// queue holds the regular expressions that are waiting to be matched against topic names. A send never blocks,
	// because each group has at most one entry and the number of waiting groups is limited to the channel's capacity.
	queue chan resolution

	// mu guards groups. groups is the set of group IDs whose regular expression is still being processed.
	mu     sync.Mutex
	groups map[string]bool
}

// resolution is a job that matches a subscription's regular expression against the topics that the subscribing member
// may describe.
type resolution struct {
	*consumer.Query
	visible func(topic string) bool
}

const (
	maxResolutions    = 1024
	resolverTimeSlice = 10 * time.Millisecond
)

func newResolver() *resolver {
	return &resolver{queue: make(chan resolution, maxResolutions), groups: make(map[string]bool)}
}

// add queues a regular expression to be matched against the topic names. If the queue is full, it drops the job, and
// the next heartbeat submits it again.
func (r *resolver) add(job resolution) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.groups[job.Group] && len(r.groups) < maxResolutions {
		r.groups[job.Group] = true
		r.queue <- job
	}
}

// run matches queued regular expressions against topic names until ctx is done. It passes each result to store, which
// must not block.
func (r *resolver) run(ctx context.Context, store func(q *consumer.Query, done func())) {
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-r.queue:
			start := time.Now()
			if job.Resolve(job.visible, func() bool { return time.Since(start) >= resolverTimeSlice }) {
				store(job.Query, func() { r.forget(job.Group) })
			} else {
				r.queue <- job
			}
		}
	}
}

func (r *resolver) forget(group string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.groups, group)
}
