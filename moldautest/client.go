package moldautest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka/config"
)

// clients is how a test reaches brokers: one of them, or all of a cluster.
type clients struct {
	t testing.TB
	// host is where clients dial from on a virtual network; nil over TCP.
	host      *simnet.Host
	addresses []string
}

// Addr is the address for a client's bootstrap.servers, of a cluster with a comma between
// those of its brokers. It stays the same for the time of the test.
func (c *clients) Addr() string { return strings.Join(c.addresses, ",") }

// DialContext connects to a broker, on the virtual network if it is on one: a
// client has to dial with it then, and may over TCP.
func (c *clients) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if c.host != nil {
		return c.host.DialContext(ctx, network, address)
	}
	return (&net.Dialer{}).DialContext(ctx, network, address)
}

// Client returns a franz-go client, which is closed at the end of the
// test. The options go after those that connect it, and that let it ask for
// metadata again at once after an error, where franz-go by default waits for seconds.
func (c *clients) Client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addresses...), kgo.Dialer(c.DialContext), kgo.MetadataMinAge(10 * time.Millisecond)}, opts...)...)
	if err != nil {
		c.t.Fatalf("moldautest: client: %v", err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// CreateTopic creates a topic, with settings of the topic as key=value.
func (c *clients) CreateTopic(name string, partitions int, config ...string) {
	c.t.Helper()
	c.prepare(func(ctx context.Context, cl *kgo.Client) error {
		return createTopic(ctx, cl, topic{name, partitions, config})
	})
}

// prepare runs f with a client of our own.
func (c *clients) prepare(f func(ctx context.Context, cl *kgo.Client) error, opts ...kgo.Opt) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	cl, err := c.newClient(append(opts, kgo.RetryTimeout(patience))...)
	if err != nil {
		c.t.Fatalf("moldautest: client: %v", err)
	}
	defer cl.Close()
	if err := f(ctx, cl); err != nil {
		c.t.Fatalf("moldautest: %v", err)
	}
}

// newClient returns a client of our own, which faults do not hit.
func (c *clients) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.addresses...), kgo.Dialer(c.DialContext), kgo.ClientID(ownClientID),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }),
	}, opts...)...)
}

// awaitCoordinator has the broker create the topic in which groups keep their
// offsets, so that the first consumer of the test does not wait for it: clients
// wait long before they ask again.
func awaitCoordinator(ctx context.Context, cl *kgo.Client) error {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = "moldautest"
	group := kmsg.NewOffsetFetchRequestGroup()
	group.Group = req.Group
	req.Groups = append(req.Groups, group)
	for {
		_, err := req.RequestWith(ctx, cl)
		// In a cluster, a broker may not know the topic yet that another one has created.
		if !errors.Is(err, kerr.CoordinatorNotAvailable) && !errors.Is(err, kerr.CoordinatorLoadInProgress) && !errors.Is(err, kerr.NotCoordinator) {
			return err
		}
		if pause.For(ctx, retryPause) != nil {
			return err
		}
	}
}

// retryPause is the time before something is asked again.
const retryPause = 10 * time.Millisecond

func createTopic(ctx context.Context, cl *kgo.Client, t topic) error {
	fail := func(err error) error { return fmt.Errorf("create topic %s: %w", t.name, err) }
	settings, err := settingsOf(t.config)
	if err != nil {
		return fail(err)
	}
	for key := range settings {
		if k, ok := config.TopicKeys().Lookup(key); ok && k.Lack() != "" {
			return fail(fmt.Errorf("%s has no effect: %s", key, k.Lack()))
		}
	}
	create := kmsg.NewCreateTopicsRequestTopic()
	create.Topic, create.NumPartitions, create.ReplicationFactor = t.name, int32(t.partitions), -1
	for key, value := range settings {
		config := kmsg.NewCreateTopicsRequestTopicConfig()
		config.Name, config.Value = key, value
		create.Configs = append(create.Configs, config)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics, req.TimeoutMillis = append(req.Topics, create), int32(patience/time.Millisecond)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return fail(err)
	}
	answer := resp.Topics[0]
	if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
		if answer.ErrorMessage != nil {
			err = fmt.Errorf("%w: %s", err, *answer.ErrorMessage)
		}
		return fail(err)
	}
	return nil
}

// self is what metadata tells of the broker.
func (b *Broker) self() kmsg.MetadataResponseBroker {
	self := kmsg.NewMetadataResponseBroker()
	host, service, _ := net.SplitHostPort(b.Addr()) // It comes from JoinHostPort.
	port, _ := strconv.Atoi(service)
	self.NodeID, self.Host, self.Port = int32(b.id), host, int32(port)
	return self
}

// settingsOf splits key=value.
func settingsOf(config []string) (map[string]*string, error) {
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
