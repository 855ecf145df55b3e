package tables

import (
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/lake/source"
)

// Status is this broker's view of a table.
type Status struct {
	storetag.TableStatus
	Counters source.Counters
}

// Status returns the state of a topic's table. It returns false unless the topic has iceberg.enable=true.
func (m *Manager) Status(name string) (Status, bool) {
	t, topic := m.lookUp(name)
	if topic == nil {
		return Status{}, false
	}
	var s Status
	s.Topic = name
	s.Mode = string(t.config.Mode)
	s.NumPartitions = topic.NumPartitions()
	if !m.hasReplica(topic) {
		return s, true // The writer on this broker does not follow the table, so its last report may be outdated.
	}
	p := t.progress
	s.Table = p.Table
	s.Warnings = p.Warnings
	s.Counters = p.Counters
	if err := m.checkWriter(); err != nil {
		s.Error = err.Error()
	} else if p.Err != nil {
		s.Error = p.Err.Error()
	}
	isHeldBack := false
	for index, r := range m.replicas(topic) {
		held := r.Log().IsRetentionHeld()
		s.RetentionHeld = s.RetentionHeld || held
		led, ok := leadership(r)
		if !ok {
			continue
		}
		isHeldBack = isHeldBack || m.opts.AwaitsSecondPhase(r.TopicPartition())
		end := tableEnd(&p, index, r)
		lag := int64(max(led.Stable-max(end, led.Start), 0))
		s.LedPartitions++
		s.LagRecords += lag
		s.Partitions = append(s.Partitions, storetag.TablePartition{
			Partition: index, Leader: int32(m.opts.NodeID), LeaderEpoch: int32(led.LeaderEpoch),
			TableOffset: int64(end), StableOffset: int64(led.Stable), LagRecords: lag, RetentionHeld: held,
		})
	}
	if isHeldBack {
		s.Warnings = append(slices.Clip(s.Warnings), "The table waits for a transaction with two-phase commit, "+
			"and the lag omits the records behind it. 'moldau transactions find-hanging' names the transaction.")
	}
	if s.LagRecords > 0 && !p.CompleteAt.IsZero() {
		s.LagMs = max(time.Since(p.CompleteAt).Milliseconds(), 0)
	}
	return s, true
}

// hasReplica reports whether the metadata assigns a replica of any partition of a topic to this broker.
func (m *Manager) hasReplica(topic *metadata.Topic) bool {
	for _, p := range topic.Partitions() {
		if p.HasReplica(m.opts.NodeID) {
			return true
		}
	}
	return false
}
