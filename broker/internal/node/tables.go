package node

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/remote/tables"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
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
		// The transaction coordinator starts later, but before the first metadata adds a table.
		AwaitsSecondPhase: func(tp kafka.TopicPartition) bool { return b.transactions.AwaitsSecondPhase(tp) },
	}
	if b.tier != nil {
		o.Store = s.store
		// Health also detects a directory that is no longer mounted. A table must not be created in its place.
		o.CheckWritable = func() error { return cmp.Or(b.tier.Health(), b.tier.CheckWritable()) }
	}
	b.tables = tables.New(o)
	s.metrics.Attach(func(m *metrics.Sources) { m.Tables = b.tables })
	return nil
}

// tableSource returns the table writer's access to this broker, or nil if the broker has no object store.
func (b *brokerServer) tableSource() source.Broker {
	if b.tier == nil {
		return nil
	}
	return b.tables
}

// describeTables implements storetag.Tables.
func (b *brokerServer) describeTables(
	_ context.Context, rc *request.Context, args storetag.TablesArgs,
) (result storetag.BrokerTables, _ error) {
	names, isList := []string{args.Topic}, args.Topic == ""
	if isList {
		names, _ = b.tables.Topics()
	}
	for _, name := range names {
		if !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(name)) {
			continue
		}
		status, ok := b.tables.Status(name)
		if !ok {
			continue
		}
		mayRead := rc.Allows(kmsg.ACLOperationRead, request.Topic(name))
		if isList || !mayRead {
			status.Columns = nil
			status.LastRowError = ""
		}
		if !mayRead && !rc.Allows(kmsg.ACLOperationDescribeConfigs, request.Topic(name)) {
			hidePartitionColumns(&status.TableStatus)
		}
		if isList {
			status.Partitions = nil
		} else {
			result.Catalog = b.shared.gateway.DescribeCatalog(b.shared.listeners)
		}
		result.Tables = append(result.Tables, status.TableStatus)
	}
	return result, nil
}

// hidePartitionColumns removes the texts that can quote the columns in the topic's setting iceberg.partition.by.
func hidePartitionColumns(s *storetag.TableStatus) {
	s.PartitionedBy = ""
	if len(s.Warnings) > 0 {
		s.Warnings = []string{"The table has warnings. To see them, you need READ or DESCRIBE_CONFIGS on the topic."}
	}
}
