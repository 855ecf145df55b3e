package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestStatusAndMetricsDescribeTheTier(t *testing.T) {
	t.Parallel()
	const count, prefix = 20_000, "kafka_server_brokertopicmetrics_"
	store := memstore.New()
	n := startTieredNode(t, store, "moldau.http.listener=localhost:0", "moldau.metrics.max.topics=1")
	for _, topic := range []string{"events", "omitted"} {
		n.createTopic(topic, 1, offloadedTopic())
		n.produce(topic, 0, count, smallBatches()...)
		n.awaitOffloaded(topic)
	}
	n.consume("events", count)
	if err := store.Delete(t.Context(), objectsOf(store, "omitted", ".log")[0]); err != nil {
		t.Fatal(err)
	}
	client := admin.New(n.client(), admin.Options{})
	if check, err := client.CheckStore(t.Context(), storetag.CheckArgs{}); err != nil || len(check.Damaged) != 1 ||
		check.Verdict.Result != verdict.Disproven {
		t.Errorf("the check has returned %+v and %v", check, err)
	}
	status, err := client.StoreStatus(t.Context(), nil)
	if err != nil || len(status.Topics) != 2 || len(status.Partitions) > 0 || len(status.Damaged) != 1 {
		t.Fatalf("the status is %+v and %v", status, err)
	}
	events, other := status.Topics[0], status.Topics[1]
	s := n.scrape()
	s.want(float64(events.RemoteBytes), prefix+"remotelogsizebytes", "topic", "events")
	s.want(float64(events.RemoteBytes+other.RemoteBytes), prefix+"remotelogsizebytes")
	s.want(float64(events.RemoteSegments), prefix+"remotecopyrequests_total", "topic", "events")
	s.want(1, "moldau_store_healthy")
	s.want(1, "moldau_store_damaged_segments")
	if s.value(prefix+"remotefetchbytes_total") == 0 || s.has(prefix+"remotelogsizebytes", "topic", "omitted") {
		t.Error("the downloads are not counted, or moldau.metrics.max.topics is ignored")
	}
	if s.value("moldau_store_reads_total") == 0 || s.value("moldau_store_index_downloads_total") == 0 {
		t.Error("the reads of remote records or the downloads of indexes are not counted")
	}

	r, err := n.broker.replicas.Replica(kafka.TopicPartition{Topic: "events"})
	if err != nil {
		t.Fatal(err)
	}
	seen := r.Observe(0, replica.ReadCommitted)
	if seen.UnreadAge == 0 || seen.Retention.SizeBytes != events.LocalBytes+events.RemoteBytes {
		t.Errorf("the lag diagnosis ignores the offloaded records: %+v", seen)
	}
}

func TestNodeWithoutStoreExportsNoTierMetrics(t *testing.T) {
	t.Parallel()
	for name := range startNode(t).scrape().families {
		if strings.HasPrefix(name, "moldau_store_") || strings.Contains(name, "remotelog") {
			t.Errorf("%s is exported", name)
		}
	}
}

func TestStoreStatusIsPartialWithBrokerThatIsDown(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	c := newTestCluster(t, 3, staticVoters, tierSettings...)
	for i := range c.configs {
		c.configs[i] = nodehooks.With(c.configs[i], nodehooks.Hooks{FS: memfs.New(), OpenStore: store.Opener()})
	}
	c.start(0, 1, 2)
	c.createTopic(c.client(), "events", 6, nil)
	client := admin.New(c.nodes[0].client(kgo.RequestRetries(0)), admin.Options{})
	must.Eventually(t, "the partitions of all brokers are summed up", func() bool {
		status, err := client.StoreStatus(t.Context(), nil)
		return err == nil && len(status.Brokers) == 3 && len(status.Topics) == 1 && status.Topics[0].Partitions == 6
	})
	c.nodes[2].stop()
	// The result is complete if the metadata no longer lists the broker.
	// The client does not retry, so a call fails if it asks the stopped broker for the metadata.
	must.Eventually(t, "the status has the other two brokers", func() bool {
		status, err := client.StoreStatus(t.Context(), nil)
		return (err == nil || errors.Is(err, admin.ErrPartial)) && len(status.Brokers) == 2
	})
}

func TestPartitionWithoutLeaderMakesTheStatusAndTheCheckUnknown(t *testing.T) {
	testZoned(t, "ab", func(t *testing.T, c *zonedCluster) {
		c.place([]int32{1}, []int32{2})
		client := admin.New(c.client(), admin.Options{})
		wantUnknown := func(partitions int, want verdict.Result) {
			t.Helper()
			status, err := client.StoreStatus(t.Context(), nil)
			if got := status.Topics[0]; got.Partitions != 2 || got.UnknownPartitions != partitions ||
				errors.Is(err, admin.ErrPartial) != (partitions > 0) {
				t.Errorf("the status is %+v with the error %v", got, err)
			}
			if got := must.Get(client.CheckStore(t.Context(), storetag.CheckArgs{}))(t).Verdict; got.Result != want {
				t.Errorf("the verdict is %+v, want %v", got, want)
			}
		}
		wantUnknown(0, verdict.Proven)
		c.nodes[1].stop()
		time.Sleep(time.Minute)
		wantUnknown(1, verdict.Unknown)
	}, "rlmm.config.remote.log.metadata.topic.replication.factor=1")
}

func failOpens(store *memstore.Store, prefix string) {
	store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
		if op.Kind == memstore.Open && strings.HasPrefix(op.Key, prefix) {
			return memstore.FailBefore
		}
		return memstore.None
	}})
}

func TestExpiredPointIsKeptWhileTheOwnerIsUnknown(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		n := newVirtualTieredNode(t, store, "moldau.backup.retention.ms=60000")
		n.start()
		createBackup(t, n.client())
		time.Sleep(time.Second)
		createBackup(t, n.client())
		failOpens(store, "_moldau/owners/")
		time.Sleep(150 * time.Second)
		if got := len(n.broker.restorePoints.Points()); got != 2 {
			t.Errorf("%d of 2 points remain", got)
		}
		store.SetFaults(memstore.Faults{})
		time.Sleep(70 * time.Second)
		if got := len(n.broker.restorePoints.Points()); got != 1 {
			t.Errorf("%d points remain, want 1", got)
		}
	})
}

func TestDrillReportsAStoreThatFails(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	createBackup(t, startBackupNode(t, store).client())
	drill := startBackupNode(t, store, drillSettings...)
	failOpens(store, "")
	_ = drill.broker.tier.CheckOwner(t.Context()) // The broker repeats this check every few seconds.
	if drill.storeStatus().Error == "" {
		t.Error("the status has no error")
	}
	// A broker that joins at the end of a restore has not read the point yet.
	r := must.Get(drill.broker.backups.Load().Restore(t.Context(), func(string) {}))(t)
	if r == nil || r.Unknown == "" {
		t.Errorf("the report of the restore is %+v", r)
	}
}
