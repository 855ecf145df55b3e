package replica

import (
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// logReports holds the state of this node's logs, such as their end offsets, that heartbeats send to the controller for
// leader elections. There is at most one report per partition.
type logReports struct {
	mu      sync.Mutex // mu guards reports. It is a leaf lock.
	reports map[logreport.Key]*logReport
}

type logReport struct {
	logreport.Report
	// ready is true if the report may be sent to the controller. A report that the log is synced is not ready until the
	// sync has finished.
	ready bool
}

// put stores the state of a log that is to be sent to the controller, and returns true if that state is new.
func (l *logReports) put(report *logReport) (isNew bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.reports[report.Key]
	if old != nil && old.PartitionEpoch == report.PartitionEpoch && old.State == report.State {
		return false
	}
	if l.reports == nil {
		l.reports = map[logreport.Key]*logReport{}
	}
	l.reports[report.Key] = report
	return true
}

func (l *logReports) remove(key logreport.Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.reports, key)
}

// LogReports returns the state of local logs that the next heartbeat sends to the controller for leader elections. It
// covers each replicated partition without a leader, including those whose log cannot be opened. It also covers each
// partition that this node leads and has synced since replicas left its ISR (metadata.Partition.FormerISR).
func (m *Manager) LogReports() []logreport.Report {
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	var ready []logreport.Report
	for _, report := range m.reports.reports {
		if report.ready {
			ready = append(ready, report.Report)
		}
	}
	return ready
}

// publishLogReport allows a stored report about a log to be sent to the controller with the next heartbeat.
func (m *Manager) publishLogReport(report *logReport) {
	m.reports.mu.Lock()
	report.ready = true
	m.reports.mu.Unlock()
	if m.options.OnLogReport != nil {
		m.options.OnLogReport()
	}
}

func newLogReport(topicID kafka.UUID, partition int32, p *metadata.Partition) *logReport {
	key := logreport.Key{TopicID: topicID, Partition: partition}
	return &logReport{Report: logreport.Report{Key: key, PartitionEpoch: p.PartitionEpoch}}
}

// needsLogReports reports whether the controller compares the logs of the partition to elect a leader.
func needsLogReports(p *metadata.Partition) bool {
	return p.Leader == kafka.NoNode && len(p.Replicas) > 1
}

// reportLog updates the log state that is reported to the controller for a replica, after the partition metadata p was
// applied. A partition without a leader accepts no writes, so the reported end offset stays valid until the metadata
// changes again.
func (m *Manager) reportLog(r *Replica, p *metadata.Partition) {
	log := r.Log()
	report := newLogReport(r.topicID, r.TopicPartition().Partition, p)
	switch {
	case p.Leader == m.options.NodeID && len(p.FormerISR) > 0:
		report.State = logreport.Synced
		if m.reports.put(report) {
			log.OnFlushed(func(err error) {
				if err == nil {
					// Do not report the log as synced to the controller if the sync failed. This node is then about to
					// lose the leadership.
					m.publishLogReport(report)
				}
			})
		}
		return
	case !needsLogReports(p):
		m.reports.remove(report.Key)
		return
	case log.Offline() != nil:
		report.State = logreport.Offline
	case log.IsLossless():
		report.State = logreport.Lossless
	default:
		report.State = logreport.Readable
	}
	report.LogEndOffset = log.LogEndOffset()
	for _, e := range log.Epochs() {
		if e.StartOffset < report.LogEndOffset {
			report.Epochs = append(report.Epochs, logreport.Epoch{LeaderEpoch: e.Epoch, StartOffset: e.StartOffset})
		}
	}
	report.Epochs = slices.Clone(report.Epochs[max(len(report.Epochs)-logreport.MaxEpochs, 0):])
	if m.reports.put(report) {
		m.publishLogReport(report)
	}
}

// reportOffline reports to the controller that a replica's log cannot be opened. A member of the eligible leader
// replicas (ELR) sends this report even while the partition has a leader, because it must not stay eligible without its
// log.
func (m *Manager) reportOffline(tp kafka.TopicPartition, topicID kafka.UUID, p *metadata.Partition) {
	report := newLogReport(topicID, tp.Partition, p)
	if !needsLogReports(p) && !slices.Contains(p.ELR, m.options.NodeID) {
		m.reports.remove(report.Key)
		return
	}
	report.State = logreport.Offline
	if dir, _ := p.Directory(m.options.NodeID); m.options.Logs.IsLost(tp, topicID, dir) {
		report.State = logreport.Lost
	}
	if m.reports.put(report) {
		m.publishLogReport(report)
	}
}
