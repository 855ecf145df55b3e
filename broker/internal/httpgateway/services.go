package broker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/schema/validation"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

// hasServices reports whether the node has any of registry, REST proxy and console.
func (n *Node) hasServices() bool {
	return n.settings.static.Broker.IsBroker && len(n.cfg.hooks.Services) > 0
}

// service is the handler of a service's port, which is open before there is a broker behind it.
func (n *Node) service(name service.Name) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := n.web.Load(); host != nil {
			host.Serve(name, w, r)
			return
		}
		service.WriteError(w, service.ErrNotReady)
	})
}

// inspector returns the registry, for the topics that check schema ids.
func (n *Node) inspector() (validation.Inspector, error) {
	if !n.cfg.hooks.Services.Has(service.Registry) {
		return nil, errors.New("this program embeds the broker without a schema registry; switch the topic's schema validation off")
	}
	if host := n.web.Load(); host != nil {
		return host.Inspector()
	}
	return nil, service.ErrNotReady
}

// hostServices lets requests wake the services. They are clients of the broker, and so the last
// to start and the first to stop.
func (n *Node) hostServices(_ context.Context, static *config.Static) error {
	if !n.hasServices() {
		return nil
	}
	b := static.Broker
	way, err := n.wayForServices(b)
	if err != nil {
		return err
	}
	host := service.NewHost(service.Options{
		Config: b.HTTP, Services: n.cfg.hooks.Services, Cluster: way, Names: hostNames(b), Logger: n.logger,
		Stats:       &n.http.rejections,
		MaxRequests: n.openFiles.http() * 3 / 4, // The rest is for health and metrics.
		Node: &service.Node{
			ID: int32(b.NodeID), ClusterID: n.dirs.clusterID, Brokers: n.liveBrokers, Authorize: n.authorizeHTTP, Relay: n.relays.send,
		},
	})
	n.web.Store(host)
	host.Start()
	n.onStop("HTTP services", func(context.Context) error {
		host.Close()
		return nil
	})
	return nil
}

// hostNames returns the names from the node's listeners. Browsers may use them without moldau.http.allowed.hosts.
func hostNames(b *config.Broker) (names []string) {
	for _, l := range b.AdvertisedListeners {
		names = append(names, l.Host)
	}
	for _, address := range slices.AppendSeq([]string{b.HTTPListener}, maps.Values(b.HTTP.ServiceListeners)) {
		name, _, _ := config.ParseHostPort(address)
		names = append(names, name)
	}
	return names
}

// wayForServices says how the services and their users reach the cluster.
func (n *Node) wayForServices(b *config.Broker) (service.Cluster, error) {
	users, err := listenerForUsers(b)
	if err != nil {
		return service.Cluster{}, err
	}
	way := service.Cluster{
		Brokers:         n.advertisedAddress(users),
		Own:             n.clientOptions(b, b.InterBrokerListener),
		PasswordVersion: n.passwordVersion,
		User: func(ctx context.Context, principal string, from netip.Addr) []kgo.Opt {
			opts := n.wayTo(b, users.Name, n.keyring.AnonymousDialer)
			if from.IsValid() {
				token := n.addressTokens.issue(ctx, n.nodeID(), httpUser{principal, from})
				opts = append(opts, kgo.SoftwareNameAndVersion(service.Software, token))
			}
			return opts
		},
	}
	if users.SecurityProtocol.SASL() {
		enabled, _ := b.ListenerValue(users.Name, "sasl.enabled.mechanisms")
		way.Mechanisms = strings.Split(strings.ReplaceAll(enabled, " ", ""), ",")
		way.SubjectClaim, _ = b.ListenerValue(users.Name, "sasl.oauthbearer.sub.claim.name")
		if claim, ok := b.Value(config.SASLPrefix(users.Name, "OAUTHBEARER") + "sasl.oauthbearer.sub.claim.name"); ok {
			way.SubjectClaim = claim
		}
	}
	bound, _ := netip.ParseAddrPort(n.Addr(users.Name).String()) // Not every network has addresses.
	way.Admit = func(from netip.Addr) error { return admit(n.settings.broker(), users, bound.Addr(), from) }
	return way, nil
}

// listenerForUsers gives moldau.http.kafka.listener. An open listener beside a secured one is
// usually kept from strangers by the network, which HTTP must not lead them around.
func listenerForUsers(b *config.Broker) (config.Listener, error) {
	if name := b.HTTP.KafkaListener; name != "" {
		i := slices.IndexFunc(b.AdvertisedListeners, func(l config.Listener) bool { return l.Name == name })
		if i < 0 {
			return config.Listener{}, fmt.Errorf("moldau.http.kafka.listener=%s is none of this broker's listeners for clients: name one of advertised.listeners", name)
		}
		return b.AdvertisedListeners[i], nil
	}
	rank := func(l config.Listener) (rank int) {
		for _, strict := range []bool{l.SecurityProtocol.SASL(), l.SecurityProtocol == config.SSL && wantsCertificate(b, l), l.SecurityProtocol.TLS(), l.Name != b.InterBrokerListener} {
			if rank *= 2; strict {
				rank++
			}
		}
		return rank
	}
	return slices.MaxFunc(b.AdvertisedListeners, func(x, y config.Listener) int { return cmp.Compare(rank(x), rank(y)) }), nil
}

// wantsCertificate reports whether a listener lets only clients with a certificate in. One with SASL
// does so only by a key of its own (KIP-684).
func wantsCertificate(b *config.Broker, l config.Listener) bool {
	return l.SecurityProtocol.TLS() && strings.EqualFold(b.SSL.Of(l.Name, l.SecurityProtocol)["ssl.client.auth"], "required")
}

// admit refuses by HTTP whom the listener, which is bound to an address, would not let in that way.
func admit(b *config.Broker, l config.Listener, bound, from netip.Addr) error {
	const code = 40305
	switch {
	case wantsCertificate(b, l):
		return service.Errorf(code, "The listener %s wants a certificate of each client, which cannot be passed on from HTTP: add a listener with SASL, and name it in moldau.http.kafka.listener", l.Name)
	case b.HTTP.KafkaListener != "" || from.IsLoopback():
		return nil
	case bound.IsLoopback():
		return service.Errorf(code, "The listener %s is only for its own machine, and so is this: to let others in by HTTP, set moldau.http.kafka.listener=%[1]s", l.Name)
	case l.SecurityProtocol.TLS() && !b.HTTP.SSLEnable:
		return service.Errorf(code, "The listener %s is encrypted and this port is not: set moldau.http.ssl.enable=true or, behind a proxy that encrypts, moldau.http.kafka.listener=%[1]s", l.Name)
	}
	return nil
}

// clientOptions are those of a client that is the node itself, at the listener between brokers.
func (n *Node) clientOptions(b *config.Broker, listener string) []kgo.Opt {
	opts := n.wayTo(b, listener, n.keyring.Dialer)
	if n.logins.AtBrokers != nil {
		opts = append(opts, kgo.SASL(n.logins.AtBrokers))
	}
	return opts
}

// wayTo leads a client to a listener. What the node advertises for itself may hold only
// from outside, as a container's published port does.
func (n *Node) wayTo(b *config.Broker, listener string, secure func(string, certs.Dial) certs.Dial) []kgo.Opt {
	i := slices.IndexFunc(b.AdvertisedListeners, func(l config.Listener) bool { return l.Name == listener })
	advertised := n.advertisedAddress(b.AdvertisedListeners[i])
	dial := n.cfg.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: b.SocketConnectionSetupTimeout}).DialContext
	}
	return []kgo.Opt{kgo.SeedBrokers(advertised), kgo.Dialer(secure(listener, func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == advertised {
			address = n.Addr(listener).String()
		}
		return dial(ctx, network, address)
	}))}
}

// advertisedAddress returns the host:port that clients are given for an advertised listener.
func (n *Node) advertisedAddress(l config.Listener) string {
	own := n.advertised(l)
	return net.JoinHostPort(own.Host, strconv.Itoa(int(own.Port)))
}

func (n *Node) liveBrokers() (ids []int32) {
	for b := range n.metadata.Image().Brokers() {
		if !b.Fenced {
			ids = append(ids, int32(b.ID))
		}
	}
	return ids
}

func (n *Node) authorizeHTTP(a service.Action) bool {
	action := acl.Action{Principal: a.Principal, Host: a.Addr.Unmap().String(), Operation: a.Operation, Resource: acl.Resource{Type: a.Kind, Name: a.Name}}
	if a.Quiet {
		return n.authorizer.Decide(action).Allowed
	}
	return n.authorizer.May(action, a.Via)
}

// relayed answers what the services of another broker ask those of this one.
func (n *Node) relayed(ctx context.Context, rc *request.Context, message []byte) ([]byte, error) {
	host := n.web.Load()
	switch {
	case rc.Listener != n.settings.static.Broker.InterBrokerListener:
		return nil, errors.New("requests are relayed only by the listener of inter.broker.listener.name")
	case bytes.HasPrefix(message, fmt.Append(nil, addressTokenPrefix, int32(n.nodeID()), "-")):
		user, err := n.addressTokens.lookUp(string(message))
		if err != nil {
			return nil, err
		}
		return json.Marshal(user)
	case host == nil:
		return nil, service.ErrNotReady
	}
	return host.Relayed(ctx, message)
}

// idleRelays is how many clients of relays are kept for the next request.
const idleRelays = 8

// relays sends messages to the services of other brokers. Each has a connection to itself: a poll
// that waits must not hold up the rest.
type relays struct {
	options peer.Options
	idle    chan *peer.Client
	// redeeming bounds the concurrent requests about the address tokens of other brokers.
	redeeming *fair.Pool
}

func (n *Node) openRelays(_ context.Context, static *config.Static) error {
	n.relays = relays{
		options:   n.brokerPeers(static.Broker),
		idle:      make(chan *peer.Client, idleRelays),
		redeeming: fair.NewPool(fair.Limit{Name: "address token checks", Size: idleRelays, Revocable: true}),
	}
	n.relays.options.RequestTimeout = service.Timeout
	n.onStop("relays", n.relays.close)
	return nil
}

func (r *relays) send(ctx context.Context, to int32, message []byte) ([]byte, error) {
	var client *peer.Client
	select {
	case client = <-r.idle:
	default:
		client = peer.New(r.options)
	}
	resp, err := client.Do(ctx, kafka.NodeID(to), cluster.RelayRequest(message))
	if err != nil {
		client.Close()
		return nil, err
	}
	select {
	case r.idle <- client:
	default:
		client.Close()
	}
	return cluster.RelayAnswer(resp.(*kmsg.DescribeClusterResponse))
}

func (r *relays) close(context.Context) error {
	for len(r.idle) > 0 {
		(<-r.idle).Close()
	}
	return nil
}
