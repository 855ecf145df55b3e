package worker

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/task"
)

// Offsets returns the stored offsets of a connector (KIP-875).
func (w *Worker) Offsets(ctx context.Context, name string) ([]connect.Offset, error) {
	_, c, err := w.find(ctx, name, notFound)
	if err != nil {
		return nil, err
	}
	spec, err := w.storedSpec(c)
	if err != nil {
		return nil, err
	}
	return callRunner(ctx, w, func(r task.Runner) ([]connect.Offset, error) { return r.Offsets(ctx, spec) })
}

// EditOffsets changes the offsets of a stopped connector. A nil list deletes all of them. It first waits until the
// tasks have stopped, because they commit offsets while they stop, and until the leader has fenced their producers.
func (w *Worker) EditOffsets(ctx context.Context, name string, offsets []connect.Offset) error {
	_, c, err := w.find(ctx, name, notFound)
	if err != nil {
		return err
	}
	h, err := w.writable(ctx)
	if err != nil {
		return err
	}
	if err := h.configLog.readToEnd(ctx); err != nil {
		return err
	}
	spec, err := w.storedSpec(c)
	if err != nil {
		return err
	}
	var isStopped bool
	isQuiet := h.awaitFor(ctx, w.opts.Settings.ShutdownTimeout+attemptTimeout, func() bool {
		c := h.configs.connectors[name]
		isStopped = c != nil && c.target == targetStopped
		stillRuns := slices.ContainsFunc(h.member.Removed, func(id api.TaskID) bool { return id.Connector == name })
		return !isStopped || len(c.tasks) == 0 && h.member.covers(h.configs) && !stillRuns && !h.needsFencing(c)
	})
	if !isStopped {
		return api.Errorf(http.StatusBadRequest, "Connectors must be in the STOPPED state before their offsets can be "+
			"modified. This can be done for the specified connector by issuing a 'PUT' request to the "+
			"'/connectors/%s/stop' endpoint", name)
	} else if !isQuiet {
		return api.Errorf(http.StatusConflict, "The tasks of %s have not stopped yet. Try again later", name)
	}
	_, err = callRunner(ctx, w, func(r task.Runner) (any, error) { return nil, r.EditOffsets(ctx, spec, offsets) })
	if errors.Is(err, task.ErrInvalidOffsets) {
		return api.Errorf(http.StatusBadRequest, "%v", err)
	} else if err != nil || offsets != nil {
		return err
	}
	// The offsets said which snapshot requests have been handled.
	return h.change(ctx, func(s *configState) ([]*kgo.Record, error) { return s.forgetSnapshots(name), nil })
}

// Try returns the first records of a connector after its transforms, and the warnings. It stores nothing, and does not
// wake a dormant worker. It returns when it has limit records, or when wait has passed.
func (w *Worker) Try(
	ctx context.Context, request api.CreateRequest, principal string, limit int, wait time.Duration,
) ([]task.Sample, []string, error) {
	config, err := withName(request.Config, cmp.Or(request.Name, request.Config["name"], "try"))
	if err == nil {
		config, err = w.unmaskStored(ctx, config)
	}
	if err != nil {
		return nil, nil, err
	}
	v, err := w.validate(ctx, config, principal, Online)
	if err == nil {
		err = v.err()
	}
	if err != nil {
		return nil, nil, err
	}
	if w.opts.Users != nil {
		v.spec.MaskedTopics = w.opts.Users.MaskedTopics(principal)
	}
	samples, err := callRunner(ctx, w, func(r task.Runner) ([]task.Sample, error) {
		return r.Try(ctx, v.spec, limit, wait)
	})
	return samples, v.Warnings, err
}
