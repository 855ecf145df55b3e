package moldau

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
)

// FreeAddresses returns count unused loopback addresses. The ports are below the ephemeral port range, so that outgoing
// connections cannot take them while a process restarts.
func FreeAddresses(count int) ([]string, error) {
	var found []string
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", 20_000+rand.IntN(10_000))
		l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", addr)
		if err != nil {
			continue
		}
		defer func() { _ = l.Close() }()
		found = append(found, addr)
		if len(found) == count {
			return found, nil
		}
	}
	return nil, fmt.Errorf("cannot find %d free ports", count)
}
