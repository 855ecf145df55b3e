package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/nodehooks"
)

// startNodeOn starts a node on fsys, with the log directories /a and /b.
func startNodeOn(t *testing.T, fsys vfs.FS, overrides ...string) *testNode {
	t.Helper()
	n := prepareNodeOn(t, fsys, overrides...)
	n.start()
	return n
}

// prepareNodeOn configures a node as startNodeOn does, but does not start it.
func prepareNodeOn(t *testing.T, fsys vfs.FS, overrides ...string) *testNode {
	t.Helper()
	return &testNode{
		t: t,
		cfg: nodehooks.With(Config{Logger: testLogger(t), Overrides: append([]string{
			"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=", "log.dirs=/a,/b",
			"controller.quorum.bootstrap.servers=localhost:0",
		}, overrides...)}, nodehooks.Hooks{FS: fsys}),
	}
}

// history records the writes that a node has acknowledged to clients. It is safe for concurrent use.
type history struct {
	mu sync.Mutex
	// acked holds the values of the acknowledged records.
	acked map[string]bool
	// topics maps the topics whose creation was acknowledged to their IDs. deleted holds the topics whose deletion was
	// acknowledged.
	topics  map[string]kadm.TopicID
	deleted map[string]bool
	// committed maps each partition to the last offset that the test's consumer group (crashGroup) committed
	// successfully.
	committed map[int32]int64
}

func newHistory() *history {
	return &history{
		acked:     map[string]bool{},
		topics:    map[string]kadm.TopicID{},
		deleted:   map[string]bool{},
		committed: map[int32]int64{},
	}
}

func (h *history) snapshot() *history {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &history{
		acked:     maps.Clone(h.acked),
		topics:    maps.Clone(h.topics),
		deleted:   maps.Clone(h.deleted),
		committed: maps.Clone(h.committed),
	}
}

func (h *history) update(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

const (
	crashTopic      = "load"
	crashGroup      = "group"
	crashPartitions = 4
)

var sequence atomic.Int64

// produceLoad produces one record at a time until ctx is canceled.
func (h *history) produceLoad(ctx context.Context, cl *kgo.Client) error {
	for ctx.Err() == nil {
		value := fmt.Sprintf("%d-%s", sequence.Add(1), strings.Repeat("x", 100))
		if err := cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
			return err
		}
		h.update(func() { h.acked[value] = true })
	}
	return nil
}

// commitOnceLoaded commits offsets for the test's consumer group (crashGroup). It retries while the group coordinator
// returns COORDINATOR_LOAD_IN_PROGRESS.
func commitOnceLoaded(ctx context.Context, admin *kadm.Client, offsets kadm.Offsets) error {
	return commitGroup(ctx, admin, crashGroup, offsets)
}

func commitGroup(ctx context.Context, admin *kadm.Client, group string, offsets kadm.Offsets) error {
	for {
		err := admin.CommitAllOffsets(ctx, group, offsets)
		if ctx.Err() != nil && errors.Is(err, kerr.UnknownTopicOrPartition) {
			// kadm reports this error when the context ends while it looks up the topic ID.
			return ctx.Err()
		}
		if !errors.Is(err, kerr.CoordinatorLoadInProgress) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// commitLoad commits increasing offsets until ctx is canceled.
func (h *history) commitLoad(ctx context.Context, admin *kadm.Client) error {
	for at := int64(1); ctx.Err() == nil; at++ {
		partition := int32(at % crashPartitions)
		offsets := kadm.Offsets{}
		offsets.AddOffset(crashTopic, partition, at, -1)
		if err := commitOnceLoaded(ctx, admin, offsets); err != nil {
			return err
		}
		h.update(func() { h.committed[partition] = at })
	}
	return nil
}

// topicLoad creates topics and deletes about every third one, until ctx is canceled.
func (h *history) topicLoad(ctx context.Context, admin *kadm.Client) error {
	for ctx.Err() == nil {
		i := sequence.Add(1)
		topic := fmt.Sprintf("topic-%d", i)
		created, err := admin.CreateTopic(ctx, 2, 1, nil, topic)
		if err != nil {
			return err
		}
		h.update(func() { h.topics[topic] = created.ID })
		if i%3 != 0 {
			continue
		}
		// Remove the topic from the expected topics first. After a crash during the DeleteTopics request, the topic may
		// or may not exist.
		h.update(func() { delete(h.topics, topic) })
		if _, err := admin.DeleteTopic(ctx, topic); err != nil {
			return err
		}
		h.update(func() { h.deleted[topic] = true })
	}
	return nil
}

// check verifies that the node still has every acknowledged write that h has recorded. The node may also have
// unacknowledged writes.
func (h *history) check(t *testing.T, n *testNode) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	admin := n.admin()
	topics, err := admin.ListTopics(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for topic, id := range h.topics {
		if found, ok := topics[topic]; !ok || found.Err != nil || found.ID != id {
			t.Errorf("topic %s with id %v is lost: %+v", topic, id, found)
		}
	}
	for topic := range h.deleted {
		if topics.Has(topic) {
			t.Errorf("deleted topic %s has reappeared", topic)
		}
	}
	for name, topic := range topics {
		for _, p := range topic.Partitions {
			if p.Err != nil || p.Leader != 1 {
				t.Errorf("partition %s-%d: leader %d, %v", name, p.Partition, p.Leader, p.Err)
			}
		}
	}
	committed, err := admin.FetchOffsets(ctx, crashGroup)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		t.Fatal(err)
	}
	for partition, want := range h.committed {
		if o, ok := committed.Lookup(crashTopic, partition); !ok || o.Err != nil || o.At < want {
			t.Errorf("partition %d: the group's offset is %+v, want %d or more", partition, o, want)
		}
	}
	h.checkRecords(t, readAll(t, n, crashTopic))
}

// checkRecords verifies that the offsets are contiguous, that no record is duplicated, and that every acknowledged
// record is present.
func (h *history) checkRecords(t *testing.T, byPartition map[int32][]*kgo.Record) {
	t.Helper()
	seen := map[string]bool{}
	for partition, records := range byPartition {
		for i, r := range records {
			if r.Offset != records[0].Offset+int64(i) {
				t.Fatalf("partition %d: record %d has offset %d, the first one %d",
					partition, i, r.Offset, records[0].Offset)
			}
			if seen[string(r.Value)] {
				t.Errorf("record %.20s... is duplicated", r.Value)
			}
			seen[string(r.Value)] = true
		}
	}
	for value := range h.acked {
		if !seen[value] {
			t.Errorf("acknowledged record %.20s... is lost", value)
		}
	}
}

// readAll reads a topic from its start to its current end.
func readAll(t *testing.T, n *testNode, topic string) map[int32][]*kgo.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	admin := n.admin()
	starts, err := admin.ListStartOffsets(ctx, topic)
	if err != nil || starts.Error() != nil {
		t.Fatal(err, starts.Error())
	}
	var ends kadm.ListedOffsets
	must.Eventually(t, "a new leader knows its high watermark (KIP-207)", func() bool {
		ends, err = admin.ListEndOffsets(ctx, topic)
		return !errors.Is(ends.Error(), kerr.OffsetNotAvailable)
	})
	if err != nil || ends.Error() != nil {
		t.Fatal(err, ends.Error())
	}
	total := 0
	ends.Each(func(o kadm.ListedOffset) {
		start, _ := starts.Lookup(o.Topic, o.Partition)
		total += int(o.Offset - start.Offset)
	})
	return n.consume(topic, total)
}
