package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// drainTimeout is how long a stopping task may take to finish and commit its current records. It is shorter than
	// the default of task.shutdown.graceful.timeout.ms, after which the worker kills the task.
	drainTimeout = 3 * time.Second
	// reportInterval is the time between two calls of Supervisor.Report.
	reportInterval = time.Second
)

// job holds what all methods of Local need for one connector.
type job struct {
	*catalog.Pipeline
	spec    Spec
	host    Host
	logger  *slog.Logger
	monitor *monitor
	// pace is Local.Pace, and may be nil.
	pace func(context.Context)
}

// newJob builds the pipeline of a connector.
func (l *Local) newJob(spec Spec, isDryRun bool) (*job, error) {
	converters := connect.ConverterOptions{Registry: l.Host.Registry(spec.Creator), IsDryRun: isDryRun}
	m, env := &monitor{logger: l.Logger, changes: map[string]bool{}}, spec.Worker.Environment
	env.Monitor = m
	pipeline, err := l.Catalog.Build(spec.Config, env, converters)
	m.acceptsChanges = err == nil && !pipeline.Config.Bool(catalog.ChangeAlertKey)
	for _, e := range catalog.SettingErrors(err) {
		if slices.Contains(spec.Provided, e.Name) {
			// The error can quote a part of the value, which Redact would not find.
			e.Err = errors.New("the value from the config provider is not valid for this setting")
		}
	}
	return &job{Pipeline: pipeline, spec: spec, host: l.Host, logger: l.Logger, monitor: m, pace: l.Pace}, err
}

// awaitAdmission pauses the task while it has used its share of the node's CPU time.
func (j *job) awaitAdmission(ctx context.Context) {
	if j.pace != nil {
		j.pace(ctx)
	}
}

// Run implements Runner.
//
// A task has two contexts. The end of ctx asks it to take no new records. Its own context, which the connector receives
// in Open, ends when the task has committed the remaining records, or after drainTimeout.
func (l *Local) Run(ctx context.Context, spec Spec, supervisor Supervisor) (err error) {
	defer spec.redactError(&err)
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, end) })()
	j, err := l.newJob(spec, false)
	if err != nil {
		return fmt.Errorf("the configuration is invalid: %w", err)
	}
	j.monitor.setWarnings(&spec, j.Warnings)
	if j.monitor.acceptsChanges {
		j.monitor.SetAlert(changeAlert, "") // This removes the incident of an earlier task.
	}
	opened, done := make(chan struct{}), make(chan error, 1)
	run := lifecycle{job: j, stopping: ctx, end: end, supervisor: supervisor, opened: opened}
	go func() {
		if j.Kind == catalog.Source {
			done <- runSource(life, run)
		} else {
			done <- runSink(life, run)
		}
	}()
	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-done:
			supervisor.Report(j.monitor.snapshot(&spec))
			if ctx.Err() == nil {
				return err
			} else if err != nil && !errors.Is(err, context.Canceled) {
				l.Logger.Warn("Cannot commit the last records of a stopping task", "error", spec.Redact(err.Error()))
			}
			return nil
		case <-opened:
			opened = nil
			j.monitor.update(func(r *Report) { r.IsOpen = true })
		case <-ticker.C:
			if err := cmp.Or(j.monitor.checkDeadline(), j.checkPoll()); err != nil {
				supervisor.Report(j.monitor.snapshot(&spec))
				return err
			}
		}
		supervisor.Report(j.monitor.snapshot(&spec))
	}
}

// checkPoll returns an error if a source has spent more than its limit in one call of Poll.
func (j *job) checkPoll() error {
	var since time.Time
	j.monitor.update(func(r *Report) { since = r.PollingSince })
	if since.IsZero() {
		return nil
	}
	if limit := j.Config.Millis(catalog.PollTimeoutKey); limit > 0 && time.Since(since) >= limit {
		return fmt.Errorf("the source has returned nothing for %s, so it may hang. If it only has no new data, "+
			"raise %s", human.Duration(limit), catalog.PollTimeoutKey)
	}
	return nil
}

// lifecycle connects a running task to Local.Run.
type lifecycle struct {
	*job
	supervisor Supervisor
	// stopping ends when the task must take no new records.
	stopping context.Context
	// end ends the task's own context.
	end func()
	// opened must be closed when the connector's Open method has succeeded.
	opened chan<- struct{}
}

// closeConnector ends the task's context, and then closes its connector.
func (l *lifecycle) closeConnector(connector io.Closer) {
	l.end()
	if err := connector.Close(); err != nil {
		l.logger.Warn("Cannot close the connector", "error", l.spec.Redact(err.Error()))
	}
}

// redactError removes the secrets from the text of *err. The error still matches what it matched before.
func (s *Spec) redactError(err *error) {
	if *err != nil {
		*err = redactedError{*err, s.Redact((*err).Error())}
	}
}

type redactedError struct {
	cause error
	text  string
}

func (e redactedError) Error() string        { return e.text }
func (e redactedError) Is(target error) bool { return errors.Is(e.cause, target) }

// connectorTask returns the context that the connector receives in Open.
func (j *job) connectorTask() connect.Task {
	return connect.Task{
		Connector: j.spec.Connector, Index: j.spec.Index, Count: max(j.spec.Count, 1),
		Logger: j.logger, Monitor: j.monitor, Cluster: j,
	}
}

var _ connect.ClientFactory = (*job)(nil)

// NewPrivilegedClient implements connect.ClientFactory.
func (j *job) NewPrivilegedClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return j.newClient("admin", opts...)
}

// Authorize implements connect.Cluster.
//
// Differs from Kafka: a connector cannot write to the topics in which the cluster, Connect and SQL store their state,
// whatever its ACLs allow. It can write to _schemas only if its setting topics names that topic. In Kafka, a mirror of
// all topics can copy the connectors of another cluster into the worker's config topic, and so start them again.
func (j *job) Authorize(ctx context.Context, p connect.Permission) error {
	isWrite := p.Resource == kmsg.ACLResourceTypeTopic && p.Operation == kmsg.ACLOperationWrite
	copiesSchemas := p.Name == kafka.SchemasTopic && j.Kind == catalog.Source &&
		catalog.NamesSchemas(j.spec.Config["topics"])
	if isWrite && kafka.IsControlTopic(p.Name, j.spec.Worker.ControlTopics...) && !copiesSchemas {
		return fmt.Errorf("%w: the topic %s is internal, so no connector may write to it. Choose another topic",
			connect.ErrDenied, p.Name)
	}
	return j.host.Authorize(ctx, j.spec.Creator, p)
}

// Login implements connect.Cluster.
func (j *job) Login(ctx context.Context, user, password string, from netip.Addr) (connect.User, error) {
	return j.host.Login(ctx, user, password, from)
}

func (j *job) authorizeTopic(ctx context.Context, operation kmsg.ACLOperation, topic string) error {
	return j.Authorize(ctx, connect.Permission{Operation: operation, Resource: kmsg.ACLResourceTypeTopic, Name: topic})
}

// retry calls do until it returns an error that is not retriable, or until ctx ends. While it retries, the task reports
// the error as its problem.
func (j *job) retry(ctx context.Context, do func() error) error {
	err := do()
	if connect.IsRetriable(err) {
		return j.retryAfter(ctx, err, -1, do)
	}
	return err
}

// retryAfter is like retry after a first call that has returned err. It stops after timeout, unless that is negative.
func (j *job) retryAfter(ctx context.Context, err error, timeout time.Duration, do func() error) error {
	defer j.monitor.setProblem(nil)
	policy := backoff.Policy{
		Min: 100 * time.Millisecond,
		Max: min(j.Config.Millis("errors.retry.delay.max.ms"), maxDelay),
	}
	policy.Max = max(policy.Max, time.Millisecond)
	for start, attempt := time.Now(), 0; connect.IsRetriable(err); attempt++ {
		if timeout >= 0 && time.Since(start) >= timeout {
			break
		}
		j.monitor.setProblem(err)
		j.logger.Warn("Retrying after a temporary error", "error", j.spec.Redact(err.Error()), "attempt", attempt+1)
		if policy.Wait(ctx, attempt) != nil {
			break
		}
		j.monitor.update(func(r *Report) { r.Retries++ })
		err = do()
	}
	return err
}

// maxDelay limits the delay between retries, so that a task notices soon when the other system is back.
const maxDelay = 10 * time.Second
