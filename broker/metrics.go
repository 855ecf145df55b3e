package broker

import (
	"context"
	"fmt"

	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka/config"
)

func newMetrics(static *config.Static) *metrics.Exporter {
	b := static.Broker
	return metrics.New(metrics.Options{
		NodeID: b.NodeID, Roles: roles(b),
		Limits: metrics.Limits{Topics: b.MetricsMaxTopics, Partitions: b.MetricsMaxPartitions, Groups: b.MetricsMaxGroups},
	})
}

// becomeReady notes that the start is over.
func (n *Node) becomeReady() {
	n.health.served.Store(true)
	n.metrics.SetState(metrics.Running)
}

// beginStop notes that clients are no longer to come.
func (n *Node) beginStop() {
	n.health.enter("stopping")
	n.health.served.Store(false)
	n.metrics.SetState(metrics.PendingControlledShutdown)
}

// showGroups adds the groups to the metrics, with a way to the leaders that know their lag.
func (n *Node) showGroups(b *config.Broker) {
	o := n.brokerPeers(b)
	o.ClientID = fmt.Sprint("lag-client-", b.NodeID)
	brokers := peer.New(o)
	n.run("lag client", func(ctx context.Context) error {
		<-ctx.Done()
		brokers.Close()
		return nil
	})
	n.metrics.Attach(func(s *metrics.Sources) { s.Groups, s.Brokers = n.groups, brokers })
}
