package rest

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/browse"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/service"
)

type (
	topicMetadata     = kmsg.MetadataResponseTopic
	partitionMetadata = kmsg.MetadataResponseTopicPartition
)

// metadata sends a Metadata request, bypassing the client's cache, and returns the response with brokers, topics and
// partitions sorted.
func (c *call) metadata(req kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	sorted := *resp // Sort a copy, because the Kafka client retains parts of the response.
	sorted.Brokers = sorts.SortedFunc(slices.Values(resp.Brokers), func(a, b kmsg.MetadataResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	sorted.Topics = sorts.SortedFunc(slices.Values(resp.Topics), func(a, b topicMetadata) int {
		return cmp.Compare(*a.Topic, *b.Topic)
	})
	for i, t := range sorted.Topics {
		sorted.Topics[i].Partitions = sorts.SortedFunc(slices.Values(t.Partitions), func(a, b partitionMetadata) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
	}
	return &sorted, nil
}

func (c *call) clusterMetadata() (*kmsg.MetadataResponse, error) {
	return c.metadata(kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
}

// topicsMetadata returns the metadata of the topic named in the request path, or of all topics if the path names none.
func (c *call) topicsMetadata(req kmsg.MetadataRequest, op kmsg.ACLOperation) ([]topicMetadata, error) {
	name := c.r.PathValue("topic")
	if name != "" {
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	}
	// Retry briefly, because the metadata of a newly created topic takes time to reach all brokers.
	for attempt := 1; ; attempt++ {
		resp, err := c.metadata(req)
		if err != nil {
			return nil, err
		}
		if name == "" {
			return resp.Topics, nil
		}
		err = kerr.UnknownTopicOrPartition
		if len(resp.Topics) == 1 {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		if kerr.IsRetriable(err) && (attempt < 4 || req.AllowAutoTopicCreation && attempt < 40) &&
			pause.For(c.ctx, retryDelay) == nil {
			continue
		}
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, service.Errorf(c.byVersion(40401, 40403), "Topic %s not found. To create it, run: %s",
				name, c.id.SuggestCommand("moldau topics create "+acl.Quote(name)))
		}
		return resp.Topics, c.explainTopicError(err, name, op)
	}
}

// byVersion selects an error code. It returns the argument v3 for a request to REST API v3, and the argument v2
// otherwise.
func (c *call) byVersion(v2, v3 int) int {
	if strings.HasPrefix(c.r.URL.Path, "/v3/") {
		return v3
	}
	return v2
}

// retryDelay is the delay before a metadata request or an empty poll is retried.
const retryDelay = 50 * time.Millisecond

func (c *call) topicMetadata() (*topicMetadata, error) {
	topics, err := c.topicsMetadata(kmsg.MetadataRequest{}, kmsg.ACLOperationDescribe)
	if err != nil {
		return nil, err
	}
	return &topics[0], nil
}

// partitionOf returns the metadata of the partition named in the request path.
func (c *call) partitionOf(t *topicMetadata) (*partitionMetadata, error) {
	number, err := strconv.ParseInt(c.r.PathValue("partition"), 10, 32)
	if err != nil {
		return nil, service.Errorf(http.StatusNotFound, "The partition must be a number, not %q",
			c.r.PathValue("partition"))
	}
	if err := checkPartition(t, int32(number)); err != nil {
		return nil, err
	}
	return &t.Partitions[number], nil
}

func checkPartition(t *topicMetadata, number int32) error {
	if number < 0 || int(number) >= len(t.Partitions) {
		return service.Errorf(40402, "Partition %d not found: topic %s has partitions 0 to %d",
			number, *t.Topic, len(t.Partitions)-1)
	}
	return nil
}

func (c *call) partitionMetadata() (*partitionMetadata, error) {
	t, err := c.topicMetadata()
	if err != nil {
		return nil, err
	}
	return c.partitionOf(t)
}

// offsetRange returns the start and end offsets of the partition named in the request path.
func (c *call) offsetRange() (id kafka.TopicPartition, start, end int64, err error) {
	p, err := c.partitionMetadata()
	if err != nil {
		return id, 0, 0, err
	}
	id = kafka.TopicPartition{Topic: c.r.PathValue("topic"), Partition: p.Partition}
	resolver := browse.Resolver{Client: c.id.Client()}
	starts, err := resolver.Resolve(c.ctx, browse.Position{}, []kafka.TopicPartition{id})
	if err != nil {
		return id, 0, 0, err
	}
	ends, err := resolver.Resolve(c.ctx, browse.End(), []kafka.TopicPartition{id})
	return id, starts[id], ends[id], err
}

// mapSlice applies fn to each element of list. The result is never nil, so JSON encodes it as an array and not as null.
func mapSlice[T, U any](list []T, fn func(T) U) []U {
	out := make([]U, len(list))
	for i, element := range list {
		out[i] = fn(element)
	}
	return out
}
