package instance

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/streams/task"
)

// Status describes what the threads of an instance are doing.
type Status struct {
	// Ready indicates that all threads have their assignments, and that all active tasks are running.
	Ready bool
	// Tasks is the number of active tasks.
	Tasks int
	// Lag is the number of input and changelog offsets that the active tasks are known to lack. It includes those
	// that wait for the end of a transaction. IsLagPartial is true if the leader of an input does not respond.
	Lag          int64
	IsLagPartial bool
	// Problem is the reason why a thread is retrying, or why the coordinator assigns no tasks. It may be nil.
	Problem error
	// WaitingFor is what holds the windows or joins of a task back. It may be zero.
	WaitingFor task.Obstacle
	// isOnlyStale indicates that the coordinator reports nothing but a later version of the topology.
	isOnlyStale bool
}

// Status returns the current status. It does not block.
func (in *Instance) Status() Status {
	total := Status{Ready: true}
	for _, t := range in.threads {
		status, group := t.status.Load(), t.groupStatus.Load()
		total.Ready = total.Ready && status.Ready && group.Ready
		total.Tasks += status.Tasks
		total.Lag += status.Lag
		total.IsLagPartial = total.IsLagPartial || status.IsLagPartial
		total.WaitingFor = cmp.Or(total.WaitingFor, status.WaitingFor)
		total.Problem = cmp.Or(total.Problem, group.Problem, status.Problem)
	}
	return total
}

// Phase is the stage of an instance's life. Package streams documents the values.
type Phase string

// These are all phases.
const (
	Starting  Phase = "starting"
	Restoring Phase = "restoring"
	Running   Phase = "running"
	Retrying  Phase = "retrying"
	Stopping  Phase = "stopping"
	Stopped   Phase = "stopped"
)

// Phase returns the current phase. The error is the reason for Retrying, or the result of Wait for Stopped. It does not
// block.
//
// Unlike Status, it does not count a later version of the topology as a problem. Otherwise the first new instance of a
// rolling upgrade would make all old ones fail their readiness probes, although they still run their tasks.
func (in *Instance) Phase() (Phase, error) {
	select {
	case <-in.done:
		return Stopped, in.err
	default:
	}
	select {
	case <-in.stopping:
		return Stopping, nil
	default:
	}
	if problem := in.globals.problem.Load(); problem != nil {
		return Retrying, withHintInText(*problem)
	}
	phase := Running
	for _, t := range in.threads {
		status, group := t.status.Load(), t.groupStatus.Load()
		if group.isOnlyStale {
			group = &Status{Ready: true}
		}
		switch problem := cmp.Or(group.Problem, status.Problem); {
		case problem != nil:
			return Retrying, withHintInText(problem)
		case !group.Ready || !status.Ready && status.Tasks == 0:
			phase = Starting
		case !status.Ready && phase == Running:
			phase = Restoring
		}
	}
	return phase, nil
}

// publishStatus updates the thread's status. The error of the previous session stays until this one has committed or
// has no work, because this one may be about to fail in the same way.
func (s *session) publishStatus() {
	status := Status{Ready: s.isAssigned}
	var unstable int64
	for _, owned := range s.tasks {
		if owned.role == active {
			status.Tasks++
			status.Ready = status.Ready && owned.task != nil
			status.Lag += owned.restoreLag() + owned.inputLag()
			status.WaitingFor = cmp.Or(status.WaitingFor, owned.waitingFor)
			for _, c := range owned.cursors {
				unstable += c.unstable
				status.IsLagPartial = status.IsLagPartial || c.isStale
			}
		}
	}
	if !s.hasCommitted && (!status.Ready || status.Lag > 0 || s.isBusy()) {
		status.Problem = s.status.Load().Problem
	}
	status.Lag += unstable // These offsets are no work yet.
	s.status.Store(&status)
}

// Counters counts the records of an application in this process. The zero value is ready for concurrent use.
type Counters struct {
	processed, produced, late, failed, dropped atomic.Int64
	lastError                                  atomic.Pointer[error]

	mu          sync.Mutex
	skipped     map[string]int64
	lastSkipped time.Time
}

// Counts holds the values of Counters. A record counts again if it is processed again after a failure.
type Counts struct {
	// Processed and Produced count input and output records, without those of repartition topics.
	Processed int64 `json:"processed"`
	Produced  int64 `json:"produced"`
	// Late counts the records that arrived after the grace period, Failed those with an error, and Dropped those that
	// were ignored for another reason, such as a null key.
	Late    int64 `json:"late"`
	Failed  int64 `json:"failed"`
	Dropped int64 `json:"dropped"`
	// Skipped counts all skipped records by task.DropReason.Code, including those without a partner in a join.
	Skipped map[string]int64 `json:"skipped,omitempty"`
	// LastSkipped is the time of the last skip whose reason is not expected. It may be zero.
	LastSkipped time.Time `json:"lastSkipped,omitzero"`
	// LastRowError describes the last failed record.
	LastRowError string `json:"lastRowError,omitempty"`
}

// maxRowErrorSize limits Counts.LastRowError, in bytes.
const maxRowErrorSize = 1 << 10

// CountFailure counts a record that has failed without stopping the application.
func (c *Counters) CountFailure(err error) {
	c.failed.Add(1)
	c.lastError.Store(&err)
}

func (c *Counters) countSkipped(reason task.DropReason, n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.skipped == nil {
		c.skipped = map[string]int64{}
	}
	c.skipped[reason.Code()] += n
	if !reason.IsExpected() {
		c.lastSkipped = time.Now()
	}
}

// Load returns the current values.
func (c *Counters) Load() Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := Counts{
		Processed: c.processed.Load(), Produced: c.produced.Load(),
		Late: c.late.Load(), Failed: c.failed.Load(), Dropped: c.dropped.Load(), Skipped: maps.Clone(c.skipped),
		LastSkipped: c.lastSkipped,
	}
	if err := c.lastError.Load(); err != nil {
		text := (*err).Error()
		counts.LastRowError = human.Truncate(text, maxRowErrorSize)
	}
	return counts
}
