package worker

import (
	"fmt"
	"net/http"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/api"
)

func TestSnapshotRequestsReachATaskOnAnotherWorker(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source())
		a.awaitLoad(1)
		b := c.start("b")
		request := func(name string, body api.SnapshotRequest) error {
			_, err := b.RequestSnapshot(t.Context(), name, body, alice)
			return err
		}
		received := func() []connect.SnapshotRequest {
			for _, running := range c.attempts("c") {
				return must.Get(running.SnapshotRequests(t.Context()))(t)
			}
			return nil
		}
		for i := range maxSnapshotRequests + 1 {
			must.OK(t, request("c", api.SnapshotRequest{Tables: []string{fmt.Sprint(i)}}))
		}
		c.eventually("the task has the latest requests", func() bool {
			got := received()
			return len(got) == maxSnapshotRequests && got[0].Tables[0] == "1" && got[1].PreviousID == got[0].ID
		})
		if starts := c.startsOf("c"); starts != 1 {
			t.Errorf("the task has started %d times", starts)
		}

		a.put("plain", source("label.snapshots=no"))
		wantError(t, request("plain", api.SnapshotRequest{Action: "pause"}), http.StatusBadRequest, "cannot take")
		wantError(t, request("c", api.SnapshotRequest{}), http.StatusBadRequest, "at least one table")
		wantError(t, request("c", api.SnapshotRequest{Action: "go"}), http.StatusBadRequest, "The action must be")
		wantError(t, request("d", api.SnapshotRequest{Action: "stop"}), http.StatusNotFound, "not found")

		must.OK(t, a.Stop(t.Context(), "c"))
		must.OK(t, a.EditOffsets(t.Context(), "c", nil))
		must.OK(t, a.Resume(t.Context(), "c"))
		a.awaitStates("c", "RUNNING RUNNING")
		if got := received(); len(got) > 0 {
			t.Errorf("after a reset, the task would repeat %d requests", len(got))
		}
	})
}

func TestSecondConnectorCannotClaimTheSameResource(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("first", source("label.claim=the slot"))
		must.OK(t, a.Stop(t.Context(), "first"))
		_, err := a.Put(t.Context(), "second", source("label.claim=the slot"), alice)
		wantError(t, err, http.StatusBadRequest, "The connector first already uses the slot")
		a.put("first", source("label.claim=the slot", "port=1"))
		must.OK(t, a.Delete(t.Context(), "first"))
		a.put("second", source("label.claim=the slot"))
	})
}
