package httpgateway

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authorizer"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/schema/validation"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/service"
)

// Backend is the running broker that the HTTP services use.
type Backend struct {
	ClusterID string
	// Config returns the broker's current configuration, including the dynamic settings.
	Config func() *config.Broker
	// Image returns the current metadata.
	Image func() *metadata.Image
	// Await returns the first metadata that satisfies a condition.
	Await func(context.Context, func(*metadata.Image) bool) (*metadata.Image, error)
	// Listeners holds the sockets of the fixed listeners.
	Listeners listeners.Set
	// Authorizer is nil if the node has neither ACLs nor an audit trail.
	Authorizer *authorizer.Authorizer
	// Audit is nil if the node has no audit trail.
	Audit *audit.Trail
	// Dial opens connections to brokers. If it is nil, TCP is used.
	Dial certs.Dial
	// Tables is nil if the broker has no object store.
	Tables source.Broker
	// Admission paces the background work of the services.
	Admission *admission.Controller
}

// StartServices makes the HTTP services available. Some services are initialized lazily on their first request, and the
// others are initialized in the background. The broker must already accept clients. StartServices does nothing if the
// node has no services.
func (g *Gateway) StartServices(backend Backend) error {
	if len(g.options.Services) == 0 {
		return nil
	}
	cluster, err := g.clusterOptions(backend)
	if err != nil {
		return err
	}
	g.startedLocalOnly.Store(g.isLocalOnly(backend))
	host := service.NewHost(service.Options{
		Config:    g.config.HTTP,
		Services:  g.options.Services,
		Cluster:   cluster,
		TLS:       g.server.TLSConfig(),
		HostNames: hostNames(g.config),
		Logger:    g.options.Logger,
		Stats:     &g.rejections,
		Admission: backend.Admission,
		// Let the HTTP services use at most three quarters of MaxConnections, so that health checks and metrics scrapes
		// can still connect.
		MaxRequests: g.options.MaxConnections * 3 / 4,
		Node: &service.Node{
			ID:          int32(g.config.NodeID),
			ClusterID:   backend.ClusterID,
			AuditTopic:  g.config.AuditTopic,
			Brokers:     backend.unfencedBrokers,
			Authorize:   backend.authorize,
			UserCreated: func(name string) (int64, bool) { return backend.Image().UserCreatedMs(name) },
			IsPlainUser: g.security.Logins.HasPlainUser,
			Relay:       g.relay.send,
			Tables:      backend.Tables,
			Clients:     backend.clientSettings,
			AwaitTopic:  backend.awaitTopic,
			IsLocalOnly: g.startedLocalOnly.Load(),
		},
	})
	g.host.Store(host)
	host.Start()
	return nil
}

// StopServices cancels the requests of the services, waits for them, and closes the services.
func (g *Gateway) StopServices() {
	if host := g.host.Load(); host != nil {
		host.Close()
	}
}

// serviceHandler returns the handler of a service's port. It responds with 503 until the services have started.
func (g *Gateway) serviceHandler(name service.Name) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := g.host.Load(); host != nil {
			host.Serve(name, w, r)
			return
		}
		service.WriteError(w, service.ErrNotReady)
	})
}

// Inspector returns the validator that checks the schema IDs of produced records against the schema registry.
func (g *Gateway) Inspector() (validation.Inspector, error) {
	if !g.options.Services.Has(service.Registry) {
		return nil, validation.ErrNoRegistry
	}
	if host := g.host.Load(); host != nil {
		return host.Inspector()
	}
	return nil, service.ErrNotReady
}

// CredentialsChanged ends the cached HTTP logins whose password, delegation token or CA has been revoked. It does not
// block.
func (g *Gateway) CredentialsChanged() {
	if host := g.host.Load(); host != nil {
		host.CredentialsChanged()
	}
}

// clusterOptions returns the options with which the HTTP services connect to the cluster, for themselves or on behalf
// of an HTTP user. For their own connections, they use the inter-broker listener and the broker's credentials.
func (g *Gateway) clusterOptions(backend Backend) (service.Cluster, error) {
	b := g.config
	advertised := backend.Listeners.Resolve(b.AdvertisedListeners)
	users, err := userListener(b, advertised)
	if err != nil {
		return service.Cluster{}, err
	}
	bound, brokers := boundAddr(backend.Listeners, users.Name), interBrokerListener(b, advertised)
	cluster := service.Cluster{
		Brokers:         users.Address(),
		Protocol:        users.SecurityProtocol,
		ServiceOpts:     backend.connectOptions(b, brokers, g.security.Keyring.Dialer),
		PasswordVersion: backend.passwordVersion,
		Admit:           func(from netip.Addr) error { return admit(backend.Config(), users, bound, from) },
		Authenticator: authenticator{
			gateway: g, backend: backend, users: users, brokers: brokers, advertised: advertised,
		},
		UserOpts: func(ctx context.Context, principal string, from netip.Addr) []kgo.Opt {
			opts := backend.connectOptions(b, users, g.security.Keyring.AnonymousDialer)
			if from.IsValid() {
				token := g.IssueAddressToken(ctx, principal, from)
				opts = append(opts, kgo.SoftwareNameAndVersion(service.Software, token))
			}
			return opts
		},
	}
	if login := g.security.Logins.BrokerClient; login != nil {
		cluster.ServiceOpts = append(cluster.ServiceOpts, kgo.SASL(login))
	}
	if users.SecurityProtocol.SASL() {
		enabled, _ := b.ListenerValue(users.Name, "sasl.enabled.mechanisms")
		cluster.Mechanisms = strings.Split(strings.ReplaceAll(enabled, " ", ""), ",")
		cluster.SubjectClaim, _ = b.ListenerValue(users.Name, "sasl.oauthbearer.sub.claim.name")
		prefix := saslconfig.KeyPrefix(users.Name, "OAUTHBEARER")
		if claim, ok := b.Value(prefix + "sasl.oauthbearer.sub.claim.name"); ok {
			cluster.SubjectClaim = claim
		}
	}
	return cluster, nil
}

// boundAddr returns the local address of a listener. It is zero if the listener has no IP address, as on an in-memory
// network.
func boundAddr(all listeners.Set, name string) netip.Addr {
	bound, _ := netip.ParseAddrPort(all.Addr(name).String())
	return bound.Addr()
}

// connectOptions returns the options for a Kafka client that bootstraps from the advertised listener l of this broker.
// The client dials the listener's local address instead of the advertised one, which may be unreachable from inside a
// container. withTLS adds the listener's TLS settings to a dialer.
func (be Backend) connectOptions(
	b *config.Broker, l config.Listener, withTLS func(string, certs.Dial) certs.Dial,
) []kgo.Opt {
	advertised := l.Address()
	dial := be.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: b.SocketConnectionSetupTimeout}).DialContext
	}
	dialLocally := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == advertised {
			address = be.Listeners.Addr(l.Name).String()
		}
		return dial(ctx, network, address)
	}
	return []kgo.Opt{kgo.SeedBrokers(advertised), kgo.Dialer(withTLS(l.Name, dialLocally))}
}

// passwordVersion returns a value that changes whenever the user's password changes. It is the stored key of the user's
// SCRAM credential, or "" if there is none.
func (be Backend) passwordVersion(mechanism, user string) string {
	if m, ok := scram.Parse(mechanism); ok {
		if credential := be.Image().ScramCredential(int8(m), user); credential != nil {
			return string(credential.StoredKey)
		}
	}
	return ""
}

func (be Backend) unfencedBrokers() []int32 {
	var ids []int32
	for b := range be.Image().Brokers() {
		if !b.Fenced {
			ids = append(ids, int32(b.ID))
		}
	}
	return ids
}

// authorize reports whether the broker's authorizer allows an action of an HTTP user. It implements
// service.Node.Authorize.
func (be Backend) authorize(a service.Action) bool {
	action := a.ACL()
	if a.SkipLogging {
		return be.Authorizer.Decide(action).Allowed
	}
	return be.Authorizer.AuthorizeAction(action, a.HTTPRequest)
}
