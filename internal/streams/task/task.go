package task

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/plan"
)

// Host is the shell as a task sees it.
type Host interface {
	// Store returns the task's partition of a store, or the whole of a global store, which the task only reads.
	Store(store *Store) Bytes
	// Produce takes an output record, whose Partition is -1. The host places it by the murmur2 hash of partitionKey, or
	// of the record's key if partitionKey is nil.
	Produce(record *kgo.Record, partitionKey []byte)
	// Failed reports a failure after which the task continues, as the ErrorPolicy says.
	Failed(failure *RecordError)
	// Dropped reports a record that an operator ignores by design. The input is nil if the record was stored, or if a
	// timer produced it.
	Dropped(operator *plan.Node, reason DropReason, input *kgo.Record)
	// Misplaced reports an input record whose key is in an unexpected partition, if that affects only queries.
	Misplaced(reason error, input *kgo.Record)
}

// anyPartition is the partition of an output record that the producer places.
const anyPartition = -1

// Config holds the settings that all tasks of an application share.
type Config struct {
	OnError ErrorPolicy
	// IdleTimeout is how long an operator must be without input before its stream time follows the wall clock. If it is
	// not positive, only records advance stream time, as in Kafka Streams.
	IdleTimeout time.Duration
	// AlignTime keeps stream time, stream-table joins and sorters behind the records that are still on their way. The
	// shell must then call Task.Align while Task.NeedsProgress is true. See alignment.go.
	AlignTime bool
	// StopsEarly indicates that the shell ends the input at fixed offsets, and does not show the writers of that input.
	// The records after these offsets may be unordered, so the tables keep their history from Snapshot.Limit on.
	StopsEarly bool
	// DivertedOutputs holds the output topics that the shell does not really write. The task announces no Flow to them.
	DivertedOutputs []string
	// MaxRecordSize limits the key, value and headers of an output or changelog record, in bytes. 0 means no limit.
	MaxRecordSize int
	// LatestTime returns the latest event time that an input record may have now. If it is nil, there is no limit.
	LatestTime func() time.Time
	// MaxRecordSizeHint and LatestTimeHint say what the user can do about a record that exceeds that limit.
	MaxRecordSizeHint, LatestTimeHint string
	// Skips may be nil.
	Skips *SkipReporter
	// Now returns the wall time. If it is nil, that time is always 0, and Offset.LastSkipped is not recorded.
	Now func() time.Time
	// Interrupt, if not nil, is called before an operator receives a record. An error stops the task, whatever OnError
	// says. It bounds the work for one input record, which a join or a flat map can multiply.
	Interrupt func() error
}

// Task runs a subtopology for one partition. It is not safe for concurrent use.
type Task struct {
	config    Config
	host      Host
	partition int32
	// inputs has the sources of tables first, so that a table is updated before a stream record of the same time.
	inputs []*Input
	// clocks has the order of the nodes. hasChainedClocks indicates that one of them can hold back another.
	clocks           []*clock
	hasChainedClocks bool
	barriers         []*tableBarrier
	sorters          []*sorter
	elements         []*Elements
	// histories holds the histories of all tables. One round serves them all. It starts with a Progress from
	// historyNotedAt or later. Both fields are zero between two rounds.
	histories      []*tableHistory
	historyRound   *round
	historyNotedAt time.Time
	historyStall   stall
	// joinHolders holds everything that can delay the stream of a stream-table join.
	joinHolders []holder
	// lookupTime is the timestamp of the record for which JoinTable is reading a table, or noTime.
	lookupTime int64
	// isLoading is the argument of SetLoading.
	isLoading bool
	// mark is the state of the task before the last Progress was read. nextMark, if not nil, waits for a later one.
	mark     mark
	nextMark *mark
	// work rises with each call of Process that does something.
	work int64
	// allowance is what remains of maxDueWork. overdue is noTime unless an operator has exceeded it.
	allowance int
	overdue   *int64

	// counters and facts hold the numbers that are committed with the offsets, and skipped holds the counts of skipped
	// records. loadedFacts holds the facts from the start of the task. See Offset.
	counters, facts      map[string]*int64
	loadedFacts, skipped map[string]int64
	// skippedAt is the wall time of the last unexpected skip, in milliseconds since 1970.
	skippedAt *int64
	// handedOver indicates that another program, such as Kafka Streams, committed the offsets at which the task starts.
	handedOver bool
	// lacksFacts indicates that such a program or release 0.2 committed them.
	lacksFacts bool
	// latestTime caches the result of Config.LatestTime, in milliseconds since 1970.
	latestTime int64
	origin     origin
	output     outputBuffer
	// records counts the processed records, and external counts those that are not from a repartition topic.
	records, external int64
	// err is the failure that stopped the task.
	err error
}

// Start says where a task begins to read one of its input partitions.
type Start struct {
	Offset
	// Partitions is the number of partitions of the topic.
	Partitions int32
}

// New returns a task whose stores are already restored. starts has an entry for each source topic that has the
// partition. The error says which committed metadata is malformed.
func New(sub *Subtopology, partition int32, starts map[string]Start, config Config, host Host) (*Task, error) {
	t := &Task{
		config: config, host: host, partition: partition, mark: mark{highest: noTime}, work: 1, lookupTime: noTime,
		counters: map[string]*int64{}, facts: map[string]*int64{},
		loadedFacts: map[string]int64{}, skipped: map[string]int64{},
	}
	steps := map[*Node]*step{}
	for _, n := range sub.nodes {
		s := &step{task: t, node: n}
		steps[n] = s
		for port, in := range n.inputs {
			s.inputs = append(s.inputs, steps[in])
			steps[in].children = append(steps[in].children, edge{s, port})
		}
		if n.source == nil {
			continue
		}
		if start, ok := starts[n.Topic.Name]; ok {
			in := newInput(s, start, sub.placements[n])
			if err := t.loadMetadata(in, start.Offset); err != nil {
				return nil, fmt.Errorf("read the committed metadata of %s-%d: %w", in.Topic, partition, err)
			}
			t.inputs = append(t.inputs, in)
		}
	}
	if config.AlignTime {
		tables := sub.lookupSources()
		for _, in := range t.inputs {
			if slices.Contains(tables, in.step.node) {
				t.addBarrier(in)
			}
		}
		t.openSorters(sub)
	}
	slices.SortStableFunc(t.inputs, func(a, b *Input) int { return a.rank() - b.rank() })
	t.overdue = t.fact(overdueFact)
	t.skippedAt = t.fact(skippedAtFact)
	for _, n := range sub.nodes {
		if n.open != nil {
			steps[n].processor = n.open(steps[n])
		}
		if n.Kind == joinTableKind {
			t.joinHolders = append(t.joinHolders, t.holdersOf(n.senders())...)
		}
	}
	t.announceFlows(sub)
	t.updateLimits()
	return t, nil
}

// Inputs returns the task's input partitions. The caller must not modify the slice.
func (t *Task) Inputs() []*Input { return t.inputs }

// AddInput adds a queue for the next partition of the topic of an input, so that a single task can read whole topics
// in the order of event time. The task must have been started with Start.Partitions set to 1.
func (t *Task) AddInput(sibling *Input) *Input {
	in := newInput(sibling.step, Start{Partitions: 1}, anyPlacement)
	t.inputs = slices.Insert(t.inputs, slices.Index(t.inputs, sibling)+1, in)
	in.partition = sibling.partition + 1
	in.isTimed = sibling.isTimed
	if sibling.isLookedUp {
		t.addBarrier(in)
	}
	for _, c := range t.clocks {
		if slices.Contains(c.inputs, sibling) {
			c.inputs = append(c.inputs, in)
		}
	}
	t.updateLimits()
	return in
}

// Process handles up to limit queued records, and returns their number. It takes the record with the lowest timestamp
// among the heads of the queues. It stops early if a queue is empty although its partition has more records, because
// one of those might be older. That is max.task.idle.ms=0 in Kafka Streams. A piece of overdue work counts as a record,
// and so does the release of a record from a sorter.
//
// An error is a *RecordError. The task is then unusable, and its uncommitted work must be discarded.
func (t *Task) Process(limit int) (n int, err error) {
	if skips := t.config.Skips; skips != nil {
		skips.running = t
		defer func() { skips.running = nil }()
	}
	for n < limit && t.err == nil {
		t.allowance = maxDueWork
		if *t.overdue != noTime {
			t.continueOverdueWork()
		} else if b := t.dueBuffer(); b != nil {
			b.release()
		} else if in := t.nextInput(); in != nil {
			in.processHead()
			t.records++
			if !in.step.node.Topic.Repartition {
				t.external++
			}
		} else {
			break
		}
		n++
		t.work++
		t.origin = origin{}
		if t.hasChainedClocks {
			for _, c := range t.clocks {
				c.followLimit()
			}
		}
	}
	return n, t.err
}

// Records returns the number of records that the task has processed, with and without those of repartition topics.
func (t *Task) Records() (all, external int64) { return t.records, t.external }

// NextTimestamp returns the timestamp of the record that Process would handle next, and reports whether there is one.
func (t *Task) NextTimestamp() (int64, bool) {
	if t.HasOverdueWork() {
		return noTime, true
	}
	if in := t.nextInput(); in != nil {
		return in.head.Timestamp, true
	}
	return 0, false
}

func (t *Task) nextInput() *Input {
	var oldest *Input
	readsOnlyTables := slices.ContainsFunc(t.barriers, (*tableBarrier).prefersTables)
	for _, in := range t.inputs {
		if readsOnlyTables && !in.isTable() {
			break
		}
		if in.awaitsCheck() {
			return nil
		}
		if len(in.queue) == 0 {
			if !in.caughtUp || in.end < in.minEnd {
				return nil
			}
			continue
		}
		in.decodeHead()
		if oldest == nil || in.head.Timestamp < oldest.head.Timestamp {
			oldest = in
		}
	}
	if oldest != nil && slices.ContainsFunc(t.barriers, func(b *tableBarrier) bool { return b.holds(oldest) }) {
		return nil
	}
	return oldest
}

// StreamTime returns the highest timestamp that the task has processed, or -1 if it has processed no record.
func (t *Task) StreamTime() int64 {
	highest := int64(noTime)
	for _, in := range t.inputs {
		highest = max(highest, in.time)
	}
	return highest
}
