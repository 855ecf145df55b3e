package metrics

import (
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/sorts"
)

// topicCounter is a per-topic metric with a function that reads its counter.
type topicCounter struct {
	id id
	of func(s *replica.TopicStats) int64
}

var topicMetrics = []topicCounter{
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
	writeTopicCounters(e, topicMetrics, byName, total, limit)
	e.writeSingle(invalidCRCRecords, float64(total.CorruptBatches.Load()))
	e.writeSingle(replicationBytesOut, float64(total.ReplicationBytesOut.Load()))
	e.writeSingle(replicationBytesIn, float64(total.ReplicationBytesIn.Load()))
	return max(len(byName)-limit, 0)
}

// writeTopicCounters writes the total of each counter, and its values for the first limit topics.
func writeTopicCounters(
	e *exposition, counters []topicCounter, byName map[string]*replica.TopicStats, total *replica.TopicStats, limit int,
) {
	names := sorts.SortedKeys(byName)[:min(len(byName), limit)]
	for _, m := range counters {
		e.begin(m.id)
		e.sample(float64(m.of(total)))
		for _, name := range names {
			e.sample(float64(m.of(byName[name])), name)
		}
	}
}
