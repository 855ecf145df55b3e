package node

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Shutdown must not wait for long-running requests, such as a Fetch with a maximum wait of one minute, and must not
// leave their goroutines running. A graceful shutdown sends responses to these requests.
func TestShutdownCompletesBlockedRequests(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"graceful": must.Timeout, "immediate": 0} {
		t.Run(name, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			n := startNode(t, "group.initial.rebalance.delay.ms=3600000")
			// Old versions of JoinGroup block on the first request, without a MEMBER_ID_REQUIRED round trip.
			old := kgo.MaxVersions(kversion.V2_0_0())
			admin := &rawClient{t: t, cl: n.client(old)}
			if _, err := kadm.NewClient(admin.cl).CreateTopic(t.Context(), 1, 1, nil, "t"); err != nil {
				t.Fatal(err)
			}
			sendRequest[*kmsg.FindCoordinatorResponse](admin, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
			// Wait for the group coordinator to load __consumer_offsets, which the FindCoordinator request has created.
			// Until then, JoinGroup would fail, but the test needs it to block.
			must.Eventually(t, "the group coordinator has loaded", func() bool {
				return n.broker.groups.DescribeGroups(t.Context(), []string{"g"}, 0)[0].ErrorCode == 0
			})
			fetch := fetchRequest("t", 0)
			fetch.MinBytes, fetch.MaxWaitMillis = 1, 3_600_000
			join := kmsg.NewPtrJoinGroupRequest()
			join.Group = "g"
			join.ProtocolType = "consumer"
			join.SessionTimeoutMillis = 1_800_000
			join.RebalanceTimeoutMillis = 3_600_000
			join.Protocols = append(join.Protocols, kmsg.JoinGroupRequestProtocol{Name: "range", Metadata: []byte{}})

			results := make(chan error, 2)
			var clients []*kgo.Client
			for _, req := range []kmsg.Request{fetch, join} {
				cl := n.client(kgo.RequestRetries(0), old)
				clients = append(clients, cl)
				go func() {
					_, err := cl.Broker(1).Request(context.Background(), req)
					results <- err
				}()
			}
			must.Eventually(t, "the fetch and the join are waiting", func() bool {
				groups := n.broker.groups.DescribeGroups(t.Context(), []string{"g"}, 0)
				return n.broker.replicas.PurgatorySizes()["Fetch"] == 1 && groups[0].State == "PreparingRebalance"
			})
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			err := n.Shutdown(ctx)
			if took := time.Since(began); took > must.Timeout {
				t.Errorf("shutdown took %v", took)
			}
			if timeout > 0 && err != nil {
				t.Error(err)
			}
			for range clients {
				if err := <-results; timeout > 0 && err != nil {
					t.Errorf("a request got no response: %v", err)
				}
			}
			// This test expects Shutdown to report that it skipped steps. Clear that error, so that the cleanup
			// function does not fail the test.
			n.shutdownErr = nil
			for _, cl := range append(clients, admin.cl) {
				cl.Close()
			}
			goleak.VerifyNone(t, before)
		})
	}
}

// Produce requests that are waiting for fsync when the shutdown begins must be acknowledged before their connection
// closes, even on a slow disk. Otherwise a producer would have to resend records that are already in the log. Later
// requests must be rejected and not written.
func TestShutdownAcknowledgesAppendedRecords(t *testing.T) {
	t.Parallel()
	disk := faultfs.New(memfs.New())
	n := startNodeOn(t, disk)
	n.createTopic("t", 1, map[string]*string{"flush.messages": kadm.StringPtr("1")})
	tp := kafka.TopicPartition{Topic: "t"}
	held := make(chan struct{})
	disk.SetHook(func(op faultfs.Op) {
		if matched, _ := filepath.Match("/*/t-0/*.log", op.Path); matched && op.Kind == faultfs.Sync {
			<-held
		}
	})
	conn := n.dial("PLAINTEXT")
	send := func(correlation int32) {
		b := record.NewBuilder(record.NewOptions(0))
		b.Append(time.Now().UnixMilli(), nil, []byte("v"))
		req := produceRequest("t", 0, b.Build())
		req.TimeoutMillis = 60_000
		if _, err := conn.Write(frameOf(req, correlation)); err != nil {
			t.Fatal(err)
		}
	}
	const inFlight = 5
	for i := range int32(inFlight) {
		send(i)
	}
	must.Eventually(t, "all produce requests are waiting", func() bool {
		return n.broker.replicas.PurgatorySizes()["Produce"] == inFlight
	})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		n.stop()
	}()
	must.Eventually(t, "the node has given up leadership", func() bool {
		_, _, isLeader := must.Get(n.broker.replicas.Replica(tp))(t).Leadership()
		return !isLeader
	})
	send(inFlight) // Send one more Produce request during the shutdown. Whether the node reads it depends on timing.
	close(held)
	for i := range int32(inFlight) {
		frame, err := readFrame(conn)
		if err != nil {
			t.Fatalf("request %d got no response: %v", i, err)
		}
		resp := kmsg.NewPtrProduceResponse()
		resp.Version = 12
		err = resp.ReadFrom(frame[5:])
		if err != nil { // Skip the correlation ID and the empty tagged fields of the header.
			t.Fatal(err)
		}
		p := resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil || p.BaseOffset != int64(i) {
			t.Errorf("request %d: offset %d, %v", i, p.BaseOffset, err)
		}
	}
	<-stopped
	n.start()
	if records := readAll(t, n, "t")[0]; len(records) != inFlight {
		t.Errorf("%d records", len(records))
	}
}
