package debezium

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
)

const (
	// maxSignalBytes limits the data of a signal, and maxSignalPatterns its tables and its conditions.
	maxSignalBytes, maxSignalPatterns = 64 << 10, 1000
	// maxMatchTime limits the time for matching the expressions of one signal against the tables.
	maxMatchTime = 10 * time.Second
	// maxRejectionBytes limits the stored reason for which a signal was rejected.
	maxRejectionBytes = 1024
)

// channelState says how far the channels of signals have been handled. The signal table needs no state, because its
// rows are part of the stream.
type channelState struct {
	// Request is the ID of the latest connect.SnapshotRequest.
	Request string `json:"request,omitempty"`
	// TopicPosition is an encoded topicPosition.
	TopicPosition string `json:"signal_topic,omitempty"`
	// Rejection says why the latest signal was rejected. It is empty if the signal was valid.
	Rejection string `json:"rejection,omitempty"`
}

// signal is a decoded signal or request.
type signal struct {
	id string
	// action is empty if there is nothing to do.
	action     connect.SnapshotAction
	tables     []string
	conditions []tableCondition
	// err rejects the signal as a whole. warning is reported although the signal is applied.
	err, warning error
}

type tableCondition struct {
	Tables string `json:"data-collection"`
	Filter string `json:"filter"`
}

// delivery is a signal from a listener, and the position of its channel after it. One of the positions is set.
type delivery struct {
	signal
	request, topicPosition string
}

// Listen starts to receive the requests from the worker and the signals from the topic, until ctx ends. The caller must
// then call Wait.
func (s *Snapshots[T]) Listen(ctx context.Context) {
	state, interval := s.channels, s.options.PollInterval
	if s.task.SnapshotRequests != nil {
		s.listeners.Go(func() { s.listenToWorker(ctx, state.Request, min(interval, time.Second)) })
	}
	if s.options.SignalTopic != "" {
		s.listeners.Go(func() { listenToTopic(ctx, s.options, &s.task.Task, state.TopicPosition, s.inbox) })
	}
}

// Wait returns when the goroutines of Listen have ended.
func (s *Snapshots[T]) Wait() { s.listeners.Wait() }

func (s *Snapshots[T]) listenToWorker(ctx context.Context, last string, interval time.Duration) {
	for ctx.Err() == nil {
		requests, err := s.task.SnapshotRequests(ctx)
		if err != nil && ctx.Err() == nil {
			s.task.Logger.Warn("Cannot get the snapshot requests from the worker", "error", err)
		}
		handled := 1 + slices.IndexFunc(requests, func(r connect.SnapshotRequest) bool { return r.ID == last })
		var warning error
		if len(requests) > 0 && handled == 0 && requests[0].PreviousID != "" && requests[0].PreviousID != last {
			warning = errors.New("earlier requests are lost, because too many have waited for the task. Repeat them")
		}
		for _, r := range requests[handled:] {
			d := delivery{signal: signal{id: r.ID, action: r.Action, tables: r.Tables, warning: warning}, request: r.ID}
			if r.Condition != "" {
				d.conditions = []tableCondition{{".*", r.Condition}}
			}
			if send(ctx, s.inbox, d) != nil {
				return
			}
			last = r.ID
		}
		_ = pause.For(ctx, interval) // The loop checks ctx.
	}
}

func send(ctx context.Context, inbox chan<- delivery, d delivery) error {
	select {
	case inbox <- d:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Signal handles a row that has been inserted into the signal table. Its error means that the task must fail.
func (s *Snapshots[T]) Signal(ctx context.Context, id, kind, data string) error {
	return s.handle(ctx, delivery{signal: parseSignal(s.task.Logger, id, kind, []byte(data))})
}

// parseSignal decodes one of Debezium's signals. data is JSON, and may be empty.
func parseSignal(logger *slog.Logger, id, kind string, data []byte) signal {
	parsed := signal{id: human.Truncate(id, 100)}
	var fields struct {
		Type         string           `json:"type"`
		Tables       []string         `json:"data-collections"`
		Conditions   []tableCondition `json:"additional-conditions"`
		Condition    string           `json:"additional-condition"`
		SurrogateKey string           `json:"surrogate-key"`
		Message      string           `json:"message"`
	}
	switch {
	case kind == "snapshot-window-open" || kind == "snapshot-window-close":
		return parsed // These are the watermarks of a Debezium connector that uses the same table.
	case len(data) > maxSignalBytes:
		parsed.err = fmt.Errorf("its data has more than %d bytes", maxSignalBytes)
	case len(data) > 0:
		if err := json.Unmarshal(data, &fields); err != nil {
			parsed.err = fmt.Errorf("its data is invalid: %w", err)
		}
	}
	parsed.tables, parsed.conditions = fields.Tables, fields.Conditions
	if fields.Condition != "" {
		parsed.conditions = append(parsed.conditions, tableCondition{".*", fields.Condition})
	}
	parsed.action = map[string]connect.SnapshotAction{
		"execute-snapshot": connect.SnapshotStart, "stop-snapshot": connect.SnapshotStop,
		"pause-snapshot": connect.SnapshotPause, "resume-snapshot": connect.SnapshotResume,
	}[kind]
	switch {
	case parsed.err != nil:
	case kind == "log":
		logger.Info("Received a log signal", "id", parsed.id, "text", human.Truncate(fields.Message, maxRejectionBytes))
	case parsed.action == "":
		parsed.err = fmt.Errorf("the type %.100q is not supported. Use execute-snapshot, stop-snapshot, "+
			"pause-snapshot, resume-snapshot or log", kind)
	case fields.Type != "" && !strings.EqualFold(fields.Type, "incremental"):
		parsed.err = errors.New(`only snapshots with "type": "incremental" are supported`)
	case fields.SurrogateKey != "":
		parsed.err = errors.New("surrogate-key is not supported. Remove it, and give the table a unique index")
	case parsed.action == connect.SnapshotStart && len(parsed.tables) == 0:
		parsed.err = errors.New("it needs the field data-collections")
	}
	return parsed
}

// handle applies a signal, or records why it is rejected.
func (s *Snapshots[T]) handle(ctx context.Context, d delivery) error {
	if d.err == nil && len(d.tables) > 0 {
		if err := s.db.Refresh(ctx); err != nil {
			return err
		}
	}
	s.channels.Request = cmp.Or(d.request, s.channels.Request)
	s.channels.TopicPosition = cmp.Or(d.topicPosition, s.channels.TopicPosition)
	if d.err == nil && d.action == "" {
		return nil
	}
	err := d.err
	if err == nil {
		err = cmp.Or(s.apply(d), d.warning)
	}
	s.channels.Rejection = ""
	if err != nil {
		s.task.Logger.Warn("Cannot apply a signal", "id", d.id, "error", err)
		s.channels.Rejection = human.Truncate(fmt.Sprintf("The signal %q has failed: %v", d.id, err), maxRejectionBytes)
	} else {
		s.task.Logger.Info("Applied a signal", "id", d.id, "action", d.action)
	}
	s.report()
	return nil
}

// apply changes the plan. If an expression matches no table, it still applies the signal to the other tables.
func (s *Snapshots[T]) apply(sig delivery) error {
	switch {
	case sig.action == connect.SnapshotPause:
		s.scheduler.Pause()
	case sig.action == connect.SnapshotResume:
		s.scheduler.Resume()
	case sig.action == connect.SnapshotStop && len(sig.tables) == 0:
		s.scheduler.StopAll()
	case len(sig.tables)+len(sig.conditions) > maxSignalPatterns:
		return fmt.Errorf("it has more than %d tables and conditions. Use regular expressions", maxSignalPatterns)
	case len(sig.conditions) > 0 && !s.options.AcceptsConditions:
		return errors.New("this connector supports no conditions. Request the whole collection")
	default:
		return s.applyToTables(sig)
	}
	return nil
}

func (s *Snapshots[T]) applyToTables(sig delivery) (failure error) {
	streamed, deadline := s.scheduler.Streamed(), time.Now().Add(maxMatchTime)
	conditions := map[string]string{}
	for _, c := range slices.Backward(sig.conditions) { // As in Debezium, the first match counts.
		names, err := matchTables(c.Tables, streamed, deadline)
		if err == nil {
			_, err = lexCondition(c.Filter)
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			conditions[name] = strings.TrimSpace(c.Filter)
		}
	}
	for _, expression := range sig.tables {
		names, err := matchTables(expression, streamed, deadline)
		failure = cmp.Or(failure, err)
		for _, name := range names {
			switch setting := s.options.Restriction(name); {
			case sig.action == connect.SnapshotStop:
				s.scheduler.Stop(name)
			case setting != "" && sig.request == "":
				failure = cmp.Or(failure, fmt.Errorf("a snapshot of %s would publish the rows that %s hides. If that "+
					"is intended, run 'moldau connectors snapshot %s TABLE'", name, setting,
					human.ShellQuote(s.task.Connector)))
			default:
				failure = cmp.Or(failure, s.scheduler.Request(name, conditions[name]))
			}
		}
	}
	return failure
}

// matchTables returns the table that an expression names, with or without double quotes. If there is none, it returns
// the matches of the regular expression. It fails if there are no matches. streamed must be sorted.
func matchTables(expression string, streamed []string, deadline time.Time) (names []string, _ error) {
	if i, ok := slices.BinarySearch(streamed, strings.ReplaceAll(expression, `"`, "")); ok {
		return streamed[i : i+1], nil
	}
	compiled, err := compilePatterns("data-collections", []string{expression})
	if err != nil {
		return nil, err
	}
	for _, name := range streamed {
		switch matches, err := compiled.matches(name); {
		case err != nil:
			return nil, err
		case time.Now().After(deadline):
			return nil, errors.New("its regular expressions take too long. Use simpler ones")
		case matches:
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%.200q matches none of the tables whose changes the connector streams", expression)
	}
	return names, nil
}
