//go:build e2e

package exchange

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	mkafka "moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/apachekafka"
)

const tieredTopic = "tiered"

// These are the special timestamps of a ListOffsets request.
const (
	latest                = -1
	earliest              = -2
	earliestLocal         = -4
	latestTiered          = -5
	earliestPendingUpload = -6
)

// TestTierSurvivesBrokerSwitch passes a log directory and its tier from Apache Kafka to Moldau, and back. Each broker
// uploads segments and deletes them locally, so that the next one can serve those records only from the tier.
func TestTierSurvivesBrokerSwitch(t *testing.T) {
	ch := newTierChain(t, apachekafka.TierProperties(t.TempDir(), 1))
	check(t, ch.node.Format(t.Context(), mkafka.NewUUID().String(), ""), "format")
	ch.runBroker("kafka", func(ctx context.Context, w *writer) {
		w.createTopic(ctx, tieredTopic, 1, smallSegments)
		w.alterTopic(ctx, tieredTopic, "remote.storage.enable", "true")
		ch.fillTier(ctx, w)
	})
	ch.runBroker("moldau", ch.fillTier)
	ch.runBroker("kafka", ch.emptyTier)
}

// TestKafkaTakesOverTierOfStoreURL hands a tier that Moldau has begun to Apache Kafka, as docs/operations/migrate.md
// describes. The topic is tiered only because of moldau.store.url, which Apache Kafka ignores.
func TestKafkaTakesOverTierOfStoreURL(t *testing.T) {
	properties := apachekafka.TierProperties(t.TempDir(), 1)
	properties["moldau.store.url"] = properties["rsm.config.dir"]
	ch := newTierChain(t, properties)
	ch.runBroker("moldau", func(ctx context.Context, w *writer) {
		w.createTopic(ctx, tieredTopic, 1, smallSegments)
		ch.fillTier(ctx, w)
		w.alterTopic(ctx, tieredTopic, "remote.storage.enable", "true")
	})
	for name, topic := range ch.last.Topics {
		if name != tieredTopic {
			// Moldau describes this override for the topics that it never tiers, but does not store it.
			delete(topic.Configs, "remote.storage.enable")
		}
	}
	ch.runBroker("kafka", func(ctx context.Context, w *writer) {
		ch.fillTier(ctx, w)
		ch.emptyTier(ctx, w)
	})
}

// tierChain is a chain whose brokers also share a tier.
type tierChain struct {
	*chain
	// responses maps timestamps to the ListOffsets responses of the previous broker.
	responses map[int64]listedOffset
}

func newTierChain(t *testing.T, properties map[string]string) tierChain {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	responses := map[int64]listedOffset{}
	return tierChain{responses: responses, chain: newChain(t, scenario{
		properties: properties,
		afterStart: func(ctx context.Context, w *writer) { w.awaitResponses(ctx, responses) },
	})}
}

// fillTier writes transactions, waits until they exist only in the tier, and records the ListOffsets responses.
func (ch tierChain) fillTier(ctx context.Context, w *writer) {
	w.alterTopic(ctx, tieredTopic, "local.retention.bytes", "1")
	written := w.writeLongTransactions(ctx)
	w.produce(ctx, tieredTopic, 1, multiSegmentBytes)
	must.Eventually(w.t, "the local deletion of all closed segments", func() bool {
		return countFiles(ch.t, ch.dirs[0], tieredTopic+"-0", "*.log") == 1
	})
	w.consume(ctx, classicGroup, tieredTopic)
	state := w.readPartition(ctx, tieredTopic)
	if local := w.listOffset(ctx, earliestLocal).Offset; state.Start != 0 || local <= written {
		ch.t.Fatalf("the log starts at %d and its local part at %d, want 0 and over %d", state.Start, local, written)
	}
	if len(state.Committed) >= len(state.Records) {
		ch.t.Error("read_committed did not filter out the aborted records")
	}
	// MAX_TIMESTAMP is left out, because Apache Kafka ignores the tier for it.
	timestamps := []int64{0, latest, earliest, earliestLocal, latestTiered, earliestPendingUpload}
	for i := 0; i < len(state.Records); i += len(state.Records) / 40 {
		timestamps = append(timestamps, state.Records[i].Timestamp)
	}
	clear(ch.responses)
	for _, timestamp := range timestamps {
		ch.responses[timestamp] = w.listOffset(ctx, timestamp)
	}
}

// emptyTier checks that retention deletes all remote segments, whichever broker has uploaded them.
func (ch tierChain) emptyTier(ctx context.Context, w *writer) {
	w.alterTopic(ctx, tieredTopic, "retention.bytes", "1")
	must.Eventually(w.t, "an empty tier", func() bool {
		return countFiles(ch.t, ch.properties["rsm.config.dir"], "kafka-tiered-storage", tieredTopic+"-*", "*") == 0
	})
}

// writeLongTransactions writes alternately committed and aborted transactions. Most of them end in a later segment than
// the one in which they begin. It returns the offset of the last record.
func (w *writer) writeLongTransactions(ctx context.Context) (last int64) {
	w.t.Helper()
	cl := dial(w.t, w.cl.OptValue(kgo.SeedBrokers).([]string)[0], kgo.TransactionalID("tier"),
		kgo.DefaultProduceTopic(tieredTopic), kgo.ProducerBatchMaxBytes(40<<10),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	random := rand.New(rand.NewPCG(1, 2))
	for i, count := range []int{1000, 3500, 10, 10, 1500, 1000} {
		records := make([]*kgo.Record, count)
		for j := range records {
			records[j] = &kgo.Record{Key: fmt.Append(nil, i), Value: w.value(random, j)}
		}
		check(w.t, cl.BeginTransaction(), "begin")
		check(w.t, cl.ProduceSync(ctx, records...).FirstErr(), "produce in a transaction")
		check(w.t, cl.EndTransaction(ctx, i%2 == 0), "end")
		last = records[count-1].Offset
	}
	w.awaitStable(ctx, tieredTopic)
	return last
}

type listedOffset struct {
	ErrorCode         int16
	Offset, Timestamp int64
	LeaderEpoch       int32
}

func (w *writer) listOffset(ctx context.Context, timestamp int64) listedOffset {
	w.t.Helper()
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: tieredTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}},
	}
	resp, err := req.RequestWith(ctx, w.cl.Broker(apachekafka.NodeID))
	check(w.t, err, "list offsets")
	p := resp.Topics[0].Partitions[0]
	if timestamp == latest {
		p.LeaderEpoch = 0 // Each restart begins a new epoch.
	}
	return listedOffset{p.ErrorCode, p.Offset, p.Timestamp, p.LeaderEpoch}
}

// awaitResponses waits until the broker returns the wanted ListOffsets responses. Apache Kafka returns other ones until
// it has loaded the metadata of the tier.
func (w *writer) awaitResponses(ctx context.Context, want map[int64]listedOffset) {
	w.t.Helper()
	must.Within(w.t, 40*time.Second, "ListOffsets by timestamp responds as before", func() error {
		got := map[int64]listedOffset{}
		for timestamp := range want {
			got[timestamp] = w.listOffset(ctx, timestamp)
		}
		if !maps.Equal(want, got) {
			return fmt.Errorf("the responses differ (-before +after):\n%s", cmp.Diff(want, got))
		}
		return nil
	})
}
