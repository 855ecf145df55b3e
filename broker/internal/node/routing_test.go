package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// rackCluster has one node in each of three racks, and the diskless topic events with one partition.
type rackCluster struct {
	*testCluster
	ctx context.Context
	// leader and near are the indexes of the first leader and of the follower in the clients' rack.
	leader, near int
}

func newRackCluster(t *testing.T, overrides ...string) *rackCluster {
	t.Parallel()
	c := &rackCluster{testCluster: newTestCluster(t, 3, staticVoters, slices.Concat(tierSettings, overrides,
		[]string{"moldau.diskless.upload.interval.ms=1", "auto.leader.rebalance.enable=false"})...)}
	store := memstore.New()
	for i, cfg := range c.configs {
		cfg.Overrides = append(cfg.Overrides, fmt.Sprint("broker.rack=rack-", i))
		c.configs[i] = nodehooks.With(cfg, nodehooks.Hooks{FS: nodehooks.Of(cfg).FS, OpenStore: store.Opener()})
	}
	return c
}

func (c *rackCluster) run() *rackCluster {
	c.start(0, 1, 2)
	c.createTopic(c.client(), "events", 1, map[string]*string{"diskless.enable": new("true")})
	c.awaitISR(3)
	c.leader = c.leaderOf("events")
	// The second replica would be the next leader.
	c.near = int(c.nodes[0].broker.replicas.Image().Partition(eventsPartition).Replicas[2]) - 1
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*must.Timeout)
	c.t.Cleanup(cancel)
	c.ctx = ctx
	return c
}

func (c *rackCluster) routed(opts ...kgo.Opt) *kgo.Client {
	return c.client(append(opts, kgo.ClientID(fmt.Sprint("app,diskless_az=rack-", c.near)))...)
}

// wantKeys fails the test unless the consumer's next records have these keys.
func (c *rackCluster) wantKeys(consumer *kgo.Client, want string) {
	c.t.Helper()
	got := ""
	for len(got) < len(want) {
		fetches := consumer.PollFetches(c.ctx)
		must.OK(c.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got += string(r.Key) })
	}
	if got != want {
		c.t.Fatalf("consumed %q, want %q", got, want)
	}
}

func (c *rackCluster) wantOnlyNearReads() {
	c.t.Helper()
	for i, n := range c.nodes {
		if n == nil {
			continue
		}
		byName, _ := n.broker.replicas.TopicStats()
		if sent := byName["events"].BytesOut.Load(); (sent > 0) != (i == c.near) {
			c.t.Errorf("node %d has sent %d bytes to the consumers in the rack of node %d", i+1, sent, c.near+1)
		}
	}
}

// fetchNear sends a Fetch request to the follower.
func (c *rackCluster) fetchNear(cl *kgo.Client, offset int64) kmsg.FetchResponseTopicPartition {
	req := c.nodes[c.near].newEventsFetch(offset)
	return must.Get(req.RequestWith(c.ctx, cl.Broker(c.near+1)))(c.t).Topics[0].Partitions[0]
}

func TestFollowerServesTheClientsOfItsRack(t *testing.T) {
	c := newRackCluster(t).run()
	admin := kadm.NewClient(c.routed())
	got := must.Get(admin.ListTopics(c.ctx, "events"))(t)["events"].Partitions[0]
	if int(got.Leader) != c.near+1 {
		t.Fatalf("the client sees the leader %d, want %d", got.Leader, c.near+1)
	}
	produceBatches(t, c.routed(), "abc")
	events := kgo.ConsumeTopics("events")
	c.wantKeys(c.routed(events), "abc")
	c.wantKeys(c.routed(events, kgo.MaxVersions(kversion.V2_1_0())), "abc")
	c.wantKeys(c.client(events, kgo.Rack(fmt.Sprint("rack-", c.near))), "abc")
	old := c.routed(events, kgo.Rack(fmt.Sprint("rack-", c.near)), kgo.SoftwareNameAndVersion("librdkafka", "2.6.1"))
	c.wantKeys(old, "abc")
	if p := must.Get(kadm.NewClient(old).ListTopics(c.ctx))(t)["events"].Partitions[0]; int(p.Leader) != c.leader+1 {
		t.Errorf("librdkafka 2.6.1 sees the leader %d, want %d", p.Leader, c.leader+1)
	}
	c.wantOnlyNearReads()

	var epochs kadm.OffsetForLeaderEpochRequest
	epochs.Add("events", 0, got.LeaderEpoch)
	end := must.Get(admin.OffsetForLeaderEpoch(c.ctx, epochs))(t)["events"][0]
	if end.Err != nil || end.EndOffset != 3 {
		t.Errorf("OffsetForLeaderEpoch returned %+v", end)
	}
	var below kadm.Offsets
	below.AddOffset("events", 0, 2, -1)
	must.OK(t, must.Get(admin.DeleteRecords(c.ctx, below))(t).Error())
	if first := must.Get(admin.ListOffsetsAfterMilli(c.ctx, 1, "events"))(t)["events"][0]; first.Offset != 2 {
		t.Errorf("the lookup by time returned %+v", first)
	}
	for _, offset := range []int64{1, 4} {
		// On a busy machine, the leader's confirmation can be too late for one request.
		cl := c.routed()
		must.Eventually(t, fmt.Sprintf("offset %d is out of range", offset), func() bool {
			code := c.fetchNear(cl, offset).ErrorCode
			if code != kerr.OffsetOutOfRange.Code && code != kerr.NotLeaderForPartition.Code {
				t.Fatalf("offset %d: got %v, want OFFSET_OUT_OF_RANGE", offset, kerr.ErrorForCode(code))
			}
			return code == kerr.OffsetOutOfRange.Code
		})
	}
}

func TestTransactionsWorkThroughAFollower(t *testing.T) {
	c := newRackCluster(t).run()
	producer := c.routed(kgo.TransactionalID("payments"), kgo.TransactionTimeout(10*time.Minute))
	for i, keys := range []string{"ab", "xx", "c"} {
		must.OK(t, producer.BeginTransaction())
		produceBatches(t, producer, keys)
		must.OK(t, producer.EndTransaction(c.ctx, i != 1))
	}
	must.OK(t, producer.BeginTransaction())
	produceBatches(t, producer, "y")
	produceBatches(t, c.routed(), "d")
	admin, partitions := kadm.NewClient(c.routed()), kadm.TopicsSet{"events": {0: {}}}
	for _, p := range must.Get(admin.DescribeProducers(c.ctx, partitions))(t).SortedProducers() {
		if p.CurrentTxnStartOffset >= 0 {
			must.Get(admin.WriteTxnMarkers(c.ctx, kadm.TxnMarkers{
				ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, CoordinatorEpoch: p.CoordinatorEpoch,
				Topics: partitions,
			}))(t).EachPartition(func(r kadm.TxnMarkersPartitionResponse) { must.OK(t, r.Err) })
		}
	}
	c.wantKeys(c.routed(kgo.ConsumeTopics("events"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), "abcd")
	c.wantOnlyNearReads()
}

func TestRoutedClientsSurviveABrokerFailure(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			c := newRackCluster(t).run()
			producer, consumer := c.routed(), c.routed(kgo.ConsumeTopics("events"))
			produceBatches(t, producer, "ab")
			c.wantKeys(consumer, "ab")
			victim := map[string]int{"leader": c.leader, "follower": c.near}[role]
			c.nodes[victim].stopAbruptly()
			c.nodes[victim] = nil
			produceBatches(t, producer, "cd")
			c.wantKeys(consumer, "cd")
			if role == "leader" {
				stale := c.nodes[c.near].newEventsFetch(0)
				stale.Topics[0].Partitions[0].CurrentLeaderEpoch = 0
				got := must.Get(stale.RequestWith(c.ctx, producer.Broker(c.near+1)))(t).Topics[0].Partitions[0]
				if int(got.CurrentLeader.LeaderID) != c.near+1 {
					t.Errorf("the leader hint is %+v, want node %d", got.CurrentLeader, c.near+1)
				}
				c.wantOnlyNearReads()
			}
		})
	}
}

func TestLaggingFollowerNeitherResetsNorKeepsConsumers(t *testing.T) {
	c := newRackCluster(t, "replica.lag.time.max.ms=2000")
	var blocked atomic.Value
	for i := range c.configs {
		c.configs[i].Intercept = func(_ context.Context, r *network.Request) bool {
			if prefix, ok := blocked.Load().(string); !ok || !strings.HasPrefix(r.Header.ClientID, prefix) {
				return false
			}
			r.Drop()
			r.RespondNothing()
			return true
		}
	}
	c.run()
	events, wait := kgo.ConsumeTopics("events"), kgo.FetchMaxWait(100*time.Millisecond)
	consumers := []*kgo.Client{c.routed(events), c.client(events, wait, kgo.Rack(fmt.Sprint("rack-", c.near)))}
	produceBatches(t, c.client(), "a")
	for _, consumer := range consumers {
		c.wantKeys(consumer, "a")
	}
	blocked.Store(fmt.Sprintf("broker-%d-fetcher", c.near+1))
	// The follower's waiting fetch may still receive the first batch.
	for i, key := range []string{"b", "c"} {
		c.client().Produce(c.ctx, &kgo.Record{Topic: "events", Key: []byte(key)}, nil)
		must.Eventually(t, "the leader has the record", func() bool {
			return int(c.nodes[c.leader].eventsLog().LogEndOffset()) == i+2
		})
	}
	if code := c.fetchNear(c.routed(), 3).ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("a fetch at the leader's end returned %v", kerr.ErrorForCode(code))
	}
	for _, consumer := range consumers {
		c.wantKeys(consumer, "bc")
	}
}

func TestShareConsumerWithARackGetsTheRealLeader(t *testing.T) {
	c := newRackCluster(t, "group.share.heartbeat.interval.ms=100", "group.share.min.heartbeat.interval.ms=100").run()
	c.nodes[0].alterGroup("workers", "share.auto.offset.reset", "earliest")
	produceBatches(t, c.routed(), "abc")
	worker := c.routed(kgo.ShareGroup("workers"), kgo.ConsumeTopics("events"), kgo.FetchMaxWait(100*time.Millisecond))
	c.wantKeys(worker, "abc")
	for id := 1; id <= 3; id++ {
		must.Eventually(t, "the broker names the real leader", func() bool {
			req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("events")}}}
			resp := must.Get(req.RequestWith(c.ctx, worker.Broker(id)))(t)
			return int(resp.Topics[0].Partitions[0].Leader) == c.leader+1
		})
	}
}

func TestScrubRepairsReferences(t *testing.T) {
	c := newRackCluster(t).run()
	produceBatches(t, c.client(), "abc")
	intact := c.nodes[c.leader].storedEvents()
	c.nodes[c.near].flipBit(0, inRecords)
	scrubNow(t, c.client())
	c.awaitStored(intact)
	c.wantKeys(c.routed(kgo.ConsumeTopics("events")), "abc")
	c.wantOnlyNearReads()
}

func TestInvalidListenerRacksAreRejected(t *testing.T) {
	t.Parallel()
	for racks, isValid := range map[string]bool{
		"zone_a:a,ZONE_B:b": true, "ZONE_A": false, ":a": false, "plaintext:a": false, "CONTROLLER:a": false,
	} {
		_, err := tieredConfig(t, memstore.New(), "moldau.diskless.listener.racks="+racks).resolve()
		if errors.Is(err, ErrInvalidConfig) == isValid {
			t.Errorf("%s: got the error %v", racks, err)
		}
	}
}
