package broker

import (
	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/txn"
	"moldau.dev/moldau/internal/kafka/config"
)

// startTransactions starts the transaction coordinator, which needs the replicas and the groups.
func (n *Node) startTransactions(b *config.Broker) {
	n.producerIDs = &records.ProducerIDs{Allocate: n.allocateProducerIDs}
	n.transactions = txn.NewService(txn.Options{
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
