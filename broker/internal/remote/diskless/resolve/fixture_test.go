package resolve

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const (
	// batchSize is the size of every batch. Each batch has one record.
	batchSize = 16 << 10
	// cacheBytes is the initial limit of the cache. A chunk and a run then have up to four batches.
	cacheBytes = 1 << 20
)

// fixture is a Cache that does not run in the background, on a broker with real logs.
type fixture struct {
	*Cache
	t        *testing.T
	broker   *replicatest.Broker
	store    *memstore.Store
	disk     *memfs.FS
	faults   *faultfs.FS
	settings config.DisklessSettings
	tierEnd  kafka.Offset
	// sequence is that of the last object. Objects are old unless a test sets it to the current time.
	sequence int64
}

// withFixture runs a test in virtual time.
func withFixture(t *testing.T, test func(*testing.T, *fixture)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fixture{t: t, broker: replicatest.Start(t), store: memstore.New(), disk: memfs.New()}
		f.faults = faultfs.New(f.disk)
		f.settings = config.DisklessSettings{CacheBytes: cacheBytes, BufferBytes: cacheBytes / 2}
		settings := func() *config.DisklessSettings { return &f.settings }
		f.Cache = must.Get(New(Options{
			Replicas: f.broker.Replicas, FS: f.faults, Dir: "/", Config: settings,
			Objects: objects.New(objects.Options{
				NodeID: replicatest.NodeID, Store: f.store, Image: f.broker.Replicas.Image, Config: settings,
			}),
			TierEnd: func(*replica.Replica) (kafka.Offset, bool) { return f.tierEnd, f.tierEnd > 0 },
			Logger:  slog.New(slog.DiscardHandler),
		}))(t)
		defer f.tasks.Wait()
		defer f.cancel()
		test(t, f)
	})
}

// start runs the Cache in the background. The result stops it and waits for it.
func (f *fixture) start() (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.Run(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

func (f *fixture) requests() int { return f.store.Stats().Requests[memstore.Open] }

// topic is a partition together with the batches that its consumers must receive, by offset.
type topic struct {
	*replica.Replica
	f       *fixture
	batches []record.Batch
	// uncommitted is the number of batches that append leaves above the high watermark.
	uncommitted kafka.Offset
}

// create returns an empty tiered topic that the broker leads.
func (f *fixture) create(name string) *topic {
	p := &topic{Replica: f.broker.Create(name, nil, 0), f: f}
	p.setTier(true, false)
	return p
}

func (p *topic) setTier(isEnabled, isCopyDisabled bool) {
	c := *p.Log().Config()
	c.Tier.Enabled = isEnabled
	c.Tier.CopyDisabled = isCopyDisabled
	p.Log().UpdateConfig(&c)
}

func (p *topic) resign() { p.f.broker.Elect(p.TopicPartition().Topic, kafka.NoNode) }

// append uploads one object, and appends and commits one batch for each letter of kinds. 'r' is a reference to the next
// batch in the object, and 'o' is an ordinary batch. '.' only adds a batch of another partition to the object.
func (p *topic) append(kinds string) record.ObjectID {
	p.f.sequence++
	id := record.ObjectID{Sequence: p.f.sequence}
	object := make([]byte, 0, len(kinds)*batchSize)
	for _, kind := range kinds {
		if kind == '.' {
			object = object[:len(object)+batchSize]
			continue
		}
		offset := p.Log().LogEndOffset()
		b := newBatch(p.f.sequence + int64(offset)*1000)
		position := len(object)
		if kind == 'r' {
			object = append(object, b...)
		}
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(0)
		p.batches = append(p.batches[:offset], b)
		if kind == 'r' {
			b = record.NewReference(b, id, int32(position))
		}
		must.Get(p.Log().AppendAsFollower(b, kafka.NoLeaderEpoch))(p.f.t)
	}
	p.f.store.Put(objects.Key(id), object)
	p.Log().SetHighWatermark(p.Log().LogEndOffset() - p.uncommitted)
	return id
}

// appendReferences appends n references to one object.
func (p *topic) appendReferences(n int) record.ObjectID { return p.append(strings.Repeat("r", n)) }

var recordValue [batchSize - record.HeaderSize - 11]byte // The other fields of the record have 11 bytes.

func newBatch(timestamp int64) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(timestamp, nil, recordValue[:])
	return b.Build()
}

// want returns the bytes that a consumer must receive for the offsets in [from, to).
func (p *topic) want(from, to kafka.Offset) []byte { return slices.Concat(p.batches[from:to]...) }

// read reads one batch. It does not ask for more, so the cache does not read ahead.
func (p *topic) read(offset kafka.Offset) error {
	p.f.t.Helper()
	got, err := p.f.Read(p.Replica, replica.RemoteRead{From: offset, UpTo: offset + 1, MaxBytes: batchSize})
	if err != nil {
		return err
	}
	defer got.Records.Release()
	if !bytes.Equal(must.Get(got.Records.ReadAll(nil))(p.f.t), p.batches[offset]) {
		p.f.t.Fatalf("the batch at offset %d is wrong", offset)
	}
	return nil
}

// load reads offsets that are not cached, and waits for the fill of each.
func (p *topic) load(offsets ...kafka.Offset) {
	p.f.t.Helper()
	for _, offset := range offsets {
		wantError(p.f.t, p.read(offset), replica.ErrRemotePending)
		synctest.Wait()
		must.OK(p.f.t, p.read(offset))
	}
}

// wantRuns checks the offset ranges of the runs, and the size of the whole cache.
func (p *topic) wantRuns(want string) {
	p.f.t.Helper()
	synctest.Wait()
	var runs []string
	var total int64
	for _, cached := range p.f.all() {
		cached.lock()
		for _, r := range cached.runs {
			total += r.segment.Size() + runOverhead
			if cached.replica == p.Replica {
				runs = append(runs, fmt.Sprintf("[%d,%d)", r.segment.BaseOffset(), r.segment.NextOffset()))
			}
		}
		cached.mu.Unlock()
	}
	wantEqual(p.f.t, "the runs of "+p.TopicPartition().Topic, strings.Join(runs, " "), want)
	size, _, _ := p.f.Stats()
	wantEqual(p.f.t, "the size of the cache", size, total)
}

func wantEqual[T comparable](t *testing.T, subject string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", subject, got, want)
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}
