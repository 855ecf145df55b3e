package replica

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// fakeStore is a Tier and a Resolver that keeps the remote records in a log of its own.
type fakeStore struct {
	Tier
	log *storage.Log
	// end is the end of the uploaded records. Only these are searched for timestamps.
	end kafka.Offset
	// err is the error of all reads and searches. If resume is not 0, a read continues on disk at that offset.
	err    error
	resume kafka.Offset
	// release, if not nil, is called for each replica for which a deletion waits.
	release        func(*Replica)
	followerStarts chan func()
}

const testRemoteWait = 3 * time.Second

func (fx *fixture) useStore() *fakeStore {
	log := must.Get(fx.logs.Create(kafka.TopicPartition{Topic: "store"}, kafka.NewUUID(), dirA))(fx.t)
	s := &fakeStore{log: log, followerStarts: make(chan func(), 1)}
	fx.m.SetTier(s)
	fx.m.SetResolver(s)
	fx.configure(events.Topic, func(c *config.Topic) { c.Tier.Enabled = true })
	return s
}

func (s *fakeStore) Read(_ *Replica, q RemoteRead) (RemoteRecords, error) {
	if s.err != nil || s.resume != 0 {
		return RemoteRecords{Resume: s.resume}, s.err
	}
	records, err := s.log.Read(q.From, q.MaxBytes, q.UpTo, q.MinOne)
	return RemoteRecords{Records: records}, err
}

func (s *fakeStore) Batch(_ context.Context, _ *Replica, offset kafka.Offset) (record.Batch, error) {
	records, err := s.log.Read(offset, 1, s.log.LogEndOffset(), true)
	defer records.Release()
	if err = cmp.Or(err, s.err); err != nil {
		return nil, err
	}
	return records.ReadAll(nil)
}

func (s *fakeStore) FindTimestamp(_ context.Context, _ *Replica, timestamp int64) (storage.Found, bool, error) {
	found, _ := s.log.OffsetForTimestamp(timestamp)
	if s.end == 0 {
		return found, false, nil
	}
	return found, s.err == nil && found.Offset >= 0 && found.Offset < s.end, s.err
}

func (s *fakeStore) FindLargest(context.Context, *Replica, int64) (storage.Found, bool, error) {
	return storage.Found{}, false, nil // The timestamps rise, so the largest is on disk.
}

func (s *fakeStore) AwaitRelease(ctx context.Context, replicas ...*Replica) {
	for _, r := range replicas {
		if s.release == nil {
			<-ctx.Done()
			return
		}
		s.release(r)
	}
}

func (s *fakeStore) StartFollower(_ *Replica, _ kafka.NodeID, _ kafka.LeaderEpoch, done func()) {
	s.followerStarts <- done
}

func (s *fakeStore) End(*Replica) (kafka.Offset, bool)                   { return s.end, s.end > 0 }
func (*fakeStore) OffloadedBytes(*Replica) int64                         { return 5000 }
func (*fakeStore) SegmentTimestamp(*Replica, kafka.Offset) (int64, bool) { return firstMs + 3, true }
func (*fakeStore) FetchMaxWait() time.Duration                           { return testRemoteWait }

// createOffloaded creates a leader with the committed offsets [0, 6), of which only [4, 6) are on disk. Broker 2 has a
// replica outside the ISR.
func (fx *fixture) createOffloaded() (*Replica, *fakeStore) {
	s := fx.useStore()
	r := fx.createWith(func(p *metadata.PartitionRecord) { p.ISR = nodes{self} }, self, 2)
	fx.replicate(s.log, 4, 5)
	s.end = 4
	must.Get(produce(r, storedBatch(0, 4, 5), AcksAll))(fx.t)
	must.OK(fx.t, r.Log().Roll())
	local := storedBatch(4, 6, 5)
	local.SetBaseOffset(0) // A producer does not know the offsets.
	must.Get(produce(r, local, AcksAll))(fx.t)
	must.OK(fx.t, r.Log().Offload(fx.t.Context(), 4))
	return r, s
}

func TestConsumerReadsOffloadedRecordsThroughTheTier(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r, store := fx.createOffloaded()
		got := fx.readCommitted(1, 1<<20)
		expect(t, "size", got.Records.Size, len(storedBatch(0, 4, 5)))
		expect(t, "ends early", got.EndsEarly, true)
		expectError(t, "follower", fx.follow(2, 1).Err, kerr.OffsetMovedToTieredStorage)
		for from, want := range map[kafka.Offset]kafka.Offset{1: 0, 5: 4} {
			stable := must.Get(r.ReadStable(from, 6, 1))(t)
			expect(t, "base offset", stable.Records.BaseOffset, want)
			expect(t, "has records", stable.Records.Size > 0, true)
			stable.Records.Release()
		}

		store.resume = 4
		expect(t, "size after a gap in the tier", fx.readCommitted(1, 1<<20).Records.Size, len(storedBatch(4, 6, 5)))
		store.resume = 0
		store.err = kerr.CorruptMessage
		expectError(t, "failed read", fx.readCommitted(1, 1<<20).Err, kerr.CorruptMessage)

		store.err = ErrRemotePending
		waiting := fx.poll(t.Context(), consumerParams(0, 1), consume(events, 1))
		<-waiting.done
		expect(t, "wait for a download", waiting.took, testRemoteWait)
		expect(t, "ends early without records", waiting.results[0].EndsEarly, false)
		waiting = fx.poll(t.Context(), consumerParams(time.Minute, 1<<20), consume(events, 1))
		store.err = nil
		r.WakeReaders()
		expect(t, "waits after the download", waiting.waiting(), false)

		fx.m.SetTier(nil)
		expectError(t, "read without a tier", fx.readCommitted(1, 1<<20).Err, kerr.KafkaStorageError)
	})
}

func (fx *fixture) expectListed(timestamp int64, want kafka.Offset) {
	fx.t.Helper()
	query := OffsetQuery{Timestamp: timestamp, CurrentLeaderEpoch: 5, Replica: kafka.NoNode}
	got := must.Get(fx.m.ListRemoteOffset(fx.t.Context(), events, query))(fx.t)
	expect(fx.t, fmt.Sprint("offset for the timestamp ", timestamp), got.Offset, want)
}

func TestOffsetsAndSizesIncludeOffloadedRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r, store := fx.createOffloaded()
		for timestamp, want := range map[int64]kafka.Offset{
			EarliestTimestamp: 0, EarliestLocalTimestamp: 4, LatestTieredTimestamp: 3, EarliestPendingUpload: 4,
			MaxTimestamp: 5, firstMs + 1: 1, firstMs + 5: 5, firstMs + 6: kafka.UnknownOffset,
		} {
			fx.expectListed(timestamp, want)
		}
		expect(t, "size", r.TotalSize(), r.Log().Size()+5000)
		expect(t, "offloaded timestamp", must.Get(r.TimestampAt(0))(t), firstMs+3)
		expect(t, "local timestamp", must.Get(r.TimestampAt(4))(t) >= firstMs+4, true)
		store.err = io.ErrClosedPipe
		_, err := fx.m.ListRemoteOffset(t.Context(), events, OffsetQuery{Timestamp: firstMs, CurrentLeaderEpoch: 5})
		expectError(t, "failed search", err, store.err)

		store.end = 0
		fx.expectListed(EarliestPendingUpload, kafka.UnknownOffset)
		must.OK(t, r.AdvanceLogStart(5, 5))
		fx.expectListed(EarliestPendingUpload, 5)
		fx.expectListed(LatestTieredTimestamp, kafka.UnknownOffset)
		expect(t, "size without offloaded records", r.TotalSize(), r.Log().Size())
		fx.configure(events.Topic, func(c *config.Topic) { c.Tier.Enabled = false })
		fx.expectListed(EarliestPendingUpload, kafka.UnknownOffset)
	})
}

func TestDeleteRecordsWaitsForABackup(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		store := fx.useStore()
		r := fx.create(self)
		fx.append(r, 10, AcksAll)
		fx.configure(events.Topic, func(c *config.Topic) { c.Cleanup = config.Cleanup{Compact: true, Delete: true} })
		remove := func(offset kafka.Offset, denied, want error, wait time.Duration) {
			t.Helper()
			began := time.Now()
			deletions := []Deletion{
				{TopicPartition: events, Offset: offset, Err: denied},
				{TopicPartition: kafka.TopicPartition{Topic: "unknown"}},
			}
			fx.m.DeleteRecords(t.Context(), 4*time.Second, deletions)
			expectError(t, "deletion", deletions[0].Err, want)
			expect(t, "wait", time.Since(began), wait)
		}
		remove(0, nil, nil, 0)
		r.Hold(storage.Backup, 0)
		remove(5, kerr.TopicAuthorizationFailed, kerr.TopicAuthorizationFailed, 0)
		remove(5, nil, kerr.RequestTimedOut, 2*time.Second)
		fx.expectOffsets(r, 0, 10)
		store.release = func(r *Replica) { r.Hold(storage.Backup, storage.NoLimit) }
		remove(10, nil, nil, 0)
		fx.expectOffsets(r, 10, 10)
	})
}
