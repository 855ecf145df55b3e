package lifecycle

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// endPreviousSession sends a final heartbeat on behalf of a previous incarnation whose exit the controller has not
// noticed. That happens if its machine failed, if the controllers failed with it, or if the controllers run Apache
// Kafka. The heartbeat carries the old broker epoch, so it cannot affect a later incarnation even if it arrives late.
//
// Differs from Kafka: a broker that restarts after a crash ends its previous session, so failover does not wait for the
// session to expire. In Kafka, its partitions have no leader until broker.session.timeout.ms has passed.
func (l *Lifecycle) endPreviousSession(ctx context.Context) {
	b := l.o.Metadata.Image().Broker(l.o.NodeID)
	if b == nil || !b.IsActive() || !l.isSuccessorOf(b) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.o.SessionTimeout)
	defer cancel()
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = req.MaxVersion()
	req.BrokerID = int32(b.ID)
	req.BrokerEpoch = int64(b.Epoch)
	req.CurrentMetadataOffset = int64(l.o.Metadata.PublishedOffset())
	req.WantFence = true
	req.WantShutdown = true
	// Ignore the heartbeat response. The next registration attempt shows whether the previous incarnation's session has
	// ended.
	_, _ = l.o.Controller.BrokerHeartbeat(ctx, req)
}

// otherNodeAddress returns the address of the broker that is registered with this node's ID. It returns "" if this
// process is a restart of that broker, or if the local metadata does not show the registration yet.
func (l *Lifecycle) otherNodeAddress() string {
	b := l.o.Metadata.Image().Broker(l.o.NodeID)
	if b == nil || len(b.Endpoints) == 0 || l.isSuccessorOf(b) {
		return ""
	}
	return kafka.HostPort(b.Endpoints[0].Host, b.Endpoints[0].Port)
}

// isSuccessorOf reports whether this process is a restart of the registered broker b. That is the case if this process
// has the listener addresses of b and has locked one of b's log directories. Both conditions are needed, because a
// copied configuration would meet the first and a copied disk the second.
//
// Either side may have additional listeners. In particular, a starting broker has not opened its dynamic listeners yet.
func (l *Lifecycle) isSuccessorOf(b *metadata.Broker) bool {
	common := 0
	for _, e := range b.Endpoints {
		if slices.Contains(l.o.Listeners, Listener{
			Name:             e.Name,
			Host:             e.Host,
			Port:             e.Port,
			SecurityProtocol: e.SecurityProtocol,
		}) {
			common++
		}
	}
	if common < min(len(b.Endpoints), len(l.o.Listeners)) {
		return false
	}
	return slices.ContainsFunc(l.o.LogDirs, func(dir kafka.UUID) bool { return slices.Contains(b.Directories, dir) })
}
