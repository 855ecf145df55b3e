package node

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestShareGroupLagMetricReflectsAcknowledgements(t *testing.T) {
	t.Parallel()
	n := startNode(t, "moldau.http.listener=localhost:0", "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1",
		"group.share.record.lock.duration.ms=60000")
	n.createTopic("jobs", 1, nil)
	n.produce("jobs", 0, 10)
	admin := n.admin()
	must.Eventually(t, "the share group is created", func() bool {
		errs, err := admin.AlterShareGroupOffsets(t.Context(), "workers", offsetsOf("jobs", 0))
		return err == nil && errs["jobs"][0] == nil
	})
	member := n.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	records := member.PollFetches(t.Context()).Records()
	if len(records) != 10 {
		t.Fatalf("%d records", len(records))
	}
	member.MarkAcks(kgo.AckAccept, records[0], records[1], records[5])
	member.FlushAcks(t.Context())

	req := kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "jobs", Partitions: []int32{0}}},
	}
	observed.Put(&req.UnknownTags, observed.ShareGroup("workers"))
	observed.Put(&req.Topics[0].UnknownTags, observed.PartitionOffsets{})
	resp, err := req.RequestWith(t.Context(), n.client().SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	seen, _ := observed.Get[observed.Partition](&resp.Topics[0].Partitions[0].UnknownTags)
	q := seen.Queue
	if q == nil || seen.Unread != 2 || q.Lag != 7 || q.Acquired != 7 || q.Accepted != 3 || q.AcquiredBy == "" {
		t.Errorf("unread from %d: %+v", seen.Unread, q)
	}

	member.MarkAcks(kgo.AckRelease)
	member.Close()
	n.restart() // Restart the node to check that the share group's lag is reported even when no member is fetching.
	labels := []string{"group", "workers", "topic", "jobs", "partition", "0"}
	var s *scrape
	must.Eventually(t, "the lag is shown", func() bool {
		s = n.scrape()
		return s.has("moldau_group_lag_seconds", labels...)
	})
	s.want(2, "moldau_group_offset", labels...)
	s.want(7, "moldau_group_lag", labels...)
}

func TestPartitionThatIsAddedToAQueueWithoutWorkersCounts(t *testing.T) {
	t.Parallel()
	n := startNode(t, "moldau.http.listener=localhost:0", "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1")
	n.createTopic("jobs", 1, nil)
	must.Eventually(t, "the share group is created", func() bool {
		errs, err := n.admin().AlterShareGroupOffsets(t.Context(), "workers", offsetsOf("jobs", 0))
		return err == nil && errs["jobs"][0] == nil
	})
	cl := admin.New(n.client(), admin.Options{})
	jobs := admin.Selection{Names: []string{"jobs"}}
	must.Get(cl.AddPartitions(t.Context(), admin.AddPartitionsRequest{Selection: jobs, Add: 1}))(t)
	producer := n.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for range 3 {
		must.OK(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Partition: 1}).FirstErr())
	}

	s := n.scrape()
	s.want(0, "moldau_share_due_records", "group", "workers", "topic", "jobs", "partition", "0")
	s.want(3, "moldau_share_due_records", "group", "workers", "topic", "jobs", "partition", "1")
	cl = admin.New(n.client(), admin.Options{}) // This client has no cached metadata.
	if q := must.Get(cl.DescribeQueue(t.Context(), "workers"))(t); *q.Waiting != 3 {
		t.Errorf("%d records are waiting, want 3", *q.Waiting)
	}
	if g := must.Get(cl.ListGroups(t.Context(), admin.ListGroupsRequest{}))(t)[0]; *g.Lag != 3 {
		t.Errorf("the lag is %d, want 3", *g.Lag)
	}
}

func TestRecordsThatAShareGroupSkipsAreCounted(t *testing.T) {
	t.Parallel()
	n := startNode(t, "moldau.http.listener=localhost:0", "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1", "group.share.delivery.count.limit=2",
		"group.share.record.lock.duration.ms=60000")
	n.createTopic("jobs", 1, nil)
	n.produce("jobs", 0, 10)
	must.Eventually(t, "the share group is created", func() bool {
		errs, err := n.admin().AlterShareGroupOffsets(t.Context(), "workers", offsetsOf("jobs", 0))
		return err == nil && errs["jobs"][0] == nil
	})
	_, err := n.admin().DeleteRecords(t.Context(), offsetsOf("jobs", 7))
	must.OK(t, err)
	member := n.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	for deliveries := 0; deliveries < 2*3; {
		deliveries += member.PollFetches(t.Context()).NumRecords()
		member.MarkAcks(kgo.AckRelease)
		must.OK(t, member.FlushAcks(t.Context()))
	}
	s := n.scrape()
	for reason, want := range map[string]float64{"deleted": 7, "delivery_limit": 3, "dead_letter_failed": 0} {
		s.want(want, "moldau_share_skipped_records_total", "reason", reason)
		if at := s.value("moldau_share_last_skip_timestamp_seconds", "reason", reason); (at > 0) != (want > 0) {
			t.Errorf("the time of the last skip for the reason %s is %v", reason, at)
		}
	}
}

func TestRestoreKeepsBackoffAndProgressOfShareGroup(t *testing.T) {
	t.Parallel()
	store := memstore.New()
	old := startBackupNode(t, store)
	must.Get(old.client().Request(t.Context(), &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "moldau.share.retry.backoff.ms", Value: new("900000")},
				{Name: "moldau.share.record.max.age.ms", Value: new("3600000")},
			},
		}},
	}))(t)
	old.createTopic("jobs", 1, map[string]*string{"remote.storage.enable": new("true")})
	produce := func(n int, age time.Duration) {
		client := old.client()
		for range n {
			r := &kgo.Record{Topic: "jobs", Timestamp: time.Now().Add(-age)}
			must.OK(t, client.ProduceSync(t.Context(), r).FirstErr())
		}
	}
	produce(2, 2*time.Hour)
	produce(5, 0)
	must.Eventually(t, "the share group is created", func() bool {
		errs, err := old.admin().AlterShareGroupOffsets(t.Context(), "workers", offsetsOf("jobs", 0))
		return err == nil && errs["jobs"][0] == nil
	})
	member := old.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	records := member.PollFetches(t.Context()).Records()
	member.MarkAcks(kgo.AckRelease, records[0])
	member.MarkAcks(kgo.AckAccept, records[1:]...)
	must.OK(t, member.FlushAcks(t.Context()))
	member.Close()
	produce(3, 0)
	createBackup(t, old.client())

	n := startBackupNode(t, store, append([]string{"moldau.http.listener=localhost:0"}, drillSettings...)...)
	labels := []string{"group", "workers", "topic", "jobs", "partition", "0"}
	var s *scrape
	must.Eventually(t, "the lag is shown", func() bool {
		s = n.scrape()
		return s.has("moldau_group_lag", labels...)
	})
	s.want(4, "moldau_group_lag", labels...)
	s.want(3, "moldau_share_due_records", labels...)
	s.want(1, "moldau_share_retrying_records", labels...)
	s.want(2, "moldau_share_expired_records_total", labels...)
}

func TestRecordsInTheObjectStoreExpire(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New(), "moldau.diskless.upload.interval.ms=1")
	n.createTopic("tiered", 1, offloadedTopic("moldau.queue.enable", "true"))
	n.createTopic("diskless", 1, map[string]*string{"diskless.enable": new("true"), "moldau.queue.enable": new("true")})
	for _, topic := range []string{"tiered", "diskless"} {
		past := []kgo.RecordHeader{{Key: "expires-at", Value: []byte("2001-01-01T00:00:00Z")}}
		must.OK(t, n.client().ProduceSync(t.Context(),
			&kgo.Record{Topic: topic, Headers: past}, &kgo.Record{Topic: topic}).FirstErr())
		if topic == "tiered" {
			n.produce(topic, 2, 20_000, smallBatches()...)
			n.awaitOffloaded(topic)
		}
		n.alterGroup(topic, "share.auto.offset.reset", "earliest")
		fetches := n.client(kgo.ShareGroup(topic), kgo.ConsumeTopics(topic)).PollFetches(t.Context())
		must.OK(t, fetches.Err())
		if first := fetches.Records()[0].Offset; first != 1 {
			t.Errorf("the first record of %s has the offset %d, want 1", topic, first)
		}
	}
}
