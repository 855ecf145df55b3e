package instance

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// globalPartition stands for the partition of a global store. No task has this number.
const globalPartition = -1

// globals keeps the stores of the global tables up to date. One goroutine writes them, and the threads read what it has
// committed.
//
// In Apache Kafka: GlobalStreamThread.
type globals struct {
	instance *Instance
	stores   map[*task.Store]*localStore
	// loaded is closed when the stores have all records that their topics had at the start.
	loaded   chan struct{}
	warnings rate.Sometimes
	// problem is the error of follow until a later call has found all topics again. It is nil without such an error.
	problem atomic.Pointer[error]
}

func newGlobals(in *Instance) *globals {
	g := &globals{instance: in, stores: map[*task.Store]*localStore{}, loaded: make(chan struct{})}
	g.warnings.Interval = time.Minute
	buffer := in.db.NewBuffer()
	for _, definition := range in.topology.Globals {
		store := buffer.Open(in.storeID(definition.Name, globalPartition))
		g.stores[definition] = &localStore{Store: store, definition: definition, onNullKey: g.countNullKey}
	}
	return g
}

func (g *globals) close() {
	for _, s := range g.stores {
		s.Close()
	}
}

func (g *globals) isLoaded() bool {
	select {
	case <-g.loaded:
		return true
	default:
		return false
	}
}

// follow reads the topics until ctx ends or an error occurs. It can be called again after an error.
func (g *globals) follow(ctx context.Context) (err error) {
	if len(g.stores) == 0 {
		close(g.loaded)
		return nil
	}
	defer func() {
		if err != nil {
			g.problem.Store(&err)
		}
	}()
	// A fetch that waits for records would block the shared client's connection.
	c, err := newCluster(g.instance.application(), g.instance.clientOptions)
	if err != nil {
		return err
	}
	defer c.client.Close()
	f := newFetcher(c, g.instance.scheduler)
	defer f.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, s := range g.stores {
		defer s.stopFollowing()
		if err := g.startFollowing(ctx, f, s); err != nil {
			return err
		}
	}
	g.problem.Store(nil)
	for {
		if !g.isLoaded() && g.lag() == 0 {
			close(g.loaded)
		}
		for _, s := range g.stores {
			if !g.isLoaded() && s.hasNewLeader(f) {
				return fmt.Errorf("topic %s of a global table has a new leader", s.definition.Changelog)
			}
		}
		if err := f.send(ctx); err != nil {
			return err
		}
		select {
		case result := <-f.results:
			if err := f.handle(result); err != nil {
				return err
			}
		case <-time.After(f.untilNextSend()):
		case <-ctx.Done():
			return nil
		}
	}
}

func (g *globals) startFollowing(ctx context.Context, f *fetcher, s *localStore) error {
	in, topic := g.instance, s.definition.Changelog
	if err := f.loadTopics(ctx, topic); err != nil {
		return err
	}
	metadata, exists := f.topics[topic]
	s.changelog = partitionsOf(map[string]fetch.Metadata{topic: metadata})
	ranges, err := in.cluster.listRanges(ctx, f.topics, s.changelog)
	if err != nil {
		return err
	}
	if !exists || !hasAll(ranges, s.changelog) {
		return fmt.Errorf("topic %s of a global table does not exist or is unavailable", topic)
	}
	l := newLogs(f, ranges)
	reason, err := s.staleReason(ctx, l)
	if err != nil {
		return err
	}
	if reason != "" && g.isLoaded() {
		// Joins would miss rows while the store is filled again.
		return fatal(client.WithHint(
			fmt.Errorf("global table %s must be loaded again, because %s", s.definition.Name, reason),
			"start the application again"))
	}
	if err := s.prepare(in.logger, reason, l); err != nil {
		return in.shared.explainStateError(err)
	}
	s.follow(f, ranges, in.metrics.taskRestored.WithLabelValues("global", "global"))
	if lag := s.lag(); lag > 0 && !g.isLoaded() {
		in.logger.Info("Loading a global table", "topic", topic, "records", lag)
	}
	return nil
}

func (g *globals) lag() (lag int64) {
	for _, s := range g.stores {
		lag += s.lag()
	}
	return lag
}

// globalReader is a global store as a task sees it. It implements task.Bytes, although operators only read it.
type globalReader struct{ *state.Reader }

func (globalReader) Set(_, _ []byte) { panic("a task wrote to a global store") }

func (globalReader) Delete([]byte) { panic("a task wrote to a global store") }
