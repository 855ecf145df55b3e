package node

import (
	"errors"
	"log/slog"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/service"
)

type idleService struct{ http.Handler }

func (idleService) Close() {}

// startTableNode starts a node with a store, and returns a table writer's interface to that node.
func startTableNode(t *testing.T, store *memstore.Store, overrides ...string) (*testNode, source.Broker) {
	t.Helper()
	opened := make(chan source.Broker, 1)
	n := &testNode{t: t, cfg: tieredConfig(t, store, overrides...)}
	hooks := nodehooks.Of(n.cfg)
	hooks.Services = service.Services{{
		Name: service.Iceberg, Path: "/iceberg", Eager: true, Open: func(h *service.Host) (service.Handler, error) {
			opened <- h.Node.Tables
			return idleService{http.NotFoundHandler()}, nil
		},
	}}
	n.cfg = nodehooks.With(n.cfg, hooks)
	n.start()
	return n, <-opened
}

func awaitTable(t *testing.T, b source.Broker, name string) (topic source.Topic) {
	t.Helper()
	must.Eventually(t, "the topic has a table", func() (ok bool) {
		topic, ok = b.Topic(name)
		return ok
	})
	return topic
}

func tableUpTo(end kafka.Offset) source.Progress {
	return source.Progress{Offsets: map[int32]kafka.Offset{0: end}}
}

func TestTableWriterSeesTopicsComeAndGo(t *testing.T) {
	t.Parallel()
	n, b := startTableNode(t, memstore.New())
	awaitChange := func(change func(), want ...string) {
		t.Helper()
		_, changed := b.Topics()
		change()
		<-changed
		if got, _ := b.Topics(); !slices.Equal(got, want) {
			t.Fatalf("the topics with tables are %v, want %v", got, want)
		}
	}
	alter := func(topic string, pairs ...string) {
		if err := n.alterTopic(topic, pairs...); err != nil {
			t.Fatal(err)
		}
	}
	n.createTopic("a", 1, nil)
	n.produce("a", 0, 7)
	awaitChange(func() { n.createTopic("b", 2, map[string]*string{"iceberg.enable": new("true")}) }, "b")
	awaitChange(func() { alter("a", "iceberg.enable", "true") }, "a", "b")
	if a := awaitTable(t, b, "a"); !a.HasReplica || !slices.Equal(a.Led, []source.Partition{{Stable: 7}}) {
		t.Errorf("the topic is %+v", a)
	}
	alter("a", "iceberg.schema.enable", "false")
	must.Eventually(t, "the writer sees the new setting", func() bool {
		return !awaitTable(t, b, "a").Config.UsesSchemas
	})
	awaitChange(func() { alter("a", "iceberg.enable", "false") }, "b")
	awaitChange(func() {
		if _, err := n.admin().DeleteTopic(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
	})
	err := n.alterTopic(kafka.RemoteLogMetadataTopic, "iceberg.enable", "true")
	if !errors.Is(err, kerr.InvalidConfig) {
		t.Errorf("enabling a table for an internal topic: %v", err)
	}
}

func TestTableHoldsBackRetentionButNotOffloading(t *testing.T) {
	t.Parallel()
	const count = 40_000
	n, b := startTableNode(t, memstore.New())
	n.createTopic("events", 1, offloadedTopic("iceberg.enable", "true", "retention.bytes", "1"))
	n.produce("events", 0, count, smallBatches()...)
	n.awaitOffloaded("events")
	log, id := n.firstLog("events"), awaitTable(t, b, "events").ID
	must.Eventually(t, "retention is held", log.IsRetentionHeld)
	if start := log.LogStartOffset(); start != 0 {
		t.Fatalf("the log starts at %d before the first report", start)
	}
	b.Publish(id, tableUpTo(count/2))
	must.Eventually(t, "retention deletes records", func() bool { return log.LogStartOffset() > 0 })
	if start := log.LogStartOffset(); start > count/2 || !log.IsRetentionHeld() {
		t.Fatalf("the log starts at %d, and held is %t", start, log.IsRetentionHeld())
	}
	b.Publish(id, tableUpTo(count))
	must.Eventually(t, "retention catches up", func() bool {
		return log.LogStartOffset() > count/2 && !log.IsRetentionHeld()
	})
}

// The table has 20 records of the first leader epoch, but the log has only 7 of them, as after an unclean election.
func TestRecordsAtReusedOffsetsAreHeld(t *testing.T) {
	t.Parallel()
	n, b := startTableNode(t, memstore.New())
	n.createTopic("events", 1, map[string]*string{"iceberg.enable": new("true")})
	n.produce("events", 0, 7)
	log := n.firstLog("events")
	_, err := log.Lead(1)
	must.OK(t, err)
	progress := tableUpTo(20)
	progress.LeaderEpochs = map[int32]kafka.LeaderEpoch{0: 0}
	b.Publish(awaitTable(t, b, "events").ID, progress)
	if got := log.HeldFrom(storage.Table); got != 7 {
		t.Errorf("the records from offset %d on are held, want 7", got)
	}
}

func TestTablesAreNotWrittenToAnUnmountedStore(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n, b := startTableNode(t, store)
	must.Eventually(t, "the store is writable", func() bool { return b.CheckWritable() == nil })
	must.OK(t, store.Delete(t.Context(), "_moldau/owners/1"))
	_ = n.broker.tier.CheckOwner(t.Context()) // The broker repeats this check every few seconds.
	if b.CheckWritable() == nil {
		t.Error("the store is writable although its owner object is gone")
	}
}

func TestTableHoldsBackCompactionOfTheTier(t *testing.T) {
	t.Parallel()
	const keys, count = 10_000, 50_000
	n, b := startTableNode(t, memstore.New())
	n.createTopic("events", 1,
		offloadedTopic("iceberg.enable", "true", "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.01"))
	for range count / keys {
		n.produce("events", 0, keys, smallBatches()...)
	}
	must.Eventually(t, "records are offloaded", func() bool {
		return n.firstLog("events").LocalLogStartOffset() > 3*keys
	})
	b.Publish(awaitTable(t, b, "events").ID, tableUpTo(2*keys))
	readFrom := func(offset int64) *kgo.Record {
		consumer := n.client(kgo.ConsumeTopics("events"), kgo.ConsumeStartOffset(kgo.NewOffset().At(offset)))
		defer consumer.Close()
		return consumer.PollRecords(t.Context(), 1).Records()[0]
	}
	must.Eventually(t, "the tier is compacted", func() bool { return readFrom(0).Offset > 0 })
	if got := readFrom(2 * keys).Offset; got != 2*keys {
		t.Errorf("the offsets from %d to %d were removed before they were in the table", 2*keys, got-1)
	}
}

func TestStoreCheckSkipsTables(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startTieredNode(t, store)
	n.createTopic("iceberg", 1, offloadedTopic())
	n.produce("iceberg", 0, 10_000, smallBatches()...)
	n.awaitOffloaded("iceberg")
	segment := objectsOf(store, "iceberg", ".log")[0]
	orphan := path.Dir(segment) + "/00000000000000000000-" + kafka.NewUUID().String() + ".log"
	store.Put(orphan, []byte("orphan"))
	store.Put(source.KeyPrefix+orphan, []byte("part of a table"))
	n.broker.tier.StartCheck(storetag.CheckArgs{})
	must.Eventually(t, "the check is finished", func() bool { return !n.storeStatus().Check.Finished.IsZero() })
	if got := n.storeStatus().Check; !slices.Equal(got.OrphanKeys, []string{orphan}) {
		t.Errorf("the result of the check is %+v", got)
	}
}

func TestBrokerWithoutTableWriterWarnsOnce(t *testing.T) {
	t.Parallel()
	warnings := &warningLog{seen: make(chan string, 100)}
	n := &testNode{t: t, cfg: tieredConfig(t, memstore.New())}
	n.cfg.Logger = slog.New(slog.NewTextHandler(warnings, nil))
	n.start()
	for _, topic := range []string{"a", "b"} {
		n.createTopic(topic, 1, map[string]*string{"iceberg.enable": new("true")})
		awaitTable(t, n.broker.tables, topic)
	}
	count := 0
	for len(warnings.seen) > 0 {
		count += strings.Count(<-warnings.seen, "cannot write tables")
	}
	if count != 1 {
		t.Errorf("the broker has logged %d warnings", count)
	}
}
