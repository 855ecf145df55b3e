package streams_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

// awaitPhase waits until the readiness probe reports a phase with the right status code.
func (r *running) awaitPhase(phase streams.Phase) {
	r.t.Helper()
	must.Eventually(r.t, "the instance is "+string(phase), func() bool {
		response := httptest.NewRecorder()
		r.Readiness().ServeHTTP(response, httptest.NewRequest("GET", "/ready", nil))
		isReady := response.Code == http.StatusOK
		return response.Body.String() == string(phase)+"\n" && isReady == (phase == streams.Running)
	})
}

func TestInstanceIsReadyOnlyWhileItsTasksRun(t *testing.T) {
	b, c := startBroker(t), newCounter("counts")
	r := start(t, b, c.Topology, streams.Config{})
	r.awaitPhase(streams.Retrying)
	wantError(t, r.Status().Err, "an input topic is missing")
	b.CreateTopic("events", 2)
	r.awaitPhase(streams.Running)
	c.countOnceMore(t, b, r, 1)
	r.stop()
	if got := r.Status(); got != (streams.Status{Phase: streams.Stopped}) {
		t.Errorf("the status after Wait is %+v", got)
	}

	noGroup := b.Inject(moldautest.Fault{Error: "COORDINATOR_LOAD_IN_PROGRESS"}, "StreamsGroupHeartbeat")
	r = start(t, b, c.Topology, streams.Config{})
	noRecords := b.Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER"}, "Fetch")
	r.awaitPhase(streams.Starting)
	noGroup.Remove()
	r.awaitPhase(streams.Restoring)
	noRecords.Remove()
	r.awaitPhase(streams.Running)
	if got := r.Status(); got.Tasks != 2 || got.Err != nil {
		t.Errorf("the status after the restore is %+v", got)
	}
}

func TestOldVersionStaysReadyDuringARollingUpgrade(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	old := start(t, b, c.Topology, streams.Config{})
	old.awaitPhase(streams.Running)
	extended := newCounter("counts")
	streams.GroupBy(extended.events, "by-value", func(_, value string) string { return value }).Count("values")
	start(t, b, extended.Topology, streams.Config{}).awaitPhase(streams.Running)
	must.Eventually(t, "the old instance knows that it is old", func() bool { return old.hasLogged("upgrade it") })
	old.awaitPhase(streams.Running)
}

func TestStatusShowsAShutdownAndItsError(t *testing.T) {
	b := startBroker(t, "events", "out")
	produce(t, b, record("events", "a", "one"))
	called, mayReturn := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(mayReturn) })
	defer release()
	r := start(t, b, incrementing(func(text string) (int, error) {
		close(called)
		<-mayReturn
		return strconv.Atoi(text)
	}), streams.Config{})
	<-called
	r.cancel()
	r.awaitPhase(streams.Stopping)
	release()
	r.awaitPhase(streams.Stopped)
	if _, ok := errors.AsType[*streams.RecordError](r.Status().Err); !ok {
		t.Errorf("the status is %+v, want a RecordError", r.Status())
	}
}

func TestStatusShowsAProblemOfAGlobalTable(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	streams.GlobalTableFrom[string, string](c.Topology, "names")
	r := start(t, b, c.Topology, streams.Config{})
	r.awaitPhase(streams.Retrying)
	wantError(t, r.Status().Err, "topic names of a global table does not exist")
	b.CreateTopic("names", 1)
	r.awaitPhase(streams.Running)
}
