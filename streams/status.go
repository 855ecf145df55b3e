package streams

import (
	"fmt"
	"net/http"
)

// A Phase says what an [Instance] is doing. An instance can move between the first four phases at any time, for example
// when another instance joins or fails.
//
// In Apache Kafka: KafkaStreams.State.
type Phase string

const (
	// Starting means that the instance is loading its global tables, or is waiting for its assignment.
	Starting Phase = "starting"
	// Restoring means that at least one task of the instance is not running yet, usually because its state is being
	// restored. Queries for its keys wait.
	Restoring Phase = "restoring"
	// Running means that all tasks of the instance are running. It may have no task, or may only be copying state as a
	// standby or for a warm-up. The tasks may have a backlog.
	Running Phase = "running"
	// Retrying means that the instance is waiting for a problem to end, such as a missing input topic, a commit that
	// failed or [ErrUnavailable]. It continues by itself.
	Retrying Phase = "retrying"
	// Stopping means that the context of [Topology.Start] has ended, or that the instance has failed.
	Stopping Phase = "stopping"
	// Stopped means that [Instance.Wait] returns at once.
	Stopped Phase = "stopped"
)

// Status describes an [Instance] at one moment.
type Status struct {
	Phase Phase
	// Tasks is the number of tasks that the instance runs or restores, without standby and warm-up tasks.
	Tasks int
	// Lag is the number of input and changelog offsets that these tasks are known to lack.
	Lag int64
	// Err is the problem in the phase Retrying, and the result of [Instance.Wait] in the phase Stopped. Otherwise it is
	// nil.
	Err error
}

// Status returns the current status. It does not block, and sends no request. An instance without input can therefore
// stay in the phase [Running] while the cluster is unreachable.
func (in *Instance) Status() Status {
	phase, err := in.running.Phase()
	status := Status{Phase: Phase(phase), Err: withRecordError(err)}
	if status.Phase != Stopped {
		tasks := in.running.Status()
		status.Tasks, status.Lag = tasks.Tasks, tasks.Lag
	}
	return status
}

// Readiness returns a handler for a readiness probe. It responds with status 200 in the phase [Running], and with 503
// in all others. The body is the name of the phase. It leaves out the error, which can quote a record.
//
// Do not use it as a liveness probe, because a restart does not shorten a restore or an outage. End the program when
// [Instance.Wait] returns instead.
func (in *Instance) Readiness() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		phase := in.Status().Phase
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if phase != Running {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = fmt.Fprintln(w, phase) // A probe needs only the status code.
	})
}
