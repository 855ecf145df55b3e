package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/properties"
	"moldau.dev/moldau/internal/kafka"
)

// cluster is the source or the target. If the configuration names its brokers, the connector connects with the
// credentials in the configuration. Otherwise it is the worker's cluster, and each action must be authorized.
type cluster struct {
	config *connect.Config
	// side is "source" or "target".
	side    string
	worker  connect.Cluster
	client  *kgo.Client
	admin   *kadm.Client
	clients []*kgo.Client
	// outdatedSince holds the partitions whose leader lacks a known epoch. Only trace uses it.
	outdatedSince map[connect.TopicPartition]time.Time
}

// openCluster returns a cluster, which the caller must close, also after an error. worker may be nil if only the
// source is used.
func openCluster(config *connect.Config, side string, worker connect.Cluster) (_ *cluster, err error) {
	c := &cluster{config: config, side: side, outdatedSince: map[connect.TopicPartition]time.Time{}}
	if !c.hasBrokers() {
		c.worker = worker
	}
	if c.client, err = c.newClient("admin"); err == nil {
		c.admin = kadm.NewClient(c.client)
	}
	return c, err
}

// hasBrokers reports whether the configuration names the brokers of the cluster.
func (c *cluster) hasBrokers() bool { return c.properties("admin")["bootstrap.servers"] != "" }

// properties returns the settings of a client. role is consumer, producer or admin.
func (c *cluster) properties(role string) map[string]string {
	values := c.config.WithPrefix("")
	maps.DeleteFunc(values, func(key, _ string) bool {
		return !properties.IsConnectionKey(key) || key == "bootstrap.servers"
	})
	for _, prefix := range []string{c.side + ".cluster.", role + ".", c.side + "." + role + "."} {
		maps.Copy(values, c.config.WithPrefix(prefix))
	}
	return values
}

// newClient returns a client that is closed with the cluster.
func (c *cluster) newClient(role string, opts ...kgo.Opt) (cl *kgo.Client, err error) {
	if c.worker != nil {
		cl, err = connect.NewPrivilegedClient(c.worker, opts...)
	} else {
		var own []kgo.Opt
		if own, err = properties.Options(c.properties(role), properties.Access{Files: c.config.Files}); err == nil {
			own = append(own, kgo.ClientID("mirror-"+c.side+"-"+role), kgo.MetadataMinAge(100*time.Millisecond))
			cl, err = kgo.NewClient(append(own, opts...)...)
		}
	}
	if err != nil {
		return nil, &connect.SettingError{Name: c.side + ".cluster.bootstrap.servers", Err: err}
	}
	c.clients = append(c.clients, cl)
	return cl, nil
}

func (c *cluster) close() {
	if c != nil {
		for _, cl := range c.clients {
			cl.Close()
		}
	}
}

func (c *cluster) authorize(
	ctx context.Context, operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string,
) error {
	if c.worker == nil {
		return nil
	}
	return c.worker.Authorize(ctx, connect.Permission{Operation: operation, Resource: resource, Name: name})
}

func (c *cluster) authorizeTopic(ctx context.Context, operation kmsg.ACLOperation, topic string) error {
	return c.authorize(ctx, operation, kmsg.ACLResourceTypeTopic, topic)
}

func (c *cluster) authorizeCluster(ctx context.Context, operation kmsg.ACLOperation) error {
	return c.authorize(ctx, operation, kmsg.ACLResourceTypeCluster, "kafka-cluster")
}

// failed adds the action and the cluster to an error. It returns nil if err is nil.
func (c *cluster) failed(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	if !client.IsExplained(err) {
		err = client.ExplainError(err, "")
	}
	return fmt.Errorf("cannot %s in the %s cluster: %w", fmt.Sprintf(format, args...), c.side, err)
}

// createTopic creates a topic unless it exists. replicasKey is the setting with its replication factor.
func (c *cluster) createTopic(
	ctx context.Context, topic string, partitions int, replicasKey string, configs map[string]*string,
) error {
	// An alias can produce a reserved name. The brokers exempt such names from the topic rules for a worker.
	if kafka.IsControlTopic(topic) && topic != kafka.SchemasTopic {
		return fmt.Errorf("%w: the name %s is reserved for internal topics. Choose another cluster alias",
			connect.ErrDenied, topic)
	}
	if c.authorizeCluster(ctx, kmsg.ACLOperationCreate) != nil {
		if err := c.authorizeTopic(ctx, kmsg.ACLOperationCreate, topic); err != nil {
			return c.failed(err, "create the topic %s", topic)
		}
	}
	replicas := c.config.Int(replicasKey)
	if brokers := len(c.client.DiscoveredBrokers()); !c.config.IsSet(replicasKey) && brokers > 0 {
		replicas = min(replicas, brokers)
	}
	resp, err := c.admin.CreateTopic(ctx, int32(partitions), int16(replicas), configs, topic)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return c.failed(client.ExplainError(err, resp.ErrMessage), "create the topic %s", topic)
}

// ensureInternalTopic creates a compacted topic with one partition, if it is missing.
func (c *cluster) ensureInternalTopic(ctx context.Context, topic, replicasKey string) error {
	if _, err := client.DescribeTopic(ctx, c.client, topic, false); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return c.failed(err, "look up the topic %s", topic)
	}
	return c.createTopic(ctx, topic, 1, replicasKey,
		map[string]*string{"cleanup.policy": new("compact"), "segment.bytes": new(strconv.Itoa(64 << 20))})
}

// flow holds what the source and checkpoint connectors share.
type flow struct {
	*policy
	config   *connect.Config
	task     *connect.SourceTask
	from, to *cluster
}

func newFlow(config *connect.Config) (flow, error) {
	p, err := newPolicy(config)
	return flow{policy: p, config: config}, err
}

func (f *flow) open(task *connect.SourceTask) (err error) {
	f.task = task
	if f.from, err = openCluster(f.config, "source", nil); err == nil {
		f.to, err = openCluster(f.config, "target", task.Cluster)
	}
	return err
}

// Close implements connect.Source.
func (f *flow) Close() error {
	f.from.close()
	f.to.close()
	return nil
}

// Check implements connect.Checker. It checks only the settings of the connections. The source cluster may be down,
// for example while a user prepares to fail over.
func (f *flow) Check(context.Context) error {
	return errors.Join(checkConnection(f.config, "source"), checkConnection(f.config, "target"))
}

// checkConnection checks the connection settings of a cluster without connecting. The worker's cluster needs none.
func checkConnection(config *connect.Config, side string) error {
	c := &cluster{config: config, side: side}
	if side == "target" && !c.hasBrokers() {
		return nil
	}
	defer c.close()
	_, err := c.newClient("admin")
	return err
}

// offsetSyncs returns the topic of offset syncs, and the cluster that has it.
func (f *flow) offsetSyncs() (*cluster, string) {
	if f.config.String("offset-syncs.topic.location") == "target" {
		return f.to, f.offsetSyncsTopic(true)
	}
	return f.from, f.offsetSyncsTopic(false)
}

// periodically calls do if it is due. While it fails, the named alert is raised and it is retried sooner.
func (f *flow) periodically(ctx context.Context, s *schedule, alert string, do func(context.Context) error) {
	if !s.take(time.Now()) {
		return
	}
	limited, cancel := context.WithTimeout(ctx, f.config.Millis("admin.timeout.ms"))
	defer cancel()
	var message string
	if err := do(limited); err != nil && ctx.Err() == nil {
		message = err.Error()
		s.retrySoon(time.Now())
	}
	f.task.Monitor.SetAlert(alert, message)
}
