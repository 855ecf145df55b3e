package replica

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
)

// hangData blocks the operations in the log directory /data, and tells the manager after the given time. No second
// goroutine may wait for the lock of a blocked one, because that would stop the virtual time.
func (fx *fixture) hangData(noticedAfter time.Duration) (end func()) {
	hanging, unblock := context.WithCancel(fx.t.Context())
	fx.fs.SetHook(func(op faultfs.Op) {
		if strings.HasPrefix(op.Path, "/data/") {
			<-hanging.Done()
		}
	})
	time.AfterFunc(noticedAfter, func() { fx.logs.SetHungDirs([]string{"/data"}) })
	synctest.Wait()
	return func() {
		unblock()
		synctest.Wait()
		fx.m.SetHungDirs(nil)
		time.Sleep(2 * offlineRetryInterval)
	}
}

// createOnB creates a topic whose only partition this node leads, in the second log directory.
func (fx *fixture) createOnB(topic string) kafka.TopicPartition {
	tp, record := kafka.TopicPartition{Topic: topic}, fx.topicRecord(topic)
	p := fx.partitionRecord(tp, self)
	p.Directories[0] = dirB
	fx.apply(record, p)
	return tp
}

func (fx *fixture) removeEvents() {
	fx.apply(&metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]})
}

func TestHungDisk(t *testing.T) {
	withCase(t, "refuses clients only if another disk works", func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		other := fx.replica(fx.createOnB("other"))
		fx.m.SetHungDirs([]string{"/data"})
		_, err := produce(r, batch(1), AcksLeader)
		expectError(t, "produce", err, kerr.KafkaStorageError)
		got := fx.fetch(t.Context(), consumerParams(0, 1), []FetchPartition{consume(events, 0)})
		expectError(t, "consume", got[0].Err, kerr.KafkaStorageError)
		expectError(t, "replicate", fx.follow(2, 0).Err, nil)
		fx.append(other, 1, AcksAll)
		fx.m.SetHungDirs([]string{"/data", "/b"})
		fx.append(r, 1, AcksLeader)
	}, "/b")

	withCase(t, "postpones a leader change", func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		waiting := fx.await(fx.append(r, 1, AcksAll), time.Hour)
		end := fx.hangData(0)
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		expectError(t, "the waiting producer", waiting().err, kerr.NotLeaderForPartition)
		fx.change(metadata.PartitionChangeRecord{Leader: self})
		time.Sleep(time.Minute)
		_, err := fx.m.Replica(events)
		expectError(t, "the postponed partition", err, kerr.KafkaStorageError)
		expect(t, "directories reported as lost", fx.controller.assignedDirs(), nil)
		end()
		_, epoch, isLeader := fx.replica(events).Leadership()
		expect(t, "leads in the newest epoch", isLeader && epoch == 7, true)
		expect(t, "offline partitions", fx.m.NumOffline(), 0)
	})

	withCase(t, "does not report the log for an election", func(t *testing.T, fx *fixture) {
		fx.create(1, 2, 3)
		end := fx.hangData(0)
		fx.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		_, reports := fx.m.LogReports(0)
		expect(t, "reports during the hang", reports, 0)
		end()
		_, reports = fx.m.LogReports(0)
		expect(t, "reports after the hang", reports, 1)
	})

	withCase(t, "refuses to move a replica", func(t *testing.T, fx *fixture) {
		fx.create(1)
		for _, noticedAfter := range []time.Duration{0, 3 * time.Second} {
			end := fx.hangData(noticedAfter)
			expectError(t, "the move", fx.m.AlterLogDir(events, "/b"), kerr.KafkaStorageError)
			end()
		}
	}, "/b")

	withCase(t, "has other spare fetchers than another hung disk", func(t *testing.T, fx *fixture) {
		fx.startLeaders()
		first, second := fx.create(2, 1), fx.replica(fx.createOnB("other"))
		fx.m.SetHungDirs([]string{"/data"})
		blocked := fx.m.fetchers.fetcherFor(2, second)
		fx.m.SetHungDirs([]string{"/b"})
		expect(t, "the fetchers are the same", fx.m.fetchers.fetcherFor(2, first) == blocked, false)
	}, "/b")

	withCase(t, "reports the directory after a removal that it has missed", func(t *testing.T, fx *fixture) {
		fx.create(2, 1)
		fx.controller.assignedDirs()
		assign := func(replicas nodes, dirs ...kafka.UUID) metadata.Record {
			return &metadata.PartitionChangeRecord{
				TopicID: fx.ids[events.Topic], Leader: 2, Replicas: replicas, ISR: nodes{2}, Directories: dirs,
				LeaderRecoveryState: metadata.RecoveryUnchanged,
			}
		}
		fx.apply(assign(nodes{2}, dirA), assign(nodes{2, 1}, dirA, kafka.UnassignedDirectory))
		expect(t, "reported directories", fx.controller.assignedDirs(), []kafka.UUID{dirA})
	}, "/b")

	withCase(t, "postpones a deletion", func(t *testing.T, fx *fixture) {
		fx.create(1)
		end := fx.hangData(0)
		fx.removeEvents()
		time.Sleep(time.Minute)
		end()
		expect(t, "logs", len(fx.logs.Logs()), 0)
	})

	withCase(t, "postpones a deletion, and the topic that follows", func(t *testing.T, fx *fixture) {
		fx.append(fx.create(1), 1, AcksAll)
		end := fx.hangData(0)
		fx.removeEvents()
		fx.createOnB(events.Topic)
		fx.replica(fx.createOnB("other"))
		end()
		r := fx.replica(events)
		expect(t, "topic ID", r.Log().TopicID(), fx.ids[events.Topic])
		fx.expectOffsets(r, 0, 0)
	}, "/b")

	withCase(t, "deletes the log of an abandoned creation", func(t *testing.T, fx *fixture) {
		const noticedAfter = 3 * time.Second
		end := fx.hangData(noticedAfter)
		began := time.Now()
		fx.apply(fx.topicRecord(events.Topic), fx.partitionRecord(events, self))
		other := fx.createOnB("other")
		fx.removeEvents()
		if took := time.Since(began); took > noticedAfter+hangCheckInterval {
			t.Errorf("applying the metadata took %v", took)
		}
		end()
		fx.replica(other)
		_, hasLog := fx.logs.Log(events)
		expect(t, "the deleted topic has a log", hasLog, false)
	}, "/b")
}
