package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// syncEveryWrite is a setting that makes a node sync records and offset commits before it acknowledges them.
const syncEveryWrite = "log.flush.interval.messages=1"

// rollSegmentsOften is a setting that makes logs roll to a new segment often.
const rollSegmentsOften = "log.roll.ms=30"

// crash holds the state of a file system after a simulated power failure, and the list of writes that the node had
// acknowledged before the failure.
type crash struct {
	fsys    *memfs.FS
	history *history
	options memfs.CrashOptions
	op      faultfs.Op
}

// crasher simulates power failures by cloning a file system before randomly chosen operations.
type crasher struct {
	mem     *memfs.FS
	history *history
	rng     *rand.Rand

	// mu guards the fields below. It is also held while the file system is copied to simulate a crash.
	mu      sync.Mutex
	next    int // next is the number of file system operations until the next simulated crash.
	crashes []crash
	limit   int
	enough  chan struct{}
}

// hook is called before every file system operation, and simulates a crash at randomly chosen ones. It saves a copy of
// the file system together with the writes that have been acknowledged so far.
func (c *crasher) hook(op faultfs.Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next--
	if c.next > 0 || len(c.crashes) == c.limit {
		return
	}
	c.next = 1 + c.rng.IntN(400)
	acknowledged := c.history.snapshot()
	options := memfs.CrashOptions{Seed: c.rng.Uint64()}
	switch c.rng.IntN(4) {
	case 0: // Simulate a crash in which all unsynced data is lost.
	case 1:
		options.KeepPercent = 100
	default:
		options.KeepPercent, options.TearPercent = c.rng.IntN(101), c.rng.IntN(101)
	}
	c.crashes = append(c.crashes, crash{
		fsys:    c.mem.CrashClone(options),
		history: acknowledged,
		options: options,
		op:      op,
	})
	if len(c.crashes) == c.limit {
		close(c.enough)
	}
}

func (c *crasher) recordedCrashes() []crash {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.crashes
}

// TestPowerFailureLosesNoAcknowledgedWrite runs a node on an in-memory file system, with clients that produce, commit
// offsets, and create and delete topics. The power fails before random file system operations, and unsynced data is
// lost, kept or torn. A node that starts on the remaining data must have every acknowledged write, must accept new
// writes, and must keep both across another restart.
func TestPowerFailureLosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	for seed := range testtier.Pick[uint64](1, 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			for i, c := range crashesUnderLoad(t, seed, testtier.Pick(3, 6)) {
				t.Run(fmt.Sprint(i), func(t *testing.T) { checkCrash(t, c, testtier.Pick(1, 2)) })
			}
		})
	}
}

// crashesUnderLoad runs a node under client load and simulates power failures at random points, including during the
// first startup. It stops after limit failures, and returns the state of the disk at each one.
func crashesUnderLoad(t *testing.T, seed uint64, limit int) []crash {
	t.Helper()
	mem := memfs.New()
	h := newHistory()
	rng := rand.New(rand.NewPCG(seed, 1))
	c := &crasher{mem: mem, history: h, rng: rng, next: 1 + rng.IntN(300), limit: limit, enough: make(chan struct{})}
	faulty := faultfs.New(mem)
	faulty.SetHook(c.hook)
	n := startNodeOn(t, faulty, syncEveryWrite, rollSegmentsOften, "offsets.topic.num.partitions=3")
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	if _, err := n.admin().CreateTopic(ctx, crashPartitions, 1, nil, crashTopic); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	load := func(name string, f func(context.Context) error) {
		wg.Go(func() {
			if err := f(ctx); err != nil && !errors.Is(err, context.Canceled) {
				t.Errorf("%s failed: %v", name, err)
			}
		})
	}
	for range 2 {
		cl := n.client(kgo.DefaultProduceTopic(crashTopic), kgo.ProducerLinger(0),
			kgo.AllowIdempotentProduceCancellation())
		load("producing", func(ctx context.Context) error { return h.produceLoad(ctx, cl) })
	}
	load("committing offsets", func(ctx context.Context) error { return h.commitLoad(ctx, kadm.NewClient(n.client())) })
	load("changing topics", func(ctx context.Context) error { return h.topicLoad(ctx, kadm.NewClient(n.client())) })
	select {
	case <-c.enough:
	case <-ctx.Done():
		t.Error("the clients got stuck")
	}
	cancel()
	wg.Wait()
	n.stop()
	return c.recordedCrashes()
}

// checkCrash starts a node on the disk state that a simulated power failure left, verifies its data, restarts it and
// verifies the data again. It may simulate another power failure during this recovery, and checks that one recursively,
// up to the given depth.
func checkCrash(t *testing.T, c crash, depth int) {
	t.Logf("crash before %v with %d records acknowledged, %+v", c.op, len(c.history.acked), c.options)
	rng := rand.New(rand.NewPCG(c.options.Seed, 2))
	recovery := &crasher{
		mem:     c.fsys,
		history: c.history.snapshot(),
		rng:     rng,
		next:    1 + rng.IntN(600),
		limit:   1,
		enough:  make(chan struct{}),
	}
	faulty := faultfs.New(c.fsys)
	faulty.SetHook(recovery.hook)
	n := startNodeOn(t, faulty, syncEveryWrite, rollSegmentsOften, "offsets.topic.num.partitions=3")
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	topics, err := n.admin().ListTopics(ctx, crashTopic)
	if err != nil {
		t.Fatal(err)
	}
	if !topics.Has(crashTopic) {
		if len(c.history.acked)+len(c.history.committed)+len(c.history.topics) > 0 {
			t.Fatal("the topic is lost")
		}
		// Create the test topic, because the crash occurred before its creation was acknowledged.
		n.createTopic(crashTopic, crashPartitions, nil)
	}
	c.history.check(t, n)
	value := fmt.Sprintf("after-%d", sequence.Add(1))
	cl := n.client(kgo.DefaultProduceTopic(crashTopic))
	if err := cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	c.history.acked[value] = true
	n.createTopic(value, 1, nil)
	n.restart()
	c.history.check(t, n)
	n.stop()
	for _, next := range recovery.recordedCrashes() {
		if depth > 0 {
			checkCrash(t, next, depth-1)
		}
	}
}
