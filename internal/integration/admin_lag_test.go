//go:build synctests

package integration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/lag"
	"moldau.dev/moldau/internal/kafka/quotatest"
	"moldau.dev/moldau/moldautest"
)

// groupFixture runs the clients of one group. The group reads a topic with the same name, which has four partitions and
// receives twenty records per second.
type groupFixture struct {
	t       *testing.T
	ctx     context.Context
	cluster *moldautest.Cluster
	name    string
	// protocol holds the kgo options that make a client join as a member of the group type under test.
	protocol []kgo.Opt
}

func (s groupFixture) join(clientID string, opts ...kgo.Opt) *kgo.Client {
	return s.cluster.Client(append(slices.Concat(opts, s.protocol), kgo.ClientID(clientID), kgo.ConsumerGroup(s.name),
		kgo.ConsumeTopics(s.name),
		kgo.Balancers(kgo.RangeBalancer()), kgo.DisableAutoCommit())...)
}

func (s groupFixture) sleep(d time.Duration) bool { return pause.For(s.ctx, d) == nil }

// consume reads and commits up to the given number of records per second, for the given number of seconds.
func (s groupFixture) consume(cl *kgo.Client, records, seconds int) {
	for ; seconds > 0 && s.sleep(time.Second); seconds-- {
		cl.CommitRecords(s.ctx, cl.PollRecords(s.ctx, records).Records()...)
	}
}

func (s groupFixture) must(err error) {
	if err != nil {
		s.t.Errorf("%s: %v", s.name, err)
	}
}

const unlimited = 10_000

// scenarios holds one test case per cause of lag: a function that provokes the lag, and text that the diagnosis must
// contain.
type scenarios map[lag.Cause]struct {
	wantText string
	run      func(groupFixture)
}

var groupScenarios = scenarios{
	"healthy": {"The group keeps up", func(s groupFixture) { s.consume(s.join("worker"), unlimited, unlimited) }},
	lag.NoConsumer: {"The last one, worker at", func(s groupFixture) {
		cl := s.join("worker")
		s.consume(cl, unlimited, 10)
		cl.Close()
	}},
	lag.BusyMember: {
		"has been busy with the records from offset", func(s groupFixture) {
			s.consume(s.join("worker"), unlimited, 10)
		},
	},
	lag.PoisonRecord: {"77 of poison-record-2", func(s groupFixture) {
		for s.sleep(10 * time.Second) {
			cl := s.join("worker")
			for at := -1; at < 0 && s.ctx.Err() == nil; {
				records := cl.PollFetches(s.ctx).Records()
				at = slices.IndexFunc(records, func(r *kgo.Record) bool { return r.Partition == 2 && r.Offset == 77 })
				if at >= 0 {
					records = records[:at]
				}
				cl.CommitRecords(s.ctx, records...)
			}
			cl.Close()
		}
	}},
	lag.Rebalances: {"left (consumer poll timeout has expired)", func(s groupFixture) {
		for s.ctx.Err() == nil {
			// Imitate a Java consumer that exceeds max.poll.interval.ms: it sends LeaveGroup with that reason.
			cl := s.join("worker")
			cl.PollFetches(s.ctx)
			s.sleep(15 * time.Second)
			id, _ := cl.GroupMetadata()
			req := kmsg.NewPtrLeaveGroupRequest()
			req.Group = s.name
			req.Members = []kmsg.LeaveGroupRequestMember{{
				MemberID: id,
				Reason:   new("consumer poll timeout has expired."),
			}}
			req.RequestWith(s.ctx, cl)
			cl.Close()
		}
	}},
	lag.NoCommits: {"but has committed nothing new for", func(s groupFixture) {
		cl := s.join("worker")
		for s.consume(cl, unlimited, 10); s.sleep(time.Second); {
			cl.PollFetches(s.ctx)
		}
	}},
	lag.OpenTransaction: {"of producer payments-7", func(s groupFixture) {
		producer := s.cluster.Client(kgo.TransactionalID("payments-7"), kgo.TransactionTimeout(10*time.Minute))
		s.sleep(5 * time.Second)
		s.must(producer.BeginTransaction())
		s.must(producer.ProduceSync(s.ctx, &kgo.Record{Topic: s.name}).FirstErr())
		s.consume(s.join("worker", kgo.FetchIsolationLevel(kgo.ReadCommitted())), unlimited, unlimited)
	}},
	lag.Skew: {`Partition 0 gets 85 % of the records of skew; key "eu" alone 8`, func(s groupFixture) {
		var members sync.WaitGroup
		for range 4 {
			members.Go(func() { s.consume(s.join("worker"), 6, unlimited) })
		}
		members.Wait()
	}},
	lag.Quota: {"A quota slows limited", func(s groupFixture) {
		s.must(quotatest.LimitFetches(s.ctx, s.cluster.Client(), "limited", 150))
		s.consume(s.join("limited"), unlimited, unlimited)
	}},
	lag.TooFewMembers: {"20 offsets/s come in, and with 1 member it reads", func(s groupFixture) {
		s.consume(s.join("worker", kgo.FetchMaxPartitionBytes(1)), 7, unlimited)
	}},
	lag.Retention: {"Retention may delete unread records of retention-", func(s groupFixture) {
		_, err := kadm.NewClient(s.cluster.Client()).AlterTopicConfigs(s.ctx,
			[]kadm.AlterConfig{{Name: "retention.ms", Value: new("160000")}}, s.name)
		s.must(err)
		s.consume(s.join("worker", kgo.FetchMaxPartitionBytes(1)), 1, unlimited)
	}},
}

// consumeShared runs a share group member that fetches the given number of records at a time and calls handle to
// acknowledge them.
func (s groupFixture) consumeShared(records int32, handle func(*kgo.Client)) {
	cl := s.cluster.Client(kgo.ClientID("worker"), kgo.ShareGroup(s.name), kgo.ConsumeTopics(s.name),
		kgo.ShareMaxRecords(records), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.ConnIdleTimeout(10*time.Minute))
	defer cl.Close()
	for s.ctx.Err() == nil {
		cl.PollFetches(s.ctx)
		handle(cl)
	}
}

func (s groupFixture) ackAfter(d time.Duration, ack kgo.AckStatus) func(*kgo.Client) {
	return func(cl *kgo.Client) {
		s.sleep(d)
		cl.MarkAcks(ack)
	}
}

var shareScenarios = scenarios{
	"healthy": {
		"The group keeps up", func(s groupFixture) { s.consumeShared(500, s.ackAfter(time.Second, kgo.AckAccept)) },
	},
	lag.TooFewMembers: {
		"With 1 member, the group is processing", func(s groupFixture) {
			s.consumeShared(4, s.ackAfter(time.Second, kgo.AckAccept))
		},
	},
	lag.LocksExpire: {
		"expire before the records are acknowledged", func(s groupFixture) {
			s.consumeShared(500, s.ackAfter(32*time.Second, kgo.AckAccept))
		},
	},
	lag.Released: {
		"Members release", func(s groupFixture) { s.consumeShared(4, s.ackAfter(time.Second, kgo.AckRelease)) },
	},
	lag.BusyMember: {"does not fetch", func(s groupFixture) {
		began := time.Now()
		s.consumeShared(500, func(cl *kgo.Client) {
			cl.MarkAcks(kgo.AckAccept)
			if time.Since(began) > 20*time.Second {
				s.sleep(time.Hour)
			}
		})
	}},
	lag.NoConsumer: {"The last one, worker at", func(s groupFixture) {
		var cancel context.CancelFunc
		s.ctx, cancel = context.WithTimeout(s.ctx, 20*time.Second)
		defer cancel()
		s.consumeShared(500, s.ackAfter(time.Second, kgo.AckAccept))
	}},
}

func (s groupFixture) produce(producer *kgo.Client) {
	for s.sleep(time.Second) {
		for i := range int32(20) {
			r := &kgo.Record{Topic: s.name, Partition: i % 4, Key: []byte{byte(i)}, Value: make([]byte, 100)}
			if s.name == string(lag.Skew) && i >= 4 {
				r.Partition, r.Key = 0, []byte("eu")
			}
			producer.Produce(s.ctx, r, nil)
		}
	}
}

// TestEachCauseOfLagIsNamed checks the lag diagnosis of real consumers that misbehave in different ways. It runs a
// three-node cluster for several minutes of virtual time. This file's build tag makes franz-go compatible with
// testing/synctest. `make sim` runs the test.
func TestEachCauseOfLagIsNamed(t *testing.T) {
	t.Run("classic", func(t *testing.T) { runScenarios(t, groupScenarios) })
	t.Run("consumer", func(t *testing.T) {
		selected := maps.Clone(groupScenarios)
		delete(selected, lag.Rebalances) // Only the classic protocol lets a member report why it leaves.
		runScenarios(t, selected, kgo.ServerSideBalancer())
	})
	t.Run("share", func(t *testing.T) { runScenarios(t, shareScenarios) })
}

func runScenarios(t *testing.T, selected scenarios, protocol ...kgo.Opt) {
	bubble.Test(t, func(t *testing.T) {
		cluster := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork())
		producer := cluster.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		for cause := range selected {
			cluster.CreateTopic(string(cause), 4)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		for cause, p := range selected {
			s := groupFixture{t, ctx, cluster, string(cause), protocol}
			wg.Go(func() { s.produce(producer) })
			wg.Go(func() { p.run(s) })
		}
		time.Sleep(150*time.Second + 500*time.Millisecond)

		groups, err := admin.New(cluster.Client(), admin.Options{}).ExplainGroups(ctx, admin.ExplainGroupsRequest{
			GroupSelection: admin.GroupSelection{Selection: admin.Selection{Names: []string{".*"}, Regex: true}},
			Tolerance:      lag.DefaultTolerance,
			SampleKeys:     true,
		})
		if err != nil || len(groups) != len(selected) {
			t.Fatalf("got %d explanations and error %v, want %d explanations", len(groups), err, len(selected))
		}
		for _, g := range groups {
			findings := fmt.Sprint(g.Findings)
			t.Logf("%s: %s %s", g.Group, g.Summary, findings)
			got, want := lag.Cause("healthy"), lag.Cause(g.Group)
			if len(g.Findings) > 0 {
				got = g.Findings[0].Cause
			}
			// The broker rejects an acknowledgement if the record's acquisition lock has expired. The share group
			// member must then keep its share session and continue to fetch.
			if want == lag.LocksExpire && strings.Contains(findings, "no member fetches") {
				t.Errorf("%s: the member has lost a partition", want)
			}
			if got != want || !strings.Contains(g.Summary, selected[want].wantText) {
				t.Errorf("%s is diagnosed as %s: got %q, want it to contain %q",
					want, got, g.Summary, selected[want].wantText)
			}
		}
	})
}
