package node

import (
	"runtime"
	"testing"
)

func TestEpollIsEnabledByDefaultAndCanBeDisabled(t *testing.T) {
	if runtime.GOMAXPROCS(0) == 1 {
		t.Skip("a node has no pollers if GOMAXPROCS is 1")
	}
	for _, test := range []struct {
		name        string
		overrides   []string
		wantPollers bool
	}{
		{"default", nil, true},
		{"disabled", []string{"moldau.network.epoll.enable=false"}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := startNode(t, test.overrides...)
			if got := n.shared.pollers != nil; got != test.wantPollers {
				t.Errorf("node has pollers: got %v, want %v", got, test.wantPollers)
			}
			n.createTopic("events", 1, nil)
			n.produce("events", 0, 10)
			checkContiguous(t, "events", n.consume("events", 10), 10)
		})
	}
}
