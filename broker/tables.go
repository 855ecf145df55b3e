package broker

import (
	"context"

	"moldau.dev/moldau/broker/internal/tables"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/service"
)

// startTables starts to track the topics that have Iceberg tables. It runs before the broker gets its first metadata.
func (b *brokerServer) startTables(context.Context) error {
	s := b.shared
	o := tables.Options{
		NodeID:      s.nodeID(),
		Replicas:    b.replicas,
		Config:      s.settings.Broker,
		TopicConfig: s.settings.Topic,
		HasWriter:   s.cfg.hooks.Services.Has(service.Iceberg),
		Logger:      s.logger,
	}
	if b.tier != nil {
		o.Store, o.CheckWritable = s.store, b.tier.CheckWritable
	}
	b.tables = tables.New(o)
	return nil
}

// tableSource returns the table writer's access to this broker, or nil if the broker has no object store.
func (b *brokerServer) tableSource() source.Broker {
	if b.tier == nil {
		return nil
	}
	return b.tables
}
