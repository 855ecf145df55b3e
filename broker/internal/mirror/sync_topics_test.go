package mirror

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

func (c *cluster) round(isFull bool) *round {
	c.t.Helper()
	return must.Get(c.east.syncer.runRound(c.t.Context(), isFull, nil))(c.t)
}

// effectsOf returns the effects of a round's problems by their topic or group.
func effectsOf(r *round) map[string]effect {
	effects := map[string]effect{}
	for _, p := range r.problems {
		effects[p.Topic+p.Group] = p.effect
	}
	return effects
}

func TestSpecSelectsInternalTopicsOnlyByName(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		worker := c.opts.Config.Broker.HTTP.Connect.Topics
		definitions := []string{worker["config"], worker["offset"], kafka.SQLPrefix + "q"}
		local := []string{kafka.ConsumerOffsetsTopic, worker["status"], mirrortag.DrillPrefix + "1"}
		all := slices.Concat([]string{"", "a", "__other", kafka.SchemasTopic}, definitions, local)
		for _, test := range []struct {
			spec mirrortag.Spec
			want []string
		}{
			{mirrortag.Spec{SkipDefinitions: true}, []string{"a", kafka.SchemasTopic}},
			{
				mirrortag.Spec{SkipSchemas: true, Topics: mirrortag.Filter{Include: append(local, "__other", "")}},
				append([]string{"__other"}, definitions...),
			},
		} {
			got := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !c.topicSelector(&test.spec)(s) })
			expect(t, "selected", got, test.want)
		}
		for _, name := range all[1:] {
			expect(t, name+" is local", c.belongsToOneCluster(name), slices.Contains(local, name))
		}
	})
}

func TestRoundTakesOverOnlyTopicsWithoutLocalRecords(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.define(func(m *metadata.Mirror) { m.Spec.Topics.Exclude = []string{"excluded.*"} })
		for name, state := range map[string]mirrortag.State{
			"empty": "", "leaderless": "", "wider": "", "excluded-later": mirrortag.Mirroring,
			"frozen": mirrortag.Frozen, "recreated": mirrortag.Mirroring, "promoted-and-deleted": mirrortag.Stopped,
			"of-west": mirrortag.Mirroring, "promoted-by-west": mirrortag.Stopped, "gone": mirrortag.Mirroring,
			"gone-from-west": mirrortag.Mirroring,
		} {
			c.addTopic(name, state, "")
			c.source.put(name, "")
			if strings.HasSuffix(name, "west") {
				c.setState(name, nil, func(t *metadata.MirroredTopic) { t.Mirror = "west" })
			}
		}
		c.addTopic("with-records", "", "a")
		for _, name := range []string{"new", "excluded", "with-records", kafka.ConsumerOffsetsTopic} {
			c.source.put(name, "")
		}
		for _, name := range []string{"promoted-and-deleted", "gone", "gone-from-west"} {
			c.apply(&metadata.RemoveTopicRecord{TopicID: c.image().Topic(name).ID})
		}
		c.apply(election("leaderless", kafka.NoNode))
		delete(c.source.topics, "gone")
		delete(c.source.topics, "gone-from-west")
		clear(c.source.topics["empty"].configs)
		c.source.topics["wider"].partitions = 0
		for _, name := range []string{"excluded-later", "frozen", "recreated"} {
			c.source.topics[name].partitions = 2
		}
		c.source.topics["recreated"].id[15] = 1
		c.source.put("failing", "").errorCode = kerr.LeaderNotAvailable.Code
		c.source.put("secret-settings", "").configs = nil
		c.source.put("too-new", "").epoch = math.MaxInt32
		uncopied := func() (topics []string) {
			selection := mirrortag.Selection{Mirror: "east", Topics: strings.Fields("new excluded-later empty of-west")}
			for _, p := range must.Get(c.Uncopied(t.Context(), selection))(t) {
				topics = append(topics, p.Topic)
			}
			return topics
		}
		expect(t, "uncopied", uncopied(), "[new empty excluded-later of-west]")

		r := c.round(false)
		partitions := map[string]int{}
		for topic := range c.image().TopicsOfMirror("east") {
			partitions[topic.Name] = topic.NumPartitions()
		}
		expect(t, "partitions", partitions, "map[empty:1 excluded-later:2 frozen:1 new:1 recreated:1]")
		expect(t, "problems", effectsOf(r), map[string]effect{
			"failing": delays, "leaderless": delays, "of-west": blocks, "promoted-by-west": blocks,
			"secret-settings": blocks, "too-new": blocks, "wider": blocks, "with-records": blocks,
		})
		expect(t, "unselected", c.describe().Sync.Unselected.Topics, "[excluded promoted-and-deleted]")
		expect(t, "time of the list", c.describe().Sync.ListedAtMs, time.Now().UnixMilli())
		expect(t, "the new topic's ID", c.image().Topic("new").ID, c.source.topics["new"].id)
		expect(t, "the new topic's retention", c.image().TopicConfig("new")["retention.ms"], "-1")
		expect(t, "forgotten", c.image().LastMirroredTopic("gone").State, "")
		expect(t, "not forgotten", c.image().LastMirroredTopic("gone-from-west").State, mirrortag.Mirroring)
		expect(t, "uncopied afterwards", uncopied(), "[of-west]")
	})
}

func TestRoundChangesNothingForAnotherClusterOrAStoppedMirror(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		_, source := c.addPair("a", "", "")
		source.partitions = 2
		c.source.put("new", "")
		c.source.clusterID = "restored"
		_, err := c.east.syncer.runRound(t.Context(), true, nil)
		expect(t, "another cluster", haltOf(err), mirrortag.OtherCluster)
		c.define(func(m *metadata.Mirror) {
			m.SourceClusterID = "restored"
			m.SourceChangedMs = 1
			m.IsStopped = true
		})
		before := c.image().Offset()
		c.round(true)
		expect(t, "metadata offset", c.image().Offset(), before)
	})
}

func TestTopicsOfThisClusterAreNotMirroredBack(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, name := range []string{"ours", "promoted", "third"} {
			c.source.put(name, "")
		}
		c.opts.HasRemoteSegments = func(topic string, _ kafka.UUID, _ int) bool { return topic == "third" }
		handler := rpc.Handle(mirrortag.Describe,
			func(context.Context, anyCaller, mirrortag.DescribeArgs) ([]mirrortag.Mirror, error) {
				return []mirrortag.Mirror{
					{SourceClusterID: "other", Topics: []mirrortag.Topic{{Name: "third", State: mirrortag.Mirroring}}},
					{SourceClusterID: "local", Topics: []mirrortag.Topic{
						{Name: "ours", State: mirrortag.Mirroring}, {Name: "promoted", State: mirrortag.Stopped},
					}},
				}, nil
			})
		call := rpc.NewRequest(mirrortag.Describe, mirrortag.DescribeArgs{})
		described := must.Get(rpc.Dispatch(t.Context(), []rpc.Handler{handler}, anyCaller{}, call))(t)
		onResponse(c.source, func(r *kmsg.DescribeClusterResponse) {
			r.UnknownTags = described.(*kmsg.DescribeClusterResponse).UnknownTags
		})
		c.round(false)
		expect(t, "topics", slices.Collect(c.image().MirroredTopicNames()), "[promoted third]")
		expect(t, "reuses an ID of the object store", c.image().Topic("third").ID == c.source.topics["third"].id, false)
	})
}

type anyCaller struct{}

func (anyCaller) AuthorizeOnCluster(kmsg.ACLOperation) error { return nil }

func TestRoundReportsAnIncompleteSelection(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for _, name := range []string{"a", "b"} {
			c.addPair(name, "", "")
			c.source.put(name+".delayed", "")
			c.source.put(name+".redrives", "")
		}
		c.source.topics["a"].configs["moldau.queue.enable"] = "true"
		c.setConfig(metadata.ResourceTopic, "a", "moldau.queue.enable", "true")
		check := func(name string, filter mirrortag.Filter, want map[string]effect) {
			t.Helper()
			c.define(func(m *metadata.Mirror) { m.Spec.Topics = filter })
			expect(t, name, effectsOf(c.round(true)), want)
		}
		excluded := []string{"a.delayed"}
		check("a missing companion", mirrortag.Filter{Include: []string{"[ab]"}}, map[string]effect{"a": blocks})
		check("one unused pattern", mirrortag.Filter{Include: []string{"a", "x"}, Exclude: excluded},
			map[string]effect{"": harmless})
		check("only unused patterns", mirrortag.Filter{Include: []string{"x"}, Exclude: excluded},
			map[string]effect{"": blocks})
		expect(t, "after a short round", len(c.round(false).problems), 1)
		check("a new companion", mirrortag.Filter{Include: []string{"a.delayed"}}, nil)
		check("a mirrored companion", mirrortag.Filter{Include: []string{"a"}}, nil)
		c.source.brokers = []int32{0, 1}
		c.addBroker(silentBroker, true)
		check("too few replicas", mirrortag.Filter{Include: []string{"a"}},
			map[string]effect{"a": harmless, "a.delayed": harmless, "b": harmless})
	})
}

func TestFailureIsLoggedOnceAndKeepsTheProblems(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var log strings.Builder
		c.east.logger = slog.New(slog.NewTextHandler(&log, nil))
		c.addTopic(kafka.SchemasTopic, "", "a")
		c.source.put(kafka.SchemasTopic, "")
		c.source.put("secret", "").configs = nil
		c.source.put("without-hint", "").errorCode = kerr.LeaderNotAvailable.Code
		c.round(true)
		c.source.mute(kmsg.Metadata)
		for range 3 {
			c.east.syncer.runRound(t.Context(), true, nil)
		}
		status := c.describe().Sync
		expect(t, "status", []any{status.Error != "", len(status.Problems)}, "[true 3]")
		c.source.mute()
		c.round(true)
		c.round(true)
		for text, want := range map[string]int{
			"retrying": 1, "mirror again": 1, "is incomplete": 2, "--skip-schemas": 1, "DESCRIBE_CONFIGS": 1,
		} {
			expect(t, text, strings.Count(log.String(), text), want)
		}
	})
}

func TestPendingRecopyEndsOnlyIfTheSourceReportsTheTopicAsUnknown(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		d := c.addFrozen("a", 2)
		d.Recopy = "reason"
		must.OK(t, c.resume(d))
		c.source.edit(func() { c.source.topics["a"].isDenied = true })
		expect(t, "effects while denied", effectsOf(c.round(false)), map[string]effect{"a": blocks})
		expect(t, "pending while denied", c.image().AwaitsRecopy("east", "a"), true)

		c.source.edit(func() { delete(c.source.topics, "a") })
		c.round(false)
		expect(t, "pending after the deletion", c.image().AwaitsRecopy("east", "a"), false)
	})
}

func TestRoundIsNoEvidenceForATopicThatJoinsTheMirrorLater(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "a", "a")
		c.setState("a", nil, func(t *metadata.MirroredTopic) {
			t.Mirror = "west"
			t.State = mirrortag.Stopped
		})
		c.source.groups = map[string]*fakeGroup{"g": {offsets: at("a", 1)}}
		check := func(name string, want string) {
			t.Helper()
			status := c.east.service.localStatus(c.image(), StatusArgs{Mirror: "east"}).Sync
			expect(t, name+": has an age, and conflicts", []any{status.SyncedAtMs != 0, len(status.Problems)}, want)
		}
		c.round(true)
		check("local topic", "[true 1]")
		c.setState("a", nil, func(t *metadata.MirroredTopic) {
			t.Mirror = "east"
			t.State = mirrortag.Mirroring
		})
		check("after a failback", "[false 0]")
		c.copyFor(0)
		c.round(true)
		check("after the next round", "[true 0]")
	})
}
