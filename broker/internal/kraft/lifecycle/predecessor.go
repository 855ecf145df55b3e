package lifecycle

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// retirePredecessor sends the last heartbeat for an incarnation that has died unnoticed: with its
// machine, together with the controllers, or under Apache Kafka's. The heartbeat names its broker epoch, so
// however late it arrives, it cannot hit a later incarnation.
//
// Differs from Kafka: there the partitions of a broker that is killed and restarted have no leader
// until broker.session.timeout.ms has passed.
func (l *Lifecycle) retirePredecessor(ctx context.Context) {
	b := l.o.Metadata.Image().Broker(l.o.NodeID)
	if b == nil || !b.Active() || !l.succeeds(b) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.o.SessionTimeout)
	defer cancel()
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = req.MaxVersion()
	req.BrokerID, req.BrokerEpoch = int32(b.ID), int64(b.Epoch)
	req.CurrentMetadataOffset = int64(l.o.Metadata.PublishedOffset())
	req.WantFence, req.WantShutdown = true, true
	_, _ = l.o.Controller.BrokerHeartbeat(ctx, req) // The next registration tells.
}

// succeeds reports whether b is gone: this process has its addresses, and the lock of a directory of it.
// One of the two alone may be a copy of its configuration, or of its disk.
func (l *Lifecycle) succeeds(b *metadata.Broker) bool {
	for _, e := range b.Endpoints {
		if !slices.Contains(l.o.Listeners, Listener{Name: e.Name, Host: e.Host, Port: e.Port, SecurityProtocol: e.SecurityProtocol}) {
			return false
		}
	}
	return slices.ContainsFunc(l.o.LogDirs, func(dir kafka.UUID) bool { return slices.Contains(b.Directories, dir) })
}
