package replica

import (
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

// logReports holds the state of this node's logs, such as their end offsets, that heartbeats send to the controller for
// leader elections. There is at most one report per partition.
type logReports struct {
	mu      sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	reports map[logreport.Key]*logReport
	last    int64 // last is the number of the report that became ready most recently.
}

type logReport struct {
	logreport.Report
	// number is 0 until the report is ready to be sent to the controller (see logreport.Batch). A report that declares
	// the log synced to disk is not ready until the fsync has finished.
	number int64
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

// LogReports returns the state of local logs, which the next heartbeat sends to the controller for leader elections.
// There is a report for:
//
//   - each replicated partition without a leader, even if its log cannot be opened;
//   - each partition that this node leads and has synced to disk since replicas left its ISR
//     (metadata.Partition.FormerISR).
//
// The batch omits the reports with numbers up to after. total is the number of all reports.
func (m *Manager) LogReports(after int64) (batch logreport.Batch, total int) {
	m.reports.mu.Lock()
	defer m.reports.mu.Unlock()
	batch = logreport.Batch{After: after, Last: m.reports.last}
	for _, report := range m.reports.reports {
		if report.number > after {
			batch.Reports = append(batch.Reports, report.Report)
		}
	}
	return batch, len(m.reports.reports)
}

// publishLogReport marks a report about the state of a local log as ready, so that the next broker heartbeat sends it
// to the controller.
func (m *Manager) publishLogReport(report *logReport) {
	m.reports.mu.Lock()
	m.reports.last++
	report.number = m.reports.last
	m.reports.mu.Unlock()
	if m.options.OnLogReport != nil {
		m.options.OnLogReport()
	}
}

func newLogReport(topicID kafka.UUID, partition int32, p *metadata.Partition) *logReport {
	key := logreport.Key{TopicID: topicID, Partition: partition}
	return &logReport{Report: logreport.Report{Key: key, PartitionEpoch: p.PartitionEpoch}}
}

// needsLogReports reports whether the controller needs the replicas' log end offsets to elect a leader. This is the
// case for a partition that has several replicas and no leader.
func needsLogReports(p *metadata.Partition) bool {
	return p.Leader == kafka.NoNode && len(p.Replicas) > 1
}

// reportLog updates the report about the replica's log, which includes its end offset. Broker heartbeats send the
// report to the controller for leader elections. reportLog is called after new partition metadata was applied.
//
// A partition without a leader accepts no writes, so the reported end offset stays valid until the metadata changes
// again.
func (m *Manager) reportLog(r *Replica, p *metadata.Partition) {
	log := r.Log()
	report := newLogReport(r.topicID, r.TopicPartition().Partition, p)
	switch {
	case p.Leader == m.options.NodeID && len(p.FormerISR) > 0:
		report.State = logreport.Synced
		if m.reports.put(report) {
			log.OnFlushed(func(err error) {
				if err == nil {
					// Tell the controller that the log is synced only if the fsync succeeded. After a failure, this
					// node loses the leadership anyway.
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
	describeLog(&report.Report, log.LogEndOffset(), log.Epochs())
	if m.reports.put(report) {
		m.publishLogReport(report)
	}
}

// describeLog adds the end of a log and its last epochs to a report.
func describeLog(report *logreport.Report, end kafka.Offset, epochs []leaderepoch.Entry) {
	report.LogEndOffset = end
	for _, e := range epochs {
		if e.StartOffset < end {
			report.Epochs = append(report.Epochs, logreport.Epoch{LeaderEpoch: e.Epoch, StartOffset: e.StartOffset})
		}
	}
	report.Epochs = slices.Clone(report.Epochs[max(len(report.Epochs)-logreport.MaxEpochs, 0):])
}

// reportOffline reports to the controller that a replica's log cannot be opened. A member of the eligible leader
// replicas (ELR) is reported even while the partition has a leader. Otherwise the controller could later elect it
// without its log.
func (m *Manager) reportOffline(tp kafka.TopicPartition, topicID kafka.UUID, p *metadata.Partition) {
	report := newLogReport(topicID, tp.Partition, p)
	// The controller also needs to know whether the only replica of a partition is lost.
	if p.Leader != kafka.NoNode && !slices.Contains(p.ELR, m.options.NodeID) {
		m.reports.remove(report.Key)
		return
	}
	report.State = logreport.Offline
	dir, _ := p.Directory(m.options.NodeID)
	found := m.options.Logs.Locate(tp, topicID, dir)
	if found.Presence == storage.Lost || found.Presence == storage.Displaced {
		report.State = logreport.Lost
		describeLog(&report.Report, found.End, found.Epochs)
	}
	if m.reports.put(report) {
		m.publishLogReport(report)
	}
}
