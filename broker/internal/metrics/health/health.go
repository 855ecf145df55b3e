package health

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/lifecycle"
	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// Report is the result of a liveness or readiness check.
type Report struct {
	// OK is true if the check has passed.
	OK bool `json:"ok"`
	// Reasons explain a failed check. They also list problems that do not fail the check.
	Reasons []Reason `json:"reasons"`
}

// Reason describes one problem of a node.
type Reason struct {
	// Component is "node", "start", "catch-up", "controller", "demotion", "symptoms", "log.dirs" or "logs".
	Component string `json:"component"`
	Detail    string `json:"detail"`
}

// warn adds a problem that does not fail the check.
func (r *Report) warn(component, format string, args ...any) {
	r.Reasons = append(r.Reasons, Reason{Component: component, Detail: fmt.Sprintf(format, args...)})
}

// fail adds a problem that fails the check.
func (r *Report) fail(component, format string, args ...any) {
	r.OK = false
	r.warn(component, format, args...)
}

// Components are the parts of a running node that determine its readiness.
type Components struct {
	// NoControllerReason returns the reason why no controller is active, or nil if one is.
	NoControllerReason func() error
	// StallError returns the reason why the node cannot keep up with the cluster's metadata, or nil if it can.
	StallError func() error
	// CatchUpError returns the reason why the node has not caught up since its start, or nil if it has.
	CatchUpError func() error
	// IsDecommissioned, if not nil, reports whether the node's decommission is complete.
	IsDecommissioned func() bool
	NodeID           kafka.NodeID
	// Image returns the committed metadata, and Symptoms the symptoms that the node sees. Both may be nil.
	Image    func() *metadata.Image
	Symptoms func() []liveness.Symptom
	// Lifecycle and Logs are nil on a node without the broker role.
	Lifecycle *lifecycle.Lifecycle
	Logs      *storage.Manager
}

// StateGauge is the part of metrics.Exporter that publishes the state of the broker.
type StateGauge interface {
	State() metrics.BrokerState
	SetState(metrics.BrokerState)
}

// Monitor tracks the state of a node while it starts, runs and stops. It is safe for concurrent use.
type Monitor struct {
	failure func() error
	metrics StateGauge
	loading *storage.LoadProgress

	// phase describes the current step of the startup or the shutdown.
	phase atomic.Pointer[string]
	// blocker optionally holds a function that explains why the current startup or shutdown step cannot finish.
	blocker atomic.Pointer[func() error]
	// running holds the components that the readiness check inspects. It is nil before the node serves clients and
	// after its shutdown has begun.
	running atomic.Pointer[Components]
}

// NewMonitor returns the health monitor of a starting node. The function failure must return the node's fatal error, or
// nil. The monitor publishes the broker state through the metrics exporter, and reads the progress of log recovery from
// the argument loading.
func NewMonitor(failure func() error, exporter StateGauge, loading *storage.LoadProgress) *Monitor {
	return &Monitor{failure: failure, metrics: exporter, loading: loading}
}

// SetPhase records the startup or shutdown step that the node is executing, such as "recovering logs". It also clears
// any explanation, set with SetBlocker, of why the previous step could not finish.
func (m *Monitor) SetPhase(phase string) {
	m.blocker.Store(nil)
	m.phase.Store(&phase)
}

// SetBlocker registers a function that explains why the current startup or shutdown step cannot finish. The function
// returns nil if nothing blocks the step.
func (m *Monitor) SetBlocker(reason func() error) { m.blocker.Store(&reason) }

// SetRunning records that the startup is complete.
func (m *Monitor) SetRunning(c Components) {
	m.running.Store(&c)
	m.metrics.SetState(metrics.Running)
}

// SetStopping records that the shutdown has begun, so that the node is no longer ready.
func (m *Monitor) SetStopping() {
	m.SetPhase("stopping")
	m.running.Store(nil)
	m.metrics.SetState(metrics.PendingControlledShutdown)
}

// Liveness fails only if the node has failed and must be restarted.
func (m *Monitor) Liveness() Report {
	r := Report{OK: true, Reasons: []Reason{}}
	if err := m.failure(); err != nil {
		r.fail("node", "a part of the node has failed, and the node is about to stop: %v", err)
	}
	return r
}

// Readiness passes if clients may be sent to the node. After a start, the node must also have caught up once, so that a
// rolling restart does not stop the next node too early.
//
// Offline log directories and damaged logs are listed, but the check passes while at least one directory is online. If
// a load balancer removed the node, clients would also lose its healthy partitions.
//
// Directories that reject writes never fail the check. Consumers can still read, and the requests that free space by
// deleting records or topics must reach the node. A rolling restart would also wait forever for a node that only an
// operator or retention can make ready. Alerts should use the metrics or "moldau cluster health" instead.
func (m *Monitor) Readiness() Report {
	r := m.Liveness()
	c := m.running.Load()
	if c == nil {
		r.fail("start", "%s", m.progress())
		return r
	}
	if c.IsDecommissioned != nil && c.IsDecommissioned() {
		r.fail("controller", "%v", lifecycle.ErrDecommissioned)
		return r
	}
	if err := c.NoControllerReason(); err != nil {
		r.fail("controller", "no controller is active: %v", err)
	}
	stalled := c.StallError()
	if stalled != nil {
		r.fail("controller", "this node cannot keep up with the cluster's metadata: %v", stalled)
	}
	if err := c.CatchUpError(); err != nil {
		r.fail("catch-up", "%v", err)
	}
	hasHungDisk := r.checkSymptoms(c)
	if c.Lifecycle == nil {
		return r
	}
	if c.Lifecycle.MissesDemotion() {
		r.fail("demotion", "the broker is demoted, and refuses clients because it cannot apply the cluster's metadata")
	}
	if err := c.Lifecycle.LostError(); err != nil {
		r.fail("controller", "the broker is not registered any more (%v): "+
			"it was unregistered, or another node has its node.id; restart it to register it again", err)
	} else if c.Lifecycle.IsFenced() && stalled == nil {
		r.fail("controller", "the broker is fenced: the active controller does not receive its heartbeats")
	}
	if !hasHungDisk { // The check of the logs reads the disks.
		r.checkLogs(c.Logs)
	}
	return r
}

// checkSymptoms adds the node's demotion and its symptoms to the report. Only an automatic demotion fails the check.
// The controller limits those to a minority of the nodes, whereas all nodes can have symptoms at once.
func (r *Report) checkSymptoms(c *Components) (hasHungDisk bool) {
	if c.Image == nil {
		return false
	}
	if d, ok := c.Image().Demotion(c.NodeID); ok && d.Cause == operations.CauseManual {
		r.warn("demotion", "the node is demoted: %s", d.Detail)
	} else if ok {
		r.fail("demotion", "the node is demoted: %s", d.Detail)
	}
	for _, s := range c.Symptoms() {
		r.warn("symptoms", "%s", s.Describe(c.NodeID))
		hasHungDisk = hasHungDisk || s.Cause == operations.CauseDisk
	}
	return hasHungDisk
}

// maxListedLogs limits the number of damaged logs that a report names.
const maxListedLogs = 20

// checkLogs adds the offline and unwritable log directories and the damaged logs to the report.
func (r *Report) checkLogs(logs *storage.Manager) {
	dirs := logs.Dirs()
	offline := 0
	for _, d := range dirs {
		if d.Err != nil {
			offline++
			r.warn("log.dirs", "%s is offline: %v", d.Path, d.Err)
		}
	}
	if offline == len(dirs) {
		r.OK = false
	}
	for _, s := range logs.Exhaustions() {
		r.warn("log.dirs", "%s has rejected writes since %s, but still serves reads: %v",
			s.Dir, s.Since.UTC().Format(time.RFC3339), s.Err)
	}
	damaged := logs.DamagedLogs()
	for i, l := range damaged {
		if i == maxListedLogs {
			r.warn("logs", "%d more partitions are offline", len(damaged)-i)
			return
		}
		r.warn("logs", "partition %v is offline, its log is damaged: %v; "+
			"stop the node; if the partition has other replicas, move its directory out of the log directory, "+
			"otherwise restore its files or run moldau log repair %s",
			l.TopicPartition(), l.Damage(), l.Dir())
	}
}

// progress returns a description of the current startup or shutdown step. It includes the progress of log recovery, or
// the reason why the step cannot finish.
func (m *Monitor) progress() string {
	phase := "starting"
	if p := m.phase.Load(); p != nil {
		phase = *p
	}
	if m.metrics.State() == metrics.Recovery {
		opened, found := m.loading.Logs()
		return fmt.Sprintf("%s: %d of %d", phase, opened, found)
	}
	if blocker := m.blocker.Load(); blocker != nil {
		if err := (*blocker)(); err != nil {
			return phase + ": " + err.Error()
		}
	}
	return phase
}

// ServeHTTP writes the report with the status 200 or 503. The body is JSON if the client accepts JSON, and lines of
// text otherwise.
func (r Report) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	status := http.StatusOK
	text := "ok\n"
	if !r.OK {
		status = http.StatusServiceUnavailable
		text = "not ok\n"
	}
	w.Header().Set("Cache-Control", "no-store")
	if strings.Contains(req.Header.Get("Accept"), "json") {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(r) // Ignore a write error, which only means that the client has disconnected.
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	for _, reason := range r.Reasons {
		text += reason.Component + ": " + reason.Detail + "\n"
	}
	_, _ = io.WriteString(w, text) // Ignore a write error, which only means that the client has disconnected.
}
