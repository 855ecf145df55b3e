package nodetag

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

// KafkaListener describes a Kafka listener. clientAuth is the value of ssl.client.auth that applies to it.
func KafkaListener(l config.Listener, clientAuth string) Listener {
	protocol := l.SecurityProtocol
	return Listener{
		Name:          l.Name,
		Address:       l.Address(),
		Remote:        !config.IsLoopback(l.Host),
		Authenticated: protocol.SASL() || protocol.TLS() && strings.EqualFold(clientAuth, "required"),
		Encrypted:     protocol.TLS(),
	}
}

// AccessOf summarizes the authorization settings of a node.
func AccessOf(policy acl.Policy) Access {
	return Access{
		Authorizer:         !policy.Open,
		AllowIfNoACL:       policy.AllowIfNoACL,
		AnonymousSuperUser: slices.Contains(policy.SuperUsers, "User:ANONYMOUS"),
	}
}
