package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
)

// awaitMetadata waits until the brokers have applied a change. Shell scripts rely on this without knowing it, because
// Kafka's next tool takes a second to start. It does nothing on a connection to a controller.
func (c *cluster) awaitMetadata(ctx context.Context) {
	if c.admin != nil {
		c.admin.AwaitMetadata(ctx)
	}
}

// describeNodes returns the cluster ID and the running brokers, or the controllers with --bootstrap-controller. The
// nodes are sorted by ID.
func (c *cluster) describeNodes(ctx context.Context) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	if c.kgo == nil {
		req.EndpointType = endpointControllers
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(resp.Brokers, func(a, b kmsg.DescribeClusterResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	return resp, responseError(resp.ErrorCode, resp.ErrorMessage)
}

// nodeIDs returns the IDs of the nodes that describeNodes returns.
func (c *cluster) nodeIDs(ctx context.Context) ([]int32, error) {
	described, err := c.describeNodes(ctx)
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, node := range described.Brokers {
		ids = append(ids, node.NodeID)
	}
	return ids, nil
}

// connectToNode returns a connection to one of the nodes that c.describeNodes returns.
func (in *invocation) connectToNode(ctx context.Context, c *cluster, id int32) (kmsg.Requestor, error) {
	described, err := c.describeNodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, node := range described.Brokers {
		if node.NodeID != id {
			continue
		}
		direct, err := in.conn.DirectClient(clusterNode(node).address())
		if err != nil {
			return nil, err
		}
		in.cleanups = append(in.cleanups, direct.Close)
		return direct.SeedBrokers()[0], nil
	}
	return nil, failf("Node %d is not running or does not exist.", id)
}

// partitionMetadata is the state of a partition in a Metadata response.
type partitionMetadata = kmsg.MetadataResponseTopicPartition

// describePartitions returns the partitions of the topics, and the error of each topic that cannot be described.
func (c *cluster) describePartitions(
	ctx context.Context, topics []string,
) (_ map[kafka.TopicPartition]partitionMetadata, failed map[string]error, _ error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // A nil list would request all topics.
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	partitions := map[kafka.TopicPartition]partitionMetadata{}
	failed = map[string]error{}
	for _, t := range resp.Topics {
		topic := *cmp.Or(t.Topic, new(""))
		if err := responseError(t.ErrorCode, nil); err != nil {
			failed[topic] = err
		}
		for _, p := range t.Partitions {
			partitions[kafka.TopicPartition{Topic: topic, Partition: p.Partition}] = p
		}
	}
	return partitions, failed, nil
}

// codeErrorf returns an error with the Java class of an error code, and a message that Kafka's tool composes.
func codeErrorf(code *kerr.Error, format string, args ...any) error {
	return &exception{class: exceptionClass(code), message: fmt.Sprintf(format, args...)}
}

// wrappedMessage returns the message that Kafka's tools print if they do not unwrap an ExecutionException. For an error
// of the cluster, the message starts with the Java class.
func wrappedMessage(err error) string {
	if isFromCluster(err) {
		return javaString(err)
	}
	return javaMessage(err)
}

// wrappedString returns the first line of the stack trace of the exception that wrappedMessage describes.
func wrappedString(err error) string {
	if isFromCluster(err) {
		return "java.util.concurrent.ExecutionException: " + javaString(err)
	}
	return javaString(err)
}

func isFromCluster(err error) bool {
	return strings.HasPrefix(asException(err).class, "org.apache.kafka.common.errors.")
}

// failOnStdout ends a script whose Java tool reports errors on standard output. It prints text there and the hint of
// err on standard error.
func (in *invocation) failOnStdout(ctx context.Context, text string, err error) error {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return err
	}
	in.println(text)
	in.warnHint(err)
	return exitCode(cmdline.ExitFailure)
}
