package cmdline

import (
	"context"
	"maps"
	"net"
	"sync"
)

// dialTracker records the last dial error for each address, for use in error messages.
type dialTracker struct {
	mu       sync.Mutex // mu guards failures.
	failures map[string]error
}

// dialer returns a dial function that applies the settings and records the result of each attempt.
func (d *dialTracker) dialer(s *settings) dialContext {
	dial := s.security.Dialer(s.dialTimeout)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		d.record(address, err)
		return conn, err
	}
}

func (d *dialTracker) record(address string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failures == nil {
		d.failures = map[string]error{}
	}
	if err == nil {
		delete(d.failures, address)
		return
	}
	d.failures[address] = err
}

// failed returns the dial error for each address whose last connection attempt failed.
func (d *dialTracker) failed() map[string]error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.failures)
}
