package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// clientID is the client ID in the requests of the load generator.
const clientID = "moldau-bench"

// Timeouts and the polling interval for creating, awaiting and deleting the topic of a run.
const (
	adminTimeout      = 2 * time.Minute
	readyTimeout      = 2 * time.Minute
	readyPollInterval = 50 * time.Millisecond
)

// Config specifies how to connect to a cluster.
type Config struct {
	// Options configure the client that creates topics and requests metadata. They must include kgo.SeedBrokers.
	// kgo.Dialer and kgo.SASL also apply to the benchmark's own Produce and Fetch connections.
	Options []kgo.Opt
	// PIDs are the process IDs of the brokers, if they run on this machine. If PIDs is nil, Open looks for the
	// processes that listen on the brokers' ports (Linux only).
	PIDs []int
}

// Cluster is a connection to the cluster under test. It runs one benchmark at a time.
type Cluster struct {
	config Config
	dialer dialer
	// mechanisms are the SASL mechanisms that authenticate each connection. The list is empty if SASL is not
	// configured.
	mechanisms []sasl.Mechanism
	client     *kgo.Client
	admin      *kadm.Client
	brokers    []broker
	info       ClusterInfo
	pids       []int
}

// dialer opens a network connection to a broker.
type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

// broker is the ID and address of a broker, as reported in the cluster metadata.
type broker struct {
	id   int32
	addr string
}

// Open connects to a cluster and discovers its brokers. The caller must close the returned Cluster.
func Open(ctx context.Context, config Config) (*Cluster, error) {
	// Use a short metadata cache lifetime so that a newly created topic is found quickly.
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.MetadataMinAge(readyPollInterval)}, config.Options...)...)
	if err != nil {
		return nil, err
	}
	c := &Cluster{config: config, client: client, admin: kadm.NewClient(client)}
	if seeds, ok := client.OptValue(kgo.SeedBrokers).([]string); ok {
		c.info.Bootstrap = seeds
	}
	c.dialer = (&net.Dialer{}).DialContext
	if dial, ok := client.OptValue(kgo.Dialer).(dialer); ok && dial != nil {
		c.dialer = dial
	}
	c.mechanisms = mechanisms(client)
	if err := c.describe(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return c, nil
}

// Close closes the connections to the cluster.
func (c *Cluster) Close() { c.client.Close() }

// Info returns the ID, the bootstrap addresses and the number of brokers of the cluster.
func (c *Cluster) Info() ClusterInfo { return c.info }

func (c *Cluster) describe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	metadata, err := c.admin.BrokerMetadata(ctx)
	if err != nil {
		return fmt.Errorf("request the list of brokers from %v: %w", c.info.Bootstrap, err)
	}
	for _, b := range metadata.Brokers {
		c.brokers = append(c.brokers, broker{id: b.NodeID, addr: kafka.HostPort(b.Host, b.Port)})
	}
	if len(c.brokers) == 0 {
		return fmt.Errorf("%v: the cluster metadata lists no brokers", c.info.Bootstrap)
	}
	sorts.SortFunc(c.brokers, func(a, b broker) int { return int(a.id - b.id) })
	c.info.ClusterID, c.info.Brokers = metadata.Cluster, len(c.brokers)
	c.pids = c.config.PIDs
	if c.pids == nil {
		c.pids = c.localPIDs()
	}
	return nil
}

// localPIDs returns the process IDs of the brokers that run on this machine.
func (c *Cluster) localPIDs() []int {
	var pids []int
	for _, b := range c.brokers {
		if pid, ok := listenerPID(b.addr); ok && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Topic specifies the topic that a benchmark uses.
type Topic struct {
	// Name is the name of the topic. If it is empty, a random name is generated. An existing topic keeps its settings
	// and is not deleted, but producers append to it.
	Name string `json:"name,omitempty"`
	// Partitions is the number of partitions of a newly created topic.
	Partitions int `json:"partitions"`
	// ReplicationFactor is the replication factor of a newly created topic. Zero selects the cluster's default.
	ReplicationFactor int `json:"replicationFactor,omitempty"`
	// Configs are additional configs for a newly created topic.
	Configs map[string]string `json:"configs,omitempty"`
	// Keep prevents the deletion of a newly created topic at the end of the run.
	Keep bool `json:"keep,omitempty"`
}

// topic describes an existing topic in which every partition has a leader.
type topic struct {
	name    string
	id      [16]byte
	created bool
	// idPrefix starts the IDs of the run's groups and transactions. It is unique, so that no application is disturbed.
	idPrefix string
	// leaders lists the brokers that lead partitions of the topic, ordered by broker ID.
	leaders []leader
	// partitions is the number of partitions of the topic.
	partitions int
}

// leader is a broker and the partitions it leads.
type leader struct {
	addr       string
	partitions []int32
}

// Benchmark topics have a short retention time, so that their data expires even if the load generator crashes before
// deleting them.
const (
	retention       = time.Hour
	fileDeleteDelay = time.Second
)

// prepareTopic creates the topic if it does not exist, and waits until every partition is available.
func (c *Cluster) prepareTopic(ctx context.Context, scenario string, t Topic) (*topic, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	ready := &topic{name: t.Name}
	if t.Name == "" {
		ready.name = fmt.Sprintf("moldau-bench-%s-%08x", scenario, rand.Uint32())
	}
	ready.idPrefix = fmt.Sprintf("%s-%08x-", ready.name, rand.Uint32())
	configs := map[string]*string{
		"retention.ms":         kadm.StringPtr(strconv.FormatInt(retention.Milliseconds(), 10)),
		"file.delete.delay.ms": kadm.StringPtr(strconv.FormatInt(fileDeleteDelay.Milliseconds(), 10)),
	}
	for key, value := range t.Configs {
		configs[key] = &value
	}
	factor := int16(-1)
	if t.ReplicationFactor > 0 {
		factor = int16(t.ReplicationFactor)
	}
	_, err := c.admin.CreateTopic(ctx, int32(t.Partitions), factor, configs, ready.name)
	switch {
	case err == nil:
		ready.created = true
	case errors.Is(err, kerr.TopicAlreadyExists):
	default:
		return nil, fmt.Errorf("create topic %s: %w", ready.name, err)
	}
	if err := c.awaitTopic(ctx, ready); err != nil {
		return nil, errors.Join(err, c.releaseTopic(ctx, ready, t))
	}
	return ready, nil
}

// releaseTopic deletes the topic if this run created it and Topic.Keep is false.
func (c *Cluster) releaseTopic(ctx context.Context, ready *topic, t Topic) error {
	if !ready.created || t.Keep {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
	defer cancel()
	if _, err := c.admin.DeleteTopic(ctx, ready.name); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("delete topic %s: %w", ready.name, err)
	}
	return nil
}

// awaitTopic waits until the leader of every partition responds to ListOffsets, and stores the leaders in t. The wait
// is necessary because CreateTopics can return before the leaders know about the topic.
func (c *Cluster) awaitTopic(ctx context.Context, t *topic) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	var last error
	for {
		last = c.resolveLeaders(ctx, t)
		if last == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("topic %s did not become ready: %w", t.name, last)
		case <-time.After(readyPollInterval):
		}
	}
}

func (c *Cluster) resolveLeaders(ctx context.Context, t *topic) error {
	metadata, err := c.admin.Metadata(ctx, t.name)
	if err != nil {
		return err
	}
	detail, ok := metadata.Topics[t.name]
	if !ok || detail.Err != nil {
		return errors.Join(errors.New("the cluster returned no metadata for the topic"), detail.Err)
	}
	addrs := map[int32]string{}
	for _, b := range metadata.Brokers {
		addrs[b.NodeID] = kafka.HostPort(b.Host, b.Port)
	}
	led := map[int32][]int32{}
	for _, p := range detail.Partitions.Sorted() {
		if p.Err != nil || addrs[p.Leader] == "" {
			return errors.Join(fmt.Errorf("partition %d has no leader", p.Partition), p.Err)
		}
		led[p.Leader] = append(led[p.Leader], p.Partition)
	}
	offsets, err := c.admin.ListEndOffsets(ctx, t.name)
	if err == nil {
		err = offsets.Error()
	}
	if err != nil {
		return err
	}
	t.id = detail.ID
	t.partitions = len(detail.Partitions)
	t.leaders = nil
	for _, id := range sorts.SortedKeys(led) {
		t.leaders = append(t.leaders, leader{addr: addrs[id], partitions: led[id]})
	}
	return nil
}

// freeSpaceFraction is the fraction of the free disk space that a run may fill if no byte limit is configured.
const freeSpaceFraction = 0.5

// maxDefaultBytes caps the default byte limit of a run.
const maxDefaultBytes = 64 << 30

// ErrUnknownFreeSpace means that a run has no limit on its bytes, and that the brokers do not report their free space.
var ErrUnknownFreeSpace = errors.New(
	"the benchmark could fill the brokers' disks, because it cannot read their free space")

// byteLimit returns the number of bytes that a run may produce. This is Window.MaxBytes if it is positive. Otherwise it
// is half of the free space of the fullest log directory, up to maxDefaultBytes. Brokers on this machine are assumed to
// share a disk.
func (c *Cluster) byteLimit(ctx context.Context, w Window) (int64, error) {
	if w.MaxBytes > 0 {
		return w.MaxBytes, nil
	}
	limit, isKnown := int64(maxDefaultBytes), false
	dirs, _ := c.admin.DescribeAllLogDirs(ctx, nil) // After an error, it has the directories of the other brokers.
	dirs.Each(func(d kadm.DescribedLogDir) {
		if d.Err == nil && d.UsableBytes >= 0 {
			limit = min(limit, int64(freeSpaceFraction*float64(d.UsableBytes))/int64(max(len(c.pids), 1)))
			isKnown = true
		}
	})
	if !isKnown && w.Bytes == 0 {
		return 0, ErrUnknownFreeSpace
	}
	return max(limit, 1), nil
}
