package group

import (
	"context"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/group/consumer"
)

// resolver finds the topics of regular expressions, which with many topics takes too long for an
// event loop. Each group has one at a time, and groups take turns: an expensive one delays only its own.
type resolver struct {
	// turns has room for all of groups, so that nobody waits to put one in.
	turns chan resolution

	// mu guards groups: those whose expression waits, has its turn, or is being stored.
	mu     sync.Mutex
	groups map[string]bool
}

// resolution is a query, with the rights of the member that has caused it.
type resolution struct {
	*consumer.Query
	visible func(topic string) bool
}

const (
	maxResolutions = 1024
	resolverTurn   = 10 * time.Millisecond
)

func newResolver() *resolver {
	return &resolver{turns: make(chan resolution, maxResolutions), groups: make(map[string]bool)}
}

// add drops what finds no room: the next heartbeat brings it again.
func (r *resolver) add(one resolution) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.groups[one.Group] && len(r.groups) < maxResolutions {
		r.groups[one.Group] = true
		r.turns <- one
	}
}

// run is one background thread, until ctx ends. store must not block.
func (r *resolver) run(ctx context.Context, store func(q *consumer.Query, done func())) {
	for {
		select {
		case <-ctx.Done():
			return
		case one := <-r.turns:
			began := time.Now()
			if one.Resolve(one.visible, func() bool { return time.Since(began) >= resolverTurn }) {
				store(one.Query, func() { r.forget(one.Group) })
			} else {
				r.turns <- one
			}
		}
	}
}

func (r *resolver) forget(group string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.groups, group)
}
