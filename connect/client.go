package connect

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Client reads and writes topics in the worker's cluster with the permissions of the connector's creator. A connector
// needs it only to keep its own state in a topic, because the worker moves the records of sources and sinks.
//
// If a permission is missing, the error of a method matches ErrDenied. A revoked ACL takes effect within a few seconds.
// The methods are safe for concurrent use.
type Client struct {
	cluster Cluster
	client  *kgo.Client
}

// NewClient returns a Client, which the caller must close.
func (t *Task) NewClient() (*Client, error) {
	client, err := t.Cluster.NewPrivilegedClient(kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return nil, err
	}
	return &Client{t.Cluster, client}, nil
}

// Produce writes records to existing topics, and waits until they are acknowledged. The key of a record selects its
// partition. The records are not part of a source's transaction. If the creator lacks Write on one of the topics, no
// record is written.
func (c *Client) Produce(ctx context.Context, records ...*kgo.Record) error {
	for _, r := range records {
		if err := c.authorize(ctx, kmsg.ACLOperationWrite, r.Topic); err != nil {
			return err
		}
	}
	return c.client.ProduceSync(ctx, records...).FirstErr()
}

// Consume adds a partition to those that Poll reads, starting at the given offset. It needs Read on the topic.
func (c *Client) Consume(ctx context.Context, from Position) error {
	if err := c.authorize(ctx, kmsg.ACLOperationRead, from.Topic); err != nil {
		return err
	}
	partitions := map[int32]kgo.Offset{from.Partition: kgo.NewOffset().At(from.Offset)}
	c.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{from.Topic: partitions})
	return nil
}

// Poll waits for the next committed records of the consumed partitions, or until ctx ends. An error can discard
// records, so the caller must then close the Client and continue with a new one.
func (c *Client) Poll(ctx context.Context) (kgo.Fetches, error) {
	fetches := c.client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		return nil, err
	}
	for _, fetch := range fetches {
		for _, topic := range fetch.Topics {
			if err := c.authorize(ctx, kmsg.ACLOperationRead, topic.Topic); err != nil {
				return nil, err
			}
		}
	}
	return fetches, nil
}

// Close releases the connections, and ends the calls in progress.
func (c *Client) Close() { c.client.Close() }

func (c *Client) authorize(ctx context.Context, operation kmsg.ACLOperation, topic string) error {
	return c.cluster.Authorize(ctx, Permission{Operation: operation, Resource: kmsg.ACLResourceTypeTopic, Name: topic})
}
