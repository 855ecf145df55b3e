package moldau

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
)

const firstPort, portCount = 20_000, 10_000

var (
	// portOrder is random, so that test processes that run side by side rarely try the same port at the same time.
	portOrder  = rand.Perm(portCount)
	portsTried atomic.Uint64
)

// FreeAddresses returns count unused loopback addresses. The ports are below the ephemeral port range, so that outgoing
// connections cannot take them while a process restarts. It repeats a port only after it has tried all others, because
// an earlier caller may not be listening yet.
func FreeAddresses(count int) ([]string, error) {
	var found []string
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", firstPort+portOrder[portsTried.Add(1)%portCount])
		l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", addr)
		if err != nil {
			continue
		}
		_ = l.Close()
		found = append(found, addr)
		if len(found) == count {
			return found, nil
		}
	}
	return nil, fmt.Errorf("cannot find %d free ports", count)
}
