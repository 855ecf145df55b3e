//go:build synctests

package admin

import (
	"bytes"
	"context"
	"encoding/json"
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
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/lag"
	"moldau.dev/moldau/moldautest"
)

// stage is where one group plays: it has a topic of its name, with four partitions, into which
// twenty records come each second.
type stage struct {
	t       *testing.T
	ctx     context.Context
	cluster *moldautest.Cluster
	name    string
	// protocol are the options of members that make the group's type.
	protocol []kgo.Opt
}

func (s stage) join(clientID string, opts ...kgo.Opt) *kgo.Client {
	return s.cluster.Client(append(slices.Concat(opts, s.protocol), kgo.ClientID(clientID), kgo.ConsumerGroup(s.name), kgo.ConsumeTopics(s.name),
		kgo.Balancers(kgo.RangeBalancer()), kgo.DisableAutoCommit())...)
}

func (s stage) sleep(d time.Duration) bool { return pause.For(s.ctx, d) == nil }

// work reads and commits so many records a second, for so many seconds.
func (s stage) work(cl *kgo.Client, records, seconds int) {
	for ; seconds > 0 && s.sleep(time.Second); seconds-- {
		cl.CommitRecords(s.ctx, cl.PollRecords(s.ctx, records).Records()...)
	}
}

func (s stage) must(err error) {
	if err != nil {
		s.t.Errorf("%s: %v", s.name, err)
	}
}

const plenty = 10_000

// repertoire has for each cause what brings it about, and words of the sentence that tells it.
type repertoire map[lag.Cause]struct {
	says string
	play func(stage)
}

var plays = repertoire{
	"healthy": {"It keeps up", func(s stage) { s.work(s.join("worker"), plenty, plenty) }},
	lag.NobodyReads: {"since the last member, worker at", func(s stage) {
		cl := s.join("worker")
		s.work(cl, plenty, 10)
		cl.Close()
	}},
	lag.BusyMember: {"has been busy with the records from offset", func(s stage) { s.work(s.join("worker"), plenty, 10) }},
	lag.PoisonRecord: {"77 of poison-record-2", func(s stage) {
		for s.sleep(10 * time.Second) {
			cl := s.join("worker")
			for at := -1; at < 0 && s.ctx.Err() == nil; {
				records := cl.PollFetches(s.ctx).Records()
				if at = slices.IndexFunc(records, func(r *kgo.Record) bool { return r.Partition == 2 && r.Offset == 77 }); at >= 0 {
					records = records[:at]
				}
				cl.CommitRecords(s.ctx, records...)
			}
			cl.Close()
		}
	}},
	lag.Rebalances: {"left (consumer poll timeout has expired)", func(s stage) {
		for s.ctx.Err() == nil { // As Java's client does when a batch takes longer than max.poll.interval.ms.
			cl := s.join("worker")
			cl.PollFetches(s.ctx)
			s.sleep(15 * time.Second)
			id, _ := cl.GroupMetadata()
			req := kmsg.NewPtrLeaveGroupRequest()
			req.Group, req.Members = s.name, []kmsg.LeaveGroupRequestMember{{MemberID: id, Reason: new("consumer poll timeout has expired.")}}
			req.RequestWith(s.ctx, cl)
			cl.Close()
		}
	}},
	lag.NoCommits: {"but has committed nothing new for", func(s stage) {
		cl := s.join("worker")
		for s.work(cl, plenty, 10); s.sleep(time.Second); {
			cl.PollFetches(s.ctx)
		}
	}},
	lag.OpenTransaction: {"of producer payments-7", func(s stage) {
		producer := s.cluster.Client(kgo.TransactionalID("payments-7"), kgo.TransactionTimeout(10*time.Minute))
		s.sleep(5 * time.Second)
		s.must(producer.BeginTransaction())
		s.must(producer.ProduceSync(s.ctx, &kgo.Record{Topic: s.name}).FirstErr())
		s.work(s.join("worker", kgo.FetchIsolationLevel(kgo.ReadCommitted())), plenty, plenty)
	}},
	lag.Skew: {`Partition 0 gets 85 % of the records of skew; key "eu" alone 8`, func(s stage) {
		var members sync.WaitGroup
		for range 4 {
			members.Go(func() { s.work(s.join("worker"), 6, plenty) })
		}
		members.Wait()
	}},
	lag.Quota: {"A quota slows limited", func(s stage) {
		_, err := kadm.NewClient(s.cluster.Client()).AlterClientQuotas(s.ctx, []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("limited")}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 150}},
		}})
		s.must(err)
		s.work(s.join("limited"), plenty, plenty)
	}},
	lag.TooFewMembers: {"20 records/s come in, and with 1 member it reads", func(s stage) {
		s.work(s.join("worker", kgo.FetchMaxPartitionBytes(1)), 7, plenty)
	}},
	lag.Retention: {"Retention may delete unread records of retention-", func(s stage) {
		_, err := kadm.NewClient(s.cluster.Client()).AlterTopicConfigs(s.ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("160000")}}, s.name)
		s.must(err)
		s.work(s.join("worker", kgo.FetchMaxPartitionBytes(1)), 1, plenty)
	}},
}

// serve is a member of a share group, which takes so many records at a time, and has handle acknowledge them.
func (s stage) serve(records int32, handle func(*kgo.Client)) {
	cl := s.cluster.Client(kgo.ClientID("worker"), kgo.ShareGroup(s.name), kgo.ConsumeTopics(s.name), kgo.ShareMaxRecords(records), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.ConnIdleTimeout(10*time.Minute))
	defer cl.Close()
	for s.ctx.Err() == nil {
		cl.PollFetches(s.ctx)
		handle(cl)
	}
}

func (s stage) after(d time.Duration, ack kgo.AckStatus) func(*kgo.Client) {
	return func(cl *kgo.Client) {
		s.sleep(d)
		cl.MarkAcks(ack)
	}
}

var sharePlays = repertoire{
	"healthy":         {"It keeps up", func(s stage) { s.serve(500, s.after(time.Second, kgo.AckAccept)) }},
	lag.TooFewMembers: {"With 1 member it works on", func(s stage) { s.serve(4, s.after(time.Second, kgo.AckAccept)) }},
	lag.LocksExpire:   {"run out before they are acknowledged", func(s stage) { s.serve(500, s.after(32*time.Second, kgo.AckAccept)) }},
	lag.Released:      {"back", func(s stage) { s.serve(4, s.after(time.Second, kgo.AckRelease)) }},
	lag.BusyMember: {"does not fetch", func(s stage) {
		began := time.Now()
		s.serve(500, func(cl *kgo.Client) {
			if cl.MarkAcks(kgo.AckAccept); time.Since(began) > 20*time.Second {
				s.sleep(time.Hour)
			}
		})
	}},
	lag.NobodyReads: {"since the last member, worker at", func(s stage) {
		var cancel context.CancelFunc
		s.ctx, cancel = context.WithTimeout(s.ctx, 20*time.Second)
		defer cancel()
		s.serve(500, s.after(time.Second, kgo.AckAccept))
	}},
}

func (s stage) feed(producer *kgo.Client) {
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

// TestEachCauseOfLagIsNamed has real clients misbehave for some minutes of a bubble's time, on three
// nodes. The tag has them wait in ways that a bubble understands: `make sim` runs it.
func TestEachCauseOfLagIsNamed(t *testing.T) {
	t.Run("classic", func(t *testing.T) { perform(t, plays) })
	t.Run("consumer", func(t *testing.T) {
		plays := maps.Clone(plays)
		delete(plays, lag.Rebalances) // Only in the classic protocol does a member say why it leaves.
		perform(t, plays, kgo.ServerSideBalancer())
	})
	t.Run("share", func(t *testing.T) { perform(t, sharePlays) })
}

func perform(t *testing.T, plays repertoire, protocol ...kgo.Opt) {
	bubble.Test(t, func(t *testing.T) {
		cluster := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork())
		producer := cluster.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for cause := range plays {
			cluster.CreateTopic(string(cause), 4)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var players sync.WaitGroup
		defer players.Wait()
		defer cancel()
		for cause, p := range plays {
			s := stage{t, ctx, cluster, string(cause), protocol}
			players.Go(func() { s.feed(producer) })
			players.Go(func() { p.play(s) })
		}
		time.Sleep(150*time.Second + 500*time.Millisecond)

		var out bytes.Buffer
		env := cmdline.NewEnv(nil, &out, t.Output())
		env.Client = cluster.Client()
		cmd := newGroups(env)
		cmd.SetArgs([]string{"explain", "-r", ".*", "-o", "json"})
		if err := cmd.ExecuteContext(ctx); err != nil {
			t.Fatal(err)
		}
		var groups []explainedGroup
		if err := json.Unmarshal(out.Bytes(), &groups); err != nil || len(groups) != len(plays) {
			t.Fatalf("%v: %s", err, &out)
		}
		for _, g := range groups {
			t.Log(g.text(env))
			got, want := lag.Cause("healthy"), lag.Cause(g.Group)
			if len(g.Findings) > 0 {
				got = g.Findings[0].Cause
			}
			// A refused acknowledgement must not end a member's session with a leader.
			if want == lag.LocksExpire && strings.Contains(g.text(env), "no member fetches") {
				t.Errorf("%s: the member has lost a partition", want)
			}
			if got != want || !strings.Contains(g.Sentence, plays[want].says) {
				t.Errorf("%s is taken for %s: %q, want %q in it", want, got, g.Sentence, plays[want].says)
			}
		}
	})
}
