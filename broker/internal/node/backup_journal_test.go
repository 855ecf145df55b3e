package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// journalSettings enable the journal. Periodic restore points are too rare to occur in a test.
var journalSettings = []string{
	"moldau.backup.interval.ms=3600000", "moldau.diskless.journal.interval.ms=20",
	"moldau.diskless.upload.interval.ms=1", "moldau.diskless.cleanup.interval.ms=20",
}

// startJournaledNode starts a node with diskless topics, and waits for the restore point that they cause.
func startJournaledNode(t *testing.T, store *memstore.Store, topics ...string) *testNode {
	n := startBackupNode(t, store, journalSettings...)
	for _, topic := range topics {
		n.createTopic(topic, 1, map[string]*string{"diskless.enable": new("true")})
	}
	n.awaitCoveredPartitions(len(topics))
	return n
}

func (n *testNode) awaitCoveredPartitions(count int) {
	n.t.Helper()
	must.Eventually(n.t, "a restore point has the partitions", func() bool {
		m := n.broker.restorePoints.Newest()
		return m != nil && m.Partitions == count
	})
}

func keysBelow(store *memstore.Store, prefix string) []string {
	return slices.DeleteFunc(store.Keys(), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// awaitJournal waits until the ends of a topic's partitions in the journal add up to total.
func awaitJournal(t *testing.T, store *memstore.Store, topic string, total int) {
	t.Helper()
	must.Eventually(t, "the journal has the records of "+topic, func() bool {
		ends, sum := map[int32]kafka.Offset{}, 0
		for _, key := range keysBelow(store, journal.Prefix) {
			data, err := objstore.ReadAll(t.Context(), store, key, math.MaxInt32)
			if err != nil {
				return false
			}
			for _, e := range must.Get(journal.Decode(data))(t).Entries {
				if p := e.Partition.Partition; e.Topic == topic && e.To > ends[p] {
					sum, ends[p] = sum+int(e.To-ends[p]), e.To
				}
			}
		}
		return sum >= total
	})
}

func failCreates(store *memstore.Store, prefix string) {
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == memstore.Create && strings.HasPrefix(op.Key, prefix) {
			return memstore.FailBefore
		}
		return memstore.None
	}})
}

// checkRecovered fails the test unless a topic with one partition has exactly count records of produce.
func (n *testNode) checkRecovered(topic string, count int) {
	n.t.Helper()
	if end := n.firstLog(topic).LogEndOffset(); int(end) != count {
		n.t.Fatalf("%s ends at %d, want %d; the report is %+v", topic, end, count, n.shared.restored.Journal)
	}
	checkContiguous(n.t, topic, n.consume(topic, count), count)
}

// checkMissing fails the test unless the report of the restore has exactly one line for each prefix.
func (n *testNode) checkMissing(prefixes ...string) {
	n.t.Helper()
	if got := n.shared.restored.Journal.Missing; !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
		n.t.Errorf("the report lists %q as missing, want %q", got, prefixes)
	}
}

// A cluster loses a broker and then all disks under load, while segments are consolidated and objects are deleted.
func TestJournalSurvivesTheLossOfAllDisks(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupCluster(t, store, append(slices.Clone(journalSettings), "moldau.diskless.segment.ms=50")...)
	client := old.client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0))
	old.createTopic(client, "orders", 3, map[string]*string{"diskless.enable": new("true")})
	old.nodes[0].awaitCoveredPartitions(3)
	var acked atomic.Int64
	var producing sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer producing.Wait()
	defer stop()
	defer client.Close()
	log := old.nodes[0].firstLog("orders")
	producing.Go(func() {
		for pause.For(ctx, time.Millisecond) == nil {
			// On a busy machine, each record gets a segment of its own, and consolidation would never catch up.
			if log.LogEndOffset() > log.LocalLogStartOffset()+20 {
				continue
			}
			r := &kgo.Record{Topic: "orders", Value: fmt.Append(nil, "orders/", acked.Load())}
			if client.ProduceSync(t.Context(), r).FirstErr() != nil {
				return
			}
			acked.Add(1)
		}
	})
	awaitConsolidation := func() {
		end := log.LogEndOffset()
		must.Eventually(t, "new references leave the disk", func() bool { return log.LocalLogStartOffset() > end+10 })
	}
	awaitConsolidation()
	first := []string{keysBelow(store, journal.Prefix)[0], keysBelow(store, objects.Prefix)[0]}
	must.Eventually(t, "a later point lets the journal and the objects go", func() bool {
		createBackup(t, client)
		awaitConsolidation()
		return !slices.ContainsFunc(store.Keys(), func(key string) bool { return slices.Contains(first, key) })
	})
	point := old.nodes[0].broker.restorePoints.Newest().ID
	awaitConsolidation()
	old.nodes[1].stopAbruptly()
	old.nodes[1] = nil
	awaitConsolidation()
	count := int(acked.Load())
	for _, i := range []int{0, 2} {
		for _, r := range old.nodes[i].broker.replicas.Replicas() {
			if _, _, isLeader := r.Leadership(); isLeader {
				must.OK(t, old.nodes[i].broker.journal.FlushJournal(t.Context(), r, r.Log().HighWatermark()))
			}
		}
	}
	for _, i := range []int{0, 2} {
		old.nodes[i].stopAbruptly()
		old.nodes[i] = nil
	}
	client.Close()
	stop()

	restored := startBackupCluster(t, store, slices.Concat(journalSettings, restoreSettings)...)
	byPartition := map[int32][]*kgo.Record{}
	for _, r := range readCommitted(t, restored.client, "orders") {
		byPartition[r.Partition] = append(byPartition[r.Partition], r)
	}
	checkContiguous(t, "orders", byPartition, count)
	for _, n := range restored.nodes {
		n.checkMissing()
		if r := n.shared.restored; r.Point.ID != point || len(r.Journal.LastWrites) != 3 {
			t.Errorf("got the point %s with %+v, want %s with the journal of all brokers", r.Point.ID, r.Journal, point)
		}
	}
}

func TestJournalServesDrillsAndRepeatedRestores(t *testing.T) {
	t.Parallel()
	store, restore := memstore.New(), slices.Concat(journalSettings, restoreSettings)
	n := startJournaledNode(t, store, "orders")
	n.createTopic(kafka.SchemasTopic, 1, map[string]*string{"cleanup.policy": new("compact")})
	write := func(round int) {
		n.produce(kafka.SchemasTopic, round, 1)
		n.produce("orders", 10*round, 10)
	}
	write(0)
	point := createBackup(t, n.client())
	write(1)
	awaitJournal(t, store, "orders", 20)
	drill := startBackupNode(t, store, slices.Concat(journalSettings, drillSettings)...)
	drill.checkRecovered("orders", 20)
	drill.produce("orders", 100, 5)
	drill.stop()
	for round := 2; round < 4; round++ {
		write(round)
		n.stop()
		n = startBackupNode(t, store, restore...)
		n.checkRecovered("orders", 10*(round+1))
		n.checkMissing()
		// Each restore adds a record for its gap.
		checkContiguous(t, kafka.SchemasTopic, n.consume(kafka.SchemasTopic, 2*round), round+1)
		if got := n.shared.restored.Point.ID; got != point.ID {
			t.Errorf("the restore has used the point %s, want %s", got, point.ID)
		}
	}
	n.stop()
	n = startBackupNode(t, store, append(restore, "moldau.restore.point="+point.ID)...)
	n.checkRecovered("orders", 10)
	n.produce("orders", 10, 3)
	n.stop()
	startBackupNode(t, store, restore...).checkRecovered("orders", 13) // The discarded records do not return.
}

func TestJournalReportsWhatIsMissing(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startJournaledNode(t, store, "app-counts-changelog", "gap", "lost")
	for topic, prefix := range map[string]string{"gap": journal.Prefix, "lost": objects.Prefix} {
		for i := range 3 {
			n.produce(topic, i, 1)
			awaitJournal(t, store, topic, i+1)
			if i == 1 {
				must.OK(t, store.Delete(t.Context(), slices.Max(keysBelow(store, prefix))))
			}
		}
	}
	failCreates(store, "_moldau/restore-points/")
	n.createTopic("new", 1, map[string]*string{"diskless.enable": new("true")})
	n.produce("new", 0, 1)
	n.produce("app-counts-changelog", 0, 1)
	n.stop()
	must.OK(t, store.Replace(t.Context(), journal.Prefix+"damaged", []byte("damaged")))
	n = startBackupNode(t, store, drillSettings...)
	n.checkRecovered("gap", 1)
	n.checkRecovered("lost", 1)
	n.checkRecovered("app-counts-changelog", 0)
	n.checkMissing("any records in the unreadable objects", "app-counts-changelog: the state",
		"gap-0: offsets 1 to 2, because the journal", "lost-0: offsets 1 to 2, because the object", "new: the topic")
}

func TestJournalReportNamesALeaderThatHasWrittenNothing(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	failCreates(store, journal.Prefix)
	startJournaledNode(t, store, "orders").stop()
	store.Put(journal.Prefix+"other", (&journal.Object{Broker: 2}).Encode())
	got := startBackupNode(t, store, drillSettings...).shared.restored.Journal.LastWrites
	if !slices.Equal(got, []string{"broker 1 before the point"}) {
		t.Errorf("the journal ends with %q", got)
	}
}

func TestJournalReplaysTransactionsAndDeletions(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startJournaledNode(t, store, "emptied", "payments", "trimmed")
	producer := n.client(kgo.TransactionalID("shop"))
	transact(t, producer, "payments", "committed", 2)
	n.produce("trimmed", 0, 10)
	commitOffset(t, n.client(), "billing", "trimmed", 7)
	createBackup(t, n.client())
	endTransaction(t, producer, kgo.TryCommit)
	transact(t, producer, "payments", "aborted", 3)
	endTransaction(t, producer, kgo.TryAbort)
	transact(t, producer, "payments", "open", 4)
	n.produce("trimmed", 10, 10)
	n.produce("emptied", 0, 15)
	var starts kadm.Offsets
	starts.AddOffset("trimmed", 0, 15, -1)
	starts.AddOffset("emptied", 0, 15, -1)
	must.OK(t, must.Get(n.admin().DeleteRecords(t.Context(), starts))(t).Error())
	n.stop()
	n = startBackupNode(t, store, restoreSettings...)
	n.checkMissing(`trimmed: the deleted records at the offsets of the group "billing"`)
	if got, _ := committedOffset(t, n.client(), "billing", "trimmed"); got != 15 {
		t.Errorf("the group continues at %d, want the log start offset 15", got)
	}
	if got := n.shared.restored.Journal.Transactional; !slices.Equal(got, []string{"payments"}) {
		t.Errorf("the report warns about the transactions of %v", got)
	}
	n.restart()
	for topic, want := range map[string][2]int{"payments": {0, 2}, "trimmed": {15, 5}, "emptied": {15, 0}} {
		got := [2]int{int(n.firstLog(topic).LogStartOffset()), len(readCommitted(t, n.client, topic))}
		if got != want {
			t.Errorf("%s: the start offset and the number of records are %v, want %v", topic, got, want)
		}
	}
}

func TestJournalRestoresRelaxedRetention(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startJournaledNode(t, store, "compacted", "relaxed", "tightened")
	must.OK(t, n.alterTopic("compacted", "cleanup.policy", "compact"))
	must.OK(t, n.alterTopic("relaxed", "retention.bytes", "1000000"))
	createBackup(t, n.client())
	n.produce("relaxed", 0, 1)
	awaitJournal(t, store, "relaxed", 1)
	must.OK(t, n.alterTopic("compacted", "cleanup.policy", "delete"))
	must.OK(t, n.alterTopic("tightened", "retention.ms", "3600000"))
	must.OK(t, n.alterTopic("relaxed", "retention.ms", "-1", "retention.bytes", "2000000"))
	must.Eventually(t, "the logs have the settings", func() bool {
		return n.firstLog("relaxed").Config().RetentionMs < 0
	})
	n.stop()
	n = startBackupNode(t, store, restoreSettings...)
	want := []string{
		"compacted (cleanup.policy=delete)", "relaxed (retention.ms=-1)", "relaxed (retention.bytes=2000000)",
	}
	if got := n.shared.restored.Journal.Settings; !slices.Equal(got, want) {
		t.Errorf("the report has the settings %q, want %q", got, want)
	}
	if c := n.firstLog("relaxed").Config(); c.RetentionMs != -1 || n.firstLog("compacted").Config().Cleanup.Compact {
		t.Error("the restored topics have the settings of the point")
	}
}

func TestJournalReplayResumesAfterARestart(t *testing.T) {
	t.Parallel()
	const count = 20 // A broker downloads fewer objects at a time.
	store := memstore.New()
	n := startJournaledNode(t, store, "orders")
	for i := range count {
		n.produce("orders", i, 1, kgo.ProducerLinger(0))
		awaitJournal(t, store, "orders", i+1)
	}
	n.stop()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	last := slices.Max(keysBelow(store, journal.Prefix))
	var reads atomic.Int64
	store.SetHook(func(ctx context.Context, op memstore.Op, phase memstore.Phase) {
		if op.Key == last && phase == memstore.Before && reads.Add(1) == 2 { // The first read is for the plan.
			interrupt()
			<-ctx.Done()
		}
	})
	n = newBackupNode(t, store, restoreSettings...)
	if _, err := Start(ctx, n.cfg); !errors.Is(err, context.Canceled) {
		t.Fatalf("the interrupted restore has returned %v", err)
	}
	n.start()
	n.checkRecovered("orders", count)
}

// The journal skips the ordinary batches, so each switch needs a restore point.
func TestJournalContinuesAfterEachSwitch(t *testing.T) {
	t.Parallel()
	const ordinary = 10
	store := memstore.New()
	n := startBackupNode(t, store, journalSettings...)
	n.createTopic("orders", 1, nil)
	count, uncompressed := 0, kgo.ProducerBatchCompression(kgo.NoCompression())
	for range 2 {
		n.switchJournaledTopic(false)
		n.produce("orders", count, ordinary-1, uncompressed)
		large := &kgo.Record{Topic: "orders", Key: make([]byte, 200_000)}
		large.Value = fmt.Append(nil, "orders/", count+ordinary-1)
		must.OK(t, n.client(uncompressed).ProduceSync(t.Context(), large).FirstErr())
		before := n.broker.restorePoints.Newest()
		n.switchJournaledTopic(true)
		n.produce("orders", count+ordinary, 1)
		must.Eventually(t, "there is a new point", func() bool { return n.broker.restorePoints.Newest() != before })
		n.produce("orders", count+ordinary+1, 1)
		count += ordinary + 2
	}
	n.stop()
	startBackupNode(t, store, drillSettings...).checkRecovered("orders", count)
}

func (n *testNode) switchJournaledTopic(isDiskless bool) {
	must.OK(n.t, n.alterTopic("orders", "diskless.enable", fmt.Sprint(isDiskless)))
	must.Eventually(n.t, "the log has switched", func() bool {
		_, hasReferences := n.firstLog("orders").FirstReference()
		return n.firstLog("orders").Config().Tier.Diskless == isDiskless && !hasReferences
	})
}

func TestJournalFailureDelaysConsolidation(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	n := startJournaledNode(t, store, "orders")
	failCreates(store, journal.Prefix)
	must.OK(t, n.alterTopic("orders", "segment.ms", "1"))
	n.produce("orders", 0, 10)
	n.awaitPartitionError("write the journal")
	awaitStatus := func(isFailing bool) {
		must.Eventually(t, "the status shows the state of the journal", func() bool {
			status := n.broker.diskless.Status()
			return (status.JournalError != "") == isFailing && (status.JournalLagMs > 0) == isFailing
		})
	}
	awaitStatus(true)
	store.SetFaults(memstore.Faults{})
	awaitStatus(false)
	n.awaitOffloaded("orders")
	n.stop()
	startBackupNode(t, store, drillSettings...).checkRecovered("orders", 10)
}

func TestJournalChoiceSurvivesAnInterruptedRestore(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startJournaledNode(t, store, "orders")
	old.produce("orders", 0, 1)
	point := createBackup(t, old.client())
	old.produce("orders", 1, 1)
	old.stop()
	restore := func(begunWith, resumedWith string) *testNode {
		ctx := interruptAtTakeover(t, store)
		n := newBackupNode(t, store, "moldau.restore.force=true", "moldau.restore.point="+begunWith,
			"moldau.backup.interval.ms=3600000")
		if _, err := Start(ctx, n.cfg); !errors.Is(err, context.Canceled) {
			t.Fatalf("the interrupted restore has returned %v", err)
		}
		store.SetFaults(memstore.Faults{})
		n.cfg.Overrides = append(n.cfg.Overrides, "moldau.restore.point="+resumedWith)
		n.start()
		return n
	}
	n := restore("latest", "")
	n.checkRecovered("orders", 2)
	n.stop()
	n = restore(point.ID, "latest")
	n.checkRecovered("orders", 1)
	n.checkMissing("any records of diskless topics after the point: --point skips the journal")
}

func TestJournalStatusReportsAnOverduePoint(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		n := newVirtualTieredNode(t, store, journalSettings...)
		n.start()
		failCreates(store, "_moldau/restore-points/")
		n.createTopic("orders", 1, map[string]*string{"diskless.enable": new("true")})
		isReported := func() bool { return strings.Contains(n.broker.diskless.Status().JournalError, "restore point") }
		time.Sleep(time.Second)
		if isReported() {
			t.Error("the status reports the normal delay of a point")
		}
		if lag := n.broker.diskless.Status().JournalLagMs; lag < 900 {
			t.Errorf("the lag is %d ms, although no restore could recover the topic for a second", lag)
		}
		must.Eventually(t, "the status reports the missing point", isReported)
		store.SetFaults(memstore.Faults{})
		must.Eventually(t, "a point ends the report", func() bool { return !isReported() })
	})
}

// A restarted leader cannot know whether the journal has the batches below the end of the tier.
func TestJournalRequestsADelayedPointAfterARestart(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := newVirtualTieredNode(t, memstore.New(), "moldau.backup.interval.ms=3600000",
			"moldau.diskless.segment.ms=50", "remote.log.manager.task.interval.ms=1000", "log.cleaner.backoff.ms=15000")
		n.start()
		n.createTopic("orders", 1, map[string]*string{"diskless.enable": new("true")})
		n.awaitCoveredPartitions(1)
		n.produce("orders", 0, 1)
		n.awaitOffloaded("orders")
		n.restart()
		for _, want := range []int{1, 2, 2} {
			time.Sleep(3 * time.Minute)
			if got := len(n.broker.restorePoints.Points()); got != want {
				t.Fatalf("got %d points, want %d", got, want)
			}
		}
	})
}

// countLines makes a node count its log lines that contain a text.
func countLines(cfg *Config, text string) *atomic.Int64 {
	count := new(atomic.Int64)
	cfg.Logger = slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if strings.Contains(string(line), text) {
			count.Add(1)
		}
	}), nil))
	return count
}

func TestLossOfAllReferencesIsLogged(t *testing.T) {
	t.Parallel()
	store, disk := memstore.New(), memfs.New()
	n := newBackupNode(t, store)
	n.cfg = nodehooks.With(n.cfg, nodehooks.Hooks{FS: disk, OpenStore: store.Opener()})
	losses := countLines(&n.cfg, "has no replica with references")
	n.start()
	write := func(topic string) {
		n.createTopic(topic, 1, map[string]*string{"diskless.enable": new("true")})
		n.produce(topic, 0, 3)
	}
	write("uploaded")
	createBackup(t, n.client())
	write("recent")
	n.stop()
	if losses.Load() > 0 {
		t.Error("a new partition counts as lost")
	}
	for _, name := range []string{"uploaded-0", "recent-0", ".kafka_cleanshutdown"} {
		must.OK(t, disk.RemoveAll("/data/"+name))
	}
	n.start()
	must.Eventually(t, "the loss in each topic is logged", func() bool { return losses.Load() >= 2 })
}

func TestPartitionWithoutReplicasIsRecoveredFromTheJournal(t *testing.T) {
	t.Parallel()
	store, disk := memstore.New(), memfs.New()
	n := newBackupNode(t, store, journalSettings...)
	n.cfg = nodehooks.With(n.cfg, nodehooks.Hooks{FS: disk, OpenStore: store.Opener()})
	n.start()
	topics := []string{"payments", "recent", "uploaded"}
	for _, topic := range topics {
		n.createTopic(topic, 1, map[string]*string{"diskless.enable": new("true")})
	}
	n.awaitCoveredPartitions(len(topics))
	n.produce("uploaded", 0, 3)
	createBackup(t, n.client())
	n.produce("uploaded", 3, 3)
	n.produce("recent", 0, 6)
	producer := n.client(kgo.TransactionalID("shop"))
	transact(t, producer, "payments", "committed", 2)
	endTransaction(t, producer, kgo.TryCommit)
	transact(t, producer, "payments", "open", 4)
	n.stop()
	for _, topic := range topics {
		must.OK(t, disk.RemoveAll("/data/"+topic+"-0"))
	}
	must.OK(t, disk.RemoveAll("/data/.kafka_cleanshutdown"))

	// While the journal is unreadable, the partitions wait, and the cleanup must keep their objects.
	var listings atomic.Int64
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == memstore.List && op.Key == objects.Prefix {
			listings.Add(1)
		}
		if op.Kind == memstore.Open && strings.HasPrefix(op.Key, journal.Prefix) {
			return memstore.FailBefore
		}
		return memstore.None
	}})
	n.start()
	n.awaitPartitionError("read the journal")
	if _, err := admin.New(n.client(), admin.Options{}).CreateBackup(t.Context()); err == nil {
		t.Error("a backup has succeeded without the lost records")
	}
	must.Eventually(t, "the cleanup has run", func() bool { return listings.Load() > 50 })
	store.SetFaults(memstore.Faults{})
	for _, topic := range topics[1:] {
		n.produce(topic, 6, 1)
		if end := n.firstLog(topic).LogEndOffset(); end != 7 {
			t.Fatalf("%s ends at %d, want 7", topic, end)
		}
		checkContiguous(t, topic, n.consume(topic, 7), 7)
	}
	n.produce("payments", 0, 1)
	endTransaction(t, producer, kgo.TryAbort)
	if got := readCommitted(t, n.client, "payments"); len(got) != 3 {
		t.Errorf("got %d committed records, want 3", len(got))
	}
}

func TestCopyWithReferencesCausesAWarning(t *testing.T) {
	t.Parallel()
	n := startJournaledNode(t, memstore.New(), "orders")
	n.produce("orders", 0, 1)
	n.stop()
	warnings := countLines(&n.cfg, "only references")
	n.markCopy(true)
	if got := warnings.Load(); got != 1 {
		t.Errorf("got %d warnings, want 1", got)
	}
}
