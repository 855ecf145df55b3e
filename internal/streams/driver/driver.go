// Package driver runs a topology in memory, without a broker, goroutines or a real clock. It is the shell of package
// task for tests.
//
// In Apache Kafka: TopologyTestDriver.
package driver

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

// tickInterval is the step in which Advance moves the clock. A running instance checks for idle tasks as often.
const tickInterval = time.Second

// Driver holds the topics, stores and tasks of one topology. Every topic has the same number of partitions, unless the
// topology or NewWithTopics sets its count. A Driver is not safe for concurrent use.
type Driver struct {
	// flows holds the flows of all applications.
	flows []task.Flow
	// paused holds the applications whose tasks do not run.
	paused map[string]bool
	// limit and cutTopics are the arguments of SetTimeLimit, or nil.
	limit      *int64
	cutTopics  []string
	partitions int32
	now        time.Time
	// random is nil unless Shuffle has been called.
	random *rand.Rand

	tasks   []*host
	globals map[*task.Store]*memoryStore
	topics  map[string]*topic
	// output holds the records that tasks have produced and that are not yet in their topics.
	output []*kgo.Record

	// Failures holds the records that failed without stopping their task, and Drops those that operators ignored.
	Failures []*task.RecordError
	Drops    []Drop
}

// Drop describes a record that an operator ignored.
type Drop struct {
	Operator string
	Reason   task.DropReason
}

type topic struct {
	// records holds the records of all partitions, in the order in which they were written.
	records []*kgo.Record
	// ends has the end offset of each partition.
	ends []int64
	// isHeld indicates that the output of tasks for this topic waits in held until Deliver is called.
	isHeld bool
	held   []*kgo.Record
}

// New returns a Driver whose clock starts at now. The number of partitions must be positive.
func New(topology *task.Topology, config task.Config, partitions int32, now time.Time) (*Driver, error) {
	return NewWithTopics(topology, config, partitions, nil, now)
}

// NewWithTopics is like New, but takes the partition counts of some topics from counts.
func NewWithTopics(
	topology *task.Topology, config task.Config, partitions int32, counts map[string]int32, now time.Time,
) (*Driver, error) {
	d := &Driver{
		partitions: partitions, now: now, paused: map[string]bool{},
		globals: map[*task.Store]*memoryStore{}, topics: map[string]*topic{},
	}
	for name, count := range counts {
		d.topics[name] = &topic{ends: make([]int64, count)}
	}
	return d, d.Add(topology, config)
}

// Add starts a further application, which shares the topics of the others and reads them from their beginning.
func (d *Driver) Add(topology *task.Topology, config task.Config) error {
	d.flows = append(d.flows, topology.Flows()...)
	for _, global := range topology.Globals {
		d.globals[global] = newMemoryStore()
	}
	for id, sub := range topology.Subtopologies {
		described := &topology.Plan.Subtopologies[id]
		if err := d.createRepartitionTopics(described); err != nil {
			return err
		}
		var count int32
		for _, t := range described.Topics(plan.Source) {
			count = max(count, d.Partitions(t.Name))
		}
		for partition := range count {
			h := &host{driver: d, plan: topology.Plan, config: config, sub: sub, partition: partition}
			if err := h.restart(); err != nil {
				return err
			}
			d.tasks = append(d.tasks, h)
		}
	}
	return d.run()
}

// SetPaused stops or continues the tasks of an application. It takes effect with the next call that runs tasks.
func (d *Driver) SetPaused(application string, isPaused bool) { d.paused[application] = isPaused }

// SetTimeLimit tells the tasks that the caller may still send records that result from earlier input, and that limit is
// the lowest timestamp of these records. The tasks no longer wait for the writers of cutTopics. It takes effect with
// the next call that runs tasks.
func (d *Driver) SetTimeLimit(limit int64, cutTopics ...string) {
	d.limit, d.cutTopics = &limit, cutTopics
}

// WaitingFor returns the first result of task.Task.WaitingFor that is not zero.
func (d *Driver) WaitingFor() (o task.Obstacle) {
	for _, h := range d.tasks {
		o = cmp.Or(o, h.task.WaitingFor())
	}
	return o
}

// OldestHeld returns the lowest result of task.Task.OldestHeld.
func (d *Driver) OldestHeld() int64 {
	oldest := int64(math.MaxInt64)
	for _, h := range d.tasks {
		oldest = min(oldest, h.task.OldestHeld())
	}
	return oldest
}

// createRepartitionTopics creates the source topics of a subtopology whose partition count follows from the topology.
// As with the group coordinator, a repartition topic without a count gets that of the topics that it is joined with.
func (d *Driver) createRepartitionTopics(sub *plan.Subtopology) error {
	counts := map[string]int32{}
	for _, t := range sub.Topics(plan.Source) {
		counts[t.Name] = t.Partitions
		if !t.Repartition || d.topics[t.Name] != nil {
			counts[t.Name] = d.Partitions(t.Name)
		}
	}
	for _, set := range sub.Copartitioned {
		most := slices.MaxFunc(set, func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
		for _, name := range set {
			if counts[name] != 0 && counts[name] != counts[most] {
				return fmt.Errorf("topics %s and %s are joined, but have %d and %d partitions; make the counts equal",
					name, most, counts[name], counts[most])
			}
			counts[name] = counts[most]
		}
	}
	for name, count := range counts {
		if count > 0 {
			d.topics[name] = &topic{ends: make([]int64, count)}
		}
	}
	return nil
}

// Restart rebuilds every task from its changelogs and its offsets, as after the loss of an instance with its disk.
func (d *Driver) Restart() error {
	for _, h := range d.tasks {
		if err := h.restart(); err != nil {
			return err
		}
	}
	return d.run()
}

// Now returns the virtual wall time.
func (d *Driver) Now() time.Time { return d.now }

// Partitions returns the number of partitions of a topic.
func (d *Driver) Partitions(name string) int32 { return int32(len(d.topic(name).ends)) }

// Send appends records to their topics, and then processes them and all records that follow from them. If a record's
// Partition is -1, its key selects the partition. The error is that of a task that has stopped.
func (d *Driver) Send(records ...*kgo.Record) error {
	d.output = append(d.output, records...)
	return d.run()
}

// Hold delays all records that tasks write to a topic from now on, until Deliver is called. A test uses it to choose
// the order in which subtopologies run.
func (d *Driver) Hold(name string) { d.topic(name).isHeld = true }

// Deliver appends the records that Hold has delayed so far to their topic, and processes them like Send.
func (d *Driver) Deliver(name string) error {
	t := d.topic(name)
	d.output, t.held = append(d.output, t.held...), nil
	return d.run()
}

// Advance moves the wall clock forward, so that idle operators close their windows and fire their timers.
func (d *Driver) Advance(duration time.Duration) error {
	for now := range Ticks(d.now, duration) {
		if err := d.Tick(now); err != nil {
			return err
		}
	}
	return nil
}

// Ticks returns the times at which Advance stops the clock. The last one is start plus duration.
func Ticks(start time.Time, duration time.Duration) iter.Seq[time.Time] {
	// Long periods pass in larger steps, so that the cost does not depend on the duration.
	step := max(tickInterval, duration/10_000)
	return func(yield func(time.Time) bool) {
		for elapsed := time.Duration(0); elapsed < duration; {
			elapsed += min(step, duration-elapsed)
			if !yield(start.Add(elapsed)) {
				return
			}
		}
	}
}

// Tick moves the wall clock to now in one step. With Ticks, it lets several drivers share a clock.
func (d *Driver) Tick(now time.Time) error {
	d.now = now
	return d.run()
}

// Records returns all records of a topic in the order in which they were written. The caller must not modify them.
func (d *Driver) Records(name string) []*kgo.Record { return d.topic(name).records }

// Changelog returns the records of a store's changelog, one partition after the other.
func (d *Driver) Changelog(store *task.Store) []task.Change {
	var changes []task.Change
	for _, h := range d.tasks {
		if partition := h.stores[store]; partition != nil {
			changes = append(changes, partition.changelog...)
		}
	}
	return changes
}

// Query returns the entries of an encoded key in a store, from the task that owns the key.
func (d *Driver) Query(store *task.Store, key []byte) []task.Entry {
	partitions := d.StorePartitions(store)
	if len(partitions) == 0 {
		return nil
	}
	return store.Layout.Query(partitions[task.PartitionOf(key, int32(len(partitions)))], key)
}

// StorePartitions returns the partitions of a store in their order. A global store has one.
func (d *Driver) StorePartitions(store *task.Store) (partitions []task.Scanner) {
	if global := d.globals[store]; global != nil {
		return []task.Scanner{global}
	}
	for _, h := range d.tasks {
		if partition := h.stores[store]; partition != nil {
			partitions = append(partitions, partition)
		}
	}
	return partitions
}

func (d *Driver) topic(name string) *topic {
	if d.topics[name] == nil {
		d.topics[name] = &topic{ends: make([]int64, d.partitions)}
	}
	return d.topics[name]
}

// append writes a record, and passes it to the task or the global table that reads its partition.
func (d *Driver) append(r *kgo.Record) error {
	t := d.topic(r.Topic)
	switch {
	case r.Partition >= 0:
	case r.Key == nil:
		r.Partition = int32(len(t.records) % len(t.ends))
	default:
		r.Partition = task.PartitionOf(r.Key, int32(len(t.ends)))
	}
	r.Offset = t.ends[r.Partition]
	t.ends[r.Partition]++
	t.records = append(t.records, r)
	for _, h := range d.tasks {
		for _, in := range h.task.Inputs() {
			if h.partition == r.Partition && in.Topic == r.Topic {
				in.Add(task.Fetched{Records: []*kgo.Record{r}, Next: r.Offset + 1, End: r.Offset + 1})
			}
		}
	}
	for store, bytes := range d.globals {
		if store.Changelog == r.Topic && r.Key != nil {
			return store.Layout.Restore(bytes, task.ChangeOf(r))
		}
	}
	return nil
}
