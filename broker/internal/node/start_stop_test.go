package node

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

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// startFailure describes one way to make the start of a node fail.
type startFailure struct {
	isCanceled bool
	override   string
	fault      faultfs.Fault
	want       string // want is a part of the error message.
}

// startFailures returns failures at various steps of the start. occupied is an address that has a listener.
func startFailures(occupied string) map[string]startFailure {
	return map[string]startFailure{
		"canceled": {isCanceled: true, override: "node.id=1", want: "canceled"},
		"broker port in use": {
			override: "listeners=PLAINTEXT://" + occupied + ",CONTROLLER://localhost:0",
			want: "cannot listen on " + occupied +
				": bind: address already in use; " +
				"is another broker running? Stop it, or choose another address with listeners",
		},
		"second port in use": {
			override: "listeners=PLAINTEXT://localhost:0,CONTROLLER://" + occupied,
			want:     "another address with listeners",
		},
		"http port in use": {
			override: "moldau.http.listener=" + occupied,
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
	}
}

// check starts a node with the failure, and checks the error. It leaves the node's configuration unchanged.
func (f startFailure) check(n *testNode, disk *faultfs.FS) {
	ctx := n.t.Context()
	if f.isCanceled {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		cancel()
	}
	if f.fault.Err != nil {
		disk.Inject(f.fault)
		defer disk.Clear()
	}
	cfg := n.cfg
	cfg.Overrides = append(cfg.Overrides, f.override)
	node, err := Start(ctx, cfg)
	if err == nil {
		_ = node.Shutdown(context.Background())
		n.t.Fatal("started")
	}
	if !strings.Contains(err.Error(), f.want) {
		n.t.Errorf("%v, want %q in it", err, f.want)
	}
}

// A failed start must leave no goroutine, lock or port behind, so that the next start succeeds.
func TestFailedStartReleasesResources(t *testing.T) {
	occupied := must.Get(net.Listen("tcp", "localhost:0"))(t)
	defer occupied.Close()
	for name, failure := range startFailures(occupied.Addr().String()) {
		t.Run(name, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			disk := faultfs.New(memfs.New())
			n := prepareNodeOn(t, disk)
			failure.check(n, disk)
			goleak.VerifyNone(t, before)
			n.start()
			n.stop()
			goleak.VerifyNone(t, before)
		})
	}
}

func TestFailedStartEndsPromptly(t *testing.T) {
	// The HTTP listener always uses a real socket, so the address is occupied on both networks.
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	occupied := l.Addr().String()
	for name, failure := range startFailures(occupied) {
		failure.want = "" // The simulated network has other error messages.
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				disk := faultfs.New(memfs.New())
				n := prepareNodeOn(t, disk)
				n.useVirtualNetwork()
				defer must.Get(n.cfg.Listen(t.Context(), "tcp", occupied))(t).Close()
				began := time.Now()
				failure.check(n, disk)
				if took := time.Since(began); took > 5*time.Second {
					t.Errorf("took %v", took)
				}
			})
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
	bubble.Test(t, shutDownWithBlockedRequests)
}

func shutDownWithBlockedRequests(t *testing.T) {
	n := prepareNodeOn(t, memfs.New(), "group.initial.rebalance.delay.ms=60000")
	n.useVirtualNetwork()
	n.start()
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
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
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
