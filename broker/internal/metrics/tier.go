package metrics

import (
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

var tierCounters = []topicCounter{
	{remoteCopyBytes, func(s *replica.TopicStats) int64 { return s.RemoteCopy.Bytes.Load() }},
	{remoteCopyRequests, func(s *replica.TopicStats) int64 { return s.RemoteCopy.Requests.Load() }},
	{remoteCopyErrors, func(s *replica.TopicStats) int64 { return s.RemoteCopy.Errors.Load() }},
	{remoteFetchBytes, func(s *replica.TopicStats) int64 { return s.RemoteFetch.Bytes.Load() }},
	{remoteFetchRequests, func(s *replica.TopicStats) int64 { return s.RemoteFetch.Requests.Load() }},
	{remoteFetchErrors, func(s *replica.TopicStats) int64 { return s.RemoteFetch.Errors.Load() }},
	{remoteDeleteRequests, func(s *replica.TopicStats) int64 { return s.RemoteDelete.Requests.Load() }},
	{remoteDeleteErrors, func(s *replica.TopicStats) int64 { return s.RemoteDelete.Errors.Load() }},
	{
		buildRemoteLogAuxStateRequests,
		func(s *replica.TopicStats) int64 { return s.RemoteFollowerStart.Requests.Load() },
	},
	{buildRemoteLogAuxStateErrors, func(s *replica.TopicStats) int64 { return s.RemoteFollowerStart.Errors.Load() }},
}

var tierGauges = []struct {
	id id
	of func(u *storetag.Usage) float64
}{
	{remoteCopyLagBytes, func(u *storetag.Usage) float64 { return float64(u.CopyLagBytes) }},
	{remoteCopyLagSegments, func(u *storetag.Usage) float64 { return float64(u.CopyLagSegments) }},
	{remoteDeleteLagBytes, func(u *storetag.Usage) float64 { return float64(u.DeleteLagBytes) }},
	{remoteDeleteLagSegments, func(u *storetag.Usage) float64 { return float64(u.DeleteLagSegments) }},
	{remoteLogMetadataCount, func(u *storetag.Usage) float64 { return float64(u.RemoteSegments) }},
	{remoteLogSizeBytes, func(u *storetag.Usage) float64 { return float64(u.RemoteBytes) }},
	{remoteLogSizeComputationTime, func(u *storetag.Usage) float64 { return u.ComputationTime.Seconds() * 1000 }},
	{disklessPartitions, func(u *storetag.Usage) float64 { return float64(u.DisklessPartitions) }},
	{disklessBytes, func(u *storetag.Usage) float64 { return float64(u.DisklessBytes) }},
}

// writeTier writes the metrics of tiered storage. It sends no request to the object store.
func writeTier(e *exposition, tier *tiering.Manager, replicas *replica.Manager, limits Limits) {
	byName, total := replicas.TopicStats()
	// Most counters of most topics are never used, so a topic gets series with its first request to the store.
	maps.DeleteFunc(byName, func(_ string, s *replica.TopicStats) bool {
		return !slices.ContainsFunc(tierCounters, func(c topicCounter) bool { return c.of(s) > 0 })
	})
	writeTopicCounters(e, tierCounters, byName, total, limits.Topics)

	status := tier.Status(func(string) bool { return true })
	writeTieredTopics(e, storetag.Summarize(status.Partitions), limits.Topics)
	writeTieredPartitions(e, status.Partitions, limits.Partitions)

	load := tier.Load()
	e.writeSingle(remoteUploadersIdle, idleFraction(load.Uploads, load.MaxUploads))
	e.writeSingle(remoteReadersIdle, idleFraction(load.Downloads, load.MaxDownloads))
	e.writeSingle(remoteReadQueue, float64(max(load.Downloads-load.MaxDownloads, 0)))
	e.writeSingle(storeHealthy, boolToFloat(status.Error == ""))
	e.writeSingle(storeReads, float64(load.Reads))
	e.writeSingle(storeIndexDownloads, float64(load.IndexDownloads))
	e.writeSingle(storeCacheBytes, float64(status.CacheBytes))
	e.writeSingle(storeCacheLimitBytes, float64(status.CacheLimitBytes))
	e.writeSingle(storeDamagedSegments, float64(len(status.Damaged)))
	if c := status.Check; c.IsComplete() {
		e.writeSingle(storeOrphans, float64(c.Orphans-c.DeletedOrphans))
	}
}

func writeTieredTopics(e *exposition, topics []storetag.TopicStatus, limit int) {
	var total storetag.Usage
	for i := range topics {
		total.Add(topics[i].Usage)
	}
	for _, m := range tierGauges {
		e.begin(m.id)
		e.sample(m.of(&total))
		for i := range min(len(topics), limit) {
			if topics[i].UnknownPartitions == 0 {
				e.sample(m.of(&topics[i].Usage), topics[i].Topic)
			}
		}
	}
}

func writeTieredPartitions(e *exposition, partitions []storetag.PartitionStatus, limit int) {
	each := func(which id, percent func(p *storetag.PartitionStatus) int) {
		e.begin(which)
		for i := range min(len(partitions), limit) {
			p := &partitions[i]
			e.sample(float64(percent(p)), p.Topic, itoa(int(p.Partition)))
		}
	}
	each(retentionSizePercent, func(p *storetag.PartitionStatus) int { return p.RetentionPercent })
	each(localRetentionSizePercent, func(p *storetag.PartitionStatus) int { return p.LocalRetentionPercent })
	failing := 0
	for i := range partitions {
		if partitions[i].Error != "" {
			failing++
		}
	}
	e.writeSingle(storeFailingPartitions, float64(failing))
}

func idleFraction(busy, slots int) float64 {
	return float64(max(slots-busy, 0)) / float64(max(slots, 1))
}
