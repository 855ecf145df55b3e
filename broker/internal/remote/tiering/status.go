package tiering

import (
	"context"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// Status describes the store, and the tiered partitions that this broker leads. It includes only the topics for which
// visible returns true.
func (m *Manager) Status(visible func(topic string) bool) storetag.BrokerStatus {
	settings := m.settings()
	status := storetag.BrokerStatus{
		URL: m.opts.Store.String(), ReadOnly: settings.ReadOnly, CacheLimitBytes: settings.CacheBytes,
		Partitions: []storetag.PartitionStatus{},
	}
	if err := m.Health(); err != nil {
		status.Error = err.Error()
	}
	status.CacheBytes, _ = m.cache.Stats()
	for _, p := range m.sortedPartitions() {
		if t := p.currentTerm(); t.isLeader && visible(p.id.Topic) {
			status.Partitions = append(status.Partitions, t.status())
		}
	}
	status.Damaged, status.Check = m.checkResults()
	status.Damaged = slices.DeleteFunc(status.Damaged, func(d storetag.Damage) bool { return !visible(d.Topic) })
	return status
}

// syncTimeout limits the wait in SyncLeaders.
const syncTimeout = 3 * time.Second

// SyncLeaders waits briefly until this broker knows the remote segments of the partitions that it leads. Status would
// otherwise report a new leader's partition as unknown.
func (m *Manager) SyncLeaders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	for _, r := range m.opts.Replicas.Replicas() {
		if _, _, isLeader := r.Leadership(); isLeader && r.Log().Offline() == nil && m.manages(r) {
			_ = m.partitionOf(r).currentTerm().sync(ctx) // Status shows a failure.
		}
	}
}

// PartitionStatus describes a partition. It returns false unless the partition is tiered and this broker leads it.
func (m *Manager) PartitionStatus(tp kafka.TopicPartition) (storetag.PartitionStatus, bool) {
	if r, err := m.opts.Replicas.Replica(tp); err == nil && r.Log().IsTiered() {
		if t := m.partitionOf(r).currentTerm(); t.isLeader {
			return t.status(), true
		}
	}
	return storetag.PartitionStatus{}, false
}

// OffloadedBytes implements replica.Tier.
func (m *Manager) OffloadedBytes(r *replica.Replica) (size int64) {
	log := m.partitionOf(r).remoteLog()
	for _, p := range log.View.Between(log.Start, log.End) {
		size += p.Bytes()
	}
	return size
}

// SegmentTimestamp implements replica.Tier.
func (m *Manager) SegmentTimestamp(r *replica.Replica, offset kafka.Offset) (int64, bool) {
	if p, ok := m.partitionOf(r).view().At(offset); ok {
		return p.MaxTimestampMs, true
	}
	return 0, false
}

func (t *term) status() storetag.PartitionStatus {
	status := storetag.PartitionStatus{Topic: t.id.Topic, Partition: t.id.Partition}
	t.mu.Lock()
	for _, k := range t.tasks() {
		if k.err != nil && status.Error == "" {
			status.Error = k.err.Error()
		}
	}
	t.mu.Unlock()
	if status.Error == "" && t.synced.Load() && t.replica.Log().Config().Tier.Enabled {
		log := t.remoteLog()
		if err := checkTier(log.View, log.Start, log.End); err != nil {
			status.Error = err.Error()
		}
	}
	if !t.synced.Load() || t.replica.AwaitsRecovery() {
		status.UnknownPartitions = 1
	}
	began := time.Now()
	s, err := t.state()
	if err != nil {
		status.UnknownPartitions = 1
		status.Error = err.Error()
		return status
	}
	end, tier := s.tierEnd(), s.config.Tier
	status.LogStartOffset = int64(s.start)
	status.LocalStartOffset = int64(s.localStart)
	status.RemoteEndOffset = int64(end)
	status.HighWatermark = int64(s.highWatermark)
	status.CopyDisabled = !tier.Enabled || tier.CopyDisabled
	for _, e := range s.local {
		status.LocalBytes += e.diskSize
		status.DisklessBytes += e.referenced
	}
	if status.DisklessBytes > 0 && status.CopyDisabled && s.choice != untieredByDefault {
		status.Error = "diskless records cannot become tiered segments, so they block compaction and the deletion of " +
			"objects: set remote.storage.enable=true and remote.log.copy.disable=false until they are uploaded"
	}
	if tier.Diskless {
		status.DisklessPartitions = 1
	}
	for _, p := range s.view.Between(s.start, s.highWatermark) {
		status.RemoteBytes += p.Bytes()
		status.RemoteSegments++
	}
	status.SizeBytes = totalSize(s.whole())
	status.ComputationTime = time.Since(began)
	for _, e := range s.localFrom(end) {
		if e.end <= s.active().start && !status.CopyDisabled {
			status.CopyLagBytes += e.size
			status.CopyLagSegments++
		}
	}
	var kept map[kafka.UUID]bool
	if stored := atomicptr.Load(&t.kept); stored != nil {
		kept = *stored
	}
	// The lag includes the segments whose deletion waits for a replica outside the ISR.
	for _, segment := range slices.Concat(s.view.Deleting, t.deletionsIf(s, true)) {
		if !kept[segment.ID] {
			status.DeleteLagBytes += int64(segment.Size)
			status.DeleteLagSegments++
		}
	}
	status.DiscardedSegments = s.countKeptForks()
	status.RetentionPercent = percent(status.SizeBytes, s.config.RetentionBytes)
	status.LocalRetentionPercent = percent(status.LocalBytes, tier.LocalRetentionBytes)
	return status
}

func percent(size, limit int64) int {
	if limit <= 0 {
		return 0
	}
	return int(float64(size) * 100 / float64(limit))
}

// Load describes how busy the Manager is.
type Load struct {
	// Uploads is the number of running uploads, and MaxUploads is remote.log.manager.copier.thread.pool.size.
	Uploads, MaxUploads int
	// Downloads is the number of running and queued downloads, and MaxDownloads is remote.log.reader.threads.
	Downloads, MaxDownloads int
	// Segments is the number of remote segments in the cluster.
	Segments int
	// Reads is the number of reads that have returned remote records, and IndexDownloads the number of requests for
	// the indexes of remote segments. Both count from the start of the broker.
	Reads, IndexDownloads int64
}

// Load returns the current load.
func (m *Manager) Load() Load {
	settings := m.settings()
	load := Load{Uploads: int(m.busyUploaders.Load()), MaxUploads: settings.Copiers, MaxDownloads: settings.Readers}
	_, load.Downloads = m.cache.Stats()
	load.Reads = m.reads.Load()
	load.IndexDownloads = m.cache.IndexDownloads()
	m.meta.Read(func(x *remotemeta.Index) { load.Segments = x.Len() })
	return load
}
