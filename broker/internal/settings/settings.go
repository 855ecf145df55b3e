package settings

import (
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// Settings is the static configuration of a node, overlaid with the dynamic configurations in the metadata. It is safe
// for concurrent use, but only one goroutine may call Follow.
type Settings struct {
	static  *config.Static
	logger  *slog.Logger
	current atomicptr.Of[snapshot]
}

// snapshot is the effective configuration for one metadata image. Its values never change.
type snapshot struct {
	image  *metadata.Image
	broker *config.Broker
	// addressLimits is max.connections.per.ip.overrides with its host names resolved.
	addressLimits map[netip.Addr]int
	// topics caches the resolved configurations by topic name. Without the cache, loading a topic would take time
	// quadratic in its partition count. Every partition requests the topic's configuration, and the list of throttled
	// replicas in it grows with the partition count.
	topics sync.Map
	// groups caches the resolved configurations by group ID, because every ShareFetch request needs one.
	groups sync.Map
}

// New returns the settings of a node that has no metadata yet.
func New(static *config.Static, logger *slog.Logger) *Settings {
	s := &Settings{static: static, logger: logger}
	atomicptr.Store(&s.current, &snapshot{
		image: metadata.EmptyImage(), broker: static.Broker,
		addressLimits: resolveHosts(static.Broker.MaxConnectionsPerIPOverrides, logger),
	})
	return s
}

// Follow switches to a new metadata image, and logs the changed settings that have no effect. It returns the topics
// whose own configuration has changed, and reports whether the broker's configuration has changed. A change of the
// broker's configuration can affect every topic.
func (s *Settings) Follow(delta *metadata.Delta, image *metadata.Image) (topics []string, brokerChanged bool) {
	next := &snapshot{image: image, broker: s.Broker()}
	self := strconv.Itoa(int(s.static.Broker.NodeID))
	for _, resource := range delta.Configs() {
		switch mirrored, isMirrorState := resource.MirroredTopic(); {
		case isMirrorState:
			topics = append(topics, mirrored)
		case resource.Type == metadata.ResourceTopic:
			topics = append(topics, resource.Name)
		case resource.Type == metadata.ResourceBroker && (resource.Name == "" || resource.Name == self):
			brokerChanged = true
		}
	}
	if brokerChanged {
		cluster := image.Config(metadata.ConfigResource{Type: metadata.ResourceBroker})
		broker := image.Config(metadata.ConfigResource{Type: metadata.ResourceBroker, Name: self})
		next.broker = config.ResolveBroker(s.static, cluster, broker)
		ignored := append(config.IgnoredDynamic(cluster, false), config.IgnoredDynamic(broker, true)...)
		if len(ignored) > 0 {
			s.logger.Warn("Ignoring dynamic configurations that cannot be applied to a running node", "names", ignored)
		}
		for _, err := range next.broker.ListenerErrors {
			s.logger.Warn("Ignoring an invalid entry in the dynamic configuration of the listeners", "error", err,
				"hint", "correct or unset the setting with 'moldau configs'")
		}
		for _, values := range []map[string]string{cluster, broker} {
			if keys := config.BrokerKeys().Ineffective(values); keys != "" {
				s.logger.Warn("Dynamic configurations have no effect here", "configs", keys)
			}
		}
	}
	next.addressLimits = atomicptr.Load(&s.current).addressLimits
	limits := next.broker.MaxConnectionsPerIPOverrides
	if !maps.Equal(limits, s.Broker().MaxConnectionsPerIPOverrides) {
		next.addressLimits = resolveHosts(limits, s.logger)
	}
	atomicptr.Store(&s.current, next)
	return topics, brokerChanged
}

// Broker returns the effective configuration of the node.
func (s *Settings) Broker() *config.Broker { return atomicptr.Load(&s.current).broker }

// Topic returns the effective configuration of a topic. All writable topics without overrides share one value.
func (s *Settings) Topic(name string) *config.Topic {
	current := atomicptr.Load(&s.current)
	overrides := current.broker.OverridesOf(name, current.image.TopicConfig(name))
	state := current.image.MirroredTopic(name).State
	if len(overrides) == 0 && !state.IsReadOnly() {
		return current.broker.TopicDefaults
	}
	resolved, ok := current.topics.Load(name)
	if !ok {
		c := *current.broker.ResolveTopic(overrides)
		c.IsMirrored = state.IsReadOnly()
		if state == mirrortag.Frozen || state == mirrortag.Truncating {
			// The source's cleanup.policy applies before every replica has truncated. Compaction must not let a
			// discarded record replace an older one.
			c.MinCompactionLagMs = math.MaxInt64
		}
		resolved, _ = current.topics.LoadOrStore(name, &c)
	}
	return resolved.(*config.Topic)
}

// Group returns the effective configuration of a group.
func (s *Settings) Group(id string) *config.Group {
	current := atomicptr.Load(&s.current)
	overrides := current.image.GroupConfig(id)
	if len(overrides) == 0 {
		return current.broker.ResolveGroup(nil)
	}
	resolved, ok := current.groups.Load(id)
	if !ok {
		resolved, _ = current.groups.LoadOrStore(id, current.broker.ResolveGroup(overrides))
	}
	return resolved.(*config.Group)
}

// NetworkLimits returns the effective limits of a network server, given the number of file descriptors that its
// connections may use.
func (s *Settings) NetworkLimits(files network.OpenFiles) network.Limits {
	current := atomicptr.Load(&s.current)
	b := current.broker
	limits := network.Limits{
		MaxRequestBytes:              b.SocketRequestMaxBytes,
		QueuedMaxRequestBytes:        b.QueuedMaxRequestBytes,
		ConnectionsMaxIdle:           b.ConnectionsMaxIdle,
		MaxConnections:               b.MaxConnections,
		InterBrokerListener:          b.InterBrokerListener,
		MaxConnectionsPerIP:          b.MaxConnectionsPerIP,
		MaxConnectionsPerIPOverrides: current.addressLimits,
		MaxConnectionCreationRate:    b.MaxConnectionCreationRate,
		Listeners:                    map[string]network.ListenerLimits{},
		SendBufferBytes:              b.SocketSendBufferBytes,
		ReceiveBufferBytes:           b.SocketReceiveBufferBytes,
		OpenFiles:                    files,
	}
	for _, l := range b.Listeners {
		limits.Listeners[l.Name] = network.ListenerLimits{
			MaxConnections: listenerInt(b, l.Name, "max.connections", b.MaxConnections),
			MaxConnectionCreationRate: listenerInt(b, l.Name, "max.connection.creation.rate",
				b.MaxConnectionCreationRate),
		}
	}
	return limits
}

// listenerInt returns a listener's value of an integer key, or fallback if the listener has no valid value.
func listenerInt(b *config.Broker, listener, key string, fallback int) int {
	raw, ok := b.ListenerValue(listener, key)
	n, err := strconv.Atoi(raw)
	if !ok || err != nil {
		return fallback
	}
	return n
}

// SubscriptionsChanged reports whether delta changes a subscription to client metrics (KIP-714).
func SubscriptionsChanged(delta *metadata.Delta) bool {
	return slices.ContainsFunc(delta.Configs(), isSubscription)
}

// Subscriptions returns the subscriptions to client metrics in image. It skips invalid subscriptions, which can exist
// because Apache Kafka's controllers accept regular expressions that RE2 does not support.
func Subscriptions(image *metadata.Image) []*config.ClientMetrics {
	var all []*config.ClientMetrics
	for resource, values := range image.Configs() {
		if !isSubscription(resource) {
			continue
		}
		if s, err := config.ResolveClientMetrics(values); err == nil {
			all = append(all, s)
		}
	}
	return all
}

func isSubscription(r metadata.ConfigResource) bool { return r.Type == metadata.ResourceClientMetrics }
