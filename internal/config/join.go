package config

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// adaptToJoin gives a node that is told of other controllers the defaults of one that joins them:
// it is a broker only, unless roles or listeners say more, and listens where they reach it.
func (l *loader) adaptToJoin() {
	if !l.given("controller.quorum.bootstrap.servers") || l.given("controller.quorum.voters") {
		return
	}
	own, listens := l.controllerListener()
	controller := l.given("listeners") && listens
	if l.given("process.roles") {
		controller = slices.Contains(l.list("process.roles"), "controller")
	}
	nearby := true
	for _, server := range l.list("controller.quorum.bootstrap.servers") {
		host, port, ok := ParseHostPort(server)
		itself := port == own.Port && (host == own.Host || own.wildcard() || isLoopback(host) && isLoopback(own.Host))
		if !ok || port == 0 || controller && (itself || !listens) {
			return
		}
		nearby = nearby && isLoopback(host)
	}
	l.joins = true
	defaults := map[string]string{"process.roles": "broker", "listeners": "PLAINTEXT://:9092"}
	if nearby { // The usual ports are those of the first node.
		defaults["listeners"], defaults["moldau.http.listener"] = "PLAINTEXT://localhost:0", "localhost:0"
	}
	if controller {
		delete(defaults, "process.roles")
		delete(defaults, "listeners")
		defaults["controller.quorum.auto.join.enable"] = "true"
	}
	for name, value := range defaults {
		if !l.given(name) {
			l.set(name, value, "")
		}
	}
}

// controllerListener gives the listener by which controllers reach this node.
func (l *loader) controllerListener() (Listener, bool) {
	names := l.list("controller.listener.names")
	for _, entry := range l.list("listeners") {
		if m := listenerURI.FindStringSubmatch(entry); m != nil && len(names) > 0 && strings.EqualFold(m[1], names[0]) {
			port, err := strconv.Atoi(m[3])
			return Listener{Host: m[2], Port: port}, err == nil
		}
	}
	return Listener{}, false
}

func isLoopback(host string) bool {
	addr, _ := netip.ParseAddr(host) // A name is no address, and so none of the loopback interface.
	return addr.IsLoopback() || strings.EqualFold(host, "localhost")
}
