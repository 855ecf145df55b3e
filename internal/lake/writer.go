package lake

import (
	"context"
	"log/slog"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/cpus"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
)

// minWorkers is the number of tables that a small broker works on at once. It can exceed the CPUs, because a worker
// often waits for the store.
const minWorkers = 4

// Options connects a Writer to its broker.
type Options struct {
	Broker  source.Broker
	Catalog table.Catalog
	// Connect returns a connection to this broker that may read all topics, and a function that closes it.
	Connect func() (kmsg.Requestor, func(), error)
	// Registry returns the schema registry as the table of a topic may see it.
	Registry func(topic string) registryclient.Transport
	Logger   *slog.Logger
	// Admission, if not nil, paces all conversion and maintenance.
	Admission *admission.Controller
}

// Writer writes and maintains the tables of one broker.
type Writer struct {
	Options
	limits  limits
	schemas serde.Cache
	// workers holds the workers that are not converting records. Tables wait for one in the order of their arrival.
	workers chan *worker
	// maintenance admits one table at a time.
	maintenance *semaphore.Weighted
}

// worker is the right to convert records. It has its own connection, so that a slow read delays no other table.
type worker struct {
	// broker and close are nil until the first fetch.
	broker kmsg.Requestor
	close  func()
}

// NewWriter returns a Writer that does nothing until Run is called.
func NewWriter(o Options) *Writer {
	w := &Writer{
		Options:     o,
		limits:      defaultLimits,
		workers:     make(chan *worker, max(minWorkers, cpus.Available()/2)),
		maintenance: semaphore.NewWeighted(1),
	}
	for range cap(w.workers) {
		w.workers <- new(worker)
	}
	return w
}

// Run keeps a task running for each topic that has a table. It returns when ctx has ended and all work has stopped.
func (w *Writer) Run(ctx context.Context) {
	var running sync.WaitGroup
	tasks := map[kafka.UUID]context.CancelFunc{}
	for ctx.Err() == nil {
		names, changed := w.Broker.Topics()
		previous := tasks
		tasks = map[kafka.UUID]context.CancelFunc{}
		for _, name := range names {
			topic, ok := w.Broker.Topic(name)
			if !ok {
				continue
			}
			tasks[topic.ID] = previous[topic.ID]
			if tasks[topic.ID] == nil {
				tasks[topic.ID] = w.newTask(topic).start(ctx, &running)
			}
			delete(previous, topic.ID)
		}
		for _, stop := range previous {
			stop()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	running.Wait()
	for range cap(w.workers) {
		if idle := <-w.workers; idle.close != nil {
			idle.close()
		}
	}
}
