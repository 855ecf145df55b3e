package mirror

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

func (c *cluster) describe() mirrortag.Mirror {
	return must.Get(c.Describe(c.t.Context(), mirrortag.DescribeArgs{}, func(string) bool { return true }))(c.t)[0]
}

func TestTopicThatWaitsForItsNewCopyHasNoLagAndCannotBeCreated(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		create := func(name string) error {
			core := controller.New(controller.Options{Config: c.opts.Config})
			core.Load(c.image())
			req := &kmsg.CreateTopicsRequest{
				ValidateOnly: true,
				Topics:       []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: -2, ReplicationFactor: 1}},
			}
			resp := core.CreateTopics(time.Now(), req).Response.(*kmsg.CreateTopicsResponse)
			return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		c.addPair("a", "", "")
		c.copyFor(1)
		for name, state := range map[string]mirrortag.State{"frozen": mirrortag.Frozen, "stopped": mirrortag.Stopped} {
			c.addTopic(name, state, "")
			c.apply(&metadata.RemoveTopicRecord{TopicID: c.image().Topic(name).ID})
		}
		expect(t, "lag", c.describe().Lag, mirrortag.UnknownLag)
		expectError(t, "frozen", create("frozen"), kerr.PolicyViolation)
		// The error InvalidPartitions shows that the controller has accepted the name.
		expectError(t, "stopped", create("stopped"), kerr.InvalidPartitions)
		c.apply(c.image().MirrorRecords("east", nil)...)
		expectError(t, "without the mirror", create("frozen"), kerr.InvalidPartitions)
	})
}

func TestSecretsAreHiddenAndReturnOnlyForTheSameSource(t *testing.T) {
	stored := &metadata.Mirror{Spec: eastSpec()}
	for _, key := range []string{"ssl.key.password", "sasl.jaas.config", "ssl.keystore.key"} {
		stored.Spec.Source[key] = "secret"
		expect(t, key, maskSource(stored.Spec.Source)[key], mirrortag.Hidden)
	}
	spec := eastSpec()
	spec.Source = maskSource(stored.Spec.Source)
	expect(t, "the address", spec.Source["bootstrap.servers"], "source:9092")
	expect(t, "the same source", must.Get(resolveSpec(spec, stored))(t), stored.Spec)
	expectError(t, "a new mirror", errorOf(resolveSpec(spec, nil)), kerr.InvalidConfig)
	spec.Source["bootstrap.servers"] = "attacker:9092"
	expectError(t, "another server", errorOf(resolveSpec(spec, stored)), kerr.InvalidConfig)
	for excess, want := range []error{nil, kerr.InvalidConfig} {
		const key = "bootstrap.servers"
		spec.Source = map[string]string{key: strings.Repeat("a", maxSourceSize-len(key)+excess)}
		expectError(t, "size", errorOf(resolveSpec(spec, nil)), want)
	}
}

func TestPutStoresOnlyAMirrorThatCanRun(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		put := func(name string, want error, change func(*mirrortag.PutArgs)) {
			t.Helper()
			args := mirrortag.PutArgs{Spec: eastSpec()}
			change(&args)
			before := c.image().Offset()
			expectError(t, name, errorOf(c.Put(t.Context(), args)), want)
			expect(t, name+" is stored", c.image().Offset() > before, want == nil && !args.ValidateOnly)
		}
		type args = mirrortag.PutArgs
		unchanged := func(*args) {}
		moved := func(a *args) { a.Spec.Source["bootstrap.servers"] = "source:9092,source:9092" }
		created := func(a *args) {
			a.Spec.Name = "west"
			a.Create = true
		}
		put("an existing name", kerr.DuplicateResource, func(a *args) { a.Create = true })
		put("an unknown name", kerr.ResourceNotFound, func(a *args) { a.Spec.Name = "west" })
		put("a validation", nil, func(a *args) { a.ValidateOnly = true })
		put("an invalid value", kerr.InvalidConfig, func(a *args) { a.Spec.ReplicationFactor = -1 })
		put("an unused property", kerr.InvalidConfig, func(a *args) { a.Spec.Source["acks"] = "1" })
		put("an invalid property", kerr.InvalidConfig, func(a *args) { a.Spec.Source["security.protocol"] = "x" })
		put("ACLs without an authorizer", kerr.InvalidConfig, func(a *args) { a.Spec.ACLs = true })
		put("a topic of one cluster", kerr.InvalidConfig,
			func(a *args) { a.Spec.Topics.Include = []string{"a", kafka.ConsumerOffsetsTopic} })
		put("ordinary topics", nil, func(a *args) { a.Spec.Topics.Include = []string{"", "a"} })
		c.source.clusterID = "local"
		put("the cluster itself", kerr.InvalidConfig, created)
		c.source.clusterID = "restored"
		put("the same properties", nil, unchanged)
		put("another cluster", kerr.InvalidConfig, moved)
		put("an accepted cluster", nil, func(a *args) { a.AcceptOtherCluster = true })
		put("another address", nil, moved)
		expect(t, "cluster ID", c.describe().SourceClusterID, "restored")
		put("a new mirror", nil, created)
		c.addBroker(kafkaBroker, false)
		put("a broker of Apache Kafka", kerr.UnsupportedVersion, unchanged)
		c.addBroker(silentBroker, false)
		put("a silent broker", kerr.RequestTimedOut, unchanged)
		c.failController(rpc.ErrUnsupported)
		put("an old controller", kerr.UnsupportedVersion, created)
	})
}

func TestChangedPropertiesLeavesOutHiddenAndEqualValues(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		spec := eastSpec()
		spec.Source["ssl.key.password"] = mirrortag.Hidden
		spec.Source["sasl.mechanism"] = "PLAIN"
		expect(t, "keys", must.Get(c.ChangedProperties(t.Context(), spec))(t), "[sasl.mechanism]")
	})
}

func TestStopAffectsOnlyTheSelectedReadOnlyTopics(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addTopic("a", mirrortag.Mirroring, "")
		c.addTopic("b", mirrortag.Frozen, "")
		c.addTopic("c", mirrortag.Stopped, "")
		c.addTopic("local", "", "")
		c.setConfig(metadata.ResourceTopic, "a", "compression.type", "lz4")
		stop := func(keepRecords bool, topics ...string) error {
			selection := mirrortag.Selection{Mirror: "east", Topics: topics}
			return errorOf(c.Stop(t.Context(), mirrortag.StopArgs{Selection: selection, KeepRecords: keepRecords}))
		}
		states := func() []any { return []any{c.stateOf("a"), c.stateOf("b"), c.stateOf("c"), c.describe().IsStopped} }
		expectError(t, "a local topic", stop(false, "a", "local"), kerr.InvalidTopicException)
		must.OK(t, stop(true, "a"))
		expect(t, "one topic", states(), "[stopping frozen stopped false]")
		expect(t, "kept records", c.image().TopicConfig("a"),
			"map[compression.type:lz4 retention.bytes:-1 retention.ms:-1]")
		must.OK(t, stop(false))
		expect(t, "all topics", states(), "[stopping stopping stopped true]")
		expect(t, "settings", len(c.image().TopicConfig("b")), 0)
	})
}

func TestDescriptionClaimsNoLagWithoutEvidence(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		check := func(name string, lag mirrortag.Lag, syncError string) {
			t.Helper()
			m := c.describe()
			expect(t, name, []any{m.Lag, m.Sync.Error}, []any{lag, syncError})
		}
		check("before the first round", mirrortag.UnknownLag, "")
		c.east.publish(syncStatus{SyncStatus: mirrortag.SyncStatus{SyncedAtMs: 1}}, nil)
		check("a source without topics", mirrortag.Lag{}, "")
		c.east.publish(syncStatus{SyncStatus: mirrortag.SyncStatus{SyncedAtMs: 1}}, unavailable(errors.New("failure")))
		check("after a failed round", mirrortag.UnknownLag, "failure")
		c.define(func(m *metadata.Mirror) { m.IsStopped = true })
		c.east.publish(syncStatus{}, errors.New("failure"))
		check("a stopped mirror", mirrortag.Lag{}, "")
		details := &metadata.MirrorDetails{
			Skipped:    map[int32]metadata.Skipped{0: {Offsets: 4}},
			Partitions: map[int32]metadata.MirroredPartition{0: {Halt: mirrortag.Diverged}},
		}
		c.addTopic("a", mirrortag.Mirroring, "")
		c.setState("a", details, func(*metadata.MirroredTopic) {})
		c.addTopic("b", mirrortag.Mirroring, "")
		check("topics that are not being copied", mirrortag.UnknownLag, "failure")
		a, b := c.describe().Topics[0], c.describe().Topics[1]
		expect(t, "topics", []any{a.Skipped, len(a.Partitions), len(b.Partitions)}, "[4 1 0]")
		expect(t, "unknown partitions", c.Stats()[0].Unknown, 1)
		c.addBroker(0, false)
		check("another coordinator", mirrortag.UnknownLag, "broker 0 coordinates the mirror, but does not respond")
		expect(t, "needs rounds", c.east.needsSync(), false)
	})
}
