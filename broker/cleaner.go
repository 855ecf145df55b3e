package broker

import (
	"context"

	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// startCleaner has the logs compacted, which are by now those that the metadata knows here.
func (n *Node) startCleaner(context.Context, *config.Static) error {
	c := cleaner.New(cleaner.Options{
		Logs: n.logs, Logger: n.logger,
		Config: func() *config.CleanerSettings { return &n.settings.broker().CleanerSettings },
		InSync: func(tp kafka.TopicPartition) bool {
			p := n.metadata.Image().Partition(tp)
			return p != nil && len(p.ISR) == len(p.Replicas)
		},
	})
	n.cleaner.Store(c)
	n.run("log cleaner", c.Run)
	n.metrics.Attach(func(s *metrics.Sources) { s.Cleaner = c })
	return nil
}
