package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/engine/skiplog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// logInterval is the shortest time between two writes of one query to the processing log.
	logInterval = time.Second
	// logRetryInterval replaces logInterval after a failure.
	logRetryInterval = 10 * time.Second
	// logStopTimeout is how long the last write can delay the end of a query.
	logStopTimeout = 3 * time.Second
)

func (c *Config) logTopic() string { return api.InternalPrefix + c.ServiceID + "-processing-log" }

// builtinSource implements planner.Planner.Builtin.
func (c *Config) builtinSource(name string) *catalog.Source {
	if strings.EqualFold(name, skiplog.StreamName) {
		return skiplog.Source(c.logTopic())
	}
	return nil
}

// createLogFor creates the topic of the processing log, if it is among the topics and does not exist.
func (e *Engine) createLogFor(ctx context.Context, topics ...string) error {
	topic := e.config.logTopic()
	if !slices.Contains(topics, topic) {
		return nil
	}
	if _, exists, err := e.cluster.describeTopic(ctx, topic); exists || err != nil {
		return err
	}
	if state, _ := e.definitions.Current(); state.Mirror != "" { // The mirror could not copy the log any more.
		return types.ErrReadOnly.Errorf("the mirror %s has not copied a processing log", state.Mirror).
			WithHint("read the log in the cluster in which the queries run")
	}
	const segmentSize, retentionSize, sevenDays = "16777216", "134217728", "604800000"
	return e.cluster.createInternalTopic(ctx, topic, 1, map[string]string{
		"cleanup.policy": "delete", "segment.bytes": segmentSize, "retention.bytes": retentionSize,
		"retention.ms": sevenDays, "segment.ms": "86400000",
	})
}

// logWriter writes the entries of one job to the processing log, outside the job's transactions. A slow write therefore
// never delays the job. One goroutine uses it.
type logWriter struct {
	engine *Engine
	job    definitions.Job
	buffer *skiplog.Buffer
	// client works for the job's creator. It is nil while the job skips no rows.
	client *kgo.Client
}

func (e *Engine) newLogWriter(job definitions.Job, s settings, built *planner.Query) *logWriter {
	query := skiplog.Query{ID: job.QueryID, Inputs: job.Inputs()}
	if sink := job.Plan.Sink; sink != nil {
		query.Sink = sink.Topic
	}
	show := built.ShowRecord
	if !s.logsRows {
		show = func(*kgo.Record) (key, value []byte) { return nil, nil }
	}
	return &logWriter{engine: e, job: job, buffer: skiplog.NewBuffer(query, show)}
}

// skipOfNull describes an error of planner.Options.OnError.
func skipOfNull(err error, input *kgo.Record) task.Skip {
	if _, isWarning := errors.AsType[format.Warning](err); isWarning {
		return task.Skip{Reason: skiplog.Warning, Err: err} // A record is decoded before its turn, so input is another.
	}
	return task.Skip{Reason: skiplog.FailedExpression, Err: err, Input: input}
}

// run writes entries until ctx ends, and then writes the remaining ones.
func (w *logWriter) run(ctx context.Context) {
	defer w.disconnect()
	var idle <-chan time.Time
	for ctx.Err() == nil {
		select {
		case <-w.buffer.Filled():
			_ = pause.For(ctx, w.flush(ctx, statementTimeout))
			idle = time.After(idleClusterTime)
		case <-idle:
			w.disconnect()
		case <-ctx.Done():
		}
	}
	w.flush(context.WithoutCancel(ctx), logStopTimeout)
}

// flush returns the time until the next write.
func (w *logWriter) flush(ctx context.Context, timeout time.Duration) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := w.buffer.Flush(func(values [][]byte) error { return w.write(ctx, values) })
	if err == nil || errors.Is(err, context.Canceled) {
		return logInterval
	}
	w.disconnect() // The topic may have been deleted.
	w.engine.config.Logger.Warn("Skipped rows were not written to the processing log", "query", w.job.QueryID,
		"error", err, "hint", "check the topic "+w.engine.config.logTopic()+" and the quota of the query's creator")
	return logRetryInterval
}

func (w *logWriter) write(ctx context.Context, values [][]byte) (err error) {
	e, topic := w.engine, w.engine.config.logTopic()
	// If the query reads the log, each entry could cause another one. A query further downstream must still write its
	// entries, or any user who can write to its input could suppress them. The rate limit bounds such a loop.
	if slices.Contains(w.job.Inputs(), topic) {
		return nil
	}
	if w.client == nil {
		if err := e.createLogFor(ctx, topic); err != nil {
			return err
		}
		creator := e.accessOf(creatorOf(&w.job.Version)).tag()
		w.client, err = e.cluster.newClient(kgo.ClientID(clientID), workFor(creator), kgo.DisableIdempotentWrite())
		if err != nil {
			return err
		}
	}
	records := make([]*kgo.Record, len(values))
	for i, value := range values {
		records[i] = &kgo.Record{Topic: topic, Value: value}
	}
	return client.ProduceAll(ctx, w.client, records)
}

func (w *logWriter) disconnect() {
	if w.client != nil {
		w.client.Close()
		w.client = nil
	}
}

// logView converts the records of the processing log for one user. Every reader of the log must use one. It is not safe
// for concurrent use.
type logView struct {
	user    access
	ctx     context.Context
	schemas serde.View
	// isVisible holds the decisions since decidedAt, by the topics of a query. The host does not cache denials.
	isVisible map[string]bool
	decidedAt time.Time
}

func (e *Engine) logViewOf(ctx context.Context, user access) *logView {
	schemas := serde.NewSchemas(ctx, &e.schemas, e.config.Host.Registry(user.user.Principal))
	return &logView{user: user, ctx: ctx, schemas: serde.View{Schemas: schemas}}
}

// convert returns a record of the log's stream, or nil if the user must not see the entry.
func (v *logView) convert(stored *kgo.Record) (*kgo.Record, error) {
	var entry skiplog.Entry
	if isValid := json.Unmarshal(stored.Value, &entry) == nil && len(entry.Query.Inputs) > 0; !isValid {
		return nil, nil
	}
	if isVisible, err := v.decide(entry.Query); !isVisible {
		return nil, err
	}
	if slices.ContainsFunc(entry.Query.Inputs, func(topic string) bool { return len(v.user.mask(topic)) > 0 }) {
		entry.Error, entry.Key, entry.Value = hiddenReason, nil, nil
	}
	topic := cmp.Or(entry.Position, &skiplog.Position{}).Topic
	record := v.schemas.Decode(&kgo.Record{Topic: topic, Key: entry.Key, Value: entry.Value})
	key, _ := render(record.Key)
	value, _ := render(record.Value)
	return entry.Row(stored, key, value), nil
}

func (v *logView) decide(q skiplog.Query) (isVisible bool, err error) {
	if time.Since(v.decidedAt) > recheckInterval {
		v.isVisible, v.decidedAt = map[string]bool{}, time.Now()
	}
	topics := q.Sink + " " + strings.Join(q.Inputs, " ")
	isVisible, isKnown := v.isVisible[topics]
	if !isKnown {
		if isVisible, err = v.user.maySeeEntries(v.ctx, q); err == nil {
			v.isVisible[topics] = isVisible
		}
	}
	return isVisible, err
}

// viewingLog returns a function that passes the records of the processing log's stream to visit.
func (c *call) viewingLog(visit func(*kgo.Record) error) func(stored *kgo.Record) error {
	view := c.engine.logViewOf(c.ctx, c.access)
	return func(stored *kgo.Record) error {
		r, err := view.convert(stored)
		if r == nil {
			return err
		}
		return visit(r)
	}
}

// maySeeEntries reports whether the user may read the inputs of a query, and may know its sink.
func (a access) maySeeEntries(ctx context.Context, q skiplog.Query) (bool, error) {
	var needed []api.Permission
	for _, topic := range q.Inputs {
		needed = append(needed, topicPermission(kmsg.ACLOperationRead, topic))
	}
	if q.Sink != "" {
		needed = append(needed, topicPermission(kmsg.ACLOperationDescribe, q.Sink))
	}
	for _, p := range needed {
		p.SkipLogging = true
		if err := a.config.Host.Authorize(ctx, a.user, p); errors.Is(err, types.ErrDenied) {
			return false, nil
		} else if err != nil { // A persistent query must retry the entry, and not skip it.
			return false, types.ErrUnavailable.Errorf("check the permissions for the processing log: %v", err)
		}
	}
	return true, nil
}
