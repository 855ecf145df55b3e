package node

import (
	"context"
	"fmt"
	"math"

	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica/scrub"
	"moldau.dev/moldau/internal/kafka/config"
)

// startScrubber starts the verification and the repair of the logs. It runs after startCleaner.
func (b *brokerServer) startScrubber(context.Context) error {
	s := b.shared
	peers := b.brokerPeers()
	peers.ClientID = fmt.Sprintf("broker-%d-repair", s.nodeID())
	peers.MaxResponseBytes = math.MaxInt32 // A response holds at least one batch, regardless of its size.
	brokers := peer.New(peers)
	s.tasks.OnClose(brokers.Close)
	scrubber := scrub.New(scrub.Options{
		NodeID:         s.nodeID(),
		Logs:           b.logs,
		FS:             s.cfg.hooks.FS,
		Config:         func() *config.ScrubSettings { return &s.settings.Broker().ScrubSettings },
		Image:          b.replicas.Image,
		Brokers:        brokers,
		AlterPartition: b.meta.controller.AlterPartition,
		BrokerEpoch:    b.lifecycle.BrokerEpoch,
		Admission:      s.background.Controller,
		OnRepaired:     b.cleaner.Load().Retry,
		Logger:         s.logger,
	})
	b.scrubber.Store(scrubber)
	s.tasks.Go("scrubber", scrubber.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Scrubber = scrubber })
	return nil
}
