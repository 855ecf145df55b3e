package network

import (
	"context"
	"fmt"
	"net"
	"time"

	"moldau.dev/moldau/internal/base/backoff"
)

// Listen opens a TCP listener on address, which has the form host:port. An empty host means all interfaces. The backlog
// is socket.listen.backlog.size, and the operating system caps it at its own maximum.
func Listen(ctx context.Context, address string, backlog int) (net.Listener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	if backlog > 0 {
		if err := setBacklog(l, backlog); err != nil {
			_ = l.Close() // Ignore the error of Close, because the listener was never used.
			return nil, fmt.Errorf("set backlog of %s to %d: %w", address, backlog, err)
		}
	}
	return l, nil
}

// acceptBackoff is the delay between retries of a failing Accept. The usual cause is a shortage of file descriptors.
var acceptBackoff = backoff.Policy{Min: 5 * time.Millisecond, Max: time.Second}

// sleep waits for the duration d. It returns false if the server stops first.
func (s *Server) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.stop:
		return false
	}
}
