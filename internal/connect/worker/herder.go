package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/api"
)

const (
	// attemptTimeout limits one attempt of an operation on Kafka that the herder repeats.
	attemptTimeout = 30 * time.Second
	// farewellTimeout limits each request of a worker that stops.
	farewellTimeout = 3 * time.Second
)

// retryPolicy sets the delays before the herder repeats an operation on Kafka.
var retryPolicy = backoff.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second}

// herder is the state of a running worker. Each call of Worker.Run begins with a new one.
//
// One mutex guards the state, and nothing does I/O while holding it. Every change goes through update, which starts and
// stops the local tasks and then wakes the goroutines that wait in await. These goroutines compare the state with what
// it should be, and write the difference to Kafka. They do not consume events, so a failed write needs no special care.
type herder struct {
	worker     *Worker
	settings   *Settings
	logger     *slog.Logger
	wasStarted atomic.Bool
	// abandon ends run, so that Worker.Run builds a new herder from the topics.
	abandon context.CancelFunc
	// replaced is closed when the worker has the next herder.
	replaced chan struct{}
	// The clients are set before hasStarted.
	client               *kgo.Client
	configLog, statusLog *topicLog
	// writing lets one goroutine at a time write to the config topic, and asking lets one ask for reports.
	writing, asking *semaphore.Weighted

	mu sync.Mutex
	// changed is closed and replaced by each update.
	changed  chan struct{}
	configs  *configState
	statuses *statusState
	member   membership
	tasks    map[api.TaskID]*localTask
	// released holds the tasks that have left this worker, until the status topic says so.
	released map[api.TaskID]bool
	// unsavedIncidents holds the incidents of each task for which the status topic is out of date.
	unsavedIncidents map[api.TaskID]incidents
	// hasStarted is true once the worker has read its topics and received an assignment.
	hasStarted bool
	// stopReason is set when the worker begins to stop.
	stopReason error
	// obstacle is the latest error that has kept the worker from starting, or from reaching its group.
	obstacle error
}

func newHerder(w *Worker) *herder {
	return &herder{
		worker: w, settings: w.opts.Settings, logger: w.opts.Logger, replaced: make(chan struct{}),
		writing: semaphore.NewWeighted(1), asking: semaphore.NewWeighted(1),
		changed: make(chan struct{}), configs: newConfigState(w.opts.Catalog), statuses: newStatusState(),
		member: membership{generation: noGeneration},
		tasks:  map[api.TaskID]*localTask{}, released: map[api.TaskID]bool{},

		unsavedIncidents: map[api.TaskID]incidents{},
	}
}

// locked calls do with the mutex held. do may change only what no task and no waiting goroutine depends on.
func (h *herder) locked(do func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do()
}

// update calls change with the mutex held, and then acts on the new state.
func (h *herder) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
	h.reconcileTasks()
	close(h.changed)
	h.changed = make(chan struct{})
}

// await waits until isDone returns true, or until ctx ends. It calls isDone with the mutex held.
func (h *herder) await(ctx context.Context, isDone func() bool) error {
	for {
		h.mu.Lock()
		done, changed := isDone(), h.changed
		h.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitFor is like await with a timeout. It reports whether isDone has returned true.
func (h *herder) awaitFor(ctx context.Context, timeout time.Duration, isDone func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return h.await(ctx, isDone) == nil
}

// fatalError is an error that retries cannot resolve. It ends Worker.Run.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func fatalf(format string, args ...any) error { return fatalError{fmt.Errorf(format, args...)} }

// retry calls attempt until it succeeds, its error is a fatalError, or ctx ends. goal names the operation in the log.
func (h *herder) retry(ctx context.Context, goal string, attempt func() error) error {
	return retryPolicy.Retry(ctx, attempt, func(err error, failures int) bool {
		if _, isFatal := errors.AsType[fatalError](err); isFatal || ctx.Err() != nil {
			return false
		}
		// The logarithmic spacing keeps a long outage from filling the log.
		if failures > 0 && failures&(failures-1) == 0 {
			h.logger.Warn("An operation of the Connect worker has failed, and is retried", "goal", goal, "error", err)
		}
		return true
	})
}

// noteObstacle records the result of an attempt for health, and returns it.
func (h *herder) noteObstacle(err error) error {
	h.locked(func() { h.obstacle = err })
	return err
}

// run returns nil when ctx has ended, or when the herder has been abandoned.
func (h *herder) run(ctx context.Context) (err error) {
	ctx, h.abandon = context.WithCancel(ctx)
	defer h.abandon()
	defer func() {
		if ctx.Err() != nil {
			err = nil
		}
		h.beginStop(err)
	}()
	h.client, err = h.worker.opts.Host.NewClient(nil, kgo.MetadataMinAge(metadataMinAge), client.WatchBrokers())
	if err != nil {
		return err
	}
	defer h.client.Close()
	if err = h.lookupOrigin(ctx); err != nil {
		return err
	}
	if h.configLog, err = h.openLog(ctx, h.settings.configs, h.applyConfig); err != nil {
		return err
	}
	defer h.configLog.close()
	if h.statusLog, err = h.openLog(ctx, h.settings.statuses, h.applyStatus); err != nil {
		return err
	}
	defer h.statusLog.close()
	if h.origin().Mirror == "" { // Otherwise the mirror creates the topic, with the partitions of its source.
		if err = h.prepareTopic(ctx, h.settings.offsets); err != nil {
			return err
		}
	}
	return h.serve(ctx)
}

// serve runs the goroutines of a group member. They outlive ctx, because the worker must keep its membership until its
// tasks have stopped. Otherwise the group would start them elsewhere too early.
func (h *herder) serve(ctx context.Context) (err error) {
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var goroutines sync.WaitGroup
	failure := make(chan error, 1)
	goroutines.Go(func() { failure <- h.keepJoining(background) })
	goroutines.Go(func() { h.keepHeartbeating(background) })
	goroutines.Go(func() { h.keepPublishing(background) })
	goroutines.Go(func() { h.keepPreparingTasks(background) })
	goroutines.Go(func() { h.keepCheckingOrigin(background) })
	select {
	case <-ctx.Done():
	case err = <-failure:
	}
	h.beginStop(err)
	if !h.awaitFor(background, h.settings.ShutdownTimeout+farewellTimeout, func() bool { return len(h.tasks) == 0 }) {
		h.logger.Warn("The Connect worker leaves its group although some of its tasks have not stopped")
	}
	h.awaitFor(background, farewellTimeout, func() bool { return len(h.released) == 0 })
	cancel()
	goroutines.Wait()
	h.leave(context.WithoutCancel(ctx))
	return err
}

// beginStop stops the tasks and rejects further requests. reason is nil for a graceful stop.
func (h *herder) beginStop(reason error) {
	h.update(func() { h.stopReason = cmp.Or(h.stopReason, reason, errors.New("it is shutting down")) })
}

// errRestarting is the stopReason of a herder that Worker.Run is about to replace.
var errRestarting = errors.New("it reads its topics again")

// restart abandons the herder, and makes new requests wait for the next one.
func (h *herder) restart() {
	h.beginStop(errRestarting)
	h.abandon()
}

func healthy() api.Health {
	return api.Health{Status: api.Healthy, Message: "Worker has completed startup and is ready to handle requests."}
}

func (h *herder) health() api.Health {
	h.mu.Lock()
	defer h.mu.Unlock()
	var detail string
	if h.obstacle != nil {
		detail = " The latest error is: " + h.obstacle.Error()
	}
	switch {
	case h.stopReason != nil && !errors.Is(h.stopReason, errRestarting):
		return api.Health{Status: api.Unhealthy, Message: "The worker has stopped: " + h.stopReason.Error()}
	case !h.hasStarted || h.stopReason != nil:
		return api.Health{Status: api.Starting, Message: "Worker is still starting up." + detail}
	case time.Since(h.member.lastContact) > h.settings.sessionTimeout:
		return api.Health{Status: api.Unhealthy, Message: "The worker cannot reach its group coordinator." + detail}
	}
	return healthy()
}
