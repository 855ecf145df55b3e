package broker

import (
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/share"
	"moldau.dev/moldau/internal/kafka/config"
)

// startShares starts the share coordinator and the delivery to share groups, which need the replicas.
func (n *Node) startShares(static *config.Static) {
	n.shares = share.NewService(share.Options{
		NodeID: static.Broker.NodeID, Replicas: n.replicas, Brokers: n.brokerPeers(static.Broker), CreateTopic: n.creator.CreateOwn,
		Config: n.settings.broker, GroupConfig: n.settings.group, TopicConfig: n.settings.topic, Logger: n.logger,
	})
	n.run("share coordinator", n.shares.Run)
	n.metrics.Attach(func(s *metrics.Sources) { s.Shares = n.shares })
}
