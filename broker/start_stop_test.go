package broker

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestFailedStartReleasesResources makes the start fail at various steps. It must leave no goroutine, lock or port
// behind, so that the next start succeeds.
func TestFailedStartReleasesResources(t *testing.T) {
	occupied, err := net.Listen("tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = occupied.Close() }()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		ctx      context.Context
		override string
		fault    faultfs.Fault
		want     string
	}{
		"canceled": {ctx: canceled, override: "node.id=1", want: "canceled"},
		"broker port in use": {
			override: "listeners=PLAINTEXT://" + occupied.Addr().String() + ",CONTROLLER://localhost:0",
			want: "cannot listen on " + occupied.Addr().String() +
				": bind: address already in use; " +
				"is another broker running? Stop it, or choose another address with listeners",
		},
		"second port in use": {
			override: "listeners=PLAINTEXT://localhost:0,CONTROLLER://" + occupied.Addr().String(),
			want:     "another address with listeners",
		},
		"http port in use": {
			override: "moldau.http.listener=" + occupied.Addr().String(),
			want:     "moldau.http.listener",
		},
		"unusable directory": {
			override: "node.id=1",
			fault:    faultfs.Fault{Kinds: []faultfs.Kind{faultfs.MkdirAll}, Path: "/a", Err: syscall.EROFS},
			want:     "log.dirs",
		},
		"metadata log": {
			override: "node.id=1",
			fault:    faultfs.Fault{Path: "/a/__cluster_metadata-0/*.log", Err: syscall.EIO},
			want:     "input/output error",
		},
		"unknown cluster": {override: "controller.quorum.voters=7@localhost:1", want: "voters"},
		"not a number":    {override: "num.partitions=many", want: "num.partitions"},
		"no key store": {
			override: "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT",
			want:     "set ssl.keystore.location",
		},
	} {
		t.Run(name, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			faulty := faultfs.New(memfs.New())
			n := prepareNodeOn(t, faulty)
			good := n.cfg
			n.cfg.Overrides = append(n.cfg.Overrides, c.override)
			if c.fault.Err != nil {
				faulty.Inject(c.fault)
			}
			ctx := c.ctx
			if ctx == nil {
				ctx = t.Context()
			}
			began := time.Now()
			node, err := Start(ctx, n.cfg)
			if err == nil {
				_ = node.Shutdown(context.Background())
				t.Fatal("started")
			}
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q in it", err, c.want)
			}
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("took %v", took)
			}
			goleak.VerifyNone(t, before)
			faulty.Clear()
			n.cfg = good
			n.start()
			n.stop()
			goleak.VerifyNone(t, before)
		})
	}
}

// obtainMemberID obtains a new member ID from the group coordinator.
func (c *rawClient) obtainMemberID(join *kmsg.JoinGroupRequest) string {
	c.t.Helper()
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{join.Group}
	sendRequest[*kmsg.FindCoordinatorResponse](c, find) // FindCoordinator creates __consumer_offsets.
	var id string
	must.Eventually(c.t, "the coordinator assigns a member ID", func() bool {
		resp := sendRequest[*kmsg.JoinGroupResponse](c, join)
		id = resp.MemberID
		return errors.Is(kerr.ErrorForCode(resp.ErrorCode), kerr.MemberIDRequired)
	})
	return id
}

func TestConcurrentShutdownCallsAllSucceed(t *testing.T) {
	t.Parallel()
	n := startNodeOn(t, memfs.New())
	var wg sync.WaitGroup
	errs := make([]error, 4)
	for i := range errs {
		wg.Go(func() { errs[i] = n.Shutdown(t.Context()) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Done():
	default:
		t.Fatal("Done is open after Shutdown")
	}
}

// TestShutdownIsNotDelayedByBlockedRequests stops a node while one client waits in a rebalance and another waits for
// records.
func TestShutdownIsNotDelayedByBlockedRequests(t *testing.T) {
	n := startNodeOn(t, memfs.New(), "group.initial.rebalance.delay.ms=60000")
	n.createTopic("t", 1, nil)
	c := n.raw()
	id := c.topicID("t")
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = "g"
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = 45_000
	join.RebalanceTimeoutMillis = 300_000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{0, 1}}}
	join.MemberID = c.obtainMemberID(join)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxWaitMillis = 60_000
	fetch.MinBytes = 1
	fetch.MaxBytes = 1 << 20
	fetch.SessionEpoch = -1
	fetch.Topics = []kmsg.FetchRequestTopic{{
		Topic:      "t",
		TopicID:    id,
		Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20, CurrentLeaderEpoch: -1}},
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, req := range []kmsg.Request{join, fetch} {
		cl := n.client(kgo.RequestRetries(0))
		wg.Go(func() { _, _ = cl.Broker(1).Request(ctx, req) })
	}
	must.Eventually(t, "the fetch waits", func() bool { return n.broker.replicas.PurgatorySizes()["Fetch"] == 1 })
	must.Eventually(t, "the member waits", func() bool {
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Groups = []string{"g"}
		return len(sendRequest[*kmsg.DescribeGroupsResponse](c, describe).Groups[0].Members) == 1
	})
	began := time.Now()
	n.stop()
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("shutdown took %v", took)
	}
	cancel()
	wg.Wait()
}

// TestShutdownWithCanceledContextKeepsRecords passes a canceled context to Shutdown. The node must still stop
// completely, and must have its records after the next start.
func TestShutdownWithCanceledContextKeepsRecords(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	n := prepareNodeOn(t, mem)
	node, err := Start(t.Context(), n.cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.Node = node
	n.createTopic("t", 2, nil)
	n.produce("t", 0, 100)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Shutdown(ctx); err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	n.start()
	checkContiguous(t, "t", n.consume("t", 100), 100)
}
