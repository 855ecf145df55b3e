package config

import (
	"net"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/kafka"
)

// fillAdvertised finds out what to tell of listeners on all interfaces where
// nothing is configured.
//
// Differs from Kafka: it refuses listeners=PLAINTEXT://0.0.0.0:9092 without
// advertised.listeners; here that is the same as an empty host.
func (b *Broker) fillAdvertised(hostname func() string) {
	for _, list := range [][]Listener{b.AdvertisedListeners, b.AdvertisedControllerListeners} {
		for i := range list {
			if list[i].wildcard() {
				list[i].Host, list[i].Derived = hostname(), true
			}
		}
	}
}

// hostOf returns a host name for an example: this machine's if the node is this one.
func (l *loader) hostOf(b *Broker, id kafka.NodeID) string {
	if id == b.NodeID {
		return l.src.Hostname()
	}
	return "its.host.name"
}

// oddities are worth a warning.
func (l *loader) oddities(b *Broker) {
	if 2*b.BrokerHeartbeatInterval > b.BrokerSessionTimeout {
		l.warn("broker.heartbeat.interval.ms (%d ms) must be less than or equal to half of the broker.session.timeout.ms (%d ms), else one late heartbeat costs the broker its leadership: increase the latter or decrease the former",
			b.BrokerHeartbeatInterval.Milliseconds(), b.BrokerSessionTimeout.Milliseconds())
	}
	if largest := b.TopicDefaults.MaxMessageBytes; int64(largest) > int64(b.SocketRequestMaxBytes) {
		l.warn("message.max.bytes (%d) is above socket.request.max.bytes (%d): a producer that sends a batch between the two loses its connection. Increase the latter or decrease the former",
			largest, b.SocketRequestMaxBytes)
	}
	for _, user := range principals(l.explicit[SuperUsersKey]) {
		if strings.Count(user, "User:") > 1 {
			l.warn("super.users takes %q for one user: put semicolons between several", user)
		}
	}
	l.idleOverrides(b)
	for _, a := range b.AdvertisedListeners {
		if a.Derived {
			l.warn("listener %s is on all interfaces and advertised.listeners is not set: clients on other machines are told %s", a.Name, a.Address())
		}
	}
	for _, v := range b.Voters {
		if isWildcard(v.Host) {
			l.warn("controller.quorum.voters=%d@%s stands for all addresses of a machine, and no other node can connect to it: set %d@%s",
				v.ID, v.Address(), v.ID, net.JoinHostPort(l.hostOf(b, v.ID), strconv.Itoa(v.Port)))
		}
	}
	for _, server := range b.BootstrapServers {
		if host, port, _ := ParseHostPort(server); isWildcard(host) {
			l.warn("controller.quorum.bootstrap.servers=%s stands for all addresses of a machine, and no other node can connect to it: set %s",
				server, net.JoinHostPort(l.src.Hostname(), strconv.Itoa(port)))
		}
	}
	if !b.IsController {
		if len(b.ControllerListenerNames) > 1 {
			l.warn("controller.listener.names has multiple entries; only the first will be used since process.roles=broker: %s", show(b.ControllerListenerNames))
		}
		for _, name := range []string{"create.topic.policy.class.name", "alter.config.policy.class.name", "num.partitions", "default.replication.factor"} {
			if _, set := l.explicit[name]; set {
				l.warn("%s is set on a node with only the broker role; it belongs to the controllers", name)
			}
		}
	}
	if _, set := l.explicit["group.coordinator.rebalance.protocols"]; set {
		l.warn("group.coordinator.rebalance.protocols is deprecated: the features group.version, streams.version and share.version decide")
	}
}
