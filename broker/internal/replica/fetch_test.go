package replica

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// This test covers every event that can end a long poll, and the error that the consumer then receives.
func TestLongPollEndsOnEachRelevantEventWithExpectedError(t *testing.T) {
	const wait = time.Hour
	other := kafka.TopicPartition{Topic: "other", Partition: 0}
	tests := []struct {
		name   string
		offset kafka.Offset
		// leaderOnly simulates a consumer that does not support follower fetching.
		leaderOnly bool
		epoch      kafka.LeaderEpoch
		minBytes   int
		// existing is the number of records that are appended before the fetch.
		existing int
		end      func(fx *fixture, cancel func())
		err      error
		took     time.Duration
	}{
		{
			name:     "a record",
			epoch:    5,
			minBytes: 1,
			end:      func(fx *fixture, _ func()) { fx.append(fx.replica(events), 1, AcksAll) },
		},
		{
			name:     "a record of another partition",
			epoch:    -1,
			minBytes: 1,
			end:      func(fx *fixture, _ func()) { fx.append(fx.replica(other), 1, AcksAll) },
		},
		{name: "enough of both partitions", epoch: -1, minBytes: 300, end: func(fx *fixture, _ func()) {
			fx.append(fx.replica(events), 1, AcksAll)
			fx.append(fx.replica(other), 1, AcksAll)
		}},
		{
			name:     "too few bytes",
			epoch:    -1,
			minBytes: 5000,
			took:     wait,
			end:      func(fx *fixture, _ func()) { fx.append(fx.replica(events), 1, AcksAll) },
		},
		{name: "deleted", epoch: -1, minBytes: 1, err: kerr.UnknownTopicOrPartition, end: func(fx *fixture, _ func()) {
			fx.apply(&metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]})
		}},
		{
			name:     "deleted and created again",
			epoch:    -1,
			minBytes: 1,
			err:      kerr.InconsistentTopicID,
			end: func(fx *fixture, _ func()) {
				gone := &metadata.RemoveTopicRecord{TopicID: fx.ids[events.Topic]}
				fx.apply(gone, fx.topicRecord(events.Topic), fx.partitionRecord(events, 1))
			},
		},
		{name: "moved away", epoch: -1, minBytes: 1, err: kerr.NotLeaderForPartition, end: func(fx *fixture, _ func()) {
			fx.change(metadata.PartitionChangeRecord{
				Leader:      2,
				Replicas:    []kafka.NodeID{2},
				Directories: []kafka.UUID{dirA},
				ISR:         []kafka.NodeID{2},
			})
		}},
		{name: "another leader", epoch: 5, minBytes: 1, err: kerr.FencedLeaderEpoch, end: func(fx *fixture, _ func()) {
			fx.change(metadata.PartitionChangeRecord{Leader: 2})
		}},
		{
			name:       "another leader, old client",
			leaderOnly: true,
			epoch:      -1,
			minBytes:   1,
			err:        kerr.NotLeaderForPartition,
			end: func(fx *fixture, _ func()) {
				fx.change(metadata.PartitionChangeRecord{Leader: 2})
			},
		},
		{
			name:     "same leader, new epoch",
			epoch:    5,
			minBytes: 1,
			err:      kerr.FencedLeaderEpoch,
			end: func(fx *fixture, _ func()) {
				fx.change(metadata.PartitionChangeRecord{Leader: 1})
			},
		},
		{
			name:     "records deleted",
			existing: 10,
			epoch:    -1,
			minBytes: 1 << 19,
			err:      kerr.OffsetOutOfRange,
			end: func(fx *fixture, _ func()) {
				fx.m.DeleteRecords(context.Background(), 0, []Deletion{{TopicPartition: events, Offset: -1}})
			},
		},
		{name: "shutdown", epoch: -1, minBytes: 1, end: func(_ *fixture, cancel func()) { cancel() }},
		{name: "nothing", epoch: -1, minBytes: 1, took: wait, end: func(*fixture, func()) {}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				r := fx.create(1)
				fx.apply(fx.topicRecord(other.Topic), fx.partitionRecord(other, 1))
				if test.existing > 0 {
					fx.append(r, test.existing, AcksAll)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				params := consumerParams(wait, test.minBytes)
				params.LeaderOnly = test.leaderOnly
				wanted := consume(events, test.offset)
				wanted.CurrentLeaderEpoch, wanted.TopicID = test.epoch, fx.ids[events.Topic]
				p := fx.poll(ctx, params, wanted, consume(other, 0))
				if !p.waiting() {
					t.Fatalf("the fetch completed immediately: %+v", p.results)
				}
				test.end(fx, cancel)
				if test.took == 0 && p.waiting() {
					t.Fatal("the fetch is still waiting")
				}
				<-p.done
				got := p.results[0].Err
				if !errors.Is(got, test.err) || test.err == nil && got != nil || p.took != test.took {
					t.Fatalf("%v after %v, want %v after %v", got, p.took, test.err, test.took)
				}
			})
		})
	}
}

// Each read returns data from only one log segment. If that is not the active segment, waiting for MinBytes cannot make
// the response larger.
func TestFetchDoesNotWaitAtTheEndOfAnOlderSegment(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.SegmentBytes = 1024 })
		r := fx.create(1)
		fx.append(r, 1, AcksAll)
		wanted := consume(events, 0)
		wanted.MaxBytes = 1 << 20
		p := fx.poll(t.Context(), consumerParams(time.Hour, 1<<19), wanted)
		for r.Log().NumSegments() == 1 {
			if !p.waiting() {
				t.Fatalf("the fetch returned less than MinBytes from the active segment: %+v", p.results)
			}
			fx.append(r, 1, AcksAll)
		}
		<-p.done
		if f := p.results[0]; f.Err != nil || f.Records.Size == 0 || p.took != 0 {
			t.Fatalf("got %+v after %v, want the first segment at once", f, p.took)
		}
	})
}

func TestFetchRespondsImmediatelyWithRecordsOrError(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1)
		fx.append(r, 1, AcksAll)
		fx.append(r, 1, AcksAll)
		wanted := func(change func(*FetchPartition)) []FetchPartition {
			x := consume(events, 0)
			x.MaxBytes = 1 << 20
			change(&x)
			return []FetchPartition{x}
		}
		for name, test := range map[string]struct {
			wanted []FetchPartition
			err    error
		}{
			"records":      {wanted: wanted(func(*FetchPartition) {})},
			"second batch": {wanted: wanted(func(x *FetchPartition) { x.Offset = 1 })},
			"beyond the end": {
				wanted: wanted(func(x *FetchPartition) { x.Offset = 3 }),
				err:    kerr.OffsetOutOfRange,
			},
			"negative": {
				wanted: wanted(func(x *FetchPartition) { x.Offset = -1 }),
				err:    kerr.OffsetOutOfRange,
			},
			"old epoch": {
				wanted: wanted(func(x *FetchPartition) { x.CurrentLeaderEpoch = 4 }),
				err:    kerr.FencedLeaderEpoch,
			},
			"new epoch": {
				wanted: wanted(func(x *FetchPartition) { x.CurrentLeaderEpoch = 6 }),
				err:    kerr.UnknownLeaderEpoch,
			},
			"unknown": {
				wanted: []FetchPartition{consume(kafka.TopicPartition{Topic: "nope"}, 0)},
				err:    kerr.UnknownTopicOrPartition,
			},
			"other topic's id": {
				wanted: wanted(func(x *FetchPartition) { x.TopicID = kafka.UUID{1} }),
				err:    kerr.InconsistentTopicID,
			},
			"error set by the caller": {
				wanted: wanted(func(x *FetchPartition) { x.Err = kerr.TopicAuthorizationFailed }),
				err:    kerr.TopicAuthorizationFailed,
			},
			"unknown epoch": {
				wanted: wanted(func(x *FetchPartition) { x.LastFetchedEpoch = 7 }),
				err:    kerr.OffsetOutOfRange,
			},
		} {
			p := fx.poll(t.Context(), consumerParams(time.Hour, 1), test.wanted...)
			if p.waiting() {
				t.Fatalf("%s: waits", name)
			}
			got := p.results[0]
			if !errors.Is(got.Err, test.err) || test.err == nil && (got.Err != nil || got.HighWatermark != 2) {
				t.Fatalf("%s: %+v", name, got)
			}
			if test.err != nil && (got.HighWatermark != -1 || got.LogStartOffset != -1 || got.LastStableOffset != -1) {
				t.Fatalf("%s: offsets with an error: %+v", name, got)
			}
		}
		if p := fx.poll(t.Context(), consumerParams(time.Hour, 1)); p.waiting() {
			t.Fatal("a fetch without partitions waits")
		}
	})
}

// A fetch must respect both the total and the per-partition byte limit.
func TestFetchRespectsByteLimits(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.create(1)
		second := kafka.TopicPartition{Topic: "second", Partition: 0}
		fx.apply(fx.topicRecord(second.Topic), fx.partitionRecord(second, 1))
		size := len(batch(10))
		for _, tp := range []kafka.TopicPartition{events, second} {
			for range 3 {
				fx.append(fx.replica(tp), 10, AcksAll)
			}
		}
		read := func(maxBytes, partitionBytes int) (sizes [2]int) {
			params := consumerParams(0, 1)
			params.MaxBytes = maxBytes
			a, b := consume(events, 0), consume(second, 0)
			a.MaxBytes, b.MaxBytes = partitionBytes, partitionBytes
			results := fx.fetch(t.Context(), params, []FetchPartition{a, b})
			defer releaseAll(results)
			for i := range results {
				if results[i].Err != nil {
					t.Fatal(results[i].Err)
				}
				sizes[i] = results[i].Records.Size
			}
			return sizes
		}
		for _, test := range []struct{ maxBytes, partitionBytes, first, second int }{
			{1 << 20, 1 << 20, 3 * size, 3 * size},
			{1, 1, size, 0}, // Only the first partition may exceed the byte limits, by one batch.
			{0, 0, size, 0},
			{1 << 20, size, size, size},
			{4 * size, 1 << 20, 3 * size, size},
			{3*size + 1, 1 << 20, 3 * size, 0},
		} {
			if got := read(test.maxBytes, test.partitionBytes); got != [2]int{test.first, test.second} {
				t.Errorf("max %d, per partition %d: %v, want %d %d",
					test.maxBytes, test.partitionBytes, got, test.first, test.second)
			}
		}
	})
}

func TestConsumerReadsUpToTheHighWatermark(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		fx.append(r, 1, AcksLeader)
		fx.append(r, 1, AcksLeader)
		if f := fx.follow(2, 1); f.Err != nil || f.Records.Size != len(batch(1)) {
			t.Fatalf("%+v", f)
		}
		wanted := consume(events, 0)
		wanted.MaxBytes = 1 << 20
		results := fx.fetch(t.Context(), consumerParams(0, 1), []FetchPartition{wanted})
		defer releaseAll(results)
		if f := results[0]; f.HighWatermark != 1 || f.Records.Size != len(batch(1)) || f.Records.UpperBound != 1 {
			t.Fatalf("%+v", f)
		}
	})
}

// If a follower's log has diverged from the leader's log, its fetch offset must not advance the high watermark.
func TestDivergingFollowerIsNotInSync(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		fx.append(r, 4, AcksLeader) // The records at offsets 0 to 3 belong to leader epoch 5.
		fx.change(metadata.PartitionChangeRecord{Leader: 1})
		fx.append(r, 4, AcksLeader) // The records at offsets 4 to 7 belong to leader epoch 6.
		f := fx.fetchAs(2, FetchPartition{
			TopicPartition:     events,
			Offset:             7,
			CurrentLeaderEpoch: 6,
			LastFetchedEpoch:   5,
		})
		if !f.Diverging || f.DivergingEpoch != 5 || f.DivergingEnd != 4 || f.Records.Size != 0 {
			t.Fatalf("%+v", f)
		}
		if r.Log().HighWatermark() != 0 {
			t.Fatalf("high watermark %d covers records that the follower does not have", r.Log().HighWatermark())
		}
		fx.fetchAs(2, FetchPartition{TopicPartition: events, Offset: 4, CurrentLeaderEpoch: 6, LastFetchedEpoch: 5})
		if r.Log().HighWatermark() != 4 {
			t.Fatalf("high watermark %d", r.Log().HighWatermark())
		}
	})
}

func TestFetchByNonReplicaOrStaleBrokerIsRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.append(fx.create(1, 2), 1, AcksLeader)
		if f := fx.follow(3, 0); !errors.Is(f.Err, kerr.UnknownLeaderEpoch) {
			t.Fatalf("fetch by non-replica 3: got %v, want UNKNOWN_LEADER_EPOCH", f.Err)
		}
		old := FetchPartition{TopicPartition: events, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}
		if f := fx.fetchAs(3, old); !errors.Is(f.Err, kerr.NotLeaderForPartition) {
			t.Fatalf("fetch by non-replica 3: got %v, want NOT_LEADER_OR_FOLLOWER", f.Err)
		}
		fx.apply(registration(2, 202))
		if f := fx.follow(2, 1); !errors.Is(f.Err, kerr.NotLeaderForPartition) {
			t.Fatalf("fetch with a stale broker epoch: got %v, want NOT_LEADER_OR_FOLLOWER", f.Err)
		}
		if hw := fx.replica(events).Log().HighWatermark(); hw != 0 {
			t.Fatalf("high watermark %d", hw)
		}
	})
}

// A follower stays in the ISR if each fetch reaches the log end offset that the leader had at the previous fetch, even
// if records keep arriving during its fetches.
func TestFollowerStaysInISRUnderContinuousAppends(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		busy := false
		fx.fs.SetHook(func(op faultfs.Op) {
			if busy && op.Kind == faultfs.Read {
				busy = false // Append only one batch during each follower fetch.
				if _, err := r.Log().AppendAsLeader(batch(1), 5, producerstate.Append{}); err != nil {
					t.Error(err)
				}
			}
		})
		fx.append(r, 1, AcksLeader)
		next := kafka.Offset(0)
		for range 100 {
			fx.append(r, 1, AcksLeader)
			busy = true
			next = fx.follow(2, next).Records.UpperBound
			if busy {
				t.Fatal("the fetch did not read")
			}
			time.Sleep(time.Second)
		}
		if requests := fx.controller.alterRequests(); len(requests) > 0 {
			t.Fatalf("the leader proposed to shrink the ISR: %+v", requests[0].Topics)
		}
	})
}

// The leader records a follower's fetch offset when the request arrives, and not again when its long poll ends.
func TestWaitingFetchDoesNotOverwriteNewerFollowerOffset(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2)
		params := followerParams(2)
		params.MaxWait, params.MinBytes = time.Hour, 1000
		waiting := fx.poll(t.Context(), params, FetchPartition{
			TopicPartition:     events,
			CurrentLeaderEpoch: 5,
			LastFetchedEpoch:   -1,
		})
		fx.append(r, 1, AcksLeader)
		fx.follow(2, 1) // This fetch simulates a second connection of the same follower.
		if r.Log().HighWatermark() != 1 || !waiting.waiting() {
			t.Fatalf("high watermark %d", r.Log().HighWatermark())
		}
		fx.append(r, 10, AcksLeader)
		<-waiting.done
		fx.follow(2, 11)
		if r.Log().HighWatermark() != 11 {
			t.Fatalf("high watermark %d", r.Log().HighWatermark())
		}
	})
}

func TestReadCommittedReadsToTheLastStableOffset(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1)
		fx.append(r, 3, AcksAll)
		params := consumerParams(0, 1)
		params.Isolation = ReadCommitted
		wanted := consume(events, 0)
		wanted.MaxBytes = 1 << 20
		results := fx.fetch(t.Context(), params, []FetchPartition{wanted})
		defer releaseAll(results)
		f := results[0]
		if f.Err != nil || f.LastStableOffset != 3 || f.Records.Size == 0 || f.Records.UpperBound != 3 ||
			len(f.Aborted) != 0 {
			t.Fatalf("%+v", f)
		}
	})
}

func TestOfflineDirectoryFailsWaitingFetch(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = 1 })
		r := fx.create(1, 2)
		p := fx.poll(t.Context(), consumerParams(time.Hour, 1), consume(events, 0))
		fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Err: errors.New("broken disk")})
		fx.append(r, 1, AcksLeader)
		synctest.Wait()
		if p.waiting() {
			t.Fatal("the fetch is still waiting")
		}
		if err := p.results[0].Err; !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
		if _, err := fx.m.Replica(events); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatal(err)
		}
	})
}

func TestFetchRespondsOrWaitsDependingOnPartitionState(t *testing.T) {
	consumer := &Fetch{FetchParams: FetchParams{MinBytes: 100}}
	inSession := &Fetch{FetchParams: FetchParams{MinBytes: 100}, Session: new(fetchsession.Fetch)}
	follower := &Fetch{
		FetchParams: FetchParams{MinBytes: 100, RespondOnOffsetChange: true},
		Session:     new(fetchsession.Fetch),
	}
	serving := &Fetch{FetchParams: follower.FetchParams, Session: follower.Session}
	serving.FollowersServeConsumers = true
	denied := FetchPartition{Err: kerr.TopicAuthorizationFailed}
	deniedAgain := FetchPartition{Err: kerr.TopicAuthorizationFailed, LastSent: fetchsession.SentState{Failed: true}}
	failed := partitionStatus{failed: true}
	for _, test := range []struct {
		name        string
		fetch       *Fetch
		wanted      FetchPartition
		status      partitionStatus
		bytesBefore int
		want        bool
	}{
		{"too few bytes", consumer, FetchPartition{}, partitionStatus{size: 49}, 50, false},
		{"enough bytes in total", consumer, FetchPartition{}, partitionStatus{size: 50}, 50, true},
		{"end of a segment", consumer, FetchPartition{}, partitionStatus{size: 1, endsEarly: true}, 0, true},
		{"redirect", consumer, FetchPartition{}, partitionStatus{redirected: true}, 0, true},
		{"read error", consumer, FetchPartition{}, failed, 0, true},
		{"denied without a session", consumer, denied, failed, 0, false},
		{"denied for the first time in a session", inSession, denied, failed, 0, true},
		{"denied again in a session", inSession, deniedAgain, failed, 0, false},
		{"new high watermark for a consumer", inSession, FetchPartition{}, partitionStatus{highWatermark: 1}, 0, false},
		{"new high watermark for a follower", follower, FetchPartition{}, partitionStatus{highWatermark: 1}, 0, false},
		{
			"new high watermark for a follower with consumers", serving,
			FetchPartition{},
			partitionStatus{highWatermark: 1},
			0, true,
		},
		{
			"new high watermark that followers need", follower,
			FetchPartition{},
			partitionStatus{highWatermark: 1, followersNeedHighWatermark: true},
			0, true,
		},
		{
			"new log start offset for a follower", follower,
			FetchPartition{},
			partitionStatus{logStartOffset: 1},
			0, true,
		},
		{"unchanged offsets for a follower", follower, FetchPartition{}, partitionStatus{}, 0, false},
	} {
		if got := test.fetch.shouldRespond(&test.wanted, test.status, test.bytesBefore); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestFetchEntersThePurgatoryOnlyIfWaitingCanHelp(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		fx.append(fx.create(self), 3, AcksAll)
		start, end, diverging := consume(events, 0), consume(events, 3), consume(events, 4)
		start.MaxBytes = 1 << 20
		start.LastFetchedEpoch = 5
		diverging.LastFetchedEpoch = 5
		for name, test := range map[string]struct {
			params   FetchParams
			wanted   []FetchPartition
			responds bool
		}{
			"no MaxWait":    {consumerParams(0, 1), []FetchPartition{end}, true},
			"no MinBytes":   {consumerParams(time.Second, 0), []FetchPartition{end}, true},
			"too few bytes": {consumerParams(time.Second, 1<<20), []FetchPartition{start}, false},
			"enough in sum": {consumerParams(time.Second, 2*len(batch(3))), []FetchPartition{start, start}, true},
			"diverging":     {consumerParams(time.Second, 1), []FetchPartition{diverging, end}, true},
		} {
			f := &Fetch{FetchParams: test.params, Partitions: test.wanted}
			expect(t, name, fx.m.Fetch(f), test.responds)
			f.Release()
		}
	})
}

func TestLeaderVerifiesTheBatchesThatAnotherReplicaCopies(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.createWith(func(p *metadata.PartitionRecord) { p.ISR = nodes{self} }, self, 0)
		fx.append(r, 3, AcksAll)
		file := must.Get(fx.disk.OpenFile(r.Log().Dir()+"/00000000000000000000.log", os.O_RDWR, 0))(t)
		defer file.Close()
		must.Get(file.WriteAt([]byte{1}, 100))(t)
		expect(t, "broker 0 outside the ISR gets the damage", fx.follow(0, 0).Records.Size > 0, false)
		must.OK(t, r.Log().Recheck(t.Context(), 0))
		expectError(t, "known damage", fx.follow(0, 0).Err, kerr.KafkaStorageError)
		repair := fx.poll(t.Context(), FetchParams{Replica: kafka.NoNode, ForRepair: true}, consume(events, 0))
		expectError(t, "fetch for a repair", repair.results[0].Err, kerr.CorruptMessage)
	})
}

// Each broker is in the rack that is named after its ID. The log has the offsets [0, 3).
func TestConsumerIsServedOrRedirectedByRackAndRole(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		for _, id := range (nodes{1, 2}) {
			b := registration(id, kafka.BrokerEpoch(100+id))
			rack := fmt.Sprint(int(id))
			b.Rack = &rack
			fx.apply(b)
		}
		r := fx.create(1, 2, 3)
		fx.append(r, 3, AcksLeader)
		const here, diskless, classic = self, true, false
		all, others := nodes{1, 2, 3}, nodes{2, 3}
		routed := FetchParams{IsRouted: true, LeaderOnly: true}
		for i, test := range []struct {
			leader     kafka.NodeID
			isr        nodes
			isDiskless bool
			params     FetchParams
			offset     kafka.Offset
			servedBy   kafka.NodeID
			err        error
		}{
			{1, all, classic, FetchParams{Rack: "2"}, 0, 2, nil},
			{1, all, classic, FetchParams{Rack: "1"}, 0, here, nil},
			{1, all, classic, FetchParams{Rack: "3"}, 0, here, nil},
			{1, all, classic, FetchParams{RoutedRack: "2"}, 0, here, nil},
			{1, all, diskless, FetchParams{RoutedRack: "2"}, 0, 2, nil},
			{1, all, diskless, FetchParams{Rack: "2"}, 0, 2, nil},
			{1, all, diskless, routed, 4, here, kerr.OffsetOutOfRange},
			{2, all, classic, FetchParams{LeaderOnly: true}, 0, here, kerr.NotLeaderForPartition},
			{2, all, classic, FetchParams{}, 4, here, kerr.OffsetOutOfRange},
			{2, all, classic, routed, 0, here, nil},
			{2, all, classic, routed, 4, here, ErrOutsideFollowerLog},
			{2, all, classic, FetchParams{IsRouted: true, Rack: "1"}, 4, here, kerr.OffsetOutOfRange},
			{2, all, diskless, FetchParams{IsRouted: true, Rack: "1"}, 4, here, ErrOutsideFollowerLog},
			{2, all, diskless, FetchParams{RoutedRack: "1"}, 0, here, nil},
			{2, others, diskless, routed, 0, here, kerr.NotLeaderForPartition},
			{2, others, diskless, FetchParams{RoutedRack: "1"}, 0, 2, nil},
			{2, others, diskless, FetchParams{Rack: "1"}, 0, here, nil},
			{kafka.NoNode, others, diskless, FetchParams{RoutedRack: "1"}, 0, here, nil},
		} {
			fx.change(metadata.PartitionChangeRecord{Leader: test.leader, ISR: test.isr})
			fx.configure(events.Topic, func(c *config.Topic) { c.Tier.Diskless = test.isDiskless })
			fx.fetchAs(2, consume(events, 3))
			fx.fetchAs(3, consume(events, 3))
			test.params.Replica = kafka.NoNode
			got := fx.poll(t.Context(), test.params, consume(events, test.offset)).results[0]
			servedBy := here
			if got.Redirected {
				servedBy = got.ReadReplica
			}
			expect(t, fmt.Sprint("replica in case ", i), servedBy, test.servedBy)
			expectError(t, fmt.Sprint("case ", i), got.Err, test.err)
		}
	})
}

func TestFollowerThatMayOnlyBeBehindDoesNotMakeARoutedConsumerTruncate(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(2, self)
		fx.replicate(r.Log(), 2, 0)
		fx.replicate(r.Log(), 4, 5)
		fetch := func(isRouted bool, offset kafka.Offset) FetchResult {
			wanted := consume(events, offset)
			wanted.LastFetchedEpoch = 0
			return fx.poll(t.Context(), FetchParams{Replica: kafka.NoNode, IsRouted: isRouted}, wanted).results[0]
		}
		expect(t, "diverges within the log", fetch(true, 4).Diverging, true)
		expect(t, "diverges without routing", fetch(false, 5).Diverging, true)
		expectError(t, "beyond the log", fetch(true, 5).Err, ErrOutsideFollowerLog)
	})
}
