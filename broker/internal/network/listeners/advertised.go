package listeners

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/config"
)

// dialTimeout limits the attempt to connect to an advertised address.
const dialTimeout = 3 * time.Second

// AdvertisedCheck looks for mistakes in advertised.listeners. They are very common, and clients show them only as
// timeouts.
type AdvertisedCheck struct {
	Listeners Set
	// FS and Environ are used to detect whether the node runs in a container.
	FS      vfs.FS
	Environ []string
	Logger  *slog.Logger
}

// Run connects to each advertised listener and logs those that are unreachable. An unreachable address is not an
// error, because the clients may be on another network.
func (c AdvertisedCheck) Run(ctx context.Context, advertised []config.Listener) {
	for _, l := range c.Listeners.Resolve(advertised) {
		dialer := net.Dialer{Timeout: dialTimeout}
		conn, err := dialer.DialContext(ctx, "tcp", l.Address())
		switch {
		case err == nil:
			_ = conn.Close() // The error of Close does not matter, because nothing was sent.
		case ctx.Err() == nil:
			c.logUnreachable(l, err)
		}
	}
}

// logUnreachable logs that connecting to an advertised listener failed with err. The log line is a warning unless a
// container's port mapping explains the failure.
func (c AdvertisedCheck) logUnreachable(l config.Listener, err error) {
	port := strconv.Itoa(l.Port)
	address := net.JoinHostPort(l.Host, port)
	_, unresolved := errors.AsType[*net.DNSError](err)
	if target, ok := c.mappingTarget(l); ok && !unresolved && c.inContainer() {
		c.Logger.Info("The advertised address works only if it is mapped to the container's port",
			"listener", l.Name, "advertised", address, "mapping", port+":"+strconv.Itoa(target))
		return
	}
	c.Logger.Warn("The advertised address is unreachable from this machine, so clients may time out after they have "+
		"found the broker",
		"listener", l.Name, "advertised", address, "error", err,
		"hint", "set advertised.listeners to a host and port that clients can reach, for example "+
			l.Name+"://localhost:"+port+" if they all run on this machine")
}

// mappingTarget checks whether a container port mapping, such as docker run -p, can explain why the advertised listener
// l is unreachable from inside the container. If so, it returns the container port that the mapping must point to.
func (c AdvertisedCheck) mappingTarget(l config.Listener) (port int, ok bool) {
	for _, b := range c.Listeners {
		bound, err := netip.ParseAddrPort(b.Socket.Addr().String())
		if err != nil || b.Name != l.Name || bound.Addr().IsLoopback() {
			// Skip sockets of other listeners and sockets on a loopback address, which a container's port mapping
			// cannot reach.
			continue
		}
		// A port mapping can make the advertised address unreachable even if the advertised and bound ports are equal.
		// A listener that is bound only to the container's IP address is not reachable as localhost from inside the
		// container.
		host, _ := netip.ParseAddr(l.Host)
		notOnLoopback := (l.Host == "localhost" || host.IsLoopback()) && !bound.Addr().IsUnspecified()
		return int(bound.Port()), int(bound.Port()) != l.Port || notOnLoopback
	}
	return 0, false
}

// inContainer reports whether the node appears to run in a container. Docker and Podman create a marker file, and
// Kubernetes sets a variable. Other runtimes leave no trace, so KAFKA_ADVERTISED_LISTENERS, which is typical of Kafka's
// container images, also counts.
func (c AdvertisedCheck) inContainer() bool {
	for _, marker := range []string{"/.dockerenv", "/run/.containerenv"} {
		if _, err := c.FS.Stat(marker); err == nil {
			return true
		}
	}
	return slices.ContainsFunc(c.Environ, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		key, _ := config.EnvironmentKey(name)
		return name == "KUBERNETES_SERVICE_HOST" || key == "advertised.listeners"
	})
}
