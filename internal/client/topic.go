package client

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// TopicSpec describes a topic to create. A number of partitions or replicas of -1 selects the broker's default.
type TopicSpec struct {
	Name       string
	Partitions int32
	Replicas   int16
	Configs    map[string]*string
}

// CreateTopic creates a topic unless it exists. The brokers may not know the topic yet when CreateTopic returns.
func CreateTopic(ctx context.Context, cl *kgo.Client, t TopicSpec) error {
	created, err := kadm.NewClient(cl).CreateTopic(ctx, t.Partitions, t.Replicas, t.Configs, t.Name)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return ExplainError(err, created.ErrMessage)
}

// EnsureTopic creates a topic if it is missing, waits until a broker describes it, and returns its number of
// partitions. It retries transient errors until ctx ends. It looks the topic up first, so that a topic that exists
// needs no permission to create it. If allowCreation is not nil, its error prevents the creation.
func EnsureTopic(
	ctx context.Context, cl *kgo.Client, t TopicSpec, allowCreation func() error,
) (partitions int, _ error) {
	isCreated := false
	err := backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}.Retry(ctx, func() error {
		found, err := DescribeTopic(ctx, cl, t.Name, false)
		if errors.Is(err, kerr.UnknownTopicOrPartition) && !isCreated {
			if allowCreation != nil {
				if err := allowCreation(); err != nil {
					return err
				}
			}
			if err := CreateTopic(ctx, cl, t); err != nil {
				return err
			}
			isCreated = true
			found, err = DescribeTopic(ctx, cl, t.Name, false)
		}
		if err == nil {
			partitions = len(found.Partitions)
		}
		return err
	}, backoff.If(fetch.IsTransient))
	return partitions, err
}

// CleanupPolicy returns the cleanup.policy of a topic. Unless it is "compact", retention deletes state from the topic.
func CleanupPolicy(ctx context.Context, broker kmsg.Requestor, topic string) (string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"cleanup.policy"}},
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return "", err
	}
	for _, resource := range resp.Resources {
		if err := kerr.ErrorForCode(resource.ErrorCode); err != nil {
			return "", err
		}
		for _, c := range resource.Configs {
			if c.Name == "cleanup.policy" && c.Value != nil {
				return *c.Value, nil
			}
		}
	}
	return "", errors.New("the broker has not reported the cleanup.policy")
}

// DescribeTopic returns the current metadata of one topic, without using the client's cache. If mayCreate is true, the
// broker may create a missing topic, as it does for a producer. The error includes that of the topic.
func DescribeTopic(
	ctx context.Context, cl *kgo.Client, topic string, mayCreate bool,
) (*kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &topic}}, mayCreate
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 {
		return nil, kerr.UnknownServerError
	}
	return &resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}
