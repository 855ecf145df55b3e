package httpgateway

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

// userListener returns the advertised listener through which HTTP users reach the cluster. If
// moldau.http.kafka.listener is not set, it chooses the most secure listener. A less secure listener is usually
// protected by a firewall, and HTTP clients must not be able to bypass that firewall.
func userListener(b *config.Broker, advertised []config.Listener) (config.Listener, error) {
	if name := b.HTTP.KafkaListener; name != "" {
		i := slices.IndexFunc(advertised, func(l config.Listener) bool { return l.Name == name })
		if i < 0 {
			return config.Listener{}, fmt.Errorf("moldau.http.kafka.listener=%s is not a client listener of this "+
				"broker: set it to a name from advertised.listeners", name)
		}
		return advertised[i], nil
	}
	return slices.MaxFunc(advertised, func(x, y config.Listener) int {
		return cmp.Compare(securityRank(b, x), securityRank(b, y))
	}), nil
}

// securityRank returns a higher number for a listener that is a safer choice for HTTP users.
func securityRank(b *config.Broker, l config.Listener) int {
	criteria := []bool{ // Rank the listener by these security properties, from the most to the least important.
		l.SecurityProtocol.SASL(),
		l.SecurityProtocol == config.SSL && requiresClientCertificate(b, l),
		l.SecurityProtocol.TLS(),
		l.Name != b.InterBrokerListener,
	}
	rank := 0
	for _, met := range criteria {
		rank *= 2
		if met {
			rank++
		}
	}
	return rank
}

// requiresClientCertificate reports whether a listener accepts only clients with a certificate. A SASL_SSL listener
// does so only if ssl.client.auth is set with the listener's prefix (KIP-684).
func requiresClientCertificate(b *config.Broker, l config.Listener) bool {
	return l.SecurityProtocol.TLS() &&
		strings.EqualFold(b.SSL.ForListener(l.Name, l.SecurityProtocol)["ssl.client.auth"], "required")
}

// requiresLogin reports whether a listener rejects anonymous clients.
func requiresLogin(b *config.Broker, l config.Listener) bool {
	return l.SecurityProtocol.SASL() || requiresClientCertificate(b, l)
}

// admit returns an error if serving an HTTP client would bypass a restriction of the Kafka listener l. The restrictions
// are encryption and a loopback-only address. from is the HTTP client's address, and bound is the listener's local
// address. See also service.Authenticator.IsRequired.
func admit(b *config.Broker, l config.Listener, bound, from netip.Addr) error {
	const code = 40305
	switch {
	case b.HTTP.KafkaListener != "" || from.IsLoopback():
		return nil
	case bound.IsLoopback():
		return service.Errorf(code, "The listener %s accepts only local connections, so the HTTP services do too: "+
			"to allow remote HTTP clients, set moldau.http.kafka.listener=%[1]s", l.Name)
	case l.SecurityProtocol.TLS() && !b.HTTP.SSLEnable:
		return service.Errorf(code, "The listener %s is encrypted and this port is not: set "+
			"moldau.http.ssl.enable=true or, behind a proxy that terminates TLS, moldau.http.kafka.listener=%[1]s",
			l.Name)
	}
	return nil
}
