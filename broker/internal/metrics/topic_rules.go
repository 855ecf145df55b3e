package metrics

import (
	"maps"
	"sync"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/config"
)

// maxCountedRules limits the series of TopicRuleStats, which keeps the counts of deleted rules.
const maxCountedRules = 10 * config.MaxTopicRules

// TopicRuleStats counts the rejections by each topic rule. It is safe for concurrent use.
type TopicRuleStats struct {
	mu         sync.Mutex
	rejections map[string]int64
}

// RecordRuleRejection counts a change that a topic rule has rejected.
func (s *TopicRuleStats) RecordRuleRejection(rule string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rejections == nil || len(s.rejections) >= maxCountedRules {
		s.rejections = map[string]int64{}
	}
	s.rejections[rule]++
}

func (s *TopicRuleStats) writeRuleRejections(e *exposition) {
	s.mu.Lock()
	rejections := maps.Clone(s.rejections)
	s.mu.Unlock()
	e.begin(topicRuleRejections)
	for _, rule := range sorts.SortedKeys(rejections) {
		e.sample(float64(rejections[rule]), rule)
	}
}
