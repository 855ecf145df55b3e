package mirror

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// modelLog holds the leader epoch of each record. An epoch and an offset together identify a record.
type modelLog struct {
	records     []int32
	leaderEpoch int32
}

// lineage responds as a leader does to OffsetForLeaderEpoch, for all epochs.
func (m modelLog) lineage() lineage {
	l := lineage{leaderEpoch: m.leaderEpoch, end: int64(len(m.records)), ends: map[int32]epochEnd{}}
	for epoch := range m.leaderEpoch + 1 {
		end, _ := slices.BinarySearch(m.records, epoch+1)
		found := epochEnd{epoch, int64(end)}
		if end > 0 && epoch != m.leaderEpoch {
			found.Epoch = m.records[end-1]
		}
		l.ends[epoch] = found
	}
	return l
}

// model runs a source task for one partition, and plays both clusters and the worker. Its consumer does not validate
// leader epochs, like a real one that has not received a record yet.
type model struct {
	t       *testing.T
	source  *source
	monitor *connecttest.Monitor
	log     modelLog
	// points holds the restore points.
	points [][]int32
	// position is the offset that the consumer fetches next.
	position int64
	// stored is the connector's offset.
	stored connect.Offset
	// copies holds the offset in the copy of each record, by its value.
	copies map[string]int64
	syncs  history
	steps  []byte
}

var modelPartition = connect.TopicPartition{Topic: "orders"}

// newModel returns a model in which the first of two records has been copied. The stored offset has no leader epoch, as
// after MirrorMaker 2 or Moldau 0.2.
func newModel(t *testing.T, consumer *kgo.Client) *model {
	m := &model{
		t: t, monitor: &connecttest.Monitor{}, log: modelLog{records: []int32{0, 0}}, points: [][]int32{{0}},
		copies: map[string]int64{modelValue(0, 0): 0},
		stored: connect.Offset{Offset: map[string]any{"offset": int64(0)}, Partition: map[string]any{
			"cluster": "east", "topic": modelPartition.Topic, "partition": int64(0),
		}},
	}
	m.source = &source{
		consumer: consumer, unstored: map[connect.TopicPartition]bool{}, reelected: map[connect.TopicPartition]bool{},
		flow: flow{policy: &policy{source: "east", separator: "."}, task: &connect.SourceTask{
			Task: connect.Task{Logger: slog.New(slog.DiscardHandler), Monitor: m.monitor},
		}},
	}
	m.restart()
	return m
}

func modelValue(epoch int32, offset int64) string { return fmt.Sprint(epoch, ":", offset) }

func (m *model) fatalf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("after the steps %q, with the log %v: %s", m.steps, m.log.records, fmt.Sprintf(format, args...))
}

// run performs one step for each character.
func (m *model) run(steps string) {
	for _, step := range []byte(steps) {
		m.steps = append(m.steps, step)
		switch step {
		case 'w': // A producer writes a record.
			m.log.records = append(slices.Clone(m.log.records), m.log.leaderEpoch)
		case 'p':
			m.points = append(m.points, m.log.records)
		case 'c':
			m.compare()
		case 'f':
			m.fetch(1)
		case 'F':
			m.fetch(len(m.log.records))
		case 'r':
			m.restart()
		case '.':
			m.catchUp()
		default: // A digit is a restore or an unclean election. It counts the points back from the latest one.
			m.log = modelLog{m.points[max(len(m.points)-1-int(step-'0'), 0)], m.log.leaderEpoch + 1}
		}
	}
}

func (m *model) restart() {
	_, stored, err := parseOffset(m.stored)
	must.OK(m.t, err)
	m.source.stored = map[connect.TopicPartition]progress{modelPartition: stored}
	m.source.partitions = map[connect.TopicPartition]*partition{modelPartition: {progress: stored}}
	clear(m.source.unstored)
	m.monitor.SetAlert("source_truncated", "")
}

// compare does the work of supervise and probe.
func (m *model) compare() {
	p, source := m.source.partitions[modelPartition], m.log.lineage()
	if p.isReading {
		m.source.noteLeadersLocked(fetch.Metadata{
			Name: modelPartition.Topic, Leaders: []fetch.Leader{{Epoch: m.log.leaderEpoch}},
		})
		return
	}
	if !m.source.startLocked(modelPartition, p, source, lineage{end: int64(len(m.copies))}) {
		m.fatalf("the mirror has stopped, because %s", p.stopped)
	}
	m.position = p.firstFetch(source)
}

// fetch does the work of Poll and of the worker, for at most limit records.
func (m *model) fetch(limit int) {
	var fetched kgo.FetchPartition
	if m.source.partitions[modelPartition].isReading {
		if m.position > int64(len(m.log.records)) {
			fetched.Err = kerr.OffsetOutOfRange
		}
		for ; m.position < int64(len(m.log.records)) && len(fetched.Records) < limit; m.position++ {
			epoch := m.log.records[m.position]
			fetched.Records = append(fetched.Records,
				&kgo.Record{LeaderEpoch: epoch, Offset: m.position, Value: []byte(modelValue(epoch, m.position))})
		}
	}
	batch, err := m.source.convertLocked(kgo.Fetches{{Topics: []kgo.FetchTopic{
		{Topic: modelPartition.Topic, Partitions: []kgo.FetchPartition{fetched}},
	}}})
	must.OK(m.t, err)
	for _, r := range batch.Records {
		value, downstream := string(r.Value.Value.([]byte)), int64(len(m.copies))
		if _, isCopied := m.copies[value]; isCopied {
			m.fatalf("the record %s is copied twice", value)
		}
		m.copies[value] = downstream
		s := offsetSync{downstream: downstream}
		must.Get(fmt.Sscanf(value, "%d:%d", &s.Source.Epoch, &s.upstream))(m.t)
		s.Source.End = s.upstream + 1
		m.syncs = m.syncs.add(s)
	}
	for _, o := range batch.Offsets {
		m.stored.Offset = o.Offset
	}
}

// catchUp lets the mirror copy the whole log. It checks that the copy has each record, and that no group skips one.
func (m *model) catchUp() {
	for range 5 {
		m.compare()
		m.fetch(len(m.log.records))
	}
	m.syncs = m.syncs.prune(m.log.lineage(), lineage{end: int64(len(m.copies))})
	previous := int64(-1)
	for offset, epoch := range m.log.records {
		downstream, isCopied := m.copies[modelValue(epoch, int64(offset))]
		if !isCopied || downstream < previous {
			m.fatalf("the record at offset %d is missing or out of order", offset)
		}
		if translated, _, _ := m.syncs.translate(int64(offset)); translated > downstream {
			m.fatalf("the offset %d is translated to %d, but its record is at %d", offset, translated, downstream)
		}
		previous = downstream
	}
}

// idleConsumer returns a client that never connects.
func idleConsumer(t *testing.T) *kgo.Client {
	consumer := must.Get(kgo.NewClient())(t)
	t.Cleanup(consumer.Close)
	return consumer
}

func TestMirrorFollowsASourceThatReturnsToAnEarlierHistory(t *testing.T) {
	for name, test := range map[string]struct {
		steps       string
		isTruncated bool
	}{
		"older point, then newer point":           {"wwp.1.0.", true},
		"restart between the restores":            {"wwp.1.r.0.", false},
		"stopped during both restores":            {"wwp.r10.", false},
		"back and forth":                          {"wwp.1w.p1w.0w.", true},
		"newer point, then older point":           {"wwp.w.0.1w.", true},
		"return to a longer history":              {"wwp.1w.r.0.", true},
		"restart after the return":                {"wwp.1w.0.r.", false},
		"return to records that were not copied":  {".wp1ww.r.0.", true},
		"return to the middle of an unread epoch": {".wp1wwwp1r.0.", true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, idleConsumer(t))
			m.run(test.steps)
			if alert := m.monitor.Alert("source_truncated"); (alert != "") != test.isTruncated {
				t.Errorf("got the alert %q", alert)
			}
		})
	}
}

// A paused task is not polled, but keeps probing.
func TestElectionIsNotedOnce(t *testing.T) {
	m := newModel(t, idleConsumer(t))
	m.run(".p0ccc")
	if count := len(m.source.reelected); count != 1 {
		t.Errorf("the partition is noted %d times", count)
	}
}

// The test restores the source to random earlier states, including states that a previous restore has discarded.
func TestEachRecordIsCopiedOnceThroughRestores(t *testing.T) {
	consumer := idleConsumer(t)
	steps := strings.Fields("w wp wp wp c c c f f f F r . 0 1 2 3 6")
	for seed := range testtier.Pick[uint64](200, 2000) {
		random := rand.New(rand.NewPCG(seed, 1))
		m := newModel(t, consumer)
		for m.run("cf"); m.log.leaderEpoch < maxEpochs-1; {
			m.run(steps[random.IntN(len(steps))])
		}
		m.run(".")
	}
}
