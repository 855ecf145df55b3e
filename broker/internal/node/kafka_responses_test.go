package node

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/kafka/record"
)

// The tests in this file cover differences from Apache Kafka that test/interop/compat once found. They do not need
// Apache Kafka.

// rawWithTopicNames returns a raw client that uses protocol versions with topic names instead of topic IDs.
func (n *testNode) rawWithTopicNames() *rawClient {
	c := n.raw()
	c.cl = n.client(kgo.RequestRetries(0), kgo.MaxVersions(kversion.V3_0_0()))
	return c
}

func produceRequest(topic string, partition int32, records []byte) *kmsg.ProduceRequest {
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = partition, records
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req := kmsg.NewPtrProduceRequest()
	req.Version = 12
	req.Acks = -1
	req.TimeoutMillis = 5000
	req.Topics = append(req.Topics, t)
	return req
}

func TestInvalidBatchErrorsMatchKafka(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("t", 1, nil)
	c := n.rawWithTopicNames()
	batch := func(change func(o *record.Options)) record.Batch {
		o := record.NewOptions(0)
		if change != nil {
			change(&o)
		}
		b := record.NewBuilder(o)
		b.Append(time.Now().UnixMilli(), nil, []byte("v"))
		return b.Build()
	}
	good := batch(nil)
	control := batch(func(o *record.Options) { o.Control = true })
	transactional := batch(func(o *record.Options) { o.Transactional = true })
	corrupt := batch(nil)
	corrupt[len(corrupt)-1]++
	for name, test := range map[string]struct {
		topic   string
		records []byte
		want    error
		start   int64
	}{
		"control batch": {"t", control, kerr.InvalidRecord, 0},
		"checksum":      {"t", corrupt, kerr.CorruptMessage, -1},
		"cut":           {"t", good[:len(good)-1], kerr.InvalidRecord, -1},
		"unknown topic is checked before the batch": {"nope", control, kerr.UnknownTopicOrPartition, -1},
		"unknown topic is checked before internal topic": {
			"__transaction_state", good, kerr.UnknownTopicOrPartition, -1,
		},
		"transactional without transaction id": {
			"t", transactional, kerr.TransactionalIDAuthorizationFailed, -1,
		},
	} {
		p := sendRequest[*kmsg.ProduceResponse](c, produceRequest(test.topic, 0, test.records)).Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(p.ErrorCode); !errors.Is(err, test.want) || p.LogStartOffset != test.start {
			t.Errorf("%s: %v, log start offset %d; want %v, %d", name, err, p.LogStartOffset, test.want, test.start)
		}
	}
}

func fetchRequest(topic string, partition int32) *kmsg.FetchRequest {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.PartitionMaxBytes = partition, 1<<20
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req := kmsg.NewPtrFetchRequest()
	req.Version = 12
	req.ReplicaID = -1
	req.SessionEpoch = -1
	req.MaxBytes = 1 << 20
	req.Topics = append(req.Topics, t)
	return req
}

// A fetch that names an unknown topic beside a known one must still wait for records. Otherwise the consumer would
// fetch in a busy loop.
func TestFetchWithUnknownTopicStillWaitsForMinBytes(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("t", 1, nil)
	c := n.rawWithTopicNames()
	req := fetchRequest("t", 0)
	req.Topics = append(req.Topics, fetchRequest("nope", 0).Topics...)
	req.MinBytes, req.MaxWaitMillis = 1, 300
	started := time.Now()
	resp := sendRequest[*kmsg.FetchResponse](c, req)
	if waited := time.Since(started); waited < 250*time.Millisecond {
		t.Errorf("the response came after %v, want at least 250ms", waited)
	}
	if code := resp.Topics[1].Partitions[0].ErrorCode; code != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("the unknown topic has error code %d", code)
	}
	req.Topics = req.Topics[1:]
	req.MaxWaitMillis = 3_600_000
	// With only an unknown topic, the response must come at once. Otherwise sendRequest times out.
	sendRequest[*kmsg.FetchResponse](c, req)
}

func TestUnknownIsolationLevelIsRejected(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.createTopic("t", 1, nil)
	c := n.rawWithTopicNames()
	fetch := fetchRequest("t", 0)
	fetch.IsolationLevel = 2
	code := sendRequest[*kmsg.FetchResponse](c, fetch).Topics[0].Partitions[0].ErrorCode
	if code != kerr.InvalidRequest.Code {
		t.Errorf("fetch at level 2 has error code %d", code)
	}
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp = -1
	list := kmsg.NewPtrListOffsetsRequest()
	list.IsolationLevel, list.ReplicaID = 2, -1
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	if code := sendRequest[*kmsg.ListOffsetsResponse](c,
		list).Topics[0].Partitions[0].ErrorCode; code != kerr.InvalidRequest.Code {
		t.Errorf("list offsets at level 2 has error code %d", code)
	}
}
