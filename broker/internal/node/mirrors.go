package node

import (
	"context"
	"strings"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/mirror"
	"moldau.dev/moldau/connect"
)

// startMirrors starts the mirrors from other clusters. They do nothing until followMirrors is called.
func (b *brokerServer) startMirrors() {
	s := b.shared
	var files connect.Files
	for path := range strings.SplitSeq(s.static.Broker.HTTP.Connect.Properties["moldau.connect.allowed.paths"], ",") {
		path = strings.TrimSpace(path)
		if path != "" {
			files = append(files, path)
		}
	}
	options := mirror.Options{
		NodeID:      s.nodeID(),
		ClusterID:   s.dirs.ClusterID,
		Config:      s.static,
		Replicas:    b.replicas,
		Groups:      b.groups,
		Metadata:    b.meta.metadata,
		Controller:  b.meta.controller,
		BrokerEpoch: b.lifecycle.BrokerEpoch,
		Brokers:     b.brokerPeers(),
		CreateTopic: func(ctx context.Context, name string) error {
			return b.creator.Create(ctx, channel.Caller{}, name)
		},
		AuditACLs: func(name string, changes []string) {
			s.audit.RecordCall(&request.Context{Principal: "Mirror:" + name}, "mirror-acls", changes, nil)
		},
		Dial:   s.cfg.Dial,
		Files:  files,
		Logger: s.logger,
	}
	if b.tier != nil {
		options.HasRemoteSegments = b.tier.HasSegmentsOf
	}
	b.mirrors = mirror.New(options)
	s.tasks.Go("mirrors", b.mirrors.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Mirrors = b.mirrors })
}

// followMirrors applies a metadata change to the mirrors, and retires the producer IDs that a source may have too.
func (b *brokerServer) followMirrors(delta *metadata.Delta, image *metadata.Image) {
	floor, _ := image.AmbiguousProducerIDs()
	b.producerIDs.Floor.Store(int64(floor))
	b.mirrors.Follow(delta, image)
}
