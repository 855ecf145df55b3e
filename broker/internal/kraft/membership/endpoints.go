package membership

import (
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// KnowsOnlyItself reports whether the configuration is that of a controller and lists no other controller.
func KnowsOnlyItself(b *config.Broker) bool {
	bootstrapsFromItself := len(b.Voters) == 0 && len(b.BootstrapServers) == 1 && len(b.OwnBootstrapServers) == 1
	return b.IsController && (len(b.Voters) == 1 || bootstrapsFromItself)
}

// HasSeveralControllers reports whether the configuration lists more than one controller.
func HasSeveralControllers(b *config.Broker) bool {
	return len(b.Voters) > 1 || len(b.BootstrapServers) > 1
}

// StaticVoters returns the voters of controller.quorum.voters.
func StaticVoters(b *config.Broker) []quorum.Voter {
	var voters []quorum.Voter
	for _, v := range b.Voters {
		endpoint := quorum.Endpoint{Name: b.ControllerListenerNames[0], Host: v.Host, Port: uint16(v.Port)}
		voters = append(voters, quorum.Voter{ID: v.ID, Endpoints: []quorum.Endpoint{endpoint}})
	}
	return voters
}

// Endpoints converts the advertised listeners of a controller to the endpoints of a voter.
func Endpoints(advertised []config.Listener) []quorum.Endpoint {
	var endpoints []quorum.Endpoint
	for _, l := range advertised {
		endpoints = append(endpoints, quorum.Endpoint{Name: l.Name, Host: l.Host, Port: uint16(l.Port)})
	}
	return endpoints
}

// ControllerEndpoint returns the endpoint of a controller's named listener. It prefers the voter set, which is known
// before any metadata is, and falls back to the controller's registration.
func ControllerEndpoint(q *quorum.Quorum, id kafka.NodeID, listener string) (quorum.Endpoint, bool) {
	for _, v := range q.Voters() {
		for _, e := range v.Endpoints {
			if v.ID == id && e.Name == listener {
				return e, true
			}
		}
	}
	if c := q.Metadata.Image().Controller(id); c != nil {
		for _, e := range c.Endpoints {
			if e.Name == listener {
				return quorum.Endpoint{Name: e.Name, Host: e.Host, Port: e.Port}, true
			}
		}
	}
	return quorum.Endpoint{}, false
}

// ControllerAddress returns the host:port at which the node with the configuration b reaches a controller.
func ControllerAddress(q *quorum.Quorum, b *config.Broker, id kafka.NodeID) (string, bool) {
	e, ok := ControllerEndpoint(q, id, b.ControllerListenerNames[0])
	return kafka.HostPort(e.Host, e.Port), ok
}

// BrokerAddress returns the host:port of the inter-broker listener of broker id. The listener name is
// inter.broker.listener.name in b, the local node's configuration.
func BrokerAddress(image *metadata.Image, b *config.Broker, id kafka.NodeID) (string, bool) {
	if broker := image.Broker(id); broker != nil {
		if e, ok := broker.Endpoint(b.InterBrokerListener); ok {
			return kafka.HostPort(e.Host, e.Port), true
		}
	}
	return "", false
}
