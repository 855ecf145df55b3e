package replica

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestLogReportsOmitThoseThatTheControllerHas(t *testing.T) {
	m := &Manager{}
	publish := func(partition int32, state logreport.State) {
		report := &logReport{Report: logreport.Report{Key: logreport.Key{Partition: partition}, State: state}}
		m.reports.put(report)
		m.publishLogReport(report)
	}
	publish(0, logreport.Readable)
	publish(1, logreport.Readable)
	first, _ := m.LogReports(0)
	publish(1, logreport.Offline)
	second, total := m.LogReports(first.Last)
	if len(first.Reports) != 2 || len(second.Reports) != 1 || second.Reports[0].State != logreport.Offline ||
		second.After != first.Last || total != 2 {
		t.Errorf("got %+v, and then %+v of %d reports", first, second, total)
	}
}

func (fx *fixture) reportedStates() (states []logreport.State) {
	synctest.Wait()
	batch, _ := fx.m.LogReports(0)
	for _, report := range batch.Reports {
		states = append(states, report.State)
	}
	return states
}

func TestLogIsReportedWhileItsPartitionNeedsAnElection(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		published := 0
		fx.m.options.OnLogReport = func() { published++ }
		r := fx.create(self, 2)
		fx.append(r, 3, AcksLeader)
		expect(t, "reports with a leader", fx.reportedStates(), nil)

		fx.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		reapply := func() { fx.m.reportLog(r, fx.image.Partition(events)) }
		reapply()
		batch, _ := fx.m.LogReports(0)
		expect(t, "reports", batch.Reports, []logreport.Report{{
			Key: logreport.Key{TopicID: r.TopicID()}, PartitionEpoch: 11, State: logreport.Readable,
			LogEndOffset: 3, Epochs: []logreport.Epoch{{LeaderEpoch: 5}},
		}})
		expect(t, "notifications", published, 1)
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{2}})
		expect(t, "notifications after a new partition epoch", published, 2)
		fx.failDisk(r.Log())
		reapply()
		expect(t, "reports of a failed disk", fx.reportedStates(), []logreport.State{logreport.Offline})
	})
}

func TestLeaderReportsASyncForTheFormerISROnlyAfterItsSuccess(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(self, 2, 3)
		fx.append(r, 3, AcksLeader)
		release := fx.holdSyncs()
		defer release()
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{1, 2}, FormerISR: nodes{3}})
		expect(t, "reports during the sync", fx.reportedStates(), nil)
		release()
		expect(t, "reports after the sync", fx.reportedStates(), []logreport.State{logreport.Synced})
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		expect(t, "reports of a follower", fx.reportedStates(), nil)

		fx.change(metadata.PartitionChangeRecord{Leader: self})
		fx.append(r, 3, AcksLeader)
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: syscall.EIO})
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{1}, FormerISR: nodes{2, 3}})
		expect(t, "reports after a failed sync", fx.reportedStates(), nil)
	})
}

func TestLogIsMarkedLosslessOnceItSyncsEveryRecordInTheISR(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(2, self)
		for _, step := range []struct {
			change        metadata.PartitionChangeRecord
			flushMessages int64
			isLossless    bool
		}{
			{metadata.PartitionChangeRecord{ISR: nodes{2}}, 2, false},
			{metadata.PartitionChangeRecord{}, 1, false},
			{metadata.PartitionChangeRecord{ISR: nodes{1, 2}}, 1, true},
			{metadata.PartitionChangeRecord{ISR: nodes{2}}, 1, true},
			{metadata.PartitionChangeRecord{Leader: kafka.NoNode}, 2, true},
			{metadata.PartitionChangeRecord{Leader: self, ISR: nodes{1}}, 2, false},
			{metadata.PartitionChangeRecord{}, 1, true},
			{metadata.PartitionChangeRecord{Replicas: nodes{1}, Directories: []kafka.UUID{dirA}}, 1, false},
		} {
			fx.change(step.change)
			fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = step.flushMessages })
			expect(t, "warnings", fx.warnings.take(), 0)
			expect(t, fmt.Sprintf("lossless after %+v", step), r.Log().IsLossless(), step.isLossless)
		}
	})
}
