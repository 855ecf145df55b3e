package config

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// adaptToJoin changes the defaults if controller.quorum.bootstrap.servers names other nodes, which means that this node
// joins an existing cluster. The node then defaults to the broker role, and to a listener that the other nodes can
// reach.
func (l *loader) adaptToJoin() {
	if !l.isExplicit("controller.quorum.bootstrap.servers") || l.isExplicit("controller.quorum.voters") {
		return
	}
	_, listens := l.controllerListener()
	controller := l.isExplicit("listeners") && listens
	if l.isExplicit("process.roles") {
		controller = slices.Contains(l.list("process.roles"), "controller")
	}
	allLoopback := true
	for _, server := range l.list("controller.quorum.bootstrap.servers") {
		host, port, ok := ParseHostPort(server)
		if !ok || port == 0 || controller && (!listens || l.isOwnController(server)) {
			return
		}
		allLoopback = allLoopback && IsLoopback(host)
	}
	l.joins = true
	defaults := map[string]string{"process.roles": "broker", "listeners": "PLAINTEXT://:9092"}
	if allLoopback {
		// This node joins a cluster on the same machine, so the default ports are probably in use. Use ephemeral ports.
		defaults["listeners"] = "PLAINTEXT://localhost:0"
		defaults["moldau.http.listener"] = "localhost:0"
	}
	if controller {
		delete(defaults, "process.roles")
		delete(defaults, "listeners")
		defaults["controller.quorum.auto.join.enable"] = "true"
	}
	for name, value := range defaults {
		if !l.isExplicit(name) {
			l.set(name, value, "")
		}
	}
}

// isOwnController reports whether server, a quorum bootstrap address, unambiguously refers to this node's controller
// listener. Port 0 matches any port.
//
// It does not resolve host names. A DNS name for all controllers may resolve to this node alone while the other
// controllers are down.
func (l *loader) isOwnController(server string) bool {
	host, port, ok := ParseHostPort(server)
	own, listens := l.controllerListener()
	if !ok || !listens {
		return false
	}
	advertised := l.listeners("advertised.listeners")
	advertisedPort := own.Port
	for _, a := range advertised {
		if a.Name == own.Name && a.Port != 0 {
			advertisedPort = a.Port
		}
	}
	sameHost := func(a Listener) bool { return strings.EqualFold(a.Host, host) }
	switch {
	case port == 0:
		return true
	case port != own.Port && port != advertisedPort:
		return false
	case sameHost(own), host == "", isWildcard(host):
		return true
	case port == advertisedPort && slices.ContainsFunc(advertised, sameHost):
		// A matching advertised host is not enough, so the port must match too. Another port on the same host may be
		// mapped to a different container.
		return true
	case IsLoopback(host):
		return own.isWildcard() || isLocalhost(host) && isLocalhost(own.Host)
	case !own.isWildcard():
		return false
	}
	return isSameMachine(host, l.src.Hostname())
}

// isSameMachine reports whether two host names are equal, or one is the other without its domain.
func isSameMachine(a, b string) bool {
	shortA, _, _ := strings.Cut(a, ".")
	shortB, _, _ := strings.Cut(b, ".")
	return strings.EqualFold(a, b) || strings.EqualFold(a, shortB) || strings.EqualFold(shortA, b)
}

// controllerListener returns the listener by which controllers reach this node.
func (l *loader) controllerListener() (Listener, bool) {
	names := l.list("controller.listener.names")
	for _, listener := range l.listeners("listeners") {
		if len(names) > 0 && strings.EqualFold(listener.Name, names[0]) {
			return listener, true
		}
	}
	return Listener{}, false
}

// listeners returns the name, host and port of each well-formed entry of key.
func (l *loader) listeners(key string) (all []Listener) {
	for _, entry := range l.list(key) {
		if m := listenerURI.FindStringSubmatch(entry); m != nil {
			if port, err := strconv.Atoi(m[3]); err == nil {
				all = append(all, Listener{Name: strings.ToUpper(m[1]), Host: m[2], Port: port})
			}
		}
	}
	return all
}

// isLocalhost reports whether host is localhost or one of its two addresses.
func isLocalhost(host string) bool {
	return strings.EqualFold(host, "localhost") || host == "127.0.0.1" || host == "::1"
}

// IsLoopback reports whether host is "localhost" or a loopback address.
func IsLoopback(host string) bool {
	// If host is not an IP address, addr is the zero value, for which IsLoopback is false.
	addr, _ := netip.ParseAddr(host)
	return addr.IsLoopback() || strings.EqualFold(host, "localhost")
}
