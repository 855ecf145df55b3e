package config

import (
	"strings"

	"moldau.dev/moldau/internal/kafka"
)

// fillAdvertised sets the advertised host of each wildcard listener to the machine's host name.
//
// Differs from Kafka: a listener on 0.0.0.0 without advertised.listeners advertises the machine's host name, as an
// empty host does. Kafka rejects it.
func (b *Broker) fillAdvertised(hostname func() string) {
	for _, list := range [][]Listener{b.AdvertisedListeners, b.AdvertisedControllerListeners} {
		for i := range list {
			if list[i].isWildcard() {
				list[i].Host, list[i].Derived = hostname(), true
			}
		}
	}
}

// hostOf returns the host name of node id for an example setting in an error message. It returns a placeholder for any
// node other than this one.
func (l *loader) hostOf(b *Broker, id kafka.NodeID) string {
	if id == b.NodeID {
		return l.src.Hostname()
	}
	return "its.host.name"
}

// addWarnings warns about settings that are valid but probably mistakes.
func (l *loader) addWarnings(b *Broker) {
	if 2*b.BrokerHeartbeatInterval > b.BrokerSessionTimeout {
		l.warn("broker.heartbeat.interval.ms (%d ms) must be less than or equal to half of the "+
			"broker.session.timeout.ms (%d ms), otherwise one late heartbeat can fence the broker: "+
			"increase the latter or decrease the former",
			b.BrokerHeartbeatInterval.Milliseconds(), b.BrokerSessionTimeout.Milliseconds())
	}
	if largest := b.TopicDefaults.MaxMessageBytes; int64(largest) > int64(b.SocketRequestMaxBytes) {
		l.warn("message.max.bytes (%d) is above socket.request.max.bytes (%d): a producer that sends a batch between "+
			"the two loses its connection. Increase the latter or decrease the former",
			largest, b.SocketRequestMaxBytes)
	}
	for _, user := range splitPrincipals(l.explicit[SuperUsersKey]) {
		if strings.Count(user, "User:") > 1 {
			l.warn("super.users treats %q as one principal: separate principals with semicolons", user)
		}
	}
	if b.IgnoresDisklessDefault() {
		l.warn("%v", errDisklessDefaultIgnored)
	}
	l.warnUnusedOverrides(b)
	for _, a := range b.AdvertisedListeners {
		if a.Derived {
			l.warn("listener %s binds all interfaces and advertised.listeners is not set: "+
				"remote clients are directed to %s", a.Name, a.Address())
		}
	}
	for _, v := range b.Voters {
		if isWildcard(v.Host) {
			l.warn(
				"controller.quorum.voters=%d@%s is a wildcard address, which other nodes cannot connect to: set %d@%s",
				v.ID, v.Address(), v.ID, kafka.HostPort(l.hostOf(b, v.ID), v.Port))
		}
	}
	for _, server := range b.BootstrapServers {
		if host, port, _ := ParseHostPort(server); isWildcard(host) {
			l.warn("controller.quorum.bootstrap.servers=%s is a wildcard address, which other nodes cannot connect "+
				"to: set %s",
				server, kafka.HostPort(l.src.Hostname(), port))
		}
	}
	if !b.IsController {
		if len(b.ControllerListenerNames) > 1 {
			l.warn("controller.listener.names has multiple entries; "+
				"only the first will be used since process.roles=broker: %s", javaString(b.ControllerListenerNames))
		}
		for _, name := range []string{
			"create.topic.policy.class.name", "alter.config.policy.class.name", "num.partitions",
			"default.replication.factor",
		} {
			if _, set := l.explicit[name]; set {
				l.warn("%s is set on a node with only the broker role; it belongs to the controllers", name)
			}
		}
	}
	if _, set := l.explicit["group.coordinator.rebalance.protocols"]; set {
		l.warn("group.coordinator.rebalance.protocols is deprecated: " +
			"use the features group.version, streams.version and share.version")
	}
}
