package broker

import (
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
)

// metadataPublisher applies each committed metadata change to the node. It updates the settings first, then the logs
// and the partition leaders, and then the coordinators, because each of them depends on the previous one. It
// corresponds to Kafka's BrokerMetadataPublisher.
type metadataPublisher struct {
	shared *sharedServer

	mu sync.Mutex // Guards the fields below, and is held while a change is applied.
	// latest is the most recent metadata image.
	latest *metadata.Image
	// broker is nil until attach is called, and always on a node without the broker role.
	broker *brokerServer
	// removedReplicas holds the replicas that were moved away from this broker before attach, as far back as the local
	// metadata log goes. Their directories may still exist.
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

// attach applies the latest image to a broker whose replicas and coordinators have just been created. It first removes
// the logs that no longer belong to the broker, because their topics may have been re-created with the same names.
func (f *metadataPublisher) attach(b *brokerServer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b.replicas.RemoveStrays(f.latest, f.removedReplicas)
	f.broker = b
	f.removedReplicas = nil
	f.applyLocked(metadata.Diff(metadata.EmptyImage(), f.latest), f.latest, nil, false)
}

// applyLocked applies a change to the broker. changedTopics and brokerChanged are the results of Settings.Follow.
func (f *metadataPublisher) applyLocked(
	delta *metadata.Delta, image *metadata.Image, changedTopics []string, brokerChanged bool,
) {
	b := f.broker
	current := f.shared.settings
	// Set the replication quotas before applying the metadata change, so that new replicas are throttled from the
	// start.
	b.replicas.SetQuotas(current.Broker().QuotaSettings)
	if brokerChanged || len(changedTopics) > 0 {
		b.replicas.RaiseMinISR(current.Topic)
	}
	b.replicas.Apply(delta, image)
	if brokerChanged {
		b.replicas.UpdateConfigs(nil, current.Topic)
		b.configureProducers()
		b.replicas.SetFetchers(current.Broker().NumReplicaFetchers)
		f.shared.updateLimits()
		if c := b.cleaner.Load(); c != nil {
			c.Reconfigure()
		}
	} else if len(changedTopics) > 0 {
		b.replicas.UpdateConfigs(changedTopics, current.Topic)
	}
	b.shares.Follow(delta, image)
	b.groups.Follow(delta, image)
	b.transactions.Follow(delta, image)
}
