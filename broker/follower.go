package broker

import (
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
)

// follower applies each change of the committed metadata to the parts of the
// node, in an order that lets each find what it needs in place: settings first,
// then logs and leaders, then coordinators.
type follower struct {
	node *Node

	mu sync.Mutex // Guards the fields below; follow holds it throughout.
	// latest is the image that was followed last.
	latest *metadata.Image
	// attached says that replicas and groups exist.
	attached bool
	// left are the replicas that this broker has lost as far back as its own copy of the
	// metadata goes: until attached, it may still have their directories.
	left map[metadata.Replica]struct{}
}

// follow is the quorum's subscriber.
func (f *follower) follow(delta *metadata.Delta, image *metadata.Image) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.latest = image
	f.node.metrics.Follow(delta, f.node.nodeID())
	topics, all := f.node.settings.follow(delta, image)
	if all {
		f.node.keyring.Follow(f.node.settings.broker())
	}
	if f.attached {
		f.apply(delta, image, topics, all)
		return
	}
	for r := range delta.Left(f.node.nodeID()) {
		if f.left == nil {
			f.left = map[metadata.Replica]struct{}{}
		}
		f.left[r] = struct{}{}
	}
}

// attach lets the replicas and groups, which exist now, catch up with the metadata. Logs that are
// not this broker's any more go out of the way before: their topics may have been created again.
func (f *follower) attach() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.node.replicas.RemoveStrays(f.latest, f.left)
	f.attached, f.left = true, nil
	f.apply(metadata.Diff(metadata.EmptyImage(), f.latest), f.latest, nil, false)
}

func (f *follower) apply(delta *metadata.Delta, image *metadata.Image, topics []string, all bool) {
	n := f.node
	n.replicas.SetQuotas(n.settings.broker().QuotaSettings) // Before the replicas begin that they are for.
	if all || len(topics) > 0 {
		n.replicas.RaiseMinISR(n.settings.topic)
	}
	n.replicas.Apply(delta, image)
	if all {
		n.replicas.UpdateConfigs(nil, n.settings.topic)
		n.applyBrokerSettings()
		if c := n.cleaner.Load(); c != nil {
			c.Reconfigure()
		}
	} else if len(topics) > 0 {
		n.replicas.UpdateConfigs(topics, n.settings.topic)
	}
	n.shares.Follow(delta, image)
	n.groups.Follow(delta, image)
	n.transactions.Follow(delta, image)
}
