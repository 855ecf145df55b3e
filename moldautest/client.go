package moldautest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/simnet"
)

// clients is embedded in Broker and Cluster, and provides their methods that create and use Kafka clients.
type clients struct {
	t testing.TB
	// host is the host from which clients dial on a virtual network. It is nil for TCP.
	host      *simnet.Host
	addresses []string
}

// Addr returns the value for a client's bootstrap.servers. For a cluster, this is a comma-separated list of all
// brokers. For a client that takes a slice, such as franz-go or Sarama, use Addrs.
func (c *clients) Addr() string { return strings.Join(c.addresses, ",") }

// Addrs returns the host:port of each broker, as in kgo.SeedBrokers(c.Addrs()...). The addresses do not change during
// the test, even if a broker restarts.
func (c *clients) Addrs() []string { return slices.Clone(c.addresses) }

// DialContext connects to a broker. With [WithVirtualNetwork], clients must use it as their dialer. Otherwise it is
// optional and opens a TCP connection.
func (c *clients) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if c.host != nil {
		return c.host.DialContext(ctx, network, address)
	}
	return (&net.Dialer{}).DialContext(ctx, network, address)
}

// Client returns a franz-go client that is closed when the test ends. Unlike a default client, it refreshes its
// metadata immediately after an error instead of waiting for seconds. The given options take precedence over these
// defaults.
func (c *clients) Client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.addresses...), kgo.Dialer(c.DialContext), kgo.MetadataMinAge(10 * time.Millisecond),
	}, opts...)...)
	if err != nil {
		c.t.Fatalf("moldautest: client: %v", err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// CreateTopic creates a topic. Each element of config is a topic setting of the form key=value. CreateTopic fails the
// test if the topic exists, or if a setting is invalid.
func (c *clients) CreateTopic(name string, partitions int, config ...string) {
	c.t.Helper()
	c.withClient(func(ctx context.Context, cl *kgo.Client) error {
		return createTopic(ctx, cl, topic{name, partitions, config})
	})
}

// withClient calls f with an internal client, and fails the test if f returns an error.
func (c *clients) withClient(f func(ctx context.Context, cl *kgo.Client) error, opts ...kgo.Opt) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), operationTimeout)
	defer cancel()
	cl, err := c.newClient(append(opts, kgo.RetryTimeout(operationTimeout))...)
	if err != nil {
		c.t.Fatalf("moldautest: client: %v", err)
	}
	defer cl.Close()
	if err := f(ctx, cl); err != nil {
		c.t.Fatalf("moldautest: %v", err)
	}
}

// newClient returns an internal client, which is exempt from injected faults.
func (c *clients) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.addresses...), kgo.Dialer(c.DialContext), kgo.ClientID(ownClientID),
		kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }),
	}, opts...)...)
}

// awaitAllBrokers waits until each of the client's seed brokers lists all of them in its metadata. A broker is ready as
// soon as it is unfenced itself, which can be before it learns about the others. A client would then be directed to a
// coordinator or leader that is missing from its broker list.
func awaitAllBrokers(ctx context.Context, cl *kgo.Client) error {
	seeds := cl.SeedBrokers()
	for i, seed := range seeds {
		for {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{} // An empty list requests no topics, and nil requests all.
			resp, err := req.RequestWith(ctx, seed)
			if err != nil {
				return fmt.Errorf("get the metadata of broker %d: %w", i+1, err)
			}
			if len(resp.Brokers) >= len(seeds) {
				break
			}
			if pause.For(ctx, retryPause) != nil {
				return fmt.Errorf("broker %d lists only %d of %d brokers", i+1, len(resp.Brokers), len(seeds))
			}
		}
	}
	return nil
}

// awaitCoordinator makes the broker create and load __consumer_offsets. Otherwise the test's first consumer would get a
// retriable error and back off for a long time.
func awaitCoordinator(ctx context.Context, cl *kgo.Client) error {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = "moldautest"
	group := kmsg.NewOffsetFetchRequestGroup()
	group.Group = req.Group
	req.Groups = append(req.Groups, group)
	for {
		_, err := req.RequestWith(ctx, cl)
		// Retry coordinator errors, because in a cluster a broker may not yet know that another broker has created
		// __consumer_offsets.
		if !errors.Is(err, kerr.CoordinatorNotAvailable) && !errors.Is(err, kerr.CoordinatorLoadInProgress) &&
			!errors.Is(err, kerr.NotCoordinator) {
			return err
		}
		if pause.For(ctx, retryPause) != nil {
			return err
		}
	}
}

// retryPause is the delay before a request is retried.
const retryPause = 10 * time.Millisecond

func createTopic(ctx context.Context, cl *kgo.Client, t topic) error {
	fail := func(err error) error { return fmt.Errorf("create topic %s: %w", t.name, err) }
	settings, err := parseSettings(t.config)
	if err != nil {
		return fail(err)
	}
	create := kmsg.NewCreateTopicsRequestTopic()
	create.Topic = t.name
	create.NumPartitions = int32(t.partitions)
	create.ReplicationFactor = -1
	for key, value := range settings {
		config := kmsg.NewCreateTopicsRequestTopicConfig()
		config.Name, config.Value = key, value
		create.Configs = append(create.Configs, config)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, create)
	req.TimeoutMillis = int32(operationTimeout / time.Millisecond)

	// On a busy machine, the controllers can hold an election during the request. The broker then sends the request
	// again, and may get TOPIC_ALREADY_EXISTS for its own topic. A dry run shows whether the topic existed before.
	req.ValidateOnly = true
	if err := sendCreateTopic(ctx, cl, req); err != nil {
		return fail(err)
	}
	req.ValidateOnly = false
	if err := sendCreateTopic(ctx, cl, req); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fail(err)
	}
	return nil
}

// sendCreateTopic sends a request with one topic, and returns the error of that topic.
func sendCreateTopic(ctx context.Context, cl *kgo.Client, req *kmsg.CreateTopicsRequest) error {
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	created := resp.Topics[0]
	err = kerr.ErrorForCode(created.ErrorCode)
	if err != nil && created.ErrorMessage != nil {
		err = fmt.Errorf("%w: %s", err, *created.ErrorMessage)
	}
	return err
}

// metadataEntry returns the broker's entry for a Metadata response.
func (b *Broker) metadataEntry() kmsg.MetadataResponseBroker {
	self := kmsg.NewMetadataResponseBroker()
	// Parsing cannot fail, because the broker's address is always a valid host:port pair.
	host, service, _ := net.SplitHostPort(b.Addr())
	port, _ := strconv.Atoi(service)
	self.NodeID = int32(b.id)
	self.Host = host
	self.Port = int32(port)
	return self
}

// parseSettings parses settings of the form key=value.
func parseSettings(config []string) (map[string]*string, error) {
	settings := map[string]*string{}
	for _, setting := range config {
		key, value, ok := strings.Cut(setting, "=")
		if !ok {
			return nil, errors.New(setting + " is not of the form key=value")
		}
		settings[strings.TrimSpace(key)] = &value
	}
	return settings, nil
}
