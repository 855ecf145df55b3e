package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// clusterSim runs a topic on four brokers through random crashes, network partitions, reassignments, deletions and
// leader changes. Meanwhile, producers write with acks=all to any broker that considers itself the leader. At the end,
// every acknowledged batch must be at its acknowledged offset, and all replicas must be equal.
type clusterSim struct {
	*testCluster
	rng *rand.Rand // rng is used only by the test's goroutine.
	// durable is true if brokers sync records before they acknowledge them. The simulation may then cut the power of
	// any number of brokers. Otherwise it crashes only one broker at a time, and only while all replicas are in sync.
	durable bool
	trace   []string
	disks   map[kafka.NodeID]*memfs.FS // disks holds the disks of the brokers that are down.
	// watermarks holds the last observed high watermark of each leader.
	watermarks map[*broker]watermark

	ackedMu   sync.Mutex // ackedMu guards the fields below.
	batches   map[position]uint32
	violation string
}

// position identifies an acknowledged batch by its topic ID and offset. The topic name would be ambiguous, because the
// topic may be deleted and re-created.
type position struct {
	topicID kafka.UUID
	offset  kafka.Offset
}

type watermark struct {
	topicID kafka.UUID
	epoch   kafka.LeaderEpoch
	offset  kafka.Offset
}

func TestAcknowledgedRecordsSurviveRandomClusterFaults(t *testing.T) {
	for seed := range testtier.Pick[uint64](6, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) { runClusterSim(t, seed) })
		})
	}
}

func runClusterSim(t *testing.T, seed uint64) {
	topic := topicConfig()
	s := &clusterSim{
		rng: rand.New(rand.NewPCG(seed, 0)), durable: seed%2 == 0, disks: map[kafka.NodeID]*memfs.FS{},
		watermarks: map[*broker]watermark{}, batches: map[position]uint32{},
	}
	if s.durable {
		topic.FlushMessages = 1
	}
	s.testCluster = newTestCluster(t, topic)
	lags := rand.New(rand.NewPCG(seed, 1))
	var mu sync.Mutex
	s.lag = func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return time.Duration(lags.IntN(50)) * time.Millisecond
	}
	s.startAll(4)
	s.create()
	s.net.SetLatency(time.Duration(s.rng.IntN(30)) * time.Millisecond)

	ctx, cancel := context.WithCancel(context.Background())
	var producers sync.WaitGroup
	defer producers.Wait()
	defer cancel()
	for i := range 3 {
		producers.Go(func() { s.produce(ctx, i, rand.New(rand.NewPCG(seed, uint64(2+i)))) })
	}
	for range 25 {
		s.step()
		for range 1 + s.rng.IntN(20) {
			time.Sleep(time.Duration(s.rng.IntN(300)) * time.Millisecond)
			s.checkWatermarks()
		}
	}
	s.trace = append(s.trace, "the end")
	for s.restart() {
	}
	s.reconnectAll()
	s.net.SetLatency(0)
	s.await("the topic", func() bool { return s.controller.partition() != nil || s.tryCreate() == nil })
	s.await("the replicas to be in sync", s.inSync)
	s.await("an acknowledgement", s.hasAcknowledged)
	cancel()
	producers.Wait()
	s.await("the replicas to converge", s.converged)
	s.check()
}

func (s *clusterSim) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("after %v", s.trace)
	s.testCluster.fatalf(format, args...)
}

// produce writes batches sequentially to any broker that considers itself the leader.
func (s *clusterSim) produce(ctx context.Context, producer int, rng *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		b := record.NewBuilder(record.NewOptions(0))
		for i := range 1 + rng.IntN(3) {
			b.Append(time.Now().UnixMilli(), nil,
				fmt.Appendf(nil, "record %d of batch %d of producer %d", i, n, producer))
		}
		live := s.live()
		rng.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
		for _, leader := range live {
			if m := leader.manager(); m != nil && s.produceTo(leader, m, b.Build()) {
				break
			}
		}
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
	}
}

// produceTo produces one batch to the broker. It returns false if the broker rejects the append.
func (s *clusterSim) produceTo(b *broker, m *replica.Manager, batch record.Batch) bool {
	r, err := m.Replica(events)
	if err != nil {
		return false
	}
	var appends replica.Appends
	crc := batch.CRC()
	a, err := appends.Append(r, batch, replica.AcksAll, producerstate.Append{Origin: record.Client})
	appends.Done()
	if err != nil {
		return false
	}
	batches := []replica.Appended{a}
	done := make(chan bool, 1)
	m.Await(batches, 5*time.Second, func(expired bool) { done <- expired })
	if <-done {
		return true
	}
	if ok, err := batches[0].Acknowledged(); ok && err == nil && !b.isDead() {
		s.recordAck(position{r.TopicID(), a.FirstOffset}, crc)
	}
	return true
}

// hasAcknowledged reports whether any batch was acknowledged since the topic was last created.
func (s *clusterSim) hasAcknowledged() bool {
	s.controller.mu.Lock()
	topicID := s.controller.core.Image().Topic(events.Topic).ID
	s.controller.mu.Unlock()
	s.ackedMu.Lock()
	defer s.ackedMu.Unlock()
	for at := range s.batches {
		if at.topicID == topicID {
			return true
		}
	}
	return false
}

func (s *clusterSim) recordAck(at position, crc uint32) {
	s.ackedMu.Lock()
	defer s.ackedMu.Unlock()
	if _, twice := s.batches[at]; twice {
		s.violation = fmt.Sprintf("two batches were acknowledged at offset %d", at.offset)
	}
	s.batches[at] = crc
}

func (s *clusterSim) step() {
	live := s.live()
	steps := []struct {
		weight int
		name   string
		do     func() bool
	}{
		{3, "crash", func() bool { return len(live) > 0 && s.crashOne(live[s.rng.IntN(len(live))]) }},
		{1, "power failure", s.powerFailure},
		{5, "restart", s.restart},
		{3, "cut", func() bool { return s.disconnectTwo(live) }},
		{2, "isolate", func() bool {
			if len(live) < 3 {
				return false
			}
			b := live[s.rng.IntN(len(live))]
			s.mu.Lock()
			defer s.mu.Unlock()
			b.isolated = true
			return true
		}},
		{3, "reconnect", func() bool {
			s.reconnectAll()
			return true
		}},
		{5, "reassignment", func() bool {
			s.reassign(s.randomAssignment())
			return true
		}},
		{1, "cancelled reassignment", func() bool {
			s.reassign(nil)
			return true
		}},
		{1, "deletion", func() bool {
			if s.controller.partition() == nil {
				return false
			}
			s.deleteTopic()
			return true
		}},
		{4, "new topic", func() bool {
			return s.controller.partition() == nil && s.tryCreate() == nil
		}},
		{2, "deleted records", func() bool { return len(live) > 0 && s.deleteRecords(live[s.rng.IntN(len(live))]) }},
		{2, "clean restart", func() bool { return len(live) > 0 && s.restartClean(live[s.rng.IntN(len(live))]) }},
		{1, "latency", func() bool {
			s.net.SetLatency(time.Duration(s.rng.IntN(30)) * time.Millisecond)
			return true
		}},
	}
	total := 0
	for _, step := range steps {
		total += step.weight
	}
	n := s.rng.IntN(total)
	for _, step := range steps {
		n -= step.weight
		if n < 0 {
			if step.do() {
				s.trace = append(s.trace, step.name)
			}
			return
		}
	}
}

// randomAssignment returns a random list of brokers for a partition reassignment. It returns a single broker only if
// all records are synced before they are acknowledged, because a single replica could otherwise lose records.
func (s *clusterSim) randomAssignment() []int32 {
	brokers := []int32{1, 2, 3, 4}
	s.rng.Shuffle(4, func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	fewest := 2
	if s.durable {
		fewest = 1
	}
	return brokers[:fewest+s.rng.IntN(5-fewest)]
}

// deleteRecords deletes some records if the broker is the leader. It does not wait for followers, because some of them
// may be down.
func (s *clusterSim) deleteRecords(b *broker) bool {
	m := b.manager()
	if m == nil {
		return false
	}
	r, err := m.Replica(events)
	if err != nil {
		return false
	}
	deletions := []replica.Deletion{{TopicPartition: events, Offset: r.Log().HighWatermark() / 2}}
	m.DeleteRecords(b.ctx, 0, deletions)
	return deletions[0].LowWatermark >= 0
}

func (s *clusterSim) restartClean(b *broker) bool {
	b.kill()
	<-b.done
	s.disks[b.id] = b.disk
	return true
}

// crashOne simulates a power failure of one broker. Unless every record is synced before it is acknowledged, the broker
// may lose records or its whole disk. In that case, no other broker may crash until this broker has rejoined the ISR.
func (s *clusterSim) crashOne(b *broker) bool {
	options := memfs.CrashOptions{Seed: s.rng.Uint64(), KeepPercent: []int{0, 50, 90}[s.rng.IntN(3)]}
	if !s.durable {
		live := s.live()
		if len(live) < 4 || !s.inSync() ||
			slices.ContainsFunc(live, func(b *broker) bool { return b.manager() == nil }) {
			return false
		}
	}
	s.disks[b.id] = s.crash(options, b)[b.id]
	if !s.durable && s.rng.IntN(2) == 0 {
		s.disks[b.id] = newDisk(s.t, b.id)
	}
	return true
}

func (s *clusterSim) powerFailure() bool {
	if !s.durable {
		return false
	}
	for id, disk := range s.crash(memfs.CrashOptions{Seed: s.rng.Uint64(), KeepPercent: 50}, s.live()...) {
		s.disks[id] = disk
	}
	return true
}

func (s *clusterSim) restart() bool {
	for id := range kafka.NodeID(5) {
		if disk := s.disks[id]; disk != nil {
			delete(s.disks, id)
			s.start(id, disk)
			return true
		}
	}
	return false
}

func (s *clusterSim) disconnectTwo(live []*broker) bool {
	if len(live) < 2 {
		return false
	}
	s.rng.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
	s.net.Cut(live[0].host, live[1].host)
	return true
}

func (s *clusterSim) reconnectAll() {
	live := s.live()
	for i, a := range live {
		s.mu.Lock()
		a.isolated = false
		s.mu.Unlock()
		for _, b := range live[i+1:] {
			s.net.Reconnect(a.host, b.host)
		}
	}
}

// checkWatermarks checks that no leader's high watermark decreases within a leader epoch.
func (s *clusterSim) checkWatermarks() {
	for _, b := range s.live() {
		m := b.manager()
		if m == nil {
			continue
		}
		r, err := m.Replica(events)
		if err != nil {
			continue
		}
		_, epoch, leads := r.Leadership()
		now := watermark{topicID: r.TopicID(), epoch: epoch, offset: r.Log().HighWatermark()}
		last, ok := s.watermarks[b]
		if leads && ok && last.topicID == now.topicID && last.epoch == now.epoch && now.offset < last.offset {
			s.fatalf("the high watermark of broker %d goes back from %d to %d in leader epoch %d",
				b.id, last.offset, now.offset, epoch)
		}
		delete(s.watermarks, b)
		if _, again, _ := r.Leadership(); leads && again == epoch {
			s.watermarks[b] = now
		}
	}
}

func (s *clusterSim) check() {
	if s.violation != "" {
		s.fatalf("%s", s.violation)
	}
	for _, b := range s.live() {
		s.checkStrays(b)
	}
	s.checkBatches(s.equalRecords())
}

// checkStrays checks that a restarted broker has deleted the replicas that were deleted or reassigned while it was
// down. A replica may remain as a "-stray" directory only if a power failure has destroyed the topic ID in that
// directory.
func (s *clusterSim) checkStrays(b *broker) {
	dirs, err := b.disk.ReadDir("/data")
	if err != nil {
		s.fatalf("%v", err)
	}
	for _, f := range dirs {
		if !strings.HasSuffix(f.Name(), "-stray") {
			continue
		}
		if c, err := storage.ReadContent(b.disk, "/data/"+f.Name()); err != nil || !c.TopicID.IsZero() {
			s.fatalf("broker %d kept a deleted or reassigned replica as a stray directory: %+v, %v", b.id, c, err)
		}
	}
}

// checkBatches checks that the offsets have no gaps and that every acknowledged batch is present, unless it was
// deleted.
func (s *clusterSim) checkBatches(records []byte) {
	leader, err := s.live()[0].manager().Replica(events)
	for _, b := range s.live() {
		if err != nil {
			leader, err = b.manager().Replica(events)
		}
	}
	at := position{topicID: leader.TopicID()}
	epoch := kafka.LeaderEpoch(0)
	found := 0
	if len(records) > 0 {
		at.offset = record.Batch(records).BaseOffset()
	}
	start, acknowledged := at.offset, 0
	for len(records) > 0 {
		b := record.Batch(records)
		if b.BaseOffset() != at.offset || b.LeaderEpoch() < epoch {
			s.fatalf("%v follows offset %d of epoch %d", b, at.offset, epoch)
		}
		if crc, ok := s.batches[at]; ok {
			found++
			if crc != b.CRC() {
				s.fatalf("the batch at offset %d differs from the acknowledged batch", at.offset)
			}
		}
		at.offset = b.NextOffset()
		epoch = b.LeaderEpoch()
		records = records[b.Size():]
	}
	for p := range s.batches {
		if p.topicID == at.topicID && p.offset >= start {
			acknowledged++
		}
	}
	if found != acknowledged {
		s.fatalf("%d batches were acknowledged, but %d were found", acknowledged, found)
	}
	s.t.Logf("%d batches acknowledged, %d found, end offset %d, leader epoch %d, steps %v",
		len(s.batches), found, at.offset, epoch, s.trace)
}
