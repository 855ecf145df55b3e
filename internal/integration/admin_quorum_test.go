package integration

import (
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/moldautest"
)

func TestWatchControllerWarnsWhenQuorumIsLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork())
		client := c.Client()
		warned := func() bool {
			var notes strings.Builder
			cl := admin.New(client, admin.Options{OnWarning: func(message string) { notes.WriteString(message) }})
			stop := cl.WatchController(t.Context())
			time.Sleep(15 * time.Second)
			stop()
			return strings.Contains(notes.String(), admin.ErrNoController.Error())
		}
		if warned() {
			t.Error("got a warning about a missing controller for a healthy cluster")
		}
		c.Broker(1).Kill()
		c.Broker(2).Kill()
		if !warned() {
			t.Error("got no warning after a majority of the controllers was killed")
		}
	})
}
