package broker

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka/config"
)

// advertisedTimeout bounds the attempt to reach an advertised address.
const advertisedTimeout = 3 * time.Second

// checkAdvertised connects to every address that clients are told, since a wrong
// advertised.listeners is the commonest mistake of all, and clients show it as
// nothing but a timeout. What cannot be reached from here is explained in the log;
// it is no error, because clients may be on another network.
func (n *Node) checkAdvertised(_ context.Context, static *config.Static) error {
	if n.cfg.Listen != nil {
		return nil // Nobody but its owner knows how to connect to it.
	}
	n.run("check of advertised.listeners", func(ctx context.Context) error {
		for _, l := range static.Broker.AdvertisedListeners {
			dialer := net.Dialer{Timeout: advertisedTimeout}
			conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(l.Host, strconv.Itoa(n.port(l))))
			switch {
			case err == nil:
				_ = conn.Close() // Nothing was sent.
			case ctx.Err() == nil:
				n.logUnreachable(l, err)
			}
		}
		return nil
	})
	return nil
}

// logUnreachable reports that connecting to an advertised listener failed with err. The report is a warning unless a
// container's port mapping explains the failure.
func (n *Node) logUnreachable(l config.Listener, err error) {
	port := strconv.Itoa(n.port(l))
	address := net.JoinHostPort(l.Host, port)
	_, unresolved := errors.AsType[*net.DNSError](err)
	if target, ok := n.mappingTarget(l); ok && !unresolved && n.cfg.inContainer() {
		n.logger.Info("The advertised address works only if it is mapped to the container's port",
			"listener", l.Name, "advertised", address, "mapping", port+":"+strconv.Itoa(target))
		return
	}
	n.logger.Warn("Clients are told to connect to an address that this machine cannot reach: "+
		"they find the broker and then time out", "listener", l.Name, "advertised", address, "error", err,
		"hint", "set advertised.listeners to a host and port that clients can reach, for example "+
			l.Name+"://localhost:"+port+" if they all run on this machine")
}

// mappingTarget returns the local port to which the advertised port of l would have to be mapped. It returns false if
// no mapping can explain why the advertised address is unreachable from inside the container.
func (n *Node) mappingTarget(l config.Listener) (port int, ok bool) {
	for _, open := range n.listeners {
		bound, err := netip.ParseAddrPort(open.opened.Addr().String())
		if err != nil || open.Name != l.Name || bound.Addr().IsLoopback() { // No mapping reaches loopback.
			continue
		}
		// With equal ports, localhost is unreachable here if the listener is bound only to the container's address.
		host, _ := netip.ParseAddr(l.Host)
		notOnLoopback := (l.Host == "localhost" || host.IsLoopback()) && !bound.Addr().IsUnspecified()
		return int(bound.Port()), int(bound.Port()) != n.port(l) || notOnLoopback
	}
	return 0, false
}

// inContainer reports whether the node appears to run in a container. Docker and Podman create a marker file, and
// Kubernetes sets a variable. Other runtimes leave no trace, so the variable with which Kafka's container images are
// given their advertised listeners also counts.
func (c Config) inContainer() bool {
	for _, marker := range []string{"/.dockerenv", "/run/.containerenv"} {
		if _, err := c.fs.Stat(marker); err == nil {
			return true
		}
	}
	return slices.ContainsFunc(c.Environ, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		key, _ := config.EnvironmentKey(name)
		return name == "KUBERNETES_SERVICE_HOST" || key == "advertised.listeners"
	})
}
