package broker

import (
	"moldau.dev/moldau/broker/internal/api/data"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/transactions"
	"moldau.dev/moldau/internal/config"
)

// startTransactions starts the transaction coordinator, which needs the replicas and the groups.
func (n *Node) startTransactions(b *config.Broker) {
	n.producerIDs = &data.ProducerIDs{Allocate: n.allocateProducerIDs}
	n.transactions = transactions.NewService(transactions.Options{
		NodeID: b.NodeID, Replicas: n.replicas, Groups: n.groups, Brokers: n.brokerPeers(b), NextProducerID: n.producerIDs.Next, Logger: n.logger,
		Config: func() *config.TransactionSettings { return &n.settings.broker().TransactionSettings },
	})
	n.run("transaction coordinator", n.transactions.Run)
	n.metrics.Attach(func(s *metrics.Sources) { s.Transactions = n.transactions })
}

// configureProducers tells all logs what the configuration says of producers.
func (n *Node) configureProducers() {
	b := n.settings.broker()
	n.producers.ExpirationMs.Store(b.ProducerIDExpiration.Milliseconds())
	n.producers.VerifyTransactions.Store(b.TransactionPartitionVerificationEnable)
}
