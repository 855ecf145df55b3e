package node

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Two clients use two partitions of one topic. The leader must not write any variable for both of them, because on a
// machine with many cores that variable would limit the throughput. See docs/internals/many-cores.md.
//
// The partitions have different followers, and the clients' groups belong to different event loops. Virtual time stands
// still during the requests, so no background work runs.
func TestRequestsForDifferentPartitionsWriteNoSharedMemory(t *testing.T) {
	if race.Enabled {
		t.Skip("the test reads the node's memory without synchronization")
	}
	// The first request on each CPU may write shared memory to fill that CPU's cache.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	bubble.Test(t, func(t *testing.T) {
		leader := startLeaderWithTwoFollowers(t)
		clients := []*partitionClient{newPartitionClient(leader, 0), newPartitionClient(leader, 1)}
		for name, request := range map[string]func(c *partitionClient, whileWaiting func()){
			"Produce with acks=1":   func(c *partitionClient, _ func()) { c.produce(1) },
			"Produce with acks=all": func(c *partitionClient, _ func()) { c.produce(-1) },
			"Fetch":                 (*partitionClient).fetchAvailable,
			"Fetch that waits":      (*partitionClient).fetchWaiting,
			"OffsetCommit":          func(c *partitionClient, _ func()) { c.commit() },
			"Heartbeat":             func(c *partitionClient, _ func()) { c.heartbeat() },
		} {
			var sets []writeSet
			for _, c := range clients {
				run := func(compare func()) {
					request(c, compare)
					synctest.Wait()
				}
				run(func() {})
				sets = append(sets, recordWrites(leader.node, recordWrites(leader.node, nil, run), run))
			}
			shared := sets[0].intersect(sets[1])
			t.Logf("%s writes %d variables, of which %d are shared", name, len(sets[0]), len(shared))
			if len(shared) > 0 {
				t.Errorf("%s writes %q for both partitions; use package percpu, or move the state to the partition",
					name, shared.names())
			}
		}
	})
}

// startLeaderWithTwoFollowers starts a cluster with the features that add work to each request, and returns the node
// that leads all partitions.
func startLeaderWithTwoFollowers(t *testing.T) *virtualNode {
	nodes := newVirtualNodesOn(t, simnet.New(), 3, map[string]string{
		"controller.quorum.voters":           "1@node1:9093",
		"controller.quorum.auto.join.enable": "false",
		"authorizer.class.name":              "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                        "User:ANONYMOUS",
		"queued.max.request.bytes":           "1000000000",
		"group.coordinator.append.linger.ms": "0",
	})
	nodes[1].makeBrokerOnly()
	nodes[2].makeBrokerOnly()
	startNodes(nodes...)
	wantState("serving", nodes...)

	admin := dialVirtualNode(nodes[0], "admin")
	create := &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 5000}
	for _, topic := range []string{"events", "__consumer_offsets"} {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{
			Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
				{Partition: 0, Replicas: []int32{1, 2}}, {Partition: 1, Replicas: []int32{1, 3}},
			},
		})
	}
	for _, topic := range admin.call(create).(*kmsg.CreateTopicsResponse).Topics {
		must.OK(t, kerr.ErrorForCode(topic.ErrorCode))
	}
	quotas := admin.call(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}},
		Ops: []kmsg.AlterClientQuotasRequestEntryOp{
			{Key: "producer_byte_rate", Value: 1e9},
			{Key: "consumer_byte_rate", Value: 1e9},
			{Key: "request_percentage", Value: 1e3},
		},
	}}})
	must.OK(t, kerr.ErrorForCode(quotas.(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode))
	time.Sleep(settleTime)
	return nodes[0]
}

// virtualConn is a connection to a virtualNode.
type virtualConn struct {
	t         *testing.T
	conn      net.Conn
	formatter *kmsg.RequestFormatter
}

func dialVirtualNode(v *virtualNode, clientID string) *virtualConn {
	conn := must.Get(v.cfg.Dial(v.t.Context(), "tcp",
		v.node.shared.static.Broker.AdvertisedListeners[0].Address()))(v.t)
	v.t.Cleanup(func() { _ = conn.Close() })
	return &virtualConn{v.t, conn, kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))}
}

func (c *virtualConn) send(req kmsg.Request) {
	must.Get(c.conn.Write(c.formatter.AppendRequest(nil, req, 0)))(c.t)
}

func (c *virtualConn) receive(req kmsg.Request) kmsg.Response {
	var header struct{ Size, CorrelationID int32 }
	must.OK(c.t, binary.Read(c.conn, binary.BigEndian, &header))
	body := make([]byte, header.Size-4)
	must.Get(io.ReadFull(c.conn, body))(c.t)
	resp := req.ResponseKind()
	if resp.IsFlexible() {
		body = body[1:] // Skip the empty tagged fields of the header.
	}
	must.OK(c.t, resp.ReadFrom(body))
	return resp
}

func (c *virtualConn) call(req kmsg.Request) kmsg.Response {
	c.send(req)
	return c.receive(req)
}

// partitionClient has an idempotent producer, a consumer with a fetch session and a group member for one partition.
type partitionClient struct {
	t                  *testing.T
	producer, consumer *virtualConn
	partition          int32
	group              string
	// produced is the number of records in the partition, and also the producer's next sequence number.
	produced                             int32
	sessionID, sessionEpoch, memberEpoch int32
}

func newPartitionClient(v *virtualNode, partition int32) *partitionClient {
	id := fmt.Sprint("client-", partition)
	c := &partitionClient{
		t: v.t, producer: dialVirtualNode(v, id), consumer: dialVirtualNode(v, id), partition: partition, group: "g",
	}
	for kafka.CoordinatorPartition(c.group, 2) != partition {
		c.group += "g"
	}
	c.produce(-1)
	c.fetchAvailable(nil)
	c.heartbeat()
	return c
}

func (c *partitionClient) produce(acks int16) {
	o := record.NewOptions(0)
	o.ProducerID, o.ProducerEpoch, o.BaseSequence = kafka.ProducerID(c.partition), 0, c.produced
	b := record.NewBuilder(o)
	b.Append(time.Now().UnixMilli(), nil, []byte("value"))
	resp := c.producer.call(&kmsg.ProduceRequest{
		Version: 12, Acks: acks, TimeoutMillis: 30_000,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      "events",
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: c.partition, Records: b.Build()}},
		}},
	})
	must.OK(c.t, kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode))
	c.produced++
}

func (c *partitionClient) fetchAvailable(func()) { c.fetch(0, func() {}) }

func (c *partitionClient) fetchWaiting(whileWaiting func()) {
	c.fetch(int64(c.produced), func() {
		synctest.Wait()
		whileWaiting()
		c.produce(-1)
	})
}

func (c *partitionClient) fetch(offset int64, beforeResponse func()) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = c.partition, offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis = 12, 1, 500
	req.SessionID, req.SessionEpoch = c.sessionID, c.sessionEpoch
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "events", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	c.consumer.send(req)
	beforeResponse()
	resp := c.consumer.receive(req).(*kmsg.FetchResponse)
	if resp.SessionID == 0 || len(resp.Topics) == 0 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
		c.t.Fatalf("the response has no session or no records: %+v", resp)
	}
	c.sessionID = resp.SessionID
	c.sessionEpoch++
}

func (c *partitionClient) heartbeat() {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, c.group, "member", c.memberEpoch
	if c.memberEpoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 60_000, []string{"events"}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	resp := c.consumer.call(req).(*kmsg.ConsumerGroupHeartbeatResponse)
	must.OK(c.t, kerr.ErrorForCode(resp.ErrorCode))
	c.memberEpoch = resp.MemberEpoch
}

func (c *partitionClient) commit() {
	resp := c.consumer.call(&kmsg.OffsetCommitRequest{
		Version: 9, Group: c.group, MemberID: "member", Generation: c.memberEpoch,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic:      "events",
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: c.partition, Offset: int64(c.produced)}},
		}},
	})
	must.OK(c.t, kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode))
}
