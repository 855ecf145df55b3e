package cores

import (
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	clusterID         = "MoldauSimulation00001A"
	maxBrokers        = 5
	keptTopic         = "kept"
	minInSyncReplicas = "min.insync.replicas"
	// uncleanTopic is the only topic that is allowed to lose records.
	uncleanTopic = "unclean"
	// recoveryBound is the maximum time that the cluster may take to recover from faults. It includes time for the last
	// faults to end, and for clocks that were set back to catch up.
	recoveryBound = time.Minute
)

var seeds sim.Seeds

func TestMain(m *testing.M) {
	flag.Var(&seeds, "seeds",
		"a single seed, whose run is traced, or a range as first:end (default 0:30, or 0:300 in the full tier)")
	flag.Var(&largeSeeds, "large-seeds", "the seeds of TestLargeCluster, as first:end")
	m.Run()
}

func TestSeeds(t *testing.T) {
	seeds := cmp.Or(seeds, sim.Seeds{End: testtier.Pick[uint64](30, 300)})
	static := staticConfig(t)
	passed := 0
	steps := 0
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			var trace io.Writer
			if seeds.End == seeds.First+1 {
				trace = t.Output()
			}
			steps += runSeed(t, static, seed, trace)
			passed++
		})
	}
	fmt.Printf("cores: %d seeds passed: %d steps\n", passed, steps)
}

// TestRegressionSeeds runs the seeds that have found bugs in the past.
func TestRegressionSeeds(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a leader epoch that resumes after an empty epoch keeps its start offset": 811,
		"a rejected ISR change is not accepted later":                             10703,
		"the registration of a dead broker arrives late":                          195,
	} {
		t.Run(name, func(t *testing.T) { runSeed(t, staticConfig(t), seed, nil) })
	}
}

func TestRunsAreDeterministic(t *testing.T) {
	static := staticConfig(t)
	for seed := range testtier.Pick[uint64](5, 20) {
		var first, second strings.Builder
		if runSeed(t, static, seed, &first) != runSeed(t, static, seed, &second) || first.String() != second.String() {
			t.Fatalf("seed %d produced two different traces:\n%s\nand\n%s", seed, &first, &second)
		}
	}
}

func staticConfig(t *testing.T) *config.Static {
	t.Helper()
	static, _, err := config.Load(config.Sources{
		Overrides: []string{"broker.session.timeout.ms=3000", "leader.imbalance.check.interval.seconds=10"},
	})
	if err != nil {
		t.Fatal(err)
	}
	return static
}

// simulation is the state of one simulation run.
type simulation struct {
	*loop
	t      *testing.T
	trace  io.Writer // trace is nil if tracing is disabled.
	config *config.Static
	// durable indicates that the simulated brokers lose no appended records when they crash.
	durable bool
	// replacesDisks enables faults that replace a broker's disk with an empty one. If it is set, reassignments never
	// reduce a partition to a single replica.
	replacesDisks bool
	// balancing makes the balancer replace every broker that is offline for a moment, and fill it again when it
	// returns.
	balancing  bool
	keptMinISR int
	producing  bool

	// isLarge is set for the cluster of TestLargeCluster. Its brokers have racks, and share the images of the quorum
	// instead of replaying the records.
	isLarge bool
	// maxID is the highest ID that a broker can have.
	maxID kafka.NodeID
	// partitions lists those of keptTopic and then the one of uncleanTopic. The simulation identifies a partition by
	// its index in this list.
	partitions []kafka.TopicPartition
	// tracked holds, by broker ID, the sorted partitions that each broker looks at. These are all partitions in a small
	// cluster. In a large one, they are those that were ever assigned to the broker.
	tracked [][]int

	operator *process
	quorum   *quorum
	brokers  []*broker

	checker   *sim.Checker
	committed [][]entry
	// destroyed is true for a partition if crashes have erased committed records from all replicas that had them, so
	// that data loss is unavoidable.
	destroyed  []bool
	lastCommit []time.Duration
	// exited has the incarnations whose exit a controller has been told of.
	exited []controller.Incarnation
}

func newSimulation(t *testing.T, static *config.Static, seed uint64, maxID kafka.NodeID, kept int32) *simulation {
	sm := &simulation{
		loop:       &loop{RNG: sim.NewRNG(seed), cutUntil: map[[2]kafka.NodeID]time.Duration{}},
		t:          t,
		config:     static,
		producing:  true,
		maxID:      maxID,
		tracked:    make([][]int, maxID+1),
		checker:    sim.NewChecker(),
		committed:  make([][]entry, kept+1),
		destroyed:  make([]bool, kept+1),
		lastCommit: make([]time.Duration, kept+1),
	}
	for id := range kept {
		sm.partitions = append(sm.partitions, kafka.TopicPartition{Topic: keptTopic, Partition: id})
	}
	sm.partitions = append(sm.partitions, kafka.TopicPartition{Topic: uncleanTopic})
	return sm
}

func runSeed(t *testing.T, static *config.Static, seed uint64, trace io.Writer) (steps int) {
	t.Helper()
	sm := newSimulation(t, static, seed, maxBrokers, 2)
	sm.trace, sm.balancing = trace, seed%4 == 2
	for id := range sm.tracked {
		sm.tracked[id] = []int{0, 1, 2}
	}
	sm.keptMinISR = sim.Pick(sm.RNG, 1, 2, 2, 2, 3)
	sm.durable, sm.replacesDisks = sm.OneIn(3), sm.OneIn(2)
	sm.tracef("durable %t, min.insync.replicas %d", sm.durable, sm.keptMinISR)
	sm.startController()
	sm.build(3 + sm.IntN(maxBrokers-2))

	sm.unreliable = !sm.OneIn(4)
	choices := sim.Sample(sm.RNG, 2+sm.IntN(len(faults)-1), faults)
	decommissioning := seed%8 == 1 || seed%8 == 6 // The second case includes the eager balancer.
	if decommissioning {
		choices = append(choices, decommissionFaults...)
	}
	demoting := seed%8 == 5 || seed%8 == 6
	if demoting {
		choices = append(choices, demotionFaults...)
	}
	for range 40 {
		sm.inject(choices)
		sm.advance(sm.UpTo(sim.Pick(sm.RNG, 100*time.Millisecond, 2*time.Second)))
	}
	sm.unreliable = false
	sm.tracef("no more faults")

	if demoting {
		sm.finishDemotions()
	}
	if decommissioning {
		sm.finishDecommissions()
	}
	sm.await(sm.checkInSync)
	sm.awaitCommits()
	sm.producing = false
	sm.await(sm.checkReplicasEqual)
	return sm.steps
}

// inject applies one of the faults to a random broker, unless that broker is down.
func (sm *simulation) inject(choices []fault) {
	if f, b := sim.Pick(sm.RNG, choices...), sim.Pick(sm.RNG, sm.brokers...); !b.dead {
		sm.tracef("fault: %s (%d)", f.name, b.id)
		f.do(sm, b)
	}
}

func (sm *simulation) startController() {
	sm.operator = &process{loop: sm.loop}
	sm.quorum = &quorum{process: &process{}, simulation: sm, image: metadata.EmptyImage()}
	sm.quorum.failOver()
}

// build starts the brokers and creates the topics.
func (sm *simulation) build(brokers int) {
	sm.brokers = make([]*broker, brokers)
	for i := range sm.brokers {
		empty := &disk{directoryID: sm.newUUID(), logs: map[int]*log{}, cleanEpoch: -1, lostEpoch: -1}
		sm.start(kafka.NodeID(i+1), empty)
	}
	sm.await(sm.checkInSync)
	topic := func(name string, partitions int32, unclean bool) kmsg.CreateTopicsRequestTopic {
		return kmsg.CreateTopicsRequestTopic{
			Topic:             name,
			NumPartitions:     partitions,
			ReplicationFactor: 3,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{
				{Name: "min.insync.replicas", Value: new(strconv.Itoa(sm.minISR(name)))},
				{Name: "unclean.leader.election.enable", Value: new(strconv.FormatBool(unclean))},
			},
		}
	}
	req := &kmsg.CreateTopicsRequest{
		Topics: []kmsg.CreateTopicsRequestTopic{
			topic(keptTopic, int32(len(sm.partitions)-1), false), topic(uncleanTopic, 1, sm.OneIn(2)),
		},
	}
	callController(sm.quorum, sm.operator, (*controller.Core).CreateTopics, req, func(*kmsg.CreateTopicsResponse) {})
	sm.awaitCommits()
	if sm.balancing {
		sm.makeBalancerEager()
	}
}

func (sm *simulation) makeBalancerEager() {
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "moldau.balancer.replace.after.ms", Value: new("500")},
			{Name: "moldau.balancer.delay.ms", Value: new("0")},
		},
	}}}
	callController(sm.quorum, sm.operator, alterConfigs, req,
		func(*kmsg.IncrementalAlterConfigsResponse) {})
}

func (sm *simulation) minISR(topic string) int {
	if topic == keptTopic {
		return sm.keptMinISR
	}
	return 1
}

func (sm *simulation) newUUID() (id kafka.UUID) {
	binary.BigEndian.PutUint64(id[:], sm.Uint64())
	return id
}

func (sm *simulation) await(condition func() error) { sm.awaitWithin(recoveryBound, condition) }

func (sm *simulation) awaitWithin(bound time.Duration, condition func() error) {
	for began := sm.elapsed; condition() != nil; sm.advance(300 * time.Millisecond) {
		if sm.elapsed > began+bound {
			sm.check(fmt.Errorf("no progress within %v: %w", bound, condition()))
		}
	}
}

func (sm *simulation) awaitCommits() { sm.await(sm.commitsAfter(sm.elapsed)) }

// commitsAfter returns the condition that every partition has committed a record after the given time.
func (sm *simulation) commitsAfter(since time.Duration) func() error {
	return func() error {
		if i := slices.IndexFunc(sm.lastCommit, func(at time.Duration) bool { return at <= since }); i >= 0 {
			return fmt.Errorf("the last commit to %v was at %v", sm.partitions[i], sm.lastCommit[i])
		}
		return nil
	}
}

func (sm *simulation) tracef(format string, args ...any) {
	if sm.trace != nil {
		fmt.Fprintf(sm.trace, "%7.3f %s\n", sm.elapsed.Seconds(), fmt.Sprintf(format, args...))
	}
}

func (sm *simulation) check(err error) {
	if err != nil {
		sm.t.Fatalf("violation: %v", err)
	}
}

func alterConfigs(c *controller.Core, _ time.Time, req *kmsg.IncrementalAlterConfigsRequest) controller.Result {
	return c.IncrementalAlterConfigs(config.Author{}, req)
}
