package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// sim runs one partition through a random sequence of events. These include appends that are reordered during
// validation, slow syncs, follower and consumer fetches, leader changes, and changes of flush.messages. After each
// step, sim waits until all goroutines are blocked, and then compares the replica with a reference model.
type sim struct {
	*fixture
	r     *Replica
	rng   *rand.Rand
	trace []string

	flushMessages int64
	leads         bool
	paused        []*pausedAppend
	// later holds the Produce requests whose batches are appended, but which have not yet started to wait for
	// replication.
	later     []*simProduce
	produces  []*simProduce
	followers map[kafka.NodeID]*simFetcher
	consumer  simFetcher

	ends          []kafka.Offset // ends holds the end offset of each batch in the simulated partition's log.
	highWatermark kafka.Offset
	// committed is the offset below which all records have been acknowledged to the producer. atRisk is the maximum
	// number of those records that flush.messages allows to be unsynced.
	committed kafka.Offset
	atRisk    int64

	syncing sync.Mutex // syncing guards the fields below.
	holding bool
	syncs   []chan struct{}
}

// simProduce is a simulated Produce request that waits to be acknowledged.
type simProduce struct {
	appended Appended
	last     kafka.Offset
	acks     Acks
	// lost is true if the records were truncated and replaced by another leader's records.
	lost bool
	poll func() produced
}

// simFetcher is a simulated follower or consumer. offset is its fetch offset, and known is false until it has fetched
// from the current leader.
type simFetcher struct {
	offset kafka.Offset
	known  bool
	poll   *poll
}

func TestPartitionMatchesModelUnderRandomEvents(t *testing.T) {
	for seed := range testtier.Pick[uint64](30, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withFixture(t, func(t *testing.T, fx *fixture) {
				s := newSim(fx, seed)
				defer s.cleanup()
				for range 80 {
					s.step()
					s.check()
				}
				s.checkPowerFailure()
				s.finishAndCheck()
			})
		})
	}
}

// This test runs produces, fetches and leader changes on many goroutines at once. No produce may time out.
func TestConcurrentProduceRequestsCompleteWithoutTimeout(t *testing.T) {
	withFixture(t, func(t *testing.T, fx *fixture) {
		r := fx.create(1, 2, 3)
		ctx, cancel := context.WithCancel(t.Context())
		var producers, others sync.WaitGroup
		for _, id := range []kafka.NodeID{2, 3} {
			others.Go(func() { fx.replicateTo(ctx, id) })
		}
		for i := range 4 {
			producers.Go(func() {
				for range 100 {
					a, err := produce(r, batch(1), []Acks{AcksAll, AcksLeader}[i%2])
					if errors.Is(err, kerr.NotLeaderForPartition) {
						// Skip this append, which was rejected because the test changed the leader epoch concurrently.
						continue
					}
					completed := make(chan bool, 1)
					fx.m.Await([]Appended{a}, time.Minute, func(expired bool) { completed <- expired })
					if expired := <-completed; err != nil || expired {
						t.Errorf("offset %d: got error %v or a missed wake-up at high watermark %d",
							a.LastOffset, err, r.Log().HighWatermark())
					}
				}
			})
		}
		producers.Go(func() {
			for i := range 40 {
				fx.configure(events.Topic, func(c *config.Topic) {
					c.FlushMessages = []int64{1, 3, 50, math.MaxInt64}[i%4]
				})
				if i%10 == 0 {
					fx.change(metadata.PartitionChangeRecord{Leader: 1})
				}
			}
		})
		producers.Wait()
		cancel()
		others.Wait()
	})
}

// replicateTo fetches like a follower until ctx is done.
func (fx *fixture) replicateTo(ctx context.Context, id kafka.NodeID) {
	params := followerParams(id)
	params.MaxWait = time.Hour
	next := FetchPartition{
		TopicPartition:     events,
		CurrentLeaderEpoch: kafka.NoLeaderEpoch,
		LastFetchedEpoch:   -1,
		MaxBytes:           1 << 20,
	}
	for ctx.Err() == nil {
		got := fx.fetch(ctx, params, []FetchPartition{next})
		records, err := got[0].Records.ReadAll(nil)
		releaseAll(got)
		if err = errors.Join(err, got[0].Err); err != nil {
			fx.t.Errorf("follower %d: %v", id, err)
			return
		}
		for len(records) > 0 {
			b := record.Batch(records)
			next.Offset, records = b.NextOffset(), records[b.Size():]
		}
	}
}

func newSim(fx *fixture, seed uint64) *sim {
	s := &sim{fixture: fx, rng: rand.New(rand.NewPCG(seed, 0)), flushMessages: math.MaxInt64, leads: true}
	replicas := []kafka.NodeID{1, 2, 3}[:1+2*(seed%2)]
	s.r = fx.create(replicas...)
	s.followers = map[kafka.NodeID]*simFetcher{}
	for _, id := range replicas[1:] {
		s.followers[id] = &simFetcher{}
	}
	s.holding = true
	fx.fs.SetHook(func(op faultfs.Op) {
		if op.Kind != faultfs.Sync || !strings.HasSuffix(op.Path, ".log") {
			return
		}
		s.syncing.Lock()
		if !s.holding {
			s.syncing.Unlock()
			return
		}
		released := make(chan struct{})
		s.syncs = append(s.syncs, released)
		s.syncing.Unlock()
		<-released
	})
	return s
}

func (s *sim) step() {
	steps := []struct {
		weight int
		name   string
		do     func()
	}{
		{6, "append", func() { s.trackAppend(s.fixture.append(s.r, s.records(), s.acks())) }},
		{4, "begin", s.beginAppend},
		{6, "finish", s.finishAppend},
		{6, "sync", s.releaseSync},
		{10, "follow", s.follow},
		{3, "consume", s.consume},
		{4, "await", s.awaitLater},
		{2, "flush.messages", s.configureFlush},
		{2, "time", s.passTime},
		{1, "new leader", s.changeLeader},
		{1, "settle", s.finishAndCheck},
	}
	total := 0
	for _, step := range steps {
		total += step.weight
	}
	n := s.rng.IntN(total)
	for _, step := range steps {
		n -= step.weight
		if n < 0 {
			s.trace = append(s.trace, step.name)
			step.do()
			return
		}
	}
}

func (s *sim) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s\n%v, on disk below %d, flush.messages %d, after %v",
		fmt.Sprintf(format, args...), s.r.Log(), s.r.Log().RecoveryPoint(), s.flushMessages, s.trace)
}

func (s *sim) records() int { return 1 + s.rng.IntN(3) }

func (s *sim) acks() Acks { return []Acks{AcksAll, AcksLeader}[s.rng.IntN(2)] }

// trackAppend records a batch that the leader has appended, and tracks it until it is acknowledged.
func (s *sim) trackAppend(a Appended) {
	s.ends = append(s.ends, a.LastOffset+1)
	if a.replica == nil {
		s.recordAck(a.LastOffset + 1)
		return
	}
	s.later = append(s.later, &simProduce{appended: a, last: a.LastOffset, acks: a.acks})
	if s.rng.IntN(4) > 0 {
		s.awaitLater()
	}
}

// awaitLater starts to wait for the replication of the oldest Produce request that has appended its batch but is not
// waiting yet.
func (s *sim) awaitLater() {
	if len(s.later) > 0 {
		p := s.later[0]
		s.later = s.later[1:]
		p.poll = s.await(p.appended, time.Hour)
		s.produces = append(s.produces, p)
	}
}

// recordAck notes that the producer has received acknowledgements for all offsets below end. It fails the test if the
// number of unsynced acknowledged records has reached flush.messages.
func (s *sim) recordAck(end kafka.Offset) {
	if end <= s.committed {
		return
	}
	s.committed, s.atRisk = end, s.flushMessages-1
	if lost := int64(end - s.r.Log().RecoveryPoint()); lost > s.atRisk {
		s.fatalf("acknowledged below %d, of which %d records are not on disk", end, lost)
	}
}

func (s *sim) beginAppend() {
	s.paused = append(s.paused, s.startPausedAppend(s.r, batch(s.records()), s.acks()))
}

func (s *sim) finishAppend() {
	if len(s.paused) == 0 {
		return
	}
	i := s.rng.IntN(len(s.paused))
	b := s.paused[i]
	s.paused = append(s.paused[:i], s.paused[i+1:]...)
	a, err := b.finish()
	switch _, epoch, _ := s.r.Leadership(); {
	case err == nil && b.epoch == epoch:
		s.trackAppend(a)
	case !errors.Is(err, kerr.NotLeaderForPartition) || b.epoch == epoch:
		s.fatalf("a batch of leader epoch %d in epoch %d: %v", b.epoch, epoch, err)
	}
}

func (s *sim) releaseSync() {
	s.syncing.Lock()
	if n := len(s.syncs); n > 0 {
		i := s.rng.IntN(n)
		close(s.syncs[i])
		s.syncs = append(s.syncs[:i], s.syncs[i+1:]...)
	}
	s.syncing.Unlock()
	synctest.Wait()
}

// blockSyncs blocks all future syncs if its argument is true, and otherwise releases all blocked syncs.
func (s *sim) blockSyncs(hold bool) {
	s.syncing.Lock()
	s.holding = hold
	if !hold {
		for _, released := range s.syncs {
			close(released)
		}
		s.syncs = nil
	}
	s.syncing.Unlock()
	synctest.Wait()
}

// follow picks a random follower and sends a fetch for it. The fetch offset is a random batch boundary at or after the
// follower's previous offset.
func (s *sim) follow() {
	if len(s.followers) == 0 {
		return
	}
	id := kafka.NodeID(2 + s.rng.IntN(len(s.followers)))
	from, _ := slices.BinarySearch(s.ends, max(s.followers[id].offset, s.highWatermark))
	if from < len(s.ends) {
		s.followFrom(id, s.ends[from+s.rng.IntN(len(s.ends)-from)])
	}
}

func (s *sim) followFrom(id kafka.NodeID, offset kafka.Offset) {
	f := s.followers[id]
	if f.poll != nil && f.poll.waiting() {
		return
	}
	_, epoch, _ := s.r.Leadership()
	params := followerParams(id)
	params.MaxWait = time.Hour
	f.offset, f.known = offset, s.leads
	f.poll = s.poll(s.t.Context(), params, FetchPartition{
		TopicPartition: events, Offset: offset, CurrentLeaderEpoch: epoch, LastFetchedEpoch: -1,
	})
}

func (s *sim) consume() {
	if s.consumer.poll != nil && s.consumer.poll.waiting() {
		return
	}
	s.consumer.offset = s.highWatermark
	s.consumer.poll = s.poll(s.t.Context(), consumerParams(time.Hour, 1), consume(events, s.highWatermark))
}

// passTime advances the clock, so that followers that do not fetch eventually leave the ISR.
func (s *sim) passTime() {
	if s.rng.IntN(3) == 0 {
		s.controller.fail(errors.New("no controller"))
	}
	time.Sleep(20 * time.Second)
}

func (s *sim) configureFlush() {
	s.flushMessages = []int64{1, 2, 5, math.MaxInt64}[s.rng.IntN(4)]
	s.configure(events.Topic, func(c *config.Topic) { c.FlushMessages = s.flushMessages })
	synctest.Wait()
}

// changeLeader re-elects this node. Sometimes another node leads first and replaces some uncommitted records.
func (s *sim) changeLeader() {
	if s.rng.IntN(2) == 0 {
		// Unblock the syncs, because this node may truncate its log as a follower, and truncation waits for pending
		// syncs.
		s.blockSyncs(false)
		s.check()
		s.leads = false
		if len(s.followers) == 0 {
			s.change(metadata.PartitionChangeRecord{Leader: kafka.NoNode})
			s.check()
		} else {
			s.change(metadata.PartitionChangeRecord{Leader: 2})
			s.check()
			s.replicate()
		}
		s.blockSyncs(true)
		s.leads = true
	}
	for _, f := range s.followers {
		f.known, f.offset = false, 0
	}
	s.change(metadata.PartitionChangeRecord{Leader: 1})
}

// replicate simulates this node as a follower: it truncates some uncommitted records and appends a batch from the new
// leader.
func (s *sim) replicate() {
	// Expect only records below the high watermark to survive, because the truncation may remove records acknowledged
	// with acks=1.
	s.committed = s.highWatermark
	from, _ := slices.BinarySearch(s.ends, s.highWatermark)
	if from < len(s.ends) {
		s.ends = s.ends[:from+1+s.rng.IntN(len(s.ends)-from)]
		if err := s.r.Log().TruncateTo(s.ends[len(s.ends)-1]); err != nil {
			s.t.Fatal(err)
		}
		for _, p := range s.later {
			p.lost = p.lost || p.last >= s.r.Log().LogEndOffset()
		}
	}
	_, epoch, _ := s.r.Leadership()
	b := batch(s.records())
	b.SetBaseOffset(s.r.Log().LogEndOffset())
	b.SetLeaderEpoch(epoch)
	if _, err := s.r.Log().AppendAsFollower(b, epoch); err != nil {
		s.t.Fatal(err)
	}
	s.ends = append(s.ends, b.NextOffset())
}

// finishAndCheck finishes all pending appends, syncs and fetches, and checks that all records are committed and
// acknowledged.
func (s *sim) finishAndCheck() {
	for len(s.paused) > 0 {
		s.finishAppend()
	}
	for len(s.later) > 0 {
		s.awaitLater()
	}
	s.blockSyncs(false)
	for id := range s.followers {
		s.followFrom(id, s.r.Log().LogEndOffset())
	}
	s.check()
	if s.r.Log().HighWatermark() != s.r.Log().LogEndOffset() || len(s.produces) > 0 {
		s.fatalf("%d produces are still waiting although no work is pending", len(s.produces))
	}
	if s.r.Log().IsLossless() && s.flushMessages != 1 {
		s.fatalf("the log is still marked as lossless")
	}
	s.blockSyncs(true)
}

// durableEnd returns the offset below which records may be acknowledged. It is the log end offset while fewer than
// flush.messages records are unsynced, and the recovery point otherwise.
func (s *sim) durableEnd() kafka.Offset {
	flushMessages := s.flushMessages
	if s.r.Log().IsLossless() {
		// While the moldau.lossless marker file exists, the log syncs every record, as with flush.messages=1. A higher
		// flush.messages applies only after the file has been removed.
		flushMessages = 1
	}
	if end := s.r.Log().LogEndOffset(); int64(end-s.r.Log().RecoveryPoint()) < flushMessages {
		return end
	}
	return s.r.Log().RecoveryPoint()
}

// bounds returns the range in which the high watermark must lie. The lower bound is the smallest log end offset of all
// replicas, and the upper bound is the smallest in the ISR. Neither bound is below the previous high watermark.
func (s *sim) bounds() (lowest, highest kafka.Offset) {
	if !s.leads {
		return s.highWatermark, s.highWatermark
	}
	s.r.mu.RLock()
	isr := s.r.core.Registration().ISR
	s.r.mu.RUnlock()
	lowest, highest = s.durableEnd(), s.durableEnd()
	for id, f := range s.followers {
		end := f.offset
		if !f.known {
			end = 0
		}
		lowest = min(lowest, end)
		if slices.Contains(isr, id) {
			highest = min(highest, end)
		}
	}
	return max(s.highWatermark, lowest), max(s.highWatermark, highest)
}

func (s *sim) check() {
	synctest.Wait()
	got := s.r.Log().HighWatermark()
	if lowest, highest := s.bounds(); got < lowest || got > highest {
		s.fatalf("high watermark %d, not within %d and %d", got, lowest, highest)
	}
	s.highWatermark = got
	s.recordAck(s.highWatermark)
	s.checkProduces()
	s.checkFetcher("consumer", &s.consumer, s.highWatermark)
	for id, f := range s.followers {
		s.checkFetcher(fmt.Sprintf("follower %d", id), f, s.r.Log().LogEndOffset())
	}
}

// checkProduces checks that each pending Produce request has completed if and only if the test's reference model
// expects it to.
func (s *sim) checkProduces() {
	waiting := s.produces[:0]
	for _, p := range s.produces {
		end := s.highWatermark
		if p.acks == AcksLeader || !s.leads {
			end = s.durableEnd()
		}
		switch result := p.poll(); {
		case !s.leads && len(s.followers) > 0, p.lost:
			if !errors.Is(result.err, kerr.NotLeaderForPartition) {
				s.fatalf("the leader has changed, and a produce of offset %d got %+v", p.last, result)
			}
		case result.err != nil || result.completed != (p.last < end):
			s.fatalf("produce of offset %d with acks %d got %+v", p.last, p.acks, result)
		case result.completed:
			s.recordAck(p.last + 1)
		default:
			waiting = append(waiting, p)
		}
	}
	s.produces = waiting
}

// checkFetcher fails the test if the simulated client's long poll is still waiting although its fetch offset is below
// end.
func (s *sim) checkFetcher(name string, f *simFetcher, end kafka.Offset) {
	if f.poll != nil && f.poll.waiting() && f.offset < end {
		s.fatalf("the %s waits at offset %d of %d", name, f.offset, end)
	}
}

// checkPowerFailure checks that a power failure at this moment would lose no more acknowledged records than
// flush.messages allows.
func (s *sim) checkPowerFailure() {
	disk := s.disk.CrashClone(memfs.CrashOptions{})
	logs, err := storage.Open(s.t.Context(), storage.Options{FS: disk, Dirs: []string{"/data"}, ConfigFor: s.configFor})
	if err != nil {
		s.t.Fatal(err)
	}
	left := kafka.Offset(0)
	if log, ok := logs.Log(events); ok {
		left = log.LogEndOffset()
		if log.IsLossless() && left < s.committed {
			s.fatalf("a log that is marked as lossless ends at %d, and %d records were acknowledged", left, s.committed)
		}
	}
	if lost := int64(s.committed - left); lost > s.atRisk {
		s.fatalf("a power failure loses %d acknowledged records, want at most %d", lost, s.atRisk)
	}
	if err := logs.Close(s.t.Context(), 1); err != nil {
		s.t.Error(err)
	}
}

// cleanup unblocks the syncs and appends that the simulation has paused.
func (s *sim) cleanup() {
	s.blockSyncs(false)
	s.fs.SetHook(nil)
	for _, b := range s.paused {
		_, _ = b.finish()
	}
}
