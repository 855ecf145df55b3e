package settings

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"time"
)

// lookupTimeout limits the time for all host names together, because the node applies no metadata in the meantime.
const lookupTimeout = time.Second

// resolveHosts returns the limits of max.connections.per.ip.overrides by address. The limit of a host name applies to
// each of its addresses that is not listed itself.
func resolveHosts(limits map[string]int, logger *slog.Logger) map[netip.Addr]int {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	resolved, listed := map[netip.Addr]int{}, map[netip.Addr]int{}
	for host, limit := range limits {
		if addr, err := netip.ParseAddr(host); err == nil {
			listed[addr] = limit
			continue
		}
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			logger.Warn("Ignoring a host in max.connections.per.ip.overrides", "host", host, "error", err,
				"hint", "list its IP addresses, or restart the node to resolve the name again")
		}
		for _, addr := range addrs {
			resolved[addr.Unmap()] = max(resolved[addr.Unmap()], limit)
		}
	}
	maps.Copy(resolved, listed)
	return resolved
}
