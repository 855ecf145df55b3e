//go:build !linux

package network

import (
	"context"
	"errors"
	"net"
	"os"
)

// Pollers serves connections with epoll on Linux. On this platform, each connection uses its own goroutines instead.
type Pollers struct{}

// OpenPollers returns a nil *Pollers, which is valid and makes servers use a goroutine per connection.
func OpenPollers() (*Pollers, error) { return nil, nil }

// Run blocks until ctx is done. It has nothing else to do, because this platform has no epoll.
func (*Pollers) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (*Pollers) attach(*Conn, net.Conn) error { return errors.ErrUnsupported }

func readCached(*os.File, []byte, int64) int { return 0 }
