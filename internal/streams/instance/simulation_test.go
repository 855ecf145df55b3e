//go:build synctests

package instance_test

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka/quotatest"
	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/instance"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

var (
	firstSeed = flag.Uint64("first-seed", 0, "first seed to simulate")
	seeds     = flag.Uint64("seeds", 6, "number of seeds to simulate")
)

const (
	// steps is the number of faults in one simulation.
	steps          = 25
	sessionTimeout = 15 * time.Second
	window         = 10 * time.Second
)

// TestRandomFaults runs an application on three instances and three brokers in virtual time. Each word must get the
// counts 1, 2, 3 and so on, each exactly once and in order. Each window must get one final result with the exact count,
// which also shows that idle tasks wait for a stalled upstream task. The bubble fails the test if a goroutine leaks. A
// seed fixes the faults, but not the order in which goroutines run.
func TestRandomFaults(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newSimulation(t, seed)
				defer s.stop()
				s.startAll()
				for range steps {
					s.disturb()
					time.Sleep(s.duration(4 * time.Second))
				}
				s.check()
			})
		})
	}
}

// A restarted instance aborts the transaction of its predecessor, instead of waiting for the transaction timeout.
func TestRestartDoesNotWaitForTheOpenTransaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSimulation(t, 0)
		defer s.stop()
		s.threads = 1
		m := s.start("m0", newDisk())
		time.Sleep(20 * time.Second)
		m.setTrap(kmsg.EndTxn, time.Hour)
		s.brokers.Produce("words", "tea")
		time.Sleep(3 * time.Second)
		m.kill()
		s.machines = []*machine{s.start(m.name, m.disk.crash(vfs.CrashCloneCfg{}))}

		consumer := s.brokers.Client(kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		if consumer.PollFetches(ctx).NumRecords() == 0 {
			t.Error("the word was not counted within 8 seconds")
		}
	})
}

// The changelogs of a paused instance get newer than the offsets that it has read. That is no reason to stop.
func TestInstanceThatLosesItsTasksWhileRestoringKeepsRunning(t *testing.T) {
	const pause = sessionTimeout + 6*time.Second
	bubble.Test(t, func(t *testing.T) {
		s := newSimulation(t, 0)
		defer s.stop()
		s.threads = 1
		s.startAll()
		time.Sleep(5 * time.Second)
		for _, m := range s.machines {
			m.stop()
			<-m.done
		}
		paused := s.start("paused", newDisk())
		time.Sleep(time.Second) // The instance has started, but has no tasks yet.
		paused.setTrap(kmsg.Fetch, pause)
		time.Sleep(5 * time.Second)
		s.machines = []*machine{paused, s.start("successor", newDisk())}
		time.Sleep(pause)
		s.check()
	})
}

// Each instance in turn pauses from the middle of a window until after its grace period, and keeps its tasks. The other
// instances must not close that window in the meantime.
func TestIdleTasksWaitForAStalledUpstreamTask(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSimulation(t, 0)
		defer s.stop()
		s.threads = 1
		s.startAll()
		for _, m := range s.machines {
			time.Sleep(time.Until(time.Now().Truncate(window).Add(2*window + window/2)))
			m.set(&m.pausedUntil, sessionTimeout-2*time.Second)
		}
		time.Sleep(window)
		s.check()
	})
}

// The client delays all requests to a broker while a fetch waits for the end of a throttle, also the heartbeats.
func TestFetchQuotaOnlySlowsAnInstanceDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSimulation(t, 0)
		defer s.stop()
		s.threads = 1
		must.OK(t, quotatest.LimitFetches(t.Context(), s.client, "app", 1000))
		// Each broker has its own quota, so the fullest partition determines how long the run takes.
		producer := s.brokers.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for i := range int32(12) {
			key := make([]byte, 15_000)
			cryptorand.Read(key) // The quota counts compressed bytes.
			r := &kgo.Record{Topic: "words", Partition: i % 3, Key: key, Value: []byte("tea")}
			must.OK(t, producer.ProduceSync(t.Context(), r).FirstErr())
			s.words["tea"]++
		}
		s.machines = []*machine{s.start("m0", newDisk())}
		began := time.Now()
		s.check()
		if n := s.warnings.Load(); n > 0 || time.Since(began) < 2*sessionTimeout {
			t.Errorf("got %d warnings in %v, want none in a throttled run", n, time.Since(began))
		}
	})
}

// Each pause outlasts the commit interval. The timer of a commit must not reduce the turn after it to one record.
func TestPausedInstanceProcessesManyRecordsPerTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const records = 300
		s := newSimulation(t, 0)
		defer s.stop()
		var pauses atomic.Int32
		s.threads, s.pace = 1, func(ctx context.Context) {
			if pause.For(ctx, 2*time.Second) == nil {
				pauses.Add(1)
			}
		}
		var input []*kgo.Record
		for range records {
			input = append(input, &kgo.Record{Topic: "words", Key: []byte("k"), Value: []byte("tea")})
		}
		must.OK(t, s.client.ProduceSync(t.Context(), input...).FirstErr())
		s.words["tea"] = records
		s.machines = []*machine{s.start("m0", newDisk())}
		s.check()
		if n := pauses.Load(); n == 0 || n > records/10 {
			t.Errorf("%d records took %d turns", records, n)
		}
	})
}

type simulation struct {
	t *testing.T
	*rand.Rand
	brokers  *moldautest.Cluster
	client   *kgo.Client
	standbys int
	// threads is the number of threads of each instance, or 0 for a random number.
	threads  int
	machines []*machine
	// pace, if not nil, is the Budget.Pace of each instance.
	pace func(context.Context)
	// background has the load, and the goroutines that wait for instances.
	background sync.WaitGroup
	stopLoad   func()
	// words and clicks count the acknowledged input. The keys of clicks have the form page@start.
	words, clicks map[string]int64
	// warnings counts the warnings that the instances have logged.
	warnings atomic.Int32
}

// machine is one life of an instance, from its start until it is stopped or killed.
type machine struct {
	name string
	disk *crashableDisk
	stop context.CancelFunc
	done chan struct{}
	// killed is closed when the process is dead. The goroutines of the instance then have no effect any more.
	killed chan struct{}

	mu sync.Mutex
	// Before pausedUntil, no data is sent or received. Before hangsUntil, the user's function does not return.
	pausedUntil, hangsUntil time.Time
	conns                   []net.Conn
	// trap, if it is not nil, pauses the machine just before it sends a certain request.
	trap *trap
}

type trap struct {
	request kmsg.Key
	pause   time.Duration
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), words: map[string]int64{}, clicks: map[string]int64{}}
	s.standbys, s.stopLoad = s.IntN(2), func() {}
	timeout := strconv.FormatInt(sessionTimeout.Milliseconds(), 10)
	s.brokers = moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(),
		moldautest.WithLogger(slog.New(slog.DiscardHandler)),
		moldautest.WithTopic("words", 3), moldautest.WithTopic("counts", 2),
		moldautest.WithTopic("clicks", 1), moldautest.WithTopic("windows", 2),
		moldautest.WithConfig("transaction.state.log.num.partitions=2", "min.insync.replicas=2",
			"group.streams.min.session.timeout.ms="+timeout, "group.streams.session.timeout.ms="+timeout))
	s.client = s.brokers.Client(kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	return s
}

// startAll starts three instances and the load.
func (s *simulation) startAll() {
	for i := range 3 {
		s.machines = append(s.machines, s.start(fmt.Sprint("m", i), newDisk()))
	}
	synctest.Wait() // Pebble cannot open a directory after a power failure during its creation.
	ctx, cancel := context.WithCancel(s.t.Context())
	random := rand.New(rand.NewPCG(s.Uint64(), 1))
	var load sync.WaitGroup
	load.Go(func() { s.load(ctx, random) })
	s.stopLoad = func() {
		cancel()
		load.Wait()
	}
}

func (m *machine) topology() *streams.Topology {
	t := streams.New("app", streams.IdleTimeout(3*time.Second))
	byValue := func(_, value string) string { return value }
	// The filter makes some commits have offsets, but no records.
	words := streams.From[string, string](t, "words").Filter(func(_, word string) bool {
		m.waitFor(&m.hangsUntil)
		return word != ""
	})
	streams.GroupBy(words, "by-word", byValue).Count("counts").To("counts")

	clicks := streams.GroupBy(streams.From[string, string](t, "clicks"), "by-page", byValue,
		streams.RepartitionOptions[string, string]{Partitions: 3})
	final := clicks.WindowedBy(streams.Tumbling(window).Grace(5 * time.Second)).Count("clicks").Final()
	final.To("windows")
	return t
}

func (s *simulation) load(ctx context.Context, random *rand.Rand) {
	for pause.For(ctx, time.Duration(random.IntN(400))*time.Millisecond) == nil {
		value := strconv.Itoa(random.IntN(8))
		r := &kgo.Record{Topic: "words", Value: []byte(value), Timestamp: time.Now()}
		r.Key = fmt.Append(nil, random.Int())
		switch random.IntN(3) {
		case 0:
			s.words[value]++
		case 1:
			r.Value = []byte{}
		default:
			r.Topic = "clicks"
			s.clicks[fmt.Sprint(value, "@", r.Timestamp.Truncate(window).UnixMilli())]++
		}
		if err := s.client.ProduceSync(context.Background(), r).FirstErr(); err != nil {
			s.t.Error("produce:", err)
		}
	}
}

// crashableDisk prevents Lock and CrashClone from running concurrently. MemFS.Lock takes a read lock twice, and
// deadlocks if CrashClone requests the write lock in between. Link and ReuseForWrite do the same, but the state store
// does not use them.
type crashableDisk struct {
	*vfs.MemFS
	mu sync.Mutex
}

func newDisk() *crashableDisk { return &crashableDisk{MemFS: vfs.NewCrashableMem()} }

func (d *crashableDisk) Lock(name string) (io.Closer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.MemFS.Lock(name)
}

// crash returns a copy of the disk as it could be after a power failure.
func (d *crashableDisk) crash(config vfs.CrashCloneCfg) *crashableDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &crashableDisk{MemFS: d.CrashClone(config)}
}

func (s *simulation) start(name string, disk *crashableDisk) *machine {
	ctx, cancel := context.WithCancel(context.Background())
	m := &machine{name: name, disk: disk, stop: cancel, done: make(chan struct{}), killed: make(chan struct{})}
	definition := bridge.Open(m.topology())
	topology, err := definition.Builder.Build()
	if err != nil {
		s.t.Fatal(err)
	}
	definition.Config.MaxRecordSize = 1000
	shared := instance.ProcessConfig{
		ClientOptions: []kgo.Opt{kgo.SeedBrokers(s.brokers.Addrs()...), kgo.Dialer(m.dialer(s.brokers))},
		StateDir:      "state", StateMemory: 8 << 20, FS: disk,
		Logger: slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{ReplaceAttr: s.countWarning})).
			With("machine", name),
	}
	if s.IntN(2) == 0 {
		shared.Budget = instance.Budget{CPUs: 1, InputMemory: 1000, OutputMemory: 1000, CommitsPerSecond: 5}
	}
	if s.pace != nil {
		shared.Budget = instance.Budget{CPUs: 1, Pace: s.pace}
	}
	config := instance.Config{
		Task:    definition.Config,
		Threads: cmp.Or(s.threads, 1+s.IntN(2)), StandbyReplicas: s.standbys, ReplicationFactor: -1,
		CommitInterval: time.Duration(100+s.IntN(1500)) * time.Millisecond, TransactionTimeout: 30 * time.Second,
	}
	s.background.Go(func() {
		defer close(m.done)
		in, err := instance.Start(ctx, topology, shared, config)
		for err != nil && ctx.Err() == nil && strings.Contains(err.Error(), "contact the cluster") {
			in, err = instance.Start(ctx, topology, shared, config) // The machine was paused while it started.
		}
		if err == nil {
			err = in.Wait()
		}
		if err != nil && ctx.Err() == nil {
			s.t.Errorf("%s has stopped: %v", name, err)
		}
	})
	return m
}

func (s *simulation) countWarning(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.LevelKey && a.Value.Any() == slog.LevelWarn {
		s.warnings.Add(1)
	}
	return a
}

func (s *simulation) duration(limit time.Duration) time.Duration {
	return time.Duration(s.Int64N(int64(limit)))
}

func (s *simulation) disturb() {
	i := s.IntN(len(s.machines))
	m, broker := s.machines[i], s.brokers.Broker(1+s.IntN(3))
	note := func(fault string) { s.t.Log(time.Now().Format(time.TimeOnly), fault, m.name) }
	switch s.IntN(14) {
	case 0, 1:
		note("kill")
		m.kill()
		disk := m.disk.crash(vfs.CrashCloneCfg{UnsyncedDataPercent: s.IntN(101), RNG: s.Rand})
		time.Sleep(s.duration([]time.Duration{time.Millisecond, 2 * sessionTimeout}[s.IntN(2)]))
		s.machines[i] = s.start(m.name, disk)
	case 2:
		note("lose the disk of")
		m.kill()
		s.machines[i] = s.start(m.name, newDisk())
	case 3:
		note("restart")
		m.stop()
		<-m.done
		time.Sleep(s.duration(5 * time.Second))
		s.machines[i] = s.start(m.name, m.disk)
	case 4, 5:
		note("pause")
		m.set(&m.pausedUntil, s.duration(2*sessionTimeout))
	case 6:
		note("hang a function of")
		m.set(&m.hangsUntil, s.duration(3*sessionTimeout))
	case 7:
		note("fence the producers, not only of")
		s.fenceProducers()
	case 8:
		api := []string{"EndTxn", "TxnOffsetCommit", "Produce", "StreamsGroupHeartbeat"}[s.IntN(4)]
		note("drop responses to " + api + ", not only of")
		broker.Inject(moldautest.Fault{DropResponse: true, Times: 1 + s.IntN(3)}, api)
	case 9, 10, 11:
		request := []kmsg.Key{kmsg.TxnOffsetCommit, kmsg.EndTxn}[s.IntN(2)]
		note("pause before the next " + request.Name() + " of")
		m.setTrap(request, sessionTimeout+s.duration(sessionTimeout))
	case 12:
		api := []string{"EndTxn", "TxnOffsetCommit"}[s.IntN(2)]
		note("reject " + api + ", not only of")
		broker.Inject(moldautest.Fault{Error: "INVALID_TXN_STATE", Times: 1 + s.IntN(3)}, api)
	default:
		s.t.Log(time.Now().Format(time.TimeOnly), "kill broker", broker.ID())
		broker.Kill()
		time.Sleep(s.duration(10 * time.Second))
		broker.Start()
	}
}

func (s *simulation) fenceProducers() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	listed, _ := kadm.NewClient(s.client).ListTransactions(ctx, nil, nil)
	for _, id := range listed.TransactionalIDs() {
		if s.IntN(2) == 0 {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = &id, 10_000
			req.RequestWith(ctx, s.client)
		}
	}
}

// check waits for all results, and then for a while longer, in which no further result may appear.
func (s *simulation) check() {
	s.stopLoad()
	consumer := s.brokers.Client(kgo.ConsumeTopics("counts", "windows"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	words, clicks := map[string]int64{}, map[string]int64{}
	isComplete := func() bool { return maps.Equal(words, s.words) && maps.Equal(clicks, s.clicks) }
	read := func(limit time.Duration, isDone func() bool) {
		ctx, cancel := context.WithTimeout(s.t.Context(), limit)
		defer cancel()
		for ctx.Err() == nil && !isDone() {
			for _, r := range consumer.PollFetches(ctx).Records() {
				s.checkResult(r, words, clicks)
			}
		}
	}
	read(3*time.Minute, isComplete)
	read(sessionTimeout, func() bool { return false })
	if !isComplete() {
		s.t.Errorf("words:\n got %v\nwant %v\nwindows:\n got %v\nwant %v", words, s.words, clicks, s.clicks)
	}
}

func (s *simulation) checkResult(r *kgo.Record, words, clicks map[string]int64) {
	count := int64(binary.BigEndian.Uint64(r.Value))
	if word := string(r.Key); r.Topic == "counts" {
		if count != words[word]+1 {
			s.t.Errorf("word %s has the count %d after %d", word, count, words[word])
		}
		words[word] = count
		return
	}
	page, start := r.Key[:len(r.Key)-8], binary.BigEndian.Uint64(r.Key[len(r.Key)-8:])
	key := fmt.Sprint(string(page), "@", start)
	if clicks[key] != 0 {
		s.t.Errorf("window %s has a second final result", key)
	}
	clicks[key] = count
}

func (s *simulation) stop() {
	s.stopLoad()
	for _, m := range s.machines {
		m.stop()
	}
	s.background.Wait()
	time.Sleep(time.Second) // A closed client does not wait for its last dials and writes, which take virtual time.
}

func (m *machine) kill() {
	close(m.killed)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, conn := range m.conns {
		conn.Close()
	}
	m.stop()
}

func (m *machine) set(until *time.Time, duration time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*until = time.Now().Add(duration)
}

func (m *machine) setTrap(request kmsg.Key, pause time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trap = &trap{request, pause}
}

// checkTrap starts the pause of the trap if frame is its request.
func (m *machine) checkTrap(frame []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.trap != nil && len(frame) >= 6 && kmsg.Key(binary.BigEndian.Uint16(frame[4:])) == m.trap.request {
		m.pausedUntil, m.trap = time.Now().Add(m.trap.pause), nil
	}
}

var errKilled = errors.New("the process was killed")

// waitFor blocks until a time that set has stored, or until the instance has ended.
func (m *machine) waitFor(until *time.Time) error {
	m.mu.Lock()
	remaining := time.Until(*until)
	m.mu.Unlock()
	if remaining > 0 {
		select {
		case <-time.After(remaining):
		case <-m.killed:
		case <-m.done:
		}
	}
	select {
	case <-m.killed:
		time.Sleep(10 * time.Millisecond) // franz-go retries some failures at once, which would stop virtual time.
		return errKilled
	default:
		return nil
	}
}

func (m *machine) dialer(brokers *moldautest.Cluster) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if err := m.waitFor(&m.pausedUntil); err != nil {
			return nil, err
		}
		conn, err := brokers.DialContext(ctx, network, address)
		if err != nil {
			time.Sleep(time.Millisecond) // A real dial takes time too.
			return nil, err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.conns = append(m.conns, conn)
		return pausableConn{conn, m}, nil
	}
}

// pausableConn delays all data while its machine is paused.
type pausableConn struct {
	net.Conn
	machine *machine
}

func (c pausableConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if killed := c.machine.waitFor(&c.machine.pausedUntil); killed != nil {
		return 0, killed
	}
	return n, err
}

func (c pausableConn) Write(p []byte) (int, error) {
	c.machine.checkTrap(p)
	if err := c.machine.waitFor(&c.machine.pausedUntil); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
