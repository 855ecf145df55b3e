package metrics

import (
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/replica"
)

// topicMetrics lists the per-topic metrics, each with a function that reads its counter.
var topicMetrics = []struct {
	id id
	of func(s *replica.TopicStats) int64
}{
	{messagesIn, func(s *replica.TopicStats) int64 { return s.MessagesIn.Load() }},
	{bytesIn, func(s *replica.TopicStats) int64 { return s.BytesIn.Load() }},
	{bytesRejected, func(s *replica.TopicStats) int64 { return s.BytesRejected.Load() }},
	{invalidSchemaRecords, func(s *replica.TopicStats) int64 { return s.InvalidSchemaRecords.Load() }},
	{bytesOut, func(s *replica.TopicStats) int64 { return s.BytesOut.Load() }},
	{totalProduceRequests, func(s *replica.TopicStats) int64 { return s.Produces.Load() }},
	{failedProduceRequests, func(s *replica.TopicStats) int64 { return s.FailedProduces.Load() }},
	{totalFetchRequests, func(s *replica.TopicStats) int64 { return s.Fetches.Load() }},
	{failedFetchRequests, func(s *replica.TopicStats) int64 { return s.FailedFetches.Load() }},
	{totalShareFetchRequests, func(s *replica.TopicStats) int64 { return s.ShareFetches.Load() }},
	{failedShareFetchRequests, func(s *replica.TopicStats) int64 { return s.FailedShareFetches.Load() }},
	{totalShareAcknowledgementRequests, func(s *replica.TopicStats) int64 { return s.ShareAcknowledgements.Load() }},
	{
		failedShareAcknowledgementRequests, func(s *replica.TopicStats) int64 {
			return s.FailedShareAcknowledgements.Load()
		},
	},
}

// writeTopics writes the traffic metrics of each topic and their totals, and returns the number of omitted topics.
func writeTopics(e *exposition, replicas *replica.Manager, limit int) (omitted int) {
	byName, total := replicas.TopicStats()
	names := slices.Sorted(maps.Keys(byName))
	if len(names) > limit {
		omitted = len(names) - limit
		names = names[:limit]
	}
	for _, m := range topicMetrics {
		e.begin(m.id)
		e.sample(float64(m.of(total)))
		for _, name := range names {
			e.sample(float64(m.of(byName[name])), name)
		}
	}
	e.writeSingle(replicationBytesOut, float64(total.ReplicationBytesOut.Load()))
	e.writeSingle(replicationBytesIn, float64(total.ReplicationBytesIn.Load()))
	return omitted
}
