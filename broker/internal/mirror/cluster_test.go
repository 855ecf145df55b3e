package mirror

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

const (
	// clusterEpoch is the first leader epoch of a cluster's topics. It is above the epochs of parseLog.
	clusterEpoch = 3 * kafka.RestoreEpochGap
	// These brokers exist after addBroker. The first is unreachable, and the second runs Apache Kafka.
	silentBroker, kafkaBroker kafka.NodeID = 2, 3
)

var wholeMirror = mirrortag.Selection{Mirror: "east"}

// cluster is one broker with real replicas, the real controller core and the mirror "east". Its source and its group
// coordinator are fakes. The mirror does nothing until the test calls its steps.
type cluster struct {
	*Service
	t      *testing.T
	broker *replicatest.Broker
	east   *link
	source *fakeSource
	groups *fakeCoordinator
	// network connects the broker and the source.
	network  *simnet.Network
	listener *limitedListener

	mu            sync.Mutex // mu guards controllerErr and the changes of the metadata.
	controllerErr error
}

// withCluster runs a test in virtual time.
func withCluster(t *testing.T, test func(*testing.T, *cluster)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		c := &cluster{t: t, broker: replicatest.Start(t), groups: new(fakeCoordinator), source: &fakeSource{
			clusterID: "source", brokers: []int32{0}, topics: map[string]*fakeTopic{},
		}}
		c.source.mute()
		network := simnet.New()
		c.network = network
		listener := must.Get(network.Host("source").Listen(t.Context(), "tcp", ":9092"))(t)
		c.listener = &limitedListener{Listener: listener}
		(&peertest.Server{Handle: c.source.handle}).Serve(t, c.listener)
		static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
		must.OK(t, err)
		dial := network.Host("local").DialContext
		c.Service = New(Options{
			NodeID: replicatest.NodeID, ClusterID: "local", Config: static, Replicas: c.broker.Replicas,
			Groups: c.groups, Metadata: loader.New(), Controller: coreController{cluster: c}, Dial: dial,
			BrokerEpoch: func() kafka.BrokerEpoch { return 1 }, AuditACLs: func(string, []string) {},
			Logger: slog.New(slog.DiscardHandler),
			Brokers: peer.Options{
				Dial: dial, Address: func(id kafka.NodeID) (string, bool) { return "source:9092", id == kafkaBroker },
			},
			CreateTopic: func(_ context.Context, name string) error {
				c.addTopic(name, "", "")
				return nil
			},
		})
		c.opts.Metadata.Subscribe(c.Follow)
		go c.opts.Metadata.Run(t.Context())
		c.apply(&metadata.FeatureLevelRecord{
			Name: metadata.FeatureMetadataVersion, Level: int16(metadata.MetadataVersion39IV0),
		})
		c.openLink()
		test(t, c)
	})
}

func (c *cluster) openLink() {
	definition := &metadata.Mirror{Spec: eastSpec(), SourceClusterID: "source"}
	c.east = &link{
		mirror: c.newMirror("east"), definition: definition, source: must.Get(c.openSource(&definition.Spec))(c.t),
		limiter: throttle.New(), wake: wakeup.NewSignal(), workers: map[workerID]*worker{},
	}
	c.define(func(*metadata.Mirror) {})
	c.east.link.Store(c.east)
	c.mirrors.Store("east", c.east.mirror)
	c.t.Cleanup(func() {
		c.east.source.close()
		c.east.goroutines.Wait()
		c.brokers.Close()
	})
}

func eastSpec() mirrortag.Spec {
	return mirrortag.Spec{Name: "east", Source: map[string]string{"bootstrap.servers": "source:9092"}}
}

// define changes the definition of the mirror, and resets its syncer.
func (c *cluster) define(change func(*metadata.Mirror)) {
	change(c.east.definition)
	c.apply(c.image().MirrorRecords("east", c.east.definition)...)
	c.east.syncer = newSyncer(c.east)
}

func (c *cluster) apply(records ...metadata.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applyLocked(records)
}

func (c *cluster) applyLocked(records []metadata.Record) {
	c.broker.Apply(records...)
	c.opts.Metadata.Load(c.broker.Replicas.Image())
	_ = c.opts.Metadata.WaitPublished(c.t.Context()) // It fails only at the end of the test.
}

func (c *cluster) addBroker(id kafka.NodeID, isFenced bool) {
	c.apply(&metadata.RegisterBrokerRecord{BrokerID: id, Fenced: isFenced})
}

func (c *cluster) failController(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.controllerErr = err
}

// addTopic creates a local topic with a log as in parseLog. With the empty state, it belongs to no mirror.
func (c *cluster) addTopic(name string, state mirrortag.State, log string) *replica.Replica {
	id := replicatest.TopicID(name).String()
	topic := &metadata.MirroredTopic{Mirror: "east", TopicID: id, SourceID: id, State: mirrortag.Mirroring, SinceMs: 1}
	r := c.broker.Create(name, nil, clusterEpoch, c.image().MirroredTopicRecords(name, topic, nil)...)
	l := parseLog(log)
	for _, b := range l.batches {
		must.OK(c.t, r.AppendMirrored(b, clusterEpoch))
	}
	must.OK(c.t, r.Log().IncrementLogStartOffset(kafka.Offset(l.start)))
	c.apply()
	if state != mirrortag.Mirroring {
		c.setState(name, nil, func(t *metadata.MirroredTopic) { t.State = state })
	}
	return r
}

// addPair creates a topic in both clusters. The local one is in the state Mirroring.
func (c *cluster) addPair(name, local, source string) (*replica.Replica, *fakeTopic) {
	return c.addTopic(name, mirrortag.Mirroring, local), c.source.put(name, source)
}

// setState changes the mirror state of a topic, and starts a leader epoch.
func (c *cluster) setState(name string, details *metadata.MirrorDetails, change func(*metadata.MirroredTopic)) {
	state := new(c.image().MirroredTopic(name))
	change(state)
	if state.State == "" {
		state = nil
	}
	c.apply(append(c.image().MirroredTopicRecords(name, state, details), election(name, replicatest.NodeID))...)
}

func election(topic string, leader kafka.NodeID) *metadata.PartitionChangeRecord {
	change := metadata.NewPartitionChange(0, 0, replicatest.TopicID(topic))
	change.Leader = leader
	return change
}

func (c *cluster) setConfig(resource metadata.ResourceType, name, key, value string) {
	c.apply(&metadata.ConfigRecord{ResourceType: resource, ResourceName: name, Name: key, Value: &value})
}

func (c *cluster) stateOf(topic string) mirrortag.State { return c.image().MirroredTopic(topic).State }

// statusOf returns the status of a topic's first partition.
func (c *cluster) statusOf(topic string) *PartitionStatus {
	return c.gather(c.t.Context(), c.image(), StatusArgs{Mirror: "east"}).of(kafka.TopicPartition{Topic: topic})
}

// copyFor lets the link check its partitions once per second. Its workers go on afterwards.
func (c *cluster) copyFor(seconds int) {
	for second := range seconds + 1 {
		if second > 0 {
			time.Sleep(time.Second)
		}
		led := c.east.updatePartitions()
		c.east.storeDurable(c.t.Context(), led)
		c.east.assign(c.t.Context(), led)
		synctest.Wait()
	}
}

type coreController struct {
	channel.Controller
	*cluster
}

func (c coreController) AllocateProducerIDs(
	_ context.Context, req *kmsg.AllocateProducerIDsRequest,
) (*kmsg.AllocateProducerIDsResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.controllerErr != nil {
		return nil, c.controllerErr
	}
	core := controller.New(controller.Options{Config: c.opts.Config})
	core.Load(c.image())
	core.SetNextOffset(c.image().Offset() + 1)
	core.Activate(time.Now(), nil)
	result := core.AllocateProducerIDs(time.Now(), req)
	if len(result.Records) > 0 {
		c.applyLocked(result.Records)
	}
	resp, _ := result.Response.(*kmsg.AllocateProducerIDsResponse)
	return resp, result.Err
}

// fakeCoordinator records what a mirror does to the local groups.
type fakeCoordinator struct {
	saved       []group.Saved
	subscribers map[string][]string
	// failures holds the errors of imports and restores by group. The next calls in loading fail before that.
	failures          map[string]error
	readErr, limitErr error

	mu                 sync.Mutex // mu guards the fields below.
	loading            []error
	imported, restored []string // Each element has the form group@offset.
	limits             []group.Limit
}

func (*fakeCoordinator) PartitionOf(string) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}
}

func (f *fakeCoordinator) ImportMirrored(_ context.Context, saved group.Saved) error {
	return f.store(&f.imported, saved)
}

func (f *fakeCoordinator) RestoreMirrored(_ context.Context, saved group.Saved) error {
	return f.store(&f.restored, saved)
}

func (f *fakeCoordinator) store(list *[]string, saved group.Saved) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := cmp.Or(cmp.Or(f.loading...), f.failures[saved.Group]); err != nil {
		f.loading = f.loading[min(len(f.loading), 1):]
		return err
	}
	for _, o := range saved.Offsets {
		*list = append(*list, fmt.Sprintf("%s@%d", saved.Group, o.Offset))
	}
	slices.Sort(*list)
	return nil
}

func (f *fakeCoordinator) LimitMirrored(_ context.Context, limits []group.Limit) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.limits = append(f.limits, limits...)
	return f.limitErr
}

func (f *fakeCoordinator) SaveOffsets(context.Context) ([]group.Saved, error) {
	return f.saved, f.readErr
}

func (f *fakeCoordinator) Subscribers(context.Context, []string) (map[string][]string, error) {
	return f.subscribers, f.readErr
}

// savedAt returns a group with an offset in the first partition of each topic.
func savedAt(name string, isShare bool, offset kafka.Offset, topics ...string) group.Saved {
	saved := group.Saved{Group: name, IsShare: isShare}
	for _, topic := range topics {
		saved.Offsets = append(saved.Offsets, group.SavedOffset{TopicID: replicatest.TopicID(topic), Offset: offset})
	}
	return saved
}
