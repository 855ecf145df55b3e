package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/record"
)

// rawClient sends single requests to a node, without retries that would hide errors.
type rawClient struct {
	t  *testing.T
	cl *kgo.Client
	// ids caches topic IDs by topic name.
	ids map[string]kadm.TopicID
	// history records the values that the node has acknowledged.
	history *history
}

func (n *testNode) raw() *rawClient {
	return &rawClient{
		t:       n.t,
		cl:      n.client(kgo.RequestRetries(0)),
		ids:     map[string]kadm.TopicID{},
		history: newHistory(),
	}
}

// sendRequest sends a request to broker 1 and returns the response.
func sendRequest[Resp kmsg.Response](c *rawClient, req kmsg.Request) Resp {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), must.Timeout)
	defer cancel()
	resp, err := c.cl.Broker(1).RetriableRequest(ctx, req)
	if err != nil {
		c.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp.(Resp)
}

func (c *rawClient) topicID(topic string) kadm.TopicID {
	c.t.Helper()
	if id, ok := c.ids[topic]; ok {
		return id
	}
	req := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = kmsg.StringPtr(topic)
	req.Topics = append(req.Topics, t)
	resp := sendRequest[*kmsg.MetadataResponse](c, req)
	c.ids[topic] = resp.Topics[0].TopicID
	return c.ids[topic]
}

// produce writes one record with acks=all, and returns the partition's error.
func (c *rawClient) produce(topic string, partition int32) error {
	c.t.Helper()
	value := fmt.Sprintf("%d-%s/%d", sequence.Add(1), topic, partition)
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(time.Now().UnixMilli(), nil, []byte(value))
	err := c.produceBatch(topic, partition, b.Build())
	if err == nil {
		c.history.update(func() { c.history.acked[value] = true })
	}
	return err
}

func (c *rawClient) produceBatch(topic string, partition int32, batch []byte) error {
	c.t.Helper()
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = partition, batch
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = topic, c.topicID(topic)
	t.Partitions = append(t.Partitions, p)
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = int32(must.Timeout.Milliseconds())
	req.Topics = append(req.Topics, t)
	resp := sendRequest[*kmsg.ProduceResponse](c, req)
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// fetch returns the batches at the start of a partition, and the partition's error. It waits for either, because a
// recovered log may have to be synced before its high watermark advances.
func (c *rawClient) fetch(topic string, partition int32) ([]byte, error) {
	c.t.Helper()
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.PartitionMaxBytes = partition, 1<<20
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID = topic, c.topicID(topic)
	t.Partitions = append(t.Partitions, p)
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxBytes = 1, 1<<20
	req.MaxWaitMillis = int32(must.Timeout.Milliseconds())
	req.SessionEpoch = -1
	req.Topics = append(req.Topics, t)
	resp := sendRequest[*kmsg.FetchResponse](c, req)
	fetched := resp.Topics[0].Partitions[0]
	return fetched.RecordBatches, kerr.ErrorForCode(fetched.ErrorCode)
}

// logDirs returns the partitions of a topic in each log directory, and the error of each directory.
func (c *rawClient) logDirs(topic string) (partitions map[string][]int32, errs map[string]error) {
	c.t.Helper()
	partitions, errs = map[string][]int32{}, map[string]error{}
	resp := sendRequest[*kmsg.DescribeLogDirsResponse](c, kmsg.NewPtrDescribeLogDirsRequest())
	for _, dir := range resp.Dirs {
		errs[dir.Dir] = kerr.ErrorForCode(dir.ErrorCode)
		for _, t := range dir.Topics {
			if t.Topic != topic {
				continue
			}
			for _, p := range t.Partitions {
				partitions[dir.Dir] = append(partitions[dir.Dir], p.Partition)
			}
		}
	}
	return partitions, errs
}

// leader returns the leader of a partition according to a Metadata request, or -1 if there is none.
func (c *rawClient) leader(topic string, partition int32) int32 {
	c.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = kmsg.StringPtr(topic)
	req.Topics = append(req.Topics, t)
	for _, p := range sendRequest[*kmsg.MetadataResponse](c, req).Topics[0].Partitions {
		if p.Partition == partition {
			return p.Leader
		}
	}
	c.t.Fatalf("the metadata has no partition %s-%d", topic, partition)
	return -1
}
