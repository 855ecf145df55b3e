package cores

import (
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
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	clusterID         = "MoldauSimulation00001A"
	maxBrokers        = 5
	keptTopic         = "kept"
	minInSyncReplicas = "min.insync.replicas"
	// uncleanTopic is the one that may lose records.
	uncleanTopic = "unclean"
	// recoveryBound has room for the last faults to end, and for clocks that were set back.
	recoveryBound = time.Minute
)

var (
	partitions = [...]kafka.TopicPartition{{Topic: keptTopic}, {Topic: keptTopic, Partition: 1}, {Topic: uncleanTopic}}
	seeds      = sim.Seeds{End: 300}
)

func TestMain(m *testing.M) {
	flag.Var(&seeds, "seeds", "the seed of a history, which is then shown, or first:end")
	m.Run()
}

func TestSeeds(t *testing.T) {
	static, passed, steps := staticConfig(t), 0, 0
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			var trace io.Writer
			if seeds.End == seeds.First+1 {
				trace = t.Output()
			}
			steps += liveThrough(t, static, seed, trace)
			passed++
		})
	}
	fmt.Printf("cores: %d seeds passed: %d steps\n", passed, steps)
}

// TestRegressions has the seeds that have found something.
func TestRegressions(t *testing.T) {
	for name, seed := range map[string]uint64{
		"an epoch that goes on after an empty one keeps its start": 811,
		"an ISR that was refused is not accepted later":            10703,
		"the registration of a dead broker arrives late":           195,
	} {
		t.Run(name, func(t *testing.T) { liveThrough(t, staticConfig(t), seed, nil) })
	}
}

func TestASeedDecidesEverything(t *testing.T) {
	static := staticConfig(t)
	for seed := range uint64(20) {
		var first, second strings.Builder
		if liveThrough(t, static, seed, &first) != liveThrough(t, static, seed, &second) || first.String() != second.String() {
			t.Fatalf("seed %d has two histories:\n%s\nand\n%s", seed, &first, &second)
		}
	}
}

func staticConfig(t *testing.T) *config.Static {
	t.Helper()
	static, _, err := config.Load(config.Sources{Overrides: []string{"broker.session.timeout.ms=3000", "leader.imbalance.check.interval.seconds=10"}})
	if err != nil {
		t.Fatal(err)
	}
	return static
}

// world is one history of a cluster.
type world struct {
	*loop
	t      *testing.T
	trace  io.Writer // nil for none.
	config *config.Static
	// durable says that no crash loses records.
	durable bool
	// replacesDisks says that disks are replaced. Then no partition is moved to a single replica.
	replacesDisks bool
	keptMinISR    int
	producing     bool

	operator *process
	quorum   *quorum
	brokers  []*broker

	witness   *sim.Witness
	committed [len(partitions)][]entry
	// destroyed says that crashes have taken committed records from every replica that had acknowledged them.
	destroyed  [len(partitions)]bool
	lastCommit [len(partitions)]time.Duration
}

func liveThrough(t *testing.T, static *config.Static, seed uint64, trace io.Writer) (steps int) {
	t.Helper()
	w := &world{loop: &loop{Dice: sim.NewDice(seed)}, t: t, trace: trace, config: static, witness: sim.NewWitness(), producing: true}
	w.keptMinISR = sim.Pick(w.Dice, 1, 2, 2, 2, 3)
	w.durable, w.replacesDisks = w.OneIn(3), w.OneIn(2)
	w.note("durable %t, min.insync.replicas %d", w.durable, w.keptMinISR)
	w.build()

	w.unreliable = !w.OneIn(4)
	choices := sim.Some(w.Dice, 2+w.IntN(len(faults)-1), faults)
	for range 40 {
		if f, b := sim.Pick(w.Dice, choices...), sim.Pick(w.Dice, w.brokers...); !b.dead {
			w.note("fault: %s (%d)", f.name, b.id)
			f.do(w, b)
		}
		w.pass(w.UpTo(sim.Pick(w.Dice, 100*time.Millisecond, 2*time.Second)))
	}
	w.unreliable = false
	w.note("no more faults")

	w.await(w.inSync)
	w.awaitCommits()
	w.producing = false
	w.await(w.replicasEqual)
	return w.steps
}

func (w *world) build() {
	w.operator = &process{loop: w.loop}
	w.quorum = &quorum{process: &process{}, world: w, image: metadata.EmptyImage()}
	w.quorum.failOver()
	w.brokers = make([]*broker, 3+w.IntN(maxBrokers-2))
	for i := range w.brokers {
		w.start(kafka.NodeID(i+1), &disk{directoryID: w.newUUID(), cleanEpoch: -1, lostEpoch: -1})
	}
	w.await(w.inSync)
	topic := func(name string, partitions int32, unclean bool) kmsg.CreateTopicsRequestTopic {
		return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 3, Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "min.insync.replicas", Value: new(strconv.Itoa(w.minISR(name)))}, {Name: "unclean.leader.election.enable", Value: new(strconv.FormatBool(unclean))},
		}}
	}
	req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic(keptTopic, 2, false), topic(uncleanTopic, 1, w.OneIn(2))}}
	ask(w.quorum, w.operator, (*controller.Core).CreateTopics, req, func(*kmsg.CreateTopicsResponse) {})
	w.awaitCommits()
}

func (w *world) minISR(topic string) int {
	if topic == keptTopic {
		return w.keptMinISR
	}
	return 1
}

func (w *world) newUUID() (id kafka.UUID) {
	binary.BigEndian.PutUint64(id[:], w.Uint64())
	return id
}

func (w *world) await(condition func() error) {
	for began := w.elapsed; condition() != nil; w.pass(300 * time.Millisecond) {
		if w.elapsed > began+recoveryBound {
			w.check(fmt.Errorf("no progress within %v: %w", recoveryBound, condition()))
		}
	}
}

func (w *world) awaitCommits() {
	since := w.elapsed
	w.await(func() error {
		if slices.Min(w.lastCommit[:]) <= since {
			return fmt.Errorf("the last commits to %v were at %v", partitions, w.lastCommit)
		}
		return nil
	})
}

func (w *world) note(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%7.3f %s\n", w.elapsed.Seconds(), fmt.Sprintf(format, args...))
	}
}

func (w *world) check(err error) {
	if err != nil {
		w.t.Fatalf("violation: %v", err)
	}
}
