package node

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestMetricsAndTrafficCountTheRecordsOfDisklessTopics(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t, memstore.New(), "moldau.http.listener=localhost:0", "broker.rack=a",
		"moldau.backup.interval.ms=0")
	n.createTopic("clicks", 1, map[string]*string{"diskless.enable": new("true")})
	n.produce("clicks", 0, 1000, kgo.ClientID("diskless_az=a"))
	n.consume("clicks", 1000)

	var clicks storetag.TopicTraffic
	req := rpc.NewRequest(storetag.Traffic, struct{}{})
	resp := sendRequest[*kmsg.DescribeClusterResponse](n.rawWithTopicNames(), req)
	for _, traffic := range must.Get(rpc.ResultOf(storetag.Traffic, resp))(t) {
		if traffic.Topic == "clicks" {
			clicks = traffic
		}
	}
	if clicks.BytesIn < 1000 || clicks.BytesOut < clicks.BytesIn || clicks.Batches == 0 || clicks.PeriodMs > 3_600_000 {
		t.Errorf("the traffic is %+v", clicks)
	}
	must.Eventually(t, "the leader has loaded the state of the tier", func() bool {
		return n.scrape().has("moldau_diskless_partitions", "topic", "clicks")
	})
	s := n.scrape()
	s.want(1, "moldau_diskless_partitions", "topic", "clicks")
	s.want(0, "moldau_diskless_failing", "operation", "upload")
	s.want(1, "moldau_diskless_failing", "operation", "journal") // The journal needs periodic backups.
	s.want(float64(clicks.BytesIn), "moldau_diskless_unconsolidated_bytes", "topic", "clicks")
	for _, name := range []string{"produced", "same_rack", "upload"} {
		if got := s.value("moldau_diskless_" + name + "_bytes_total"); got < float64(clicks.BytesIn) {
			t.Errorf("%s bytes: got %v, want at least %d", name, got, clicks.BytesIn)
		}
	}
	for _, name := range []string{
		"moldau_diskless_journal_lag_seconds", "moldau_diskless_objects", "moldau_store_orphan_objects",
		"moldau_backup_uncovered_topics",
	} {
		if s.has(name) {
			t.Errorf("%s is exported, although its value is unknown", name)
		}
	}
	times := s.families["moldau_diskless_upload_duration_seconds"].GetMetric()[0].GetHistogram()
	if times.GetSampleCount() == 0 || times.GetBucket()[0].GetUpperBound() != 0.0001 {
		t.Errorf("the upload times are missing or not in seconds: %v", times)
	}
}
