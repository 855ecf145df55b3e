package replica_test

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
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// history has a topic live through crashes, cut networks, reassignments among four brokers,
// deletions, and changes of leaders, while producers write with acks=all to whoever believes to lead. In the end
// every batch that was acknowledged is where it was said to be, and the replicas are equal.
type history struct {
	*brokers
	random *rand.Rand // The test's goroutine alone uses it.
	// durable says that followers and leader acknowledge only what is on disk, so that any
	// number of brokers may lose their power. Otherwise one does at a time, when the others
	// have everything.
	durable bool
	trace   []string
	disks   map[kafka.NodeID]*memfs.FS // Of brokers that are down.
	// watermarks are the high watermarks of leaders as they were last seen.
	watermarks map[*broker]watermark

	acked   sync.Mutex // Guards the fields below.
	batches map[place]uint32
	wrong   string
}

// place is where a batch was acknowledged. A topic may be deleted, and created anew.
type place struct {
	topicID kafka.UUID
	offset  kafka.Offset
}

type watermark struct {
	topicID kafka.UUID
	epoch   kafka.LeaderEpoch
	offset  kafka.Offset
}

func TestHistoriesOfACluster(t *testing.T) {
	seeds := uint64(100)
	if testing.Short() {
		seeds = 10
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) { liveThrough(t, seed) })
		})
	}
}

func liveThrough(t *testing.T, seed uint64) {
	topic := topicConfig()
	h := &history{
		random: rand.New(rand.NewPCG(seed, 0)), durable: seed%2 == 0, disks: map[kafka.NodeID]*memfs.FS{},
		watermarks: map[*broker]watermark{}, batches: map[place]uint32{},
	}
	if h.durable {
		topic.FlushMessages = 1
	}
	h.brokers = newBrokers(t, topic)
	lags := rand.New(rand.NewPCG(seed, 1))
	var mu sync.Mutex
	h.lag = func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return time.Duration(lags.IntN(50)) * time.Millisecond
	}
	h.startAll(4)
	h.create()
	h.net.SetLatency(time.Duration(h.random.IntN(30)) * time.Millisecond)

	ctx, cancel := context.WithCancel(context.Background())
	var producers sync.WaitGroup
	defer producers.Wait()
	defer cancel()
	for i := range 3 {
		producers.Go(func() { h.produce(ctx, i, rand.New(rand.NewPCG(seed, uint64(2+i)))) })
	}
	for range 25 {
		h.step()
		for range 1 + h.random.IntN(20) {
			time.Sleep(time.Duration(h.random.IntN(300)) * time.Millisecond)
			h.checkWatermarks()
		}
	}
	h.trace = append(h.trace, "the end")
	for h.restart() {
	}
	h.heal()
	h.net.SetLatency(0)
	h.await("the topic", func() bool { return h.controller.partition() != nil || h.tryCreate() == nil })
	h.await("the replicas to be in sync", h.inSync)
	h.await("an acknowledgement", h.hasAcknowledged)
	cancel()
	producers.Wait()
	h.await("the replicas to be at rest", h.atRest)
	h.check()
}

func (h *history) fatalf(format string, args ...any) {
	h.t.Helper()
	h.t.Logf("after %v", h.trace)
	h.brokers.fatalf(format, args...)
}

// produce writes to whoever believes to lead, one batch after the other.
func (h *history) produce(ctx context.Context, producer int, random *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		b := record.NewBuilder(record.NewOptions(0))
		for i := range 1 + random.IntN(3) {
			b.Append(time.Now().UnixMilli(), nil, fmt.Appendf(nil, "record %d of batch %d of producer %d", i, n, producer))
		}
		live := h.live()
		random.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
		for _, leader := range live {
			if m := leader.manager(); m != nil && h.produceTo(leader, m, b.Build()) {
				break
			}
		}
		time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
	}
}

// produceTo returns false if the broker does not lead.
func (h *history) produceTo(b *broker, m *replica.Manager, batch record.Batch) bool {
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
		h.acknowledged(place{r.TopicID(), a.FirstOffset}, crc)
	}
	return true
}

// hasAcknowledged reports whether a batch was acknowledged in the topic that there is now.
func (h *history) hasAcknowledged() bool {
	h.controller.mu.Lock()
	topicID := h.controller.core.Image().Topic(events.Topic).ID
	h.controller.mu.Unlock()
	h.acked.Lock()
	defer h.acked.Unlock()
	for at := range h.batches {
		if at.topicID == topicID {
			return true
		}
	}
	return false
}

func (h *history) acknowledged(at place, crc uint32) {
	h.acked.Lock()
	defer h.acked.Unlock()
	if _, twice := h.batches[at]; twice {
		h.wrong = fmt.Sprintf("two batches were acknowledged at offset %d", at.offset)
	}
	h.batches[at] = crc
}

func (h *history) step() {
	live := h.live()
	steps := []struct {
		weight int
		name   string
		do     func() bool
	}{
		{3, "crash", func() bool { return len(live) > 0 && h.crashOne(live[h.random.IntN(len(live))]) }},
		{1, "power failure", h.powerFailure},
		{5, "restart", h.restart},
		{3, "cut", func() bool { return h.cutTwo(live) }},
		{2, "isolate", func() bool {
			if len(live) < 3 {
				return false
			}
			b := live[h.random.IntN(len(live))]
			h.mu.Lock()
			defer h.mu.Unlock()
			b.isolated = true
			return true
		}},
		{3, "heal", func() bool { h.heal(); return true }},
		{5, "reassignment", func() bool { h.reassign(h.someBrokers()); return true }},
		{1, "cancelled reassignment", func() bool { h.reassign(nil); return true }},
		{1, "deletion", func() bool {
			if h.controller.partition() == nil {
				return false
			}
			h.deleteTopic()
			return true
		}},
		{4, "new topic", func() bool {
			return h.controller.partition() == nil && h.tryCreate() == nil
		}},
		{2, "deleted records", func() bool { return len(live) > 0 && h.deleteRecords(live[h.random.IntN(len(live))]) }},
		{2, "clean restart", func() bool { return len(live) > 0 && h.restartClean(live[h.random.IntN(len(live))]) }},
		{1, "latency", func() bool { h.net.SetLatency(time.Duration(h.random.IntN(30)) * time.Millisecond); return true }},
	}
	total := 0
	for _, step := range steps {
		total += step.weight
	}
	n := h.random.IntN(total)
	for _, step := range steps {
		if n -= step.weight; n < 0 {
			if step.do() {
				h.trace = append(h.trace, step.name)
			}
			return
		}
	}
}

// someBrokers gives replicas to move to. One alone may have what no disk has yet.
func (h *history) someBrokers() []int32 {
	brokers := []int32{1, 2, 3, 4}
	h.random.Shuffle(4, func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	fewest := 2
	if h.durable {
		fewest = 1
	}
	return brokers[:fewest+h.random.IntN(5-fewest)]
}

// deleteRecords deletes some records if the broker leads, and does not wait for followers: some
// may be away.
func (h *history) deleteRecords(b *broker) bool {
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

func (h *history) restartClean(b *broker) bool {
	b.end()
	<-b.done
	h.disks[b.id] = b.disk
	return true
}

// crashOne takes the power from a broker. Without syncs it may lose what the others have, or
// its disk, but then the next one must not before it is back in the ISR.
func (h *history) crashOne(b *broker) bool {
	options := memfs.CrashOptions{Seed: h.random.Uint64(), KeepPercent: []int{0, 50, 90}[h.random.IntN(3)]}
	if !h.durable {
		live := h.live()
		if len(live) < 4 || !h.inSync() || slices.ContainsFunc(live, func(b *broker) bool { return b.manager() == nil }) {
			return false
		}
	}
	h.disks[b.id] = h.crash(options, b)[b.id]
	if !h.durable && h.random.IntN(2) == 0 {
		h.disks[b.id] = newDisk(h.t, b.id)
	}
	return true
}

func (h *history) powerFailure() bool {
	if !h.durable {
		return false
	}
	for id, disk := range h.crash(memfs.CrashOptions{Seed: h.random.Uint64(), KeepPercent: 50}, h.live()...) {
		h.disks[id] = disk
	}
	return true
}

func (h *history) restart() bool {
	for id := range kafka.NodeID(5) {
		if disk := h.disks[id]; disk != nil {
			delete(h.disks, id)
			h.start(id, disk)
			return true
		}
	}
	return false
}

func (h *history) cutTwo(live []*broker) bool {
	if len(live) < 2 {
		return false
	}
	h.random.Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
	h.net.Cut(live[0].host, live[1].host)
	return true
}

func (h *history) heal() {
	live := h.live()
	for i, a := range live {
		h.mu.Lock()
		a.isolated = false
		h.mu.Unlock()
		for _, b := range live[i+1:] {
			h.net.Heal(a.host, b.host)
		}
	}
}

// checkWatermarks looks at the high watermark of whoever believes to lead.
func (h *history) checkWatermarks() {
	for _, b := range h.live() {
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
		if last, ok := h.watermarks[b]; leads && ok && last.topicID == now.topicID && last.epoch == now.epoch && now.offset < last.offset {
			h.fatalf("the high watermark of broker %d goes back from %d to %d in leader epoch %d", b.id, last.offset, now.offset, epoch)
		}
		delete(h.watermarks, b)
		if _, again, _ := r.Leadership(); leads && again == epoch {
			h.watermarks[b] = now
		}
	}
}

func (h *history) check() {
	if h.wrong != "" {
		h.fatalf("%s", h.wrong)
	}
	for _, b := range h.live() {
		h.checkStrays(b)
	}
	h.checkBatches(h.equalRecords())
}

// checkStrays looks whether replicas were deleted that the broker has left while it was away. A power
// failure may have taken the id of a topic, and then nobody knows whose directory it is.
func (h *history) checkStrays(b *broker) {
	folders, err := b.disk.ReadDir("/data")
	if err != nil {
		h.fatalf("%v", err)
	}
	for _, f := range folders {
		if !strings.HasSuffix(f.Name(), "-stray") {
			continue
		}
		if c, err := storage.ReadContent(b.disk, "/data/"+f.Name()); err != nil || !c.TopicID.IsZero() {
			h.fatalf("broker %d has set aside what was deleted or moved away: %+v, %v", b.id, c, err)
		}
	}
}

// checkBatches looks whether offsets are dense, and whether what was acknowledged is there unless
// it was deleted.
func (h *history) checkBatches(all []byte) {
	leader, err := h.live()[0].manager().Replica(events)
	for _, b := range h.live() {
		if err != nil {
			leader, err = b.manager().Replica(events)
		}
	}
	at, epoch, found := place{topicID: leader.TopicID()}, kafka.LeaderEpoch(0), 0
	if len(all) > 0 {
		at.offset = record.Batch(all).BaseOffset()
	}
	start, acknowledged := at.offset, 0
	for len(all) > 0 {
		b := record.Batch(all)
		if b.BaseOffset() != at.offset || b.LeaderEpoch() < epoch {
			h.fatalf("%v follows offset %d of epoch %d", b, at.offset, epoch)
		}
		if crc, ok := h.batches[at]; ok {
			if found++; crc != b.CRC() {
				h.fatalf("at offset %d there is another batch than was acknowledged", at.offset)
			}
		}
		at.offset, epoch, all = b.NextOffset(), b.LeaderEpoch(), all[b.Size():]
	}
	for p := range h.batches {
		if p.topicID == at.topicID && p.offset >= start {
			acknowledged++
		}
	}
	if found != acknowledged {
		h.fatalf("%d batches were acknowledged, %d are there", acknowledged, found)
	}
	h.t.Logf("%d batches acknowledged, %d there, up to offset %d, leader epoch %d, %v", len(h.batches), found, at.offset, epoch, h.trace)
}
