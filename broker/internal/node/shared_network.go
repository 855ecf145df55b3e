package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/kraft/lifecycle"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/node/httpgateway"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
)

// controllerPeers returns the options for connections to controllers. address resolves a node ID to its host:port. It
// may be nil if the options are used only with peer.DoOnce, which is given the address directly.
func (s *sharedServer) controllerPeers(address func(kafka.NodeID) (string, bool)) peer.Options {
	peers := s.cfg.controllerPeers(s.keyring, s.logins)
	peers.ClusterID = s.dirs.ClusterID
	peers.Address = address
	return peers
}

// controllerPeers returns the options for connections to the controllers of any cluster.
func (c *resolvedConfig) controllerPeers(keyring *certs.Keyring, logins *authn.Logins) peer.Options {
	b := c.static.Broker
	return peer.Options{
		ClientID:        strconv.Itoa(int(b.NodeID)),
		Dial:            keyring.Dialer(b.ControllerListenerNames[0], c.Dial),
		SASL:            logins.ControllerClient,
		RequestTimeout:  b.RequestTimeout,
		MaxIdle:         b.ConnectionsMaxIdle,
		SetupTimeout:    b.SocketConnectionSetupTimeout,
		SetupTimeoutMax: b.SocketConnectionSetupTimeoutMax,
	}
}

// startServer starts the network server for either the fixed broker listeners or the controller listeners. outer is
// optional middleware that wraps the request handler.
func (s *sharedServer) startServer(
	kind api.Listener, handlers api.Handlers, quotas *quota.Manager, outer func(network.Handler) network.Handler,
) *network.Server {
	table := s.gateway.WithAddressTokens(api.Table(handlers))
	for i := range table {
		table[i].Handle = s.audit.RecordChanges(table[i].Handle)
	}
	node := request.Node{
		ID: s.nodeID(), SelfHost: s.selfHost, IsService: s.isService, Quotas: quotas,
		Rack: s.static.Broker.Rack, ListenerRacks: s.static.Broker.Store.Diskless.ListenerRacks,
		Logger: s.loggers.Logger(loggers.RequestHandler),
	}
	if s.authorizer != nil {
		// Avoid storing a nil pointer in the interface, which must be nil if there is no authorizer.
		node.Authorizer = s.authorizer
	}
	handler := s.gateUntilACLsLoaded(api.NewServer(kind, table, api.ServerOptions{
		Node:        node,
		CountErrors: s.metrics.CountErrors,
	}))
	if outer != nil {
		handler = outer(handler)
	}

	// Hold the lock until the new server has been added to s.servers. Otherwise a concurrent update of the network
	// limits would not be applied to it.
	s.mu.Lock()
	server := network.New(network.Options{
		Handler:              httpgateway.CheckTokenPrincipal(handler),
		Limits:               s.limits(kind),
		Logger:               s.loggers.Logger(loggers.SocketServer),
		Observer:             s.metrics,
		Pollers:              s.pollers,
		TLS:                  s.tlsListeners(),
		WrapHandler:          s.logins.WrapHandler,
		CheckConnectionQuota: quotas.RecordConnection,
		FetchBlocks:          kind == api.Controller,
		Admission:            s.background.Controller,
	})
	s.servers[kind] = server
	s.metrics.Attach(func(m *metrics.Sources) { m.Servers = slices.Concat(m.Servers, []*network.Server{server}) })
	s.mu.Unlock()

	for _, l := range s.listenersOf(kind) {
		s.metrics.RegisterListener(l.Name)
		s.tasks.Go("listener "+l.Name, func(context.Context) error {
			if err := server.Serve(l.Socket, l.Name); !errors.Is(err, network.ErrServerClosed) {
				return fmt.Errorf("listener %s: %w", l.Name, err)
			}
			return nil
		})
	}
	s.tasks.OnStop("connections", server.Shutdown)
	return server
}

// listenersOf returns the sockets of either the fixed broker listeners or the controller listeners.
func (s *sharedServer) listenersOf(kind api.Listener) listeners.Set {
	return slices.DeleteFunc(slices.Clone(s.listeners), func(l listeners.Bound) bool {
		return slices.Contains(s.static.Broker.ControllerListenerNames, l.Name) != (kind == api.Controller)
	})
}

// serveWithoutQuorum runs a temporary server on the controller listener while the node looks for an existing cluster.
// The server uses the listener's TLS, SASL and authorization settings. It implements membership.Formation.Serve.
func (s *sharedServer) serveWithoutQuorum(ctx context.Context, wrap func(network.Handler) network.Handler) error {
	b := s.static.Broker
	configured := slices.DeleteFunc(slices.Clone(b.Listeners), func(l config.Listener) bool {
		return l.Name != b.ControllerListenerNames[0]
	})
	sockets, err := listeners.Open(ctx, configured, b.SocketListenBacklogSize, s.cfg.Listen)
	if err != nil {
		return err
	}
	windows := rate.Windows{Number: b.QuotaWindowNum, Size: b.QuotaWindowSize}
	node := request.Node{ID: b.NodeID, Quotas: quota.New(windows, windows, s.logger), Logger: s.logger}
	table := api.Table(api.Handlers{Image: metadata.EmptyImage})
	server := network.New(network.Options{
		Handler:     s.gateUntilACLsLoaded(wrap(api.NewServer(api.Controller, table, api.ServerOptions{Node: node}))),
		Limits:      s.limits(api.Controller),
		Logger:      s.loggers.Logger(loggers.SocketServer),
		TLS:         s.tlsListeners(),
		WrapHandler: s.logins.WrapHandler,
	})
	var serving sync.WaitGroup
	for _, l := range sockets {
		serving.Go(func() { _ = server.Serve(l.Socket, l.Name) }) // Serve always returns an error after Shutdown.
	}
	<-ctx.Done()
	// Ignore the error, which only means that Shutdown closed open connections. The other nodes will reconnect.
	_ = server.Shutdown(ctx)
	serving.Wait()
	sockets.Close()
	return nil
}

func (s *sharedServer) gateUntilACLsLoaded(next network.Handler) network.Handler {
	return s.authorizer.GateUntilLoaded(s.static.Broker.EarlyStartListeners, next)
}

// tlsListeners returns the TLS settings of the listeners in the static configuration, by name.
func (s *sharedServer) tlsListeners() map[string]network.TLS {
	all := map[string]network.TLS{}
	for _, l := range s.static.Broker.Listeners {
		all[l.Name] = s.tlsOf(l)
	}
	return all
}

// tlsOf returns the TLS settings of a listener, or the zero value if it is not encrypted.
func (s *sharedServer) tlsOf(l config.Listener) network.TLS {
	if !l.SecurityProtocol.TLS() {
		return network.TLS{}
	}
	return network.TLS{
		Context:       s.keyring.Context(l.Name),
		Authenticates: !l.SecurityProtocol.SASL(),
		Done: func(c *network.Conn, err error) {
			if ssl.IsDisconnect(err) {
				return // The client has not tried to log in.
			}
			s.metrics.Authenticated(c.Listener, err)
			s.audit.RecordLogin(audit.OriginOfLogin(c, "SSL", c.Principal(), ""), err)
		},
	}
}

// evictUntrusted closes the connections on a listener whose client certificates are no longer trusted.
func (s *sharedServer) evictUntrusted(listener string) {
	s.mu.Lock()
	servers := maps.Clone(s.servers)
	s.mu.Unlock()
	for _, server := range servers {
		server.EvictUntrusted(listener)
	}
	s.gateway.CredentialsChanged()
}

// limits returns the current network limits, such as the maximum number of connections, for the broker listeners or the
// controller listeners.
func (s *sharedServer) limits(kind api.Listener) network.Limits {
	broker, controller := s.fileLimit.Connections()
	if kind == api.Broker {
		return s.settings.NetworkLimits(broker)
	}
	return s.settings.NetworkLimits(controller)
}

// updateLimits applies the current limits to the running network servers.
func (s *sharedServer) updateLimits() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind, server := range s.servers {
		server.UpdateLimits(s.limits(kind))
	}
}

// selfHost returns the host that this broker advertises to a client. local is the broker's own address on the client's
// connection. A client on the same machine gets the loopback address. selfHost returns "" if the listener's advertised
// host was configured explicitly. It implements request.Node.SelfHost.
func (s *sharedServer) selfHost(listener string, local net.Addr) string {
	for _, l := range s.settings.Broker().AdvertisedListeners {
		if l.Name != listener || !l.Derived {
			continue
		}
		if addr, err := netip.ParseAddrPort(local.String()); err == nil {
			return l.HostFor(addr.Addr())
		}
	}
	return ""
}

// registrationListeners converts advertised listeners to the form in which a node registers them.
func (s *sharedServer) registrationListeners(advertised []config.Listener) []lifecycle.Listener {
	var all []lifecycle.Listener
	for _, l := range s.listeners.Resolve(advertised) {
		all = append(all, lifecycle.Listener{
			Name:             l.Name,
			Host:             l.Host,
			Port:             uint16(l.Port),
			SecurityProtocol: int16(l.SecurityProtocol),
		})
	}
	return all
}

// isService reports whether a client may work for other users. That needs CLUSTER_ACTION, as a forwarded request does
// (KIP-590). If every client has that permission, the client must also connect and log in as this node would.
func (s *sharedServer) isService(c *network.Conn) bool {
	d := s.authorizer.Decide(acl.Action{
		Principal: c.Principal(), Host: strings.TrimPrefix(c.ClientHost, "/"),
		Operation: kmsg.ACLOperationClusterAction, Resource: request.Cluster,
	})
	if !d.Allowed || d.Reason == acl.SuperUser || d.Reason == acl.ByACL {
		return d.Allowed
	}
	own := s.logins.BrokerUser
	switch {
	case c.Listener != s.static.Broker.InterBrokerListener, own != "" && c.Principal() != "User:"+own:
		return false
	}
	if own == "" && s.audit != nil {
		s.unverifiedUserWarning.Do(func() {
			s.logger.Warn("Any client of the inter-broker listener can choose the principal in the audit log",
				"listener", c.Listener, "hint", "restrict ClusterAction with an authorizer, and list the nodes in "+
					"super.users. Until then, rely on the fields service and serviceHost of an event")
		})
	}
	return true
}
