package streams_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

// copying copies the topic "events" to "out", and calls visit for each record.
func copying(visit func()) *streams.Topology {
	t := streams.New("app")
	streams.From[string, []byte](t, "events").Filter(func(string, []byte) bool {
		visit()
		return true
	}).To("out")
	return t
}

// The coordinator passes on a task that a member does not report, although the thread may be about to start it.
func TestBlockedThreadReportsTheTasksThatItHasYetToStart(t *testing.T) {
	b := startBroker(t, "events", "out")
	blocked := make(chan struct{})
	first := start(t, b, copying(sync.OnceFunc(func() {
		close(blocked)
		<-t.Context().Done()
	})), streams.Config{})
	second := start(t, b, copying(func() {}), streams.Config{})
	must.Eventually(t, "both have tasks", func() bool { return hasActive(first) && hasActive(second) })
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records, record("events", key, "x"))
	}
	produce(t, b, records...)
	<-blocked
	second.stop()
	reports := b.Inject(moldautest.Fault{Delay: time.Nanosecond, Match: func(req kmsg.Request) bool {
		tasks := req.(*kmsg.StreamsGroupHeartbeatRequest).ActiveTasks
		return len(tasks) == 1 && len(tasks[0].Partitions) == 4
	}}, "StreamsGroupHeartbeat")
	must.Eventually(t, "the first instance reports all tasks", func() bool { return reports.Hits() > 0 })
}

// The next join has an outdated topology epoch. So has that of an instance that started together with another one.
func TestUpgradeSurvivesALostJoinResponse(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	old := start(t, b, c.Topology, streams.Config{})
	c.countOnceMore(t, b, old, 1)
	b.Inject(moldautest.Fault{DropResponse: true, Times: 1, Match: func(req kmsg.Request) bool {
		topology := req.(*kmsg.StreamsGroupHeartbeatRequest).Topology
		return topology != nil && topology.Epoch == 1
	}}, "StreamsGroupHeartbeat")
	extended := newCounter("counts")
	streams.GroupBy(extended.events, "by-value", func(_, value string) string { return value }).Count("values")
	upgraded := start(t, b, extended.Topology, streams.Config{})
	must.Eventually(t, "the new version has tasks", func() bool { return hasActive(upgraded) })
}

// injectByEpoch applies a fault to the heartbeats whose member epoch matches. A member joins with 0 and leaves with -1.
func injectByEpoch(b *moldautest.Broker, fault moldautest.Fault, match func(epoch int32) bool) *moldautest.Injected {
	fault.Match = func(req kmsg.Request) bool { return match(req.(*kmsg.StreamsGroupHeartbeatRequest).MemberEpoch) }
	return b.Inject(fault, "StreamsGroupHeartbeat")
}

func TestInstanceThatWaitsToRetryLeavesTheGroupWhenItStops(t *testing.T) {
	b := startBroker(t, "events", "out")
	injectByEpoch(b, moldautest.Fault{Error: "UNKNOWN_MEMBER_ID"}, func(epoch int32) bool { return epoch > 0 })
	leaves := injectByEpoch(b, moldautest.Fault{}, func(epoch int32) bool { return epoch < 0 })
	r := start(t, b, copying(func() {}), streams.Config{})
	must.Eventually(t, "the instance waits to retry", func() bool { return r.hasLogged("failures=4") })
	r.stop()
	if leaves.Hits() == 0 {
		t.Error("the instance has not left the group")
	}
}

func TestSlowFunctionLimitsTheQueueOfLargeRecords(t *testing.T) {
	b := startBroker(t, "out")
	b.CreateTopic("events", 1)
	const perFetch, fetchedMetric = 20, "kafka_streams_stream_topic_metrics_records_consumed_total"
	for range 20 {
		var batch []*kgo.Record
		for range perFetch {
			batch = append(batch, &kgo.Record{Topic: "events", Value: make([]byte, 20<<10)})
			rand.Read(batch[len(batch)-1].Value)
		}
		produce(t, b, batch...)
	}
	r := start(t, b, copying(func() { time.Sleep(10 * time.Millisecond) }), streams.Config{})
	must.Eventually(t, "some records are processed", func() bool { return r.metric(processedMetric) >= 30 })
	r.stop()
	if queued := r.metric(fetchedMetric) - r.metric(processedMetric); queued > 3*perFetch {
		t.Errorf("%v records were queued, want only those of the last fetches", queued)
	}
}

func TestLogExplainsATransactionThatTookTooLong(t *testing.T) {
	b := startBroker(t, "events", "out")
	b.Inject(moldautest.Fault{Delay: time.Second, Times: 1, Match: func(req kmsg.Request) bool {
		return !strings.HasSuffix(req.(*kmsg.TxnOffsetCommitRequest).TransactionalID, "-offsets")
	}}, "TxnOffsetCommit")
	produce(t, b, record("events", "a", "1"))
	r := start(t, b, copying(func() {}), streams.Config{TransactionTimeout: 300 * time.Millisecond})
	must.Eventually(t, "the log names the setting", func() bool { return r.hasLogged("raise TransactionTimeout") })
}

// Without the epoch, a former leader could respond with an old end offset, and a restore would end too early.
func TestEndOffsetsAreListedWithTheLeaderEpoch(t *testing.T) {
	b, c := startBroker(t, "events"), newCounter("counts")
	b.Inject(moldautest.Fault{Error: "FENCED_LEADER_EPOCH", Match: func(req kmsg.Request) bool {
		return slices.ContainsFunc(req.(*kmsg.ListOffsetsRequest).Topics, func(t kmsg.ListOffsetsRequestTopic) bool {
			return t.Topic == "app-counts-changelog" && t.Partitions[0].CurrentLeaderEpoch < 0
		})
	}}, "ListOffsets")
	c.countOnceMore(t, b, start(t, b, c.Topology, streams.Config{}), 1)
}
