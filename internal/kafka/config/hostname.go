package config

import (
	"context"
	"net"
	"os"
	"time"
)

// lookupTimeout bounds the wait for an unresponsive DNS server.
const lookupTimeout = 2 * time.Second

// Hostname returns the name by which other machines reach this one. That is the host name if it resolves, otherwise the
// first non-loopback address, otherwise "localhost".
//
// Differs from Kafka: there is no reverse lookup of the host name. Kafka's reverse lookup can return a name that
// clients cannot resolve, and is slow when DNS does not respond.
func Hostname() string {
	if name, err := os.Hostname(); err == nil && name != "" {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		if addresses, err := net.DefaultResolver.LookupHost(ctx, name); err == nil && len(addresses) > 0 {
			return name
		}
	}
	if addresses, err := net.InterfaceAddrs(); err == nil {
		for _, a := range addresses {
			if ip, ok := a.(*net.IPNet); ok && ip.IP.IsGlobalUnicast() {
				return ip.IP.String()
			}
		}
	}
	return "localhost"
}
