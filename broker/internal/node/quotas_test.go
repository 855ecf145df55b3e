package node

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/quotatest"
)

// longWindows sets the quota windows to 1000 seconds, so that no window expires during a test. A quota of 1 per second
// then allows a burst of 10,000.
var longWindows = []string{"quota.window.size.seconds=1000", "controller.quota.window.size.seconds=1000"}

// setDefaultQuota sets the default quota of an entity type, or removes it if the value is 0.
func setDefaultQuota(t *testing.T, admin *kadm.Client, entityType, key string, value float64) {
	t.Helper()
	must.OK(t, quotatest.Set(t.Context(), admin, entityType, key, value))
}

// requestOnNewConn sends a request on a new connection, so that quota throttling of earlier requests does not delay it.
func requestOnNewConn[Resp kmsg.Response](n *testNode, req kmsg.Request, version int16) Resp {
	n.t.Helper()
	conn := n.dial("PLAINTEXT")
	defer conn.Close()
	req.SetVersion(version)
	_, _ = conn.Write(frameOf(req, 1))
	frame, err := readFrame(conn)
	resp := req.ResponseKind()
	if err == nil {
		_, err = protocol.DecodeResponse(resp, frame)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return resp.(Resp)
}

func TestProducersAndConsumersAreThrottled(t *testing.T) {
	t.Parallel()
	n := startNode(t, longWindows...)
	n.createTopic("events", 1, nil)
	setDefaultQuota(t, n.admin(), "user", "producer_byte_rate", 1)
	setDefaultQuota(t, n.admin(), "user", "consumer_byte_rate", 1)
	n.restart()
	records := 1
	for len(batchAt(time.Now(), records)) < 7000 {
		records += 10
	}
	for _, over := range []bool{false, true} {
		resp := requestOnNewConn[*kmsg.ProduceResponse](n, produceRequest("events", 0, batchAt(time.Now(), records)), 9)
		if resp.ThrottleMillis > 0 != over || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("want throttling %v, got response %+v", over, resp)
		}
	}
	fetch := kmsg.NewPtrFetchRequest()
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	fetch.SessionEpoch = 0
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "events", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	first := requestOnNewConn[*kmsg.FetchResponse](n, fetch, 12)
	if got := len(first.Topics[0].Partitions[0].RecordBatches); got < 7000 || got > 10_000 {
		t.Fatalf("%d bytes at once, where the quota allows 10,000", got)
	}
	fetch.SessionID = first.SessionID
	fetch.SessionEpoch = 1
	fetch.Topics[0].Partitions[0].FetchOffset = int64(records)
	resp := requestOnNewConn[*kmsg.FetchResponse](n, fetch, 12)
	if len(resp.Topics) > 0 || resp.ThrottleMillis == 0 || resp.SessionID != first.SessionID {
		t.Fatalf("over the quota: %d topics, throttle %d, session %d",
			len(resp.Topics), resp.ThrottleMillis, resp.SessionID)
	}
	for _, name := range []string{
		"produce_byte_rate", "produce_throttle_time", "fetch_byte_rate", "fetch_throttle_time",
	} {
		if n.scrape().value("kafka_server_"+name, "user", "ANONYMOUS", "client_id", "") == 0 {
			t.Errorf("%s is 0", name)
		}
	}
	setDefaultQuota(t, n.admin(), "user", "consumer_byte_rate", 0)
	fetch.SessionEpoch, fetch.Topics = 2, nil
	if resp := requestOnNewConn[*kmsg.FetchResponse](n, fetch, 12); len(resp.Topics) != 1 ||
		len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
		t.Fatalf("the withheld records were not delivered: %+v", resp)
	}
}

func TestBrokerStopsReadingFromThrottledConnection(t *testing.T) {
	t.Parallel()
	for key, req := range map[string]kmsg.Request{
		"producer_byte_rate": produceRequest("events", 0, batchAt(time.Now(), 10_000)),
		"request_percentage": kmsg.NewPtrDescribeClusterRequest(),
	} {
		n := startNode(t, longWindows...)
		n.createTopic("events", 1, nil)
		setDefaultQuota(t, n.admin(), "user", key,
			map[string]float64{"producer_byte_rate": 1, "request_percentage": 1e-12}[key])
		conn := n.dial("PLAINTEXT")
		_, _ = conn.Write(append(frameOf(req, 1), frameOf(kmsg.NewPtrApiVersionsRequest(), 2)...))
		if _, err := readFrame(conn); err != nil {
			t.Fatal(err)
		}
		// The read must time out, because the quota violation mutes the connection for about 15 minutes.
		_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := readFrame(conn); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: the next request ends with %v", key, err)
		}
	}
}

func TestRequestQuotaExemptsInterBrokerRequests(t *testing.T) {
	t.Parallel()
	n := startNode(t, securedSettings(longWindows...)...)
	setDefaultQuota(t, kadm.NewClient(n.client(loginAs("root"))), "client-id", "request_percentage", 1e6)
	follow := kmsg.NewPtrFetchRequest()
	follow.ReplicaState.ID = 2
	for id, test := range map[string]struct {
		user   string
		req    kmsg.Request
		counts bool
	}{
		"client":      {"root", kmsg.NewPtrDescribeClusterRequest(), true},
		"node":        {"root", kmsg.NewPtrWriteTxnMarkersRequest(), false},
		"follower":    {"root", follow, false},
		"no follower": {"alice", follow, true},
		"impostor":    {"alice", kmsg.NewPtrWriteTxnMarkersRequest(), true},
		"operator":    {"root", kmsg.NewPtrRemoveRaftVoterRequest(), true},
	} {
		_, err := n.client(loginAs(test.user), kgo.ClientID(id)).SeedBrokers()[0].Request(t.Context(), test.req)
		accounts, _ := n.meta.quotas.Usage(quota.Request)
		if err != nil ||
			slices.ContainsFunc(accounts, func(u quota.Usage) bool { return u.ClientID == id }) != test.counts {
			t.Errorf("%s: %v, %+v", id, err, accounts)
		}
	}
	if n.scrape().value("kafka_server_request_exempt_request_time") == 0 {
		t.Error("the exempt requests were not measured")
	}
}

// A follower also uses ApiVersions to end its long poll.
func TestRequestQuotaExemptsApiVersionsOnlyForHandshakesAndFollowers(t *testing.T) {
	t.Parallel()
	n := startNode(t, longWindows...)
	setDefaultQuota(t, n.admin(), "user", "request_percentage", 1e-12)
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, "test", "1"
	conn := n.dial("PLAINTEXT")
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.ReplicaID = 12, 2
	follower := n.dial("PLAINTEXT")
	_, _ = follower.Write(frameOf(fetch, 1))
	_, err := readFrame(follower)
	must.OK(t, err)
	for _, step := range []struct {
		conn      net.Conn
		throttled bool
	}{{conn, false}, {conn, true}, {follower, false}, {follower, false}} {
		conn, throttled := step.conn, step.throttled
		_, _ = conn.Write(frameOf(req, 1))
		frame, err := readFrame(conn)
		must.OK(t, err)
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		_, err = protocol.DecodeResponse(resp, frame)
		if err != nil || resp.ThrottleMillis > 0 != throttled {
			t.Fatalf("want throttling %v, got %d ms and error %v", throttled, resp.ThrottleMillis, err)
		}
	}
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version = 9
	_, _ = follower.Write(frameOf(metadata, 1))
	resp := metadata.ResponseKind().(*kmsg.MetadataResponse)
	_, err = protocol.DecodeResponse(resp, must.Get(readFrame(follower))(t))
	if err != nil || resp.ThrottleMillis == 0 {
		t.Errorf("a client that has fetched as a follower escapes its quota (error %v)", err)
	}
}

func TestControllerMutationQuotaAppliesOnEveryBroker(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, longWindows...)
	c.start(0, 1, 2)
	setDefaultQuota(t, kadm.NewClient(c.client()), "user", "controller_mutation_rate", 0.0001)
	for _, n := range c.nodes {
		must.Eventually(t, "the node has applied the quota", func() bool { return n.meta.quotas.Has(quota.Mutation) })
	}
	for _, n := range c.nodes {
		// Request two topics, so that the second is throttled even if the first still fits into the controller mutation
		// quota.
		req := kmsg.NewPtrCreateTopicsRequest()
		req.ValidateOnly = true
		req.Topics = []kmsg.CreateTopicsRequestTopic{
			{Topic: "a", NumPartitions: 2, ReplicationFactor: 1},
			{Topic: "b", NumPartitions: 1, ReplicationFactor: 1},
		}
		resp := requestOnNewConn[*kmsg.CreateTopicsResponse](n, req, 7)
		if resp.Topics[1].ErrorCode != kerr.ThrottlingQuotaExceeded.Code || resp.ThrottleMillis == 0 {
			t.Errorf("node %d: %+v", n.shared.nodeID(), resp)
		}
		if resp := requestOnNewConn[*kmsg.CreateTopicsResponse](n, req,
			4); resp.Topics[1].ErrorCode != 0 || resp.ThrottleMillis == 0 {
			t.Errorf("node %d, an old client: %+v", n.shared.nodeID(), resp)
		}
	}
}

func TestConnectionRateQuotaClosesExcessConnections(t *testing.T) {
	t.Parallel()
	n := startNode(t, "quota.window.num=1")
	setDefaultQuota(t, n.admin(), "ip", "connection_creation_rate", 1)
	must.Eventually(t, "the node closes a new connection", func() bool {
		conn := n.dial("PLAINTEXT")
		defer conn.Close()
		_, _ = conn.Write(frameOf(kmsg.NewPtrApiVersionsRequest(), 1))
		_, err := readFrame(conn)
		return errors.Is(err, io.EOF) || err != nil && isReset(err)
	})
}
