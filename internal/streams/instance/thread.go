package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/client/pace"
)

// thread runs one session after another.
type thread struct {
	*Instance
	// name is the member ID and the transactional ID. It depends only on the state directory and the thread's number,
	// so a restarted process takes the place of its predecessor.
	name   string
	number string
	logger *slog.Logger
	// keepsMembership indicates that the last session failed without leaving the group, so that the next session gets
	// the same tasks.
	keepsMembership bool
	// pace outlasts the sessions, because a transaction that is too large ends its session.
	pace pace.Pace

	// The session publishes status, and its member publishes groupStatus.
	status, groupStatus atomic.Pointer[Status]

	warnings   *rate.Limiter
	suppressed atomic.Int64
}

func newThread(in *Instance, number int) *thread {
	t := &thread{
		Instance: in,
		name:     fmt.Sprintf("%s-%s-%d", in.application(), in.db.ProcessID(), number),
		number:   strconv.Itoa(number),
		logger:   in.logger.With("thread", number),
		warnings: rate.NewLimiter(rate.Every(time.Second), 20),
	}
	t.status.Store(&Status{})
	t.groupStatus.Store(&Status{})
	return t
}

// run returns nil after ctx has ended, or a fatal error.
func (t *thread) run(ctx context.Context) error {
	t.metrics.aliveThreads.Inc()
	defer t.metrics.aliveThreads.Dec()
	defer t.leaveAfterFailure(ctx)
	return t.retry(ctx, t.logger, func() error {
		err := runSession(ctx, t)
		if errors.Is(err, ErrTopicsMismatch) {
			err = t.growSortBuffers(ctx, err)
		}
		t.status.Store(&Status{Problem: err})
		if err != nil {
			t.metrics.sessionFailures.WithLabelValues(t.number).Inc()
		}
		return err
	})
}

// leaveAfterFailure leaves the group if the thread stops while it waits to retry. The other members would otherwise
// get its tasks only after the coordinator has missed its heartbeats.
func (t *thread) leaveAfterFailure(ctx context.Context) {
	if !t.keepsMembership {
		return
	}
	if c, err := newCluster(t.application(), t.clientOptions); err == nil {
		defer c.client.Close()
		newMember(t, c).leave(ctx)
	}
}

// warn logs a warning that can occur for every record. It limits the rate, and says how many warnings it has left out.
func (t *thread) warn(message string, args ...any) {
	if !t.warnings.Allow() {
		t.suppressed.Add(1)
		return
	}
	if n := t.suppressed.Swap(0); n > 0 {
		args = append(args, "suppressedWarnings", n)
	}
	t.logger.Warn(message, args...) //nolint:sloglint // The callers pass constants.
}

// taskOffsets returns the sum of the changelog offsets of each task that has state on this instance's disk. With it,
// the coordinator places a task where its state is, and knows when a warm-up task has caught up.
func (in *Instance) taskOffsets() map[taskID]int64 {
	offsets := map[taskID]int64{}
	for id, checkpoint := range in.db.Checkpoints(in.application()) {
		if _, sub := in.topology.FindStore(id.Name); sub != nil && id.Partition >= 0 && len(checkpoint.Offsets) == 1 {
			offsets[taskID{sub.ID, id.Partition}] += checkpoint.Offsets[0]
		}
	}
	return offsets
}
