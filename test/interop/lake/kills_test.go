//go:build e2e

package lake

import (
	"context"
	"encoding/base64"
	encoding "encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

var kills = flag.Int("kills", 8, "the number of times that a broker is killed")

const (
	eventPartitions = 6
	// maxEventFiles is the number of data files after all merges: one for each schema of the table, including the
	// initial one, and one more if the test runs past midnight.
	maxEventFiles = 5
	// undecodable begins each value that has no schema.
	undecodable = "undecodable "
)

// eventFields holds the versions of the events' Avro schema. The second adds a field, and the third widens the ID.
var eventFields = []string{
	`{"name":"id","type":"int"}`,
	`{"name":"id","type":"int"},{"name":"note","type":"string","default":""}`,
	`{"name":"id","type":"long"},{"name":"note","type":"string","default":""}`,
}

func avroRecord(fields string) string {
	return `{"type":"record","name":"Row","fields":[` + fields + `]}`
}

// events creates records with unique IDs. It is safe for concurrent use.
type events struct {
	topic    string
	prefixes [][]byte
	// version is the newest index of eventFields that is in use.
	version atomic.Int64
	lastID  atomic.Int64
}

func newEvents(p *topic) *events {
	e := &events{topic: p.name}
	for _, fields := range eventFields {
		e.prefixes = append(e.prefixes, p.register("AVRO", avroRecord(fields)))
	}
	return e
}

// next returns one record for each partition. Some have an older schema, and some cannot be decoded.
func (e *events) next() (records []*kgo.Record) {
	for partition := range int32(eventPartitions) {
		id, version := e.lastID.Add(1), e.version.Load()
		if id%7 == 0 {
			version = max(0, version-1)
		}
		if version == 2 {
			id += 1 << 40
		}
		value := encoding.AppendVarint(slices.Clone(e.prefixes[version]), id)
		if note := fmt.Sprint("note ", id); version > 0 {
			value = append(encoding.AppendVarint(value, int64(len(note))), note...)
		}
		if id%47 == 0 {
			value = fmt.Append(nil, undecodable, id)
		}
		records = append(records, &kgo.Record{Topic: e.topic, Partition: partition, Value: value})
	}
	return records
}

// describeEvent returns what describeEventRow must return for the row of a record.
func describeEvent(r *kgo.Record) string {
	var id, note, raw any
	if strings.HasPrefix(string(r.Value), undecodable) {
		raw = base64.StdEncoding.EncodeToString(r.Value)
	} else {
		payload := r.Value[5:]
		number, size := encoding.Varint(payload)
		id = number
		if size < len(payload) {
			note = string(payload[size+1:])
		}
	}
	return fmt.Sprintln(r.Partition, r.Offset, id, note, raw, raw != nil)
}

func describeEventRow(row object) []string {
	k, _ := row["kafka"].(object)
	return []string{
		fmt.Sprintln(k["partition"], k["offset"], row["id"], row["note"], k["raw_value"], k["error"] != nil),
	}
}

// transactor writes transactions. After an error it starts a new client, which ends any open transaction.
type transactor struct {
	*cluster
	client             *kgo.Client
	committed, aborted atomic.Int64
}

func (w *transactor) write(records []*kgo.Record, commit kgo.TransactionEndTry) error {
	if w.client == nil {
		w.client = w.newClient(kgo.TransactionalID("events"))
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	err := w.client.BeginTransaction()
	if err == nil {
		err = w.client.ProduceSync(ctx, records...).FirstErr()
	}
	if err == nil {
		err = w.client.EndTransaction(ctx, commit)
	}
	switch {
	case err != nil:
		w.close()
	case commit == kgo.TryCommit:
		w.committed.Add(1)
	default:
		w.aborted.Add(1)
	}
	return err
}

func (w *transactor) close() {
	if w.client != nil {
		w.client.Close()
		w.client = nil
	}
}

// startLoad writes events with and without transactions. The result stops it, and waits for the last responses.
func startLoad(e *events, w *transactor) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	repeat := func(write func(round int)) {
		running.Go(func() {
			ticker := time.NewTicker(50 * time.Millisecond)
			defer ticker.Stop()
			for round := 0; !stopped.Load(); round++ {
				write(round)
				<-ticker.C
			}
		})
	}
	// Errors do not matter, because the consumer decides which records the table must have.
	repeat(func(round int) { _ = w.write(slices.Concat(e.next(), e.next()), round%3 != 0) })
	repeat(func(int) {
		ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
		defer cancel()
		w.cluster.client.ProduceSync(ctx, e.next()...)
	})
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

// consumeEvents describes the committed records below p.ends.
func consumeEvents(p *topic) (facts []string) {
	p.t.Helper()
	client := p.newClient(kgo.ConsumeTopics(p.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	ctx, cancel := context.WithTimeout(p.t.Context(), waitTimeout)
	defer cancel()
	for complete := 0; complete < len(p.ends); {
		fetches := client.PollFetches(ctx)
		must.OK(p.t, ctx.Err())
		for r := range fetches.RecordsAll() {
			facts = append(facts, describeEvent(r))
			if r.Offset+1 == p.ends[r.Partition] {
				complete++
			}
		}
	}
	return facts
}

// plantOrphan adds a data file that no snapshot refers to, like the file of a broker that died before its commit.
func plantOrphan(p *topic) {
	p.t.Helper()
	p.awaitSnapshot("the first commit", func(snapshot) bool { return len(p.dataFiles()) > 0 })
	dir, existing := filepath.Split(p.dataFiles()[0])
	tag, _, _ := strings.Cut(existing, "-")
	name := tag + "-0-schema0-" + strings.Repeat("A", 26) + ".parquet"
	must.OK(p.t, os.WriteFile(filepath.Join(dir, name), []byte("orphan"), 0o600))
}

// Every broker leads partitions and commits their rows, and one of them also maintains the table.
func TestEachRecordHasOneRowAfterKills(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "leader.imbalance.check.interval.seconds=1")
	// A merge that takes longer than the retention is discarded, so the retention must suffice on a busy machine.
	p := c.createTopic("events", eventPartitions,
		"min.insync.replicas=2", "iceberg.enable=true", "iceberg.snapshot.retention.ms=5000")
	e, w := newEvents(p), &transactor{cluster: c}
	defer w.close()
	stopLoad := startLoad(e, w)
	defer stopLoad()
	plantOrphan(p)

	var last snapshot
	merges := map[int64]bool{}
	awaitCommit := func(goal string, accept func(snapshot) bool) {
		var all []snapshot
		must.Eventually(c.t, goal, func() (err error) {
			if all, err = p.snapshots(); err == nil && !slices.ContainsFunc(all, accept) {
				return fmt.Errorf("the current snapshot is %v", all[len(all)-1])
			}
			return err
		})
		for _, last = range all {
			if last.isMerge() {
				merges[last.ID] = true
			}
		}
	}
	began := time.Now()
	for kill := range *kills {
		e.version.Store(int64(kill * len(eventFields) / *kills))
		awaitCommit("the catalog", func(snapshot) bool { return true })
		next := last.Sequence + 1 + rand.Int64N(8)
		awaitCommit("new commits", func(s snapshot) bool { return s.Sequence >= next })
		if kill%3 == 2 {
			awaitCommit("a merge", func(s snapshot) bool { return s.Sequence >= next && s.isMerge() })
		}
		victim := rand.N(len(c.Nodes))
		select {
		case <-c.Nodes[victim].Exited():
			t.Fatalf("node %d has exited by itself", victim+1)
		default:
		}
		c.Nodes[victim].Kill()
		c.Nodes[victim].Start()
	}
	elapsed := time.Since(began)
	stopLoad()

	// These transactions end any open one, and the second marks the end of each partition.
	e.version.Store(int64(len(eventFields) - 1))
	must.Eventually(c.t, "an aborted transaction", func() error { return w.write(e.next(), kgo.TryAbort) })
	must.Eventually(c.t, "the last transaction", func() error {
		records := e.next()
		err := w.write(records, kgo.TryCommit)
		for _, r := range records {
			p.ends[r.Partition] = r.Offset + 1
		}
		return err
	})
	want := consumeEvents(p)
	current := p.awaitCleanup(maxEventFiles)
	expect(t, allReaders, p.query(), want, describeEventRow)
	t.Logf("%d kills in %v: %d rows, of which %d have errors; %d committed and %d aborted transactions; "+
		"%d snapshots with at least %d merges; %d data files remain",
		*kills, elapsed.Round(time.Second), len(want), current.count("moldau.error-rows"), w.committed.Load(),
		w.aborted.Load(), current.Sequence, len(merges), current.count("total-data-files"))
}
