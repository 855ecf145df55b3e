package node

import (
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/remote/diskless"
)

// startDiskless starts the service for diskless topics, whose cache is in the given log directory.
func (b *brokerServer) startDiskless(dir string) (err error) {
	s := b.shared
	b.diskless, err = diskless.New(diskless.Options{
		NodeID:        s.nodeID(),
		Replicas:      b.replicas,
		Tier:          b.tier,
		Brokers:       b.brokerPeers(),
		FS:            s.cfg.hooks.FS,
		Dir:           dir,
		Config:        s.settings.Broker,
		CurrentImage:  b.currentImage,
		WaitOffset:    b.meta.metadata.WaitOffset,
		Restoring:     b.restoring.Load,
		Kept:          b.journal.KeptObjects,
		JournalStatus: b.journalStatus,
		Logger:        s.loggers.Logger(loggers.RemoteStorage),
	})
	if err == nil {
		s.tasks.Go("diskless topics", b.diskless.Run)
		s.metrics.Attach(func(m *metrics.Sources) { m.Diskless = b.diskless })
	}
	return err
}
