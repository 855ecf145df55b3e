package admin

import (
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/moldautest"
)

func TestCommandThatWaitsTellsOfALostMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork())
		client := c.Client()
		told := func() bool {
			var notes strings.Builder
			s := &session{tool: &tool{env: &cmdline.Env{Err: &notes}}, client: client}
			stop := s.watchController(t.Context())
			time.Sleep(15 * time.Second)
			stop()
			return strings.Contains(notes.String(), errNoController.Error())
		}
		if told() {
			t.Error("a cluster that is well is said to have no controller")
		}
		c.Broker(1).Kill()
		c.Broker(2).Kill()
		if !told() {
			t.Error("nothing is said without a majority")
		}
	})
}
