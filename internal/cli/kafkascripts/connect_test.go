package kafkascripts

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func TestScriptsRetryOnlyErrorsOfAStartingBroker(t *testing.T) {
	conn := cmdline.NewConnectionTo(cmdline.NewEnv(nil, nil, nil), "unused:1", nil)
	for err, want := range map[error]bool{
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}:                            true,
		&net.OpError{Op: "remote error", Err: errors.New("tls: certificate required")}: false,
		// A TLS handshake has timed out.
		context.DeadlineExceeded: true,
	} {
		if got := isTransient(conn.Explain(err)); got != want {
			t.Errorf("isTransient(%v) = %t, want %t", err, got, want)
		}
	}
}
