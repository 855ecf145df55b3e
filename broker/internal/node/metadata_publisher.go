package node

import (
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
)

// metadataPublisher applies each committed metadata change to the node. It updates the settings first, then the logs
// and the partition leaders, and then the coordinators, because each of them depends on the previous one. It
// corresponds to Kafka's BrokerMetadataPublisher.
type metadataPublisher struct {
	shared *sharedServer

	mu sync.Mutex // mu guards the fields below. It is held while a metadata change is applied.
	// latest is the most recent metadata image.
	latest *metadata.Image
	// broker is nil until attach is called. It stays nil on a controller-only node.
	broker *brokerServer
	// removedReplicas holds the replicas that were removed from this broker by metadata records replayed during the
	// startup, before attach was called. Their directories may still exist on disk.
	removedReplicas map[metadata.Replica]struct{}
}

// publish applies a committed metadata change to the node. It is registered as a metadata subscriber.
func (f *metadataPublisher) publish(delta *metadata.Delta, image *metadata.Image) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.shared
	f.latest = image
	s.metrics.RecordDelta(delta, s.nodeID())
	changedTopics, brokerChanged := s.settings.Follow(delta, image)
	if brokerChanged {
		s.keyring.Follow(s.settings.Broker())
		s.updateLimits()
		s.dynamicListeners.Follow(s.settings.Broker())
	}
	if f.broker != nil {
		f.applyLocked(delta, image, changedTopics, brokerChanged)
		return
	}
	for r := range delta.RemovedReplicas(s.nodeID()) {
		if f.removedReplicas == nil {
			f.removedReplicas = map[metadata.Replica]struct{}{}
		}
		f.removedReplicas[r] = struct{}{}
	}
}

// attach subscribes a starting broker to metadata changes and applies the latest metadata image to the broker. Before
// that, it removes the logs of partitions that are no longer assigned to the broker. Otherwise a re-created topic could
// reuse the log of a deleted topic with the same name.
func (f *metadataPublisher) attach(b *brokerServer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b.replicas.RemoveStrays(f.latest, f.removedReplicas)
	// A topic's configuration may have changed since its logs were opened, because their recovery can take minutes.
	for _, log := range b.logs.Logs() {
		b.logs.RefreshConfig(log)
	}
	f.broker = b
	f.removedReplicas = nil
	f.applyLocked(metadata.Diff(metadata.EmptyImage(), f.latest), f.latest, nil, false)
}

// applyLocked applies a metadata change to the broker. changedTopics lists the topics whose configs changed, and
// brokerChanged is true if the broker's configs changed.
func (f *metadataPublisher) applyLocked(
	delta *metadata.Delta, image *metadata.Image, changedTopics []string, brokerChanged bool,
) {
	b := f.broker
	current := f.shared.settings
	// Set the replication quotas before applying the metadata change, so that new replicas are throttled from the
	// start.
	b.replicas.SetQuotas(current.Broker().QuotaSettings)
	b.replicas.SetMoveThrottle(current.Broker().Balancer.ThrottleBytesPerSecond)
	b.lifecycle.SetCordonedDirs(b.logs.Cordon(current.Broker().CordonedDirs))
	if brokerChanged {
		b.replicas.RaiseMinISR(nil, current.Topic)
	} else if len(changedTopics) > 0 {
		b.replicas.RaiseMinISR(changedTopics, current.Topic)
	}
	b.replicas.Apply(delta, image)
	if brokerChanged {
		b.replicas.UpdateConfigs(nil, current.Topic)
		b.configureProducers()
		b.replicas.SetFetchers(current.Broker().NumReplicaFetchers)
		if c := b.cleaner.Load(); c != nil {
			c.Reconfigure()
		}
		if s := b.scrubber.Load(); s != nil {
			s.Reconfigure()
		}
		if s := b.backups.Load(); s != nil {
			s.Reconfigure()
		}
	} else if len(changedTopics) > 0 {
		b.replicas.UpdateConfigs(changedTopics, current.Topic)
	}
	if b.tier != nil {
		b.tier.Follow(delta, image)
		b.diskless.Follow(delta, image)
	}
	b.tables.Follow(delta, image)
	b.shares.Follow(delta, image)
	b.groups.Follow(delta, image)
	b.transactions.Follow(delta, image)
	b.followMirrors(delta, image)
	b.delays.Follow(delta, image)
	b.lifecycle.Follow(image)
	self := f.shared.nodeID()
	if b.meta.failureDetector.FencesFrozenLeader(delta, image, b.isDiskless) || demotesSickBroker(self, delta, image) {
		b.refresher.Begin(self, image)
	}
}
