package connect

import (
	"context"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/fetch"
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

// NewClient returns a Client for the cluster of a task, which is Task.Cluster. The caller must close the client.
func NewClient(cluster Cluster) (*Client, error) {
	client, err := NewPrivilegedClient(cluster)
	if err != nil {
		return nil, err
	}
	return &Client{cluster, client}, nil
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
	// With buffered records, the client would request its producer ID again and again without a back-off.
	if _, _, err := c.client.ProducerID(ctx); err != nil {
		return err
	}
	return c.client.ProduceSync(ctx, records...).FirstErr()
}

// ErrNoTopic is matched by the error of Client.Scan if the topic does not exist.
var ErrNoTopic = fetch.ErrNoTopic

// Scan calls visit for each committed record that a topic has now, one partition after the other, and returns the first
// error of visit. It needs Read on the topic. It waits for open transactions, and retries temporary errors until ctx
// ends. The error matches ErrNoTopic if the topic does not exist, or is deleted during the scan. Scan also fails if a
// partition loses records meanwhile, for example through retention or in an unclean leader election.
func (c *Client) Scan(ctx context.Context, topic string, visit func(*kgo.Record) error) error {
	if err := c.authorize(ctx, kmsg.ACLOperationRead, topic); err != nil {
		return err
	}
	t, err := fetch.Lookup(ctx, c.client, topic, fetch.Options{AwaitTransactions: true, Retries: math.MaxInt})
	if err != nil {
		return err
	}
	ranges, err := t.Ranges(ctx)
	if err != nil {
		return err
	}
	return t.Read(ctx, ranges, visit)
}

// Close releases the connections, and ends the calls in progress.
func (c *Client) Close() { c.client.Close() }

func (c *Client) authorize(ctx context.Context, operation kmsg.ACLOperation, topic string) error {
	return c.cluster.Authorize(ctx, Permission{Operation: operation, Resource: kmsg.ACLResourceTypeTopic, Name: topic})
}

// NewPrivilegedClient returns a client for the cluster of a task. It has the permissions of the worker, not those of
// the connector's creator. Use it only for what a [Client] cannot do, such as administration, and call
// Cluster.Authorize before each action. Otherwise any user who may create the connector gains the worker's
// permissions. The caller must close the client.
func NewPrivilegedClient(cluster Cluster, opts ...kgo.Opt) (*kgo.Client, error) {
	factory, ok := cluster.(ClientFactory)
	if !ok {
		return nil, fmt.Errorf("create a Kafka client: %T does not implement connect.ClientFactory", cluster)
	}
	return factory.NewPrivilegedClient(opts...)
}

// ClientFactory is a Cluster that can create Kafka clients. The Cluster of a worker and connecttest.OpenCluster
// implement it. It is separate from Cluster, so that a connector without a client does not compile the generic types
// of package kgo.
type ClientFactory interface {
	Cluster
	// NewPrivilegedClient returns a client that has the permissions of the worker. The warning of the function
	// [NewPrivilegedClient] applies.
	NewPrivilegedClient(opts ...kgo.Opt) (*kgo.Client, error)
}
