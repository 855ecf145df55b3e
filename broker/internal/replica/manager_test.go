package replica

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestTopicCanBeDeletedAndRecreatedInOneMetadataDelta(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		old := fx.create(1)
		fx.append(old, 3, AcksAll)
		gone := &metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]}
		fx.apply(gone, fx.topicRecord(events.Topic), fx.partitionRecord(events, 1))
		r := fx.replica(events)
		if r == old || r.TopicID() != fx.ids[events.Topic] || r.Log().LogEndOffset() != 0 {
			t.Fatalf("topic id %v, end %d", r.TopicID(), r.Log().LogEndOffset())
		}
		if _, err := produce(old, batch(1), AcksAll); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Fatalf("append to the deleted topic: %v", err)
		}
		if a := fx.append(r, 1, AcksAll); a.FirstOffset != 0 {
			t.Fatalf("%+v", a)
		}
	})
}

func TestReplicasAreCreatedAndRemovedOnReassignment(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.create(1)
		at := func(p int32) kafka.TopicPartition { return kafka.TopicPartition{Topic: events.Topic, Partition: p} }
		fx.apply(fx.partitionRecord(at(1), 1, 2), fx.partitionRecord(at(2), 2, 3), fx.partitionRecord(at(3), 2, 1))
		for p, want := range map[int32]error{
			0: nil,
			1: nil,
			2: kerr.NotLeaderForPartition,
			3: nil,
			4: kerr.UnknownTopicOrPartition,
		} {
			if _, err := fx.m.Replica(at(p)); !errors.Is(err, want) || want == nil && err != nil {
				t.Errorf("partition %d: %v, want %v", p, err, want)
			}
		}
		if _, epoch, leads := fx.replica(at(3)).Leadership(); leads || epoch != 5 {
			t.Error("leads a partition of node 2")
		}
		fx.append(fx.replica(at(1)), 1, AcksLeader)
		fx.apply(&metadata.PartitionChangeRecord{
			TopicID:             fx.ids[events.Topic],
			PartitionID:         1,
			Leader:              2,
			Replicas:            []kafka.NodeID{2},
			ISR:                 []kafka.NodeID{2},
			Directories:         []kafka.UUID{dirA},
			LeaderRecoveryState: metadata.RecoveryUnchanged,
		})
		if _, err := fx.m.Replica(at(1)); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Errorf("moved away: %v", err)
		}
		if _, ok := fx.logs.Log(at(1)); ok {
			t.Error("the log of a partition that moved away is still there")
		}
		if n := len(fx.m.Replicas()); n != 2 {
			t.Errorf("%d replicas", n)
		}
	})
}

func TestLogsOfUnassignedReplicasAreDeletedOrRenamed(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.create(1)
		ids := map[string]kafka.UUID{}
		for _, topic := range []string{"unknown", "elsewhere", "deleted", "moved"} {
			ids[topic] = kafka.NewUUID()
			if _, err := fx.logs.Create(kafka.TopicPartition{Topic: topic}, ids[topic], dirA); err != nil {
				t.Fatal(err)
			}
		}
		fx.apply(fx.topicRecord("elsewhere"), fx.partitionRecord(kafka.TopicPartition{Topic: "elsewhere"}, 2))
		left := map[metadata.Replica]struct{}{{TopicID: ids["deleted"]}: {}, {TopicID: ids["moved"]}: {}}
		fx.m.RemoveStrays(fx.image, left)
		var dirs []string
		entries, err := fx.disk.ReadDir("/data")
		for _, e := range entries {
			if name, _, ok := strings.Cut(e.Name(), "-0."); ok && strings.HasSuffix(e.Name(), "-stray") {
				dirs = append(dirs, name)
			}
		}
		if len(fx.logs.Logs()) != 1 || err != nil || !slices.Equal(dirs, []string{"elsewhere", "unknown"}) {
			t.Fatalf("got stray directories %v, open logs %v, error %v", dirs, fx.logs.Logs(), err)
		}
	})
}

// A partition whose log cannot be created must come online without a restart once the cause is fixed.
func TestOfflinePartitionComesOnlineOnceItsLogCanBeCreated(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		// Create a log for an older topic with the same name, so that the new topic's log cannot be created.
		if _, err := fx.logs.Create(events, kafka.NewUUID(), dirA); err != nil {
			t.Fatal(err)
		}
		fx.apply(fx.topicRecord(events.Topic), fx.partitionRecord(events, 1))
		if _, err := fx.m.Replica(events); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
		if err := fx.logs.MarkStray(events); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		fx.append(fx.replica(events), 1, AcksAll)
	})
}

// The first request fails with a stale broker epoch, so the retry must use the broker's new epoch.
func TestDirectoryAssignmentIsSentToController(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.controller.failures = []error{kerr.StaleBrokerEpoch}
		topic := fx.topicRecord(events.Topic)
		p := fx.partitionRecord(events, 1, 2)
		p.Directories = []kafka.UUID{kafka.UnassignedDirectory, dirA}
		fx.apply(topic, p)
		synctest.Wait()
		fx.apply(registration(self, 201))
		time.Sleep(time.Second)
		fx.controller.mu.Lock()
		assigned := fx.controller.assign
		fx.controller.mu.Unlock()
		if len(assigned) != 2 {
			t.Fatalf("%d requests", len(assigned))
		}
		req := assigned[1]
		if req.BrokerEpoch != 201 || len(req.Directories) != 1 || req.Directories[0].ID != dirA ||
			req.Directories[0].Topics[0].TopicID != topic.TopicID ||
			req.Directories[0].Topics[0].Partitions[0].Partition != 0 {
			t.Fatalf("%+v", req)
		}
	})
}

func TestListOffsetResolvesTimestamps(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		const first = 1_700_000_000_000
		fx.append(r, 10, AcksLeader) // The ten records have the timestamps first, first+1, and so on.
		fx.append(r, 10, AcksLeader)
		fx.expectListed(first, kafka.UnknownOffset) // The record at the high watermark is not committed.
		fx.follow(2, 10)
		query := func(timestamp int64, replica kafka.NodeID) (OffsetResult, error) {
			return fx.m.ListOffset(events, OffsetQuery{Timestamp: timestamp, CurrentLeaderEpoch: -1, Replica: replica})
		}
		for _, test := range []struct {
			timestamp int64
			replica   kafka.NodeID
			want      OffsetResult
		}{
			{LatestTimestamp, -1, OffsetResult{10, -1, 5}},
			{LatestTimestamp, 2, OffsetResult{20, -1, 5}},
			{LatestTimestamp, -2, OffsetResult{20, -1, 5}},
			{EarliestTimestamp, -1, OffsetResult{0, -1, 5}},
			{EarliestLocalTimestamp, -1, OffsetResult{0, -1, 5}},
			{LatestTieredTimestamp, -1, noOffset},
			{EarliestPendingUpload, -1, noOffset},
			{MaxTimestamp, -1, OffsetResult{9, first + 9, 5}},
			{0, -1, OffsetResult{0, first, 5}},
			{first + 3, -1, OffsetResult{3, first + 3, 5}},
			{first + 10, -1, noOffset},
		} {
			if got, err := query(test.timestamp, test.replica); err != nil || got != test.want {
				t.Errorf("timestamp %d for %d: %+v, %v; want %+v", test.timestamp, test.replica, got, err, test.want)
			}
		}
		// After a leader election, the latest offset is unavailable until the high watermark reaches the start of the
		// new epoch (KIP-207).
		fx.change(metadata.PartitionChangeRecord{Leader: 1})
		for timestamp, want := range map[int64]error{
			LatestTimestamp:       kerr.OffsetNotAvailable,
			first + 10:            kerr.OffsetNotAvailable,
			EarliestTimestamp:     nil,
			first:                 nil,
			LatestTieredTimestamp: nil,
		} {
			if _, err := query(timestamp, -1); !errors.Is(err, want) || want == nil && err != nil {
				t.Errorf("timestamp %d: %v, want %v", timestamp, err, want)
			}
		}
		if got, err := query(LatestTimestamp, 2); err != nil || got.Offset != 20 || got.LeaderEpoch != 6 {
			t.Errorf("query by a follower: %+v, %v", got, err)
		}
		if fx.m.AwaitHighWatermark(t.Context(), events, time.Now().Add(time.Second)) {
			t.Error("the high watermark is known without the follower")
		}
		time.AfterFunc(time.Millisecond, func() {
			fx.fetchAs(2, FetchPartition{
				TopicPartition:     events,
				Offset:             20,
				CurrentLeaderEpoch: 6,
				LastFetchedEpoch:   -1,
			})
		})
		if !fx.m.AwaitHighWatermark(t.Context(), events, time.Now().Add(time.Second)) {
			t.Error("the follower's fetch has not ended the wait")
		}
		fx.change(metadata.PartitionChangeRecord{Leader: 2})
		if _, err := query(LatestTimestamp, -1); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Errorf("query on a follower: got %v, want NOT_LEADER_OR_FOLLOWER", err)
		}
		if got, err := query(LatestTimestamp, -2); err != nil || got.Offset != 20 {
			t.Errorf("debugging: %+v, %v", got, err)
		}
	})
}

func TestEpochEndReturnsEndOffsetOfRequestedLeaderEpoch(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1)
		fx.append(r, 4, AcksAll)
		fx.change(metadata.PartitionChangeRecord{Leader: 1})
		fx.append(r, 2, AcksAll)
		for _, test := range []struct {
			current, requested, epoch kafka.LeaderEpoch
			end                       kafka.Offset
			err                       error
		}{
			{-1, 5, 5, 4, nil},
			{6, 6, 6, 6, nil},
			{6, 7, -1, -1, nil},
			{6, 3, 3, 0, nil},
			{5, 5, -1, -1, kerr.FencedLeaderEpoch},
			{7, 5, -1, -1, kerr.UnknownLeaderEpoch},
		} {
			epoch, end, err := fx.m.EpochEnd(events, test.current, test.requested)
			if epoch != test.epoch || end != test.end || !errors.Is(err, test.err) || test.err == nil && err != nil {
				t.Errorf("%+v: %d %d %v", test, epoch, end, err)
			}
		}
	})
}

func TestCoordinatorLogReadsBackAppendedBatches(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1)
		log := CoordinatorLog{fx.m}
		var mu sync.Mutex
		seen := map[kafka.Offset]bool{}
		cancel := log.OnHighWatermark(events, func(o kafka.Offset) {
			mu.Lock()
			defer mu.Unlock()
			seen[o] = true
		})
		large := batch(3000)
		for range 5 {
			if _, err := log.Append(events, 5, record.Batch(slices.Clone(large))); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		cancel()
		fx.append(r, 1, AcksAll)
		want := map[kafka.Offset]bool{3000: true, 6000: true, 9000: true, 12000: true, 15000: true}
		if !maps.Equal(seen, want) {
			t.Errorf("the listener saw the high watermarks %v", seen)
		}
		var bases []kafka.Offset
		end, err := log.Read(t.Context(), events, func(b record.Batch) error {
			bases = append(bases, b.BaseOffset())
			return nil
		})
		if err != nil || end != 15001 || !slices.Equal(bases, []kafka.Offset{0, 3000, 6000, 9000, 12000, 15000}) {
			t.Errorf("%v up to %d, %v", bases, end, err)
		}
		stop := errors.New("stop")
		if _, err := log.Read(t.Context(), events, func(record.Batch) error { return stop }); !errors.Is(err, stop) {
			t.Errorf("%v", err)
		}
		_, err = eachBatch([]byte(strings.Repeat("garbage ", 20)), func(record.Batch) error { return nil })
		if err == nil {
			t.Error("eachBatch treated garbage as the end of the log")
		}
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Read}, Err: errors.New("broken disk")})
		if _, err := log.Read(t.Context(), events, func(record.Batch) error { return nil }); err == nil {
			t.Error("Read treated an unreadable log as empty")
		}
	})
}

func TestRaiseMinISRNeverLowersIt(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		second := kafka.TopicPartition{Topic: events.Topic, Partition: 1}
		fx.apply(fx.topicRecord(events.Topic), fx.partitionRecord(events, 2), fx.partitionRecord(second, self))
		for _, minISR := range []int{2, 1} {
			c := defaultConfig()
			c.MinInSyncReplicas = minISR
			fx.m.RaiseMinISR([]string{"deleted", events.Topic}, func(string) *config.Topic { return &c })
			expect(t, "min.insync.replicas", fx.replica(second).Log().Config().MinInSyncReplicas, 2)
		}
	})
}

func TestOnlyTheCurrentRegistrationWithAnOnlineDirectoryIsEligible(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(self, 2, 3)
		third := registration(3, 203)
		third.LogDirs = []kafka.UUID{dirB}
		fx.apply(third)
		expect(t, "offline directory", r.isEligible(3, 203), false)
		for epoch, isCurrent := range map[kafka.BrokerEpoch]bool{-1: true, 0: false, 102: true} {
			expect(t, fmt.Sprint("eligible in epoch ", epoch), r.isEligible(2, epoch), isCurrent)
			expect(t, fmt.Sprint("superseded in epoch ", epoch), fx.m.isEpochSuperseded(2, epoch), !isCurrent)
		}
	})
}

func TestReplicaOnAFullDiskIsReportedAsLostWhileOthersCanTakeOver(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(self, 2)
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{1}})
		fx.disk.SetCapacity(0)
		defer fx.disk.SetCapacity(-1)
		reject := func() {
			_, err := produce(r, batch(100), AcksLeader)
			expectError(t, "append", err, kerr.KafkaStorageError)
		}
		reject()
		expect(t, "assigned as the only member of the ISR", fx.controller.assignedDirs(), nil)
		fx.change(metadata.PartitionChangeRecord{ISR: nodes{1, 2}})
		reject()
		time.Sleep(3 * offlineRetryInterval)
		expect(t, "assigned", fx.controller.assignedDirs(), []kafka.UUID{kafka.LostDirectory})
		fx.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
		time.Sleep(offlineRetryInterval)
		expect(t, "assigned without a leader", fx.controller.assignedDirs(), []kafka.UUID{dirA})

		fx.change(metadata.PartitionChangeRecord{Leader: self})
		reject()
		synctest.Wait()
		fx.disk.SetCapacity(-1)
		fx.runStorage()
		time.Sleep(5 * offlineRetryInterval)
		expect(t, "assigned with space", fx.controller.assignedDirs(), []kafka.UUID{kafka.LostDirectory, dirA})
		expect(t, "warnings", fx.warnings.take(), 0)
	})
}

func TestLogMovesToAnotherDirectoryOnceTheControllerKnows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, "/other")
		fx.apply(&metadata.FeatureLevelRecord{
			Name: metadata.FeatureMetadataVersion, Level: int16(metadata.MetadataVersion37IV2),
		})
		r := fx.create(self)
		fx.append(r, 3, AcksAll)
		r.Hold(storage.Backup, 2)
		expectError(t, "unknown directory", fx.m.AlterLogDir(events, "/unknown"), kerr.LogDirNotFound)
		must.OK(t, fx.m.AlterLogDir(events, "/other"))
		time.Sleep(100 * time.Millisecond)
		expect(t, "assigned", fx.controller.assignedDirs(), []kafka.UUID{dirB})
		expect(t, "directory before the assignment", r.Log().DirectoryID(), dirA)

		fx.append(r, 2, AcksAll)
		fx.change(metadata.PartitionChangeRecord{Directories: []kafka.UUID{dirB}})
		time.Sleep(100 * time.Millisecond)
		expect(t, "directory", r.Log().DirectoryID(), dirB)
		fx.expectOffsets(r, 0, 5)
		expect(t, "high watermark", r.Log().HighWatermark(), 5)
		expect(t, "hold", r.Log().HeldFrom(storage.Backup), 2)

		// The controller gets the current directory again if a move is canceled.
		must.OK(t, fx.m.AlterLogDir(events, "/data"))
		time.Sleep(100 * time.Millisecond)
		must.OK(t, fx.m.AlterLogDir(events, "/other"))
		time.Sleep(100 * time.Millisecond)
		expect(t, "assigned", fx.controller.assignedDirs(), []kafka.UUID{dirB, dirA, dirB})
	})
}

func TestOnlyALaterBatchOfAReadMayBeIncomplete(t *testing.T) {
	first, second := storedBatch(0, 2, 5), storedBatch(2, 4, 5)
	accept := func(record.Batch) error { return nil }
	expect(t, "next offset", must.Get(eachBatch(slices.Concat(first, second[:80]), accept))(t), 2)
	_, err := eachBatch(first[:80], accept)
	expectError(t, "incomplete first batch", err, io.ErrUnexpectedEOF)
	_, err = eachBatch(slices.Concat(first, make([]byte, 80)), accept)
	expect(t, "accepts zeros after a batch", err == nil, false)
}
