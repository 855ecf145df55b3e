package cli

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"moldau.dev/moldau/broker"
)

// A service manager treats any other exit code than 0 as a failure of the node.
func TestSignalDuringTheStartIsACleanStop(t *testing.T) {
	t.Parallel()
	ctx, signal := context.WithCancel(t.Context())
	defer signal()
	err := runNode(ctx, broker.Config{
		Properties: map[string]string{
			"process.roles":                       "broker",
			"node.id":                             "2",
			"log.dirs":                            t.TempDir(),
			"listeners":                           "PLAINTEXT://127.0.0.1:0",
			"controller.listener.names":           "CONTROLLER",
			"controller.quorum.bootstrap.servers": "controller:9093",
			"moldau.http.listener":                "",
		},
		Logger: slog.New(slog.DiscardHandler),
		Dial: func(context.Context, string, string) (net.Conn, error) {
			signal()
			return nil, net.ErrClosed
		},
	})
	if err != nil {
		t.Errorf("runNode returned %v, want nil", err)
	}
}
