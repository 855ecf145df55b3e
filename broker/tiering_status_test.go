package broker

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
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
	if check, err := client.CheckStore(t.Context(), storetag.CheckArgs{}); err != nil || len(check.Damaged) != 1 {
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
	if seen := r.Observe(0); seen.UnreadAge == 0 || seen.Retention.SizeBytes != events.LocalBytes+events.RemoteBytes {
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
