package worker

import (
	"net/http"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/mirrortest"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/moldautest"
)

// startRealNode starts a cluster with one worker in real time, so that another cluster can reach it.
func startRealNode(t *testing.T, id string) *node {
	c := &cluster{
		Broker: moldautest.Start(t), t: t, running: map[*attempt]bool{}, starts: map[api.TaskID]int{},
		settings: []string{"heartbeat.interval.ms=100", "exactly.once.source.support=enabled"},
	}
	return c.start(id)
}

func (n *node) wantReadOnly(name string) {
	t := n.cluster.t
	t.Helper()
	must.Eventually(t, name+" is read-only", func() bool {
		e, err := n.Explain(t.Context(), name)
		return err == nil && e.Connector.Trace == client.MirroredConnectorTrace && !e.Findings[0].IsProblem
	})
	n.awaitStates(name, "STOPPED")
	wantError(t, n.Resume(t.Context(), name), http.StatusBadRequest, "read-only because the mirror east")
	wantError(t, n.EditOffsets(t.Context(), name, nil), http.StatusBadRequest, "read-only because the mirror east")
	if health := n.Health(); health.Status != api.Healthy {
		t.Errorf("the worker is %v", health)
	}
}

func TestMirroredConnectorsStartOnlyOnRequestAfterFailover(t *testing.T) {
	t.Parallel()
	a, b := startRealNode(t, "a"), startRealNode(t, "b")
	for _, name := range []string{"untouched", "moved"} {
		a.put(name, source())
		a.awaitStates(name, "RUNNING RUNNING")
	}
	mirror := mirrortest.Create(t, b.cluster.Client(), a.cluster.Addr())
	b.wantReadOnly("moved")
	mirror.FailOver()
	must.OK(t, b.Resume(t.Context(), "moved"))
	b.awaitStates("moved", "RUNNING RUNNING")
	b.put("new", source())
	a.put("lost", source())

	mirror = mirrortest.FailBack(t, a.cluster.Client(), b.cluster.Addr())
	a.wantReadOnly("new")
	a.wantReadOnly("untouched")
	_, err := a.Status(t.Context(), "lost")
	wantError(t, err, http.StatusNotFound, "lost")
	mirror.FailOver()
	must.OK(t, a.Resume(t.Context(), "moved"))
	a.awaitStates("moved", "RUNNING RUNNING")
	a.awaitStates("untouched", "STOPPED")
	if inA, inB := a.cluster.startsOf("untouched"), b.cluster.startsOf("untouched"); inA != 1 || inB != 0 {
		t.Errorf("a connector that was never resumed has started %d times in a, and %d times in b", inA, inB)
	}
}
