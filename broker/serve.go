package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/clients"
	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/configs"
	"moldau.dev/moldau/broker/internal/api/credentials"
	"moldau.dev/moldau/broker/internal/api/groups"
	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/api/transactions"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func (n *Node) nodeID() kafka.NodeID { return n.settings.static.Broker.NodeID }

// port returns the port a listener is advertised with: 0 stands for the one that
// the system has chosen.
func (n *Node) port(l config.Listener) int {
	if l.Port != 0 {
		return l.Port
	}
	for _, open := range n.listeners {
		if open.Name != l.Name {
			continue
		}
		if addr, err := netip.ParseAddrPort(open.opened.Addr().String()); err == nil {
			return int(addr.Port())
		}
	}
	return 0
}

// handlers returns the handlers of what both kinds of listeners offer. Forward answers what the
// active controller decides on.
func (n *Node) handlers(forward request.Handler, image func() *metadata.Image) api.Handlers {
	return api.Handlers{
		Forward: forward, Image: image, ClusterID: n.dirs.clusterID, NodeID: n.nodeID(), KRaftVersion: n.raft.KRaftVersion,
		Clients: &clients.Handlers{Telemetry: n.telemetry},
		Topics: &topics.Handlers{
			Forward: forward, Image: image, ClusterID: n.dirs.clusterID,
			MaxPartitions: n.settings.broker().MaxRequestPartitionSizeLimit, Logger: n.logger,
		},
		Configs: &configs.Handlers{
			Forward: forward, Image: image, Config: n.settings.static, CheckStores: n.keyring.Check, LogLevel: n.cfg.LogLevel, Logger: n.logger,
		},
		Credentials: &credentials.Handlers{Forward: forward, Image: image, TokenKey: n.settings.static.Broker.DelegationTokens.SecretKey},
		Cluster: &cluster.Handlers{
			Image: image, ClusterID: n.dirs.clusterID, Enforced: n.enforced(), Cleaner: n.cleaner.Load(),
			ActiveController: func() kafka.NodeID {
				leader, _ := n.raft.Leader()
				return leader
			},
		},
	}
}

// serve lets clients in.
func (n *Node) serve(context.Context, *config.Static) error {
	n.run("topic creator", n.creator.Run)
	sessions := fetchsession.NewCache(n.settings.broker().MaxIncrementalFetchSessionCacheSlots)
	n.metrics.Attach(func(s *metrics.Sources) { s.Sessions = sessions })
	handlers := n.handlers(request.Forward(n.controller), n.replicas.Image)
	handlers.Cluster.Logs, handlers.Topics.AwaitLeaders = n.logs, n.watcher.Settle
	handlers.Cluster.AlterLogDir, handlers.Cluster.Relayed = n.replicas.AlterLogDir, n.relayed
	handlers.Data = &records.Handlers{
		Replicas: n.replicas, Sessions: sessions, Shares: n.shares, Inspector: n.inspector, CountError: n.metrics.CountError,
		VerifyTransaction: n.transactions.Verify, InitTransactions: n.transactions.InitProducerID,
		ProducerIDs: n.producerIDs, FetchMaxBytes: n.settings.broker().FetchMaxBytes, Logger: n.logger,
		RackAware: n.settings.static.Broker.ReplicaSelectorClass == config.RackAwareReplicaSelector,
	}
	handlers.Txns = &transactions.Handlers{Transactions: n.transactions, Image: n.replicas.Image, PartitionOfGroup: n.groups.PartitionOf}
	leaders := peer.New(n.brokerPeers(n.settings.static.Broker))
	n.onStop("connections to leaders", func(context.Context) error {
		leaders.Close()
		return nil
	})
	handlers.Groups = &groups.Handlers{
		Groups: n.groups, Transactions: n.transactions, Image: n.replicas.Image,
		CoordinatorTopics: map[int8]string{
			groups.GroupKey: kafka.ConsumerOffsetsTopic, groups.TransactionKey: kafka.TransactionStateTopic, groups.ShareKey: kafka.ShareGroupStateTopic,
		},
		CreateInternalTopic: func(ctx context.Context, topic string) error {
			return n.creator.Create(ctx, channel.Caller{}, topic)
		},
		RequestTopics: n.creator.RequestAs,
		NodeID:        n.settings.static.Broker.NodeID, Replicas: n.replicas, Brokers: leaders,
		Logger: n.logger,
	}
	if n.settings.static.Broker.AutoCreateTopicsEnable {
		handlers.Topics.Creator = n.creator
	}
	n.startServer(api.Broker, handlers)
	return nil
}

// startServer serves all listeners of one kind.
func (n *Node) startServer(kind api.Listener, handlers api.Handlers) {
	table := n.audited(n.withAddressTokens(api.Table(handlers)))
	n.mu.Lock() // From the limits that are read to the list that follows their changes.
	handler := api.NewServer(kind, table, api.ServerOptions{
		Node: request.Node{ID: n.nodeID(), SelfHost: n.selfHost, Authorizer: n.rights(), Quotas: n.quotas, Logger: n.logger}, CountErrors: n.metrics.CountErrors,
	})
	server := network.New(network.Options{
		Handler: addressTokenGate{n.intercepted(n.unlessStale(n.onceLoaded(handler), kind), kind)},
		Limits:  n.limits(kind), Logger: n.logger, Observer: n.metrics, Pollers: n.pollers,
		TLS: n.encryption(), Login: n.logins.Guard, Connect: n.quotas.Connect, FetchBlocks: kind == api.Controller,
	})
	if n.servers == nil {
		n.servers = make(map[api.Listener]*network.Server)
	}
	n.servers[kind] = server
	n.metrics.Attach(func(s *metrics.Sources) { s.Servers = slices.Concat(s.Servers, []*network.Server{server}) })
	n.mu.Unlock()
	for _, l := range n.listeners {
		if n.kindOf(l) != kind {
			continue
		}
		n.metrics.Listener(l.Name)
		n.run("listener "+l.Name, func(context.Context) error {
			if err := server.Serve(l.opened, l.Name); !errors.Is(err, network.ErrServerClosed) {
				return fmt.Errorf("listener %s: %w", l.Name, err)
			}
			return nil
		})
	}
	n.onStop("connections", server.Shutdown)
}

// unlessStale has a broker with stale metadata hang up on its clients, which then ask another.
func (n *Node) unlessStale(next network.Handler, kind api.Listener) network.Handler {
	if kind != api.Broker {
		return next
	}
	return staleGate{n.lifecycle.Stale, next}
}

type staleGate struct {
	stale func() bool
	next  network.Handler
}

// Handle implements network.Handler.
func (g staleGate) Handle(ctx context.Context, r *network.Request) {
	if g.stale() {
		r.Drop()
		r.RespondNothing()
		return
	}
	g.next.Handle(ctx, r)
}

// selfHost tells a client of this very machine to come back over loopback, if
// the advertised host was not configured but found out.
func (n *Node) selfHost(listener string, local net.Addr) string {
	for _, l := range n.settings.broker().AdvertisedListeners {
		if l.Name != listener || !l.Derived {
			continue
		}
		if addr, err := netip.ParseAddrPort(local.String()); err == nil {
			return l.HostFor(addr.Addr())
		}
	}
	return ""
}

func (n *Node) kindOf(l *listener) api.Listener {
	for _, name := range n.settings.static.Broker.ControllerListenerNames {
		if l.Name == name {
			return api.Controller
		}
	}
	return api.Broker
}

// applyBrokerSettings follows dynamic broker configurations.
func (n *Node) applyBrokerSettings() {
	n.configureProducers()
	n.replicas.SetFetchers(n.settings.broker().NumReplicaFetchers)
	n.mu.Lock()
	defer n.mu.Unlock()
	for kind, server := range n.servers {
		server.UpdateLimits(n.limits(kind))
	}
}

func (n *Node) limits(kind api.Listener) network.Limits {
	limits := n.settings.limits()
	limits.OpenFiles = n.openFiles.connections(kind)
	return limits
}
