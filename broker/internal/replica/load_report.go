package replica

import (
	"slices"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/internal/kafka"
)

// MeasureLoad returns the disk usage and the partition sizes of this node, for the controller's balancer. The traffic
// in the report is that since the previous call. MeasureLoad asks the file systems for their free space, so it may
// block.
func (m *Manager) MeasureLoad() *loadreport.Report {
	replicas := m.Replicas()
	image := m.Image()
	logBytes := map[kafka.UUID]int64{}
	topics := map[kafka.UUID][]loadreport.Partition{}
	for _, r := range replicas {
		log := r.Log()
		tp := log.TopicPartition()
		load := loadreport.Partition{ID: tp.Partition, SizeBytes: log.Size(), TrafficBytes: r.clientBytes.Swap(0)}
		logBytes[log.DirectoryID()] += load.SizeBytes
		p := image.Partition(tp)
		if p != nil && (p.Leader == m.options.NodeID || slices.Contains(p.AddingReplicas, m.options.NodeID)) {
			topics[r.topicID] = append(topics[r.topicID], load)
		}
	}
	report := &loadreport.Report{}
	for id, partitions := range topics {
		report.Topics = append(report.Topics, loadreport.Topic{ID: id, Partitions: partitions})
	}
	for _, dir := range m.options.Logs.Dirs() {
		if dir.Err == nil && dir.UsableBytes >= 0 {
			report.Directories = append(report.Directories,
				loadreport.Directory{ID: dir.ID, LogBytes: logBytes[dir.ID], FreeBytes: dir.UsableBytes})
		}
	}
	return report
}
