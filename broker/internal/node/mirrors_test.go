package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/mirror"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// testMirror is the mirror east, which copies the only partition of the topic orders.
type testMirror struct {
	*admin.Client
	mirrortag.Selection
	t     *testing.T
	spec  mirrortag.Spec
	saved []admin.DiscardKind
}

func newTestMirror(standby, source *testNode) *testMirror {
	return &testMirror{
		Client: admin.New(standby.client(), admin.Options{}), Selection: mirrortag.Selection{Mirror: "east"},
		t: standby.t, spec: mirrortag.Spec{
			Name: "east", SyncIntervalMs: 20,
			Source: map[string]string{"bootstrap.servers": source.Addr("PLAINTEXT").String()},
		},
	}
}

func startTestMirror(standby, source *testNode) *testMirror {
	m := newTestMirror(standby, source)
	must.OK(m.t, m.PutMirror(m.t.Context(), mirrortag.PutArgs{Spec: m.spec, Create: true}))
	return m
}

func (m *testMirror) await(end int64, halt mirrortag.Halt) {
	m.t.Helper()
	args := mirrortag.DescribeArgs{Selection: m.Selection, Partitions: true}
	must.Eventually(m.t, fmt.Sprintf("the copy ends at %d with the halt %q", end, halt), func() error {
		got := must.Get(m.DescribeMirror(m.t.Context(), args))(m.t)
		for _, t := range got.Topics {
			if t.Name == "orders" && t.Partitions[0].End == end && t.Partitions[0].Halt == halt {
				return nil
			}
		}
		return fmt.Errorf("%+v", got)
	})
}

func (m *testMirror) Commit() error { return nil }

func (m *testMirror) Save(_ *kgo.Record, kind admin.DiscardKind) error {
	m.saved = append(m.saved, kind)
	return nil
}

func (m *testMirror) failback(force bool, wantSaved int) {
	m.t.Helper()
	request := admin.FailbackRequest{Selection: m.Selection, Spec: &m.spec, Force: force}
	m.saved = nil
	must.OK(m.t, m.Failback(m.t.Context(), must.Get(m.PlanFailback(m.t.Context(), request))(m.t), m))
	if !slices.Equal(m.saved, slices.Repeat([]admin.DiscardKind{admin.DiscardCommitted}, wantSaved)) {
		m.t.Errorf("saved records of the kinds %v, want %d committed ones", m.saved, wantSaved)
	}
}

func (m *testMirror) failover() {
	m.t.Helper()
	must.Get(m.FailoverMirror(m.t.Context(), admin.StopMirrorRequest{Selection: m.Selection}))(m.t)
}

func TestMirrorHaltsAfterItsSourceIsRestored(t *testing.T) {
	t.Parallel()
	store, listeners := memstore.New(), []string{
		"listeners=PLAINTEXT://" + testport.Address(t) + ",CONTROLLER://localhost:0",
		"controller.quorum.bootstrap.servers=localhost:0",
	}
	source := startBackupNode(t, store, listeners...)
	source.createTopic("orders", 1, nil)
	source.produce("orders", 0, 3)
	createBackup(t, source.client())
	source.produce("orders", 3, 2)
	m := startTestMirror(startNode(t), source)
	m.await(5, "")

	source.stop()
	restored := startBackupNode(t, store, slices.Concat(listeners, drillSettings)...)
	restored.produce("orders", 3, 4)
	m.await(5, mirrortag.OtherCluster)
	m.failback(false, 2)
	m.await(7, "")
}

func TestRestoredStandbyNamesItsCopiesAndCanFollowAgain(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	source, standby := startNode(t), startBackupNode(t, store)
	source.createTopic("orders", 1, nil)
	source.produce("orders", 0, 3)
	startTestMirror(standby, source).await(3, "")
	createBackup(t, standby.client())

	restored := startBackupNode(t, store, drillSettings...)
	if got := restored.shared.restored.Mirrored; !slices.Equal(got, []string{"orders"}) {
		t.Errorf("the report names %v as mirrored", got)
	}
	source.produce("orders", 3, 2)
	m := newTestMirror(restored, source)
	m.failback(true, 0)
	m.await(5, "")
	checkContiguous(t, "orders", restored.consume("orders", 5), 5)
}

func TestPromotionWaitsForAPreparedTransaction(t *testing.T) {
	t.Parallel()
	source := startNode(t, twoPhaseSettings...)
	source.createTopic("orders", 1, nil)
	prepareOrder(t, source)
	m := startTestMirror(startNode(t), source)
	m.await(1, "")
	report := must.Get(m.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: m.Selection, DryRun: true}))(t)
	if got := fmt.Sprint(report.Readiness.Waiting); !strings.Contains(got, "two-phase commit") {
		t.Errorf("the promotion waits for %s", got)
	}
}

func TestDisklessTopicFailsOverAndBack(t *testing.T) {
	t.Parallel()
	for _, timestamps := range []string{"CreateTime", "LogAppendTime"} {
		t.Run(timestamps, func(t *testing.T) {
			t.Parallel()
			east, west := startTieredNode(t, memstore.New()), startTieredNode(t, memstore.New())
			east.createTopic("orders", 1,
				map[string]*string{"diskless.enable": new("true"), "message.timestamp.type": &timestamps})
			east.produce("orders", 0, 3)
			m := startTestMirror(west, east)
			m.await(3, "")
			m.failover()
			east.produce("orders", 100, 2)
			west.produce("orders", 3, 4)
			if first, _ := west.firstLog("orders").FirstReference(); first != 3 {
				t.Errorf("the promoted topic has references from offset %d on, want 3", first)
			}
			back := newTestMirror(east, west)
			back.failback(false, 2)
			back.await(7, "")
			checkContiguous(t, "orders", east.consume("orders", 7), 7)
		})
	}
}

func TestMirrorWithoutAStoreCopiesADisklessTopicAndRefusesReferences(t *testing.T) {
	t.Parallel()
	source, standby := startTieredNode(t, memstore.New()), startNode(t)
	source.createTopic("orders", 1, map[string]*string{"diskless.enable": new("true")})
	source.produce("orders", 0, 3)
	startTestMirror(standby, source).await(3, "")
	checkContiguous(t, "orders", standby.consume("orders", 3), 3)

	r := must.Get(standby.broker.replicas.Replica(kafka.TopicPartition{Topic: "orders"}))(t)
	_, epoch, _ := r.Leadership()
	b := record.NewBuilder(record.NewOptions(3))
	b.Append(1, nil, nil)
	err := r.AppendMirrored(record.NewReference(b.Build(), record.ObjectID{}, 0), epoch)
	if err == nil || !strings.Contains(err.Error(), "diskless reference") {
		t.Errorf("appending a reference returned %v", err)
	}
}

// offloadOrders moves all records of the topic orders to the object store.
func (n *testNode) offloadOrders() {
	n.t.Helper()
	must.OK(n.t, n.alterTopic("orders", "local.retention.ms", "1"))
	must.Eventually(n.t, "the records leave the disk", func() bool {
		log := n.firstLog("orders")
		return log.LocalLogStartOffset() == log.LogEndOffset()
	})
}

func TestFailbackSavesACommitThatOnlyASlowStoreCanRefute(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	east, west := startNode(t), startTieredNode(t, store)
	east.createTopic("orders", 1, nil)
	producer := east.client(kgo.TransactionalID("t"))
	transact(t, producer, "orders", "paid", 1)
	m := startTestMirror(west, east)
	m.await(1, "")
	m.failover()
	endTransaction(t, producer, kgo.TryCommit)
	must.OK(t, west.alterTopic("orders", "remote.storage.enable", "true"))
	west.offloadOrders()
	store.SetFaults(memstore.Faults{Latency: time.Second})
	newTestMirror(east, west).failback(false, 1)
}

func TestPastStableOffsetIsKnownOnDiskAndInTheStore(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New())
	n.createTopic("orders", 1, nil)
	must.OK(t, n.alterTopic("orders", "remote.storage.enable", "true"))
	log, producer := n.firstLog("orders"), n.client(kgo.TransactionalID("t"))
	// Each step gets its own segment. The transaction has the offsets 1 to 3.
	for _, step := range []func(){
		func() { n.produce("orders", 0, 1) },
		func() { transact(t, producer, "orders", "paid", 1) },
		func() { n.produce("orders", 1, 1) },
		func() { endTransaction(t, producer, kgo.TryCommit) },
		func() { n.produce("orders", 2, 1) },
	} {
		end := log.LogEndOffset()
		step()
		must.Eventually(t, "the batch is appended", func() bool { return log.LogEndOffset() > end })
		must.OK(t, log.Roll())
	}
	r := must.Get(n.broker.replicas.Replica(log.TopicPartition()))(t)
	check := func() {
		for end, want := range []kafka.Offset{0, 1, 1, 1, 4, 5} {
			if got := must.Get(r.StableOffsetAt(t.Context(), kafka.Offset(end)))(t); got != want {
				t.Errorf("got %d at offset %d, want %d; offloaded: %t", got, end, want, log.HasOffloaded())
			}
		}
	}
	check()
	n.offloadOrders()
	check()
}

func TestCycleWithARecopyKeepsGroupsAndOffersNoDuplicates(t *testing.T) {
	t.Parallel()
	east, west := startTieredNode(t, memstore.New()), startTieredNode(t, memstore.New())
	east.createTopic("orders", 1, nil)
	east.produce("orders", 0, 3)
	commitOffset(t, east.client(), "local", "orders", 2)
	forth := newTestMirror(west, east)
	forth.spec.Groups.Exclude = []string{"local"}
	must.OK(t, forth.PutMirror(t.Context(), mirrortag.PutArgs{Spec: forth.spec, Create: true}))
	forth.await(3, "")
	forth.failover()
	east.produce("orders", 100, 1)
	east.offloadOrders()
	west.produce("orders", 3, 2)

	back, oldID := newTestMirror(east, west), east.broker.replicas.Image().Topic("orders").ID
	back.failback(false, 1)
	must.Get(back.PromoteMirror(t.Context(), admin.StopMirrorRequest{Selection: back.Selection}))(t)
	if east.broker.replicas.Image().Topic("orders").ID == oldID {
		t.Fatal("the failback has not copied the topic again")
	}
	if got, _ := committedOffset(t, east.client(), "local", "orders"); got != 2 {
		t.Errorf("the local group has the offset %d, want 2", got)
	}
	west.offloadOrders()
	forth.failback(false, 0)
}

func TestRecoveredCopyKeepsTheLeaderEpochsOfItsSource(t *testing.T) {
	t.Parallel()
	east, west := startTieredNode(t, memstore.New()), startLosingNode(t, nil, "other")
	east.createTopic("orders", 1, map[string]*string{"diskless.enable": new("true")})
	east.produce("orders", 0, 1)
	startTestMirror(west.testNode, east).await(1, "")
	west.stopAndLose("orders")
	west.start()
	east.produce("orders", 1, 2)
	newTestMirror(west.testNode, east).await(3, "")
	if epoch, _ := west.firstLog("orders").EpochForOffset(2); epoch != 0 {
		t.Errorf("the copy has assigned the source's last record to the leader epoch %d, want 0", epoch)
	}
}

// The coordinator of a group can learn of a failover before the broker that copies the offsets does.
func TestOffsetsThatArriveAfterAFailoverAreReportedAsNotCopied(t *testing.T) {
	t.Parallel()
	source, standby := startNode(t), startNode(t)
	source.createTopic("orders", 1, nil)
	source.produce("orders", 0, 1)
	m := startTestMirror(standby, source)
	m.await(1, "")
	must.Get(m.FailoverMirror(t.Context(), admin.StopMirrorRequest{Selection: m.Selection}))(t)
	standby.consume("orders", 1, kgo.ConsumerGroup("local")) // This starts the coordinator.

	late := group.Saved{Group: "billing", Offsets: []group.SavedOffset{
		{TopicID: standby.broker.replicas.Image().Topic("orders").ID, Offset: 1},
	}}
	args := mirror.ImportArgs{Groups: []group.Saved{late}}
	if failed := must.Get(standby.broker.mirrors.ImportOffsets(t.Context(), args))(t); !failed["billing"].IsTooLate {
		t.Errorf("got the failures %+v", failed)
	}
}
