package streams_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

type adminFixture struct {
	*testing.T
	*admin.Client
	broker *moldautest.Broker
}

func newAdminFixture(t *testing.T) adminFixture {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("lines", 1),
		moldautest.WithConfig("group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0"))
	b.Produce("lines", "a", "b", "c")
	cl := b.Client(kgo.RecordPartitioner(client.NewPartitioner()))
	return adminFixture{t, &admin.Client{Kafka: cl, Cluster: cluster.New(cl, cluster.Options{})}, b}
}

// runAndStop leaves the group, the internal topics and the offsets of a stopped application with two tasks.
func (f adminFixture) runAndStop(p *plan.Plan) {
	must.OK(f.T, grouptest.Join(f.Context(), f.Kafka, p, 2))
	must.OK(f.T, grouptest.Leave(f.Context(), f.Kafka, p.Application))
	var offsets kadm.Offsets
	for _, sub := range p.Subtopologies {
		for _, t := range sub.Topics(plan.Source) {
			offsets.Add(kadm.Offset{Topic: t.Name, At: 2, LeaderEpoch: -1, Metadata: "stream time"})
		}
	}
	must.OK(f.T, kadm.NewClient(f.Kafka).CommitAllOffsets(f.Context(), p.Application, offsets))
}

func (f adminFixture) reset(name string) (*admin.Reset, error) {
	r, err := f.PlanReset(f.Context(), name, cluster.ToEarliest{})
	if err != nil {
		return nil, err
	}
	return r, f.Apply(f.Context(), r)
}

func (f adminFixture) wantTopics(want ...string) {
	f.Helper()
	topics, err := f.Cluster.ListTopics(f.Context(), cluster.ListTopicsRequest{MetadataOnly: true})
	must.OK(f.T, err)
	var got []string
	for _, t := range topics {
		got = append(got, t.Topic)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.Errorf("got the topics %q, want %q", got, want)
	}
}

func TestInterruptedResetCanBeRepeated(t *testing.T) {
	for _, api := range []string{"OffsetDelete", "DeleteTopics", "OffsetCommit", "JoinGroup"} {
		for _, language := range []string{"Go", "Java"} {
			t.Run(language+" at "+api, func(t *testing.T) {
				f, p := newAdminFixture(t), grouptest.WordCount("app")
				f.runAndStop(p)
				if language == "Go" {
					must.OK(f.T, planstore.Write(t.Context(), f.Kafka, p, -1))
				}
				fault := f.broker.Inject(moldautest.Fault{Error: "GROUP_AUTHORIZATION_FAILED"}, api)
				if _, err := f.reset("app"); err == nil {
					t.Fatal("the reset ignored the failure")
				}
				fault.Remove()
				_, err := f.reset("app")
				must.OK(f.T, err)
				f.wantTopics("lines")
				offsets, err := kadm.NewClient(f.Kafka).FetchOffsets(t.Context(), "app")
				must.OK(f.T, err)
				o, ok := offsets.Lookup("lines", 0)
				if !ok || len(offsets) != 1 || o.At != 0 || o.Metadata == "stream time" {
					t.Errorf("got the offsets %+v, want only offset 0 of lines without the stream time", offsets)
				}
			})
		}
	}
}

func TestResetWorksWhenOnlyThePlanIsLeft(t *testing.T) {
	f, p := newAdminFixture(t), grouptest.WordCount("app")
	f.runAndStop(p)
	must.OK(f.T, planstore.Write(t.Context(), f.Kafka, p, -1))
	_, err := kadm.NewClient(f.Kafka).DeleteGroup(t.Context(), "app")
	must.OK(f.T, err)
	if d, err := f.Describe(t.Context(), "app"); err != nil || d.State != "Dead" || *d.Lag != 3 {
		t.Errorf("got %+v, %v, want a dead application with a lag of 3", d, err)
	}
	_, err = f.reset("app")
	must.OK(f.T, err)
	f.wantTopics("lines")
}

func TestResetDeletesTheChangelogsOfEarlierVersions(t *testing.T) {
	f := newAdminFixture(t)
	b := lossyBroker{f.broker, t}
	b.CreateTopic("events", 1)
	for _, store := range []string{"first", "second", "third"} {
		newCounter(store).countAndStop(b, streams.Config{AllowStateLoss: true}, "a", 1)
	}
	_, err := f.reset("app")
	must.OK(f.T, err)
	f.wantTopics("counts", "events", "lines")
}

func TestResetKeepsTopicsThatAreNotTheApplicationsOwn(t *testing.T) {
	f, p := newAdminFixture(t), grouptest.WordCount("app")
	f.runAndStop(grouptest.WordCount("app-v2"))
	f.broker.CreateTopic("app-rates-changelog", 1)
	p.Globals = []plan.Store{{Name: "global", Changelog: "app-rates-changelog"}}
	for _, name := range []string{"v2-counts", "rates"} {
		stores := &p.Subtopologies[1].Stores
		*stores = append(*stores, plan.Store{Name: name, Changelog: plan.ChangelogTopic("app", name)})
	}
	must.OK(f.T, planstore.Write(t.Context(), f.Kafka, p, -1))
	r, err := f.reset("app")
	must.OK(f.T, err)
	f.wantTopics("app-rates-changelog", "app-v2-by-word-repartition", "app-v2-counts-changelog", "lines")
	if len(r.Notes) != 2 {
		t.Errorf("got the notes %q, want one for each topic that is kept", r.Notes)
	}

	// The topology names a user's topic as a changelog, and the plan topic belongs to a user too.
	p = grouptest.WordCount("meal")
	counts := &p.Subtopologies[1].Stores[0]
	counts.Changelog = "recipes"
	f.runAndStop(p)
	f.broker.CreateTopic("meal-plan", 1)
	f.broker.Produce("meal-plan", "soup")
	_, err = f.reset("meal")
	must.OK(f.T, err)
	f.wantTopics("app-rates-changelog", "app-v2-by-word-repartition", "app-v2-counts-changelog", "lines",
		"meal-plan", "recipes")
}

func TestApplyRefusesIfAnInstanceHasStartedSinceThePlan(t *testing.T) {
	f, p := newAdminFixture(t), grouptest.WordCount("app")
	f.runAndStop(p)
	r, err := f.PlanReset(t.Context(), "app", cluster.ToEarliest{})
	must.OK(f.T, err)
	must.OK(f.T, grouptest.Join(t.Context(), f.Kafka, p, 0))
	if err := f.Apply(t.Context(), r); !errors.Is(err, cluster.ErrGroupNotEmpty) {
		t.Errorf("got %v, want ErrGroupNotEmpty", err)
	}
	f.wantTopics("app-by-word-repartition", "app-counts-changelog", "lines")
}

func TestTasksKeepTheSubtopologyIDsOfAJavaApplication(t *testing.T) {
	f, p := newAdminFixture(t), grouptest.WordCount("app")
	p.Subtopologies[1].ID = "2"
	f.runAndStop(p)
	d, err := f.Describe(t.Context(), "app")
	must.OK(f.T, err)
	if task := d.Sources[1].Partitions[0].Task; task != "2_0" || *d.Lag != 1 ||
		!strings.Contains(d.Plan.String(), "\n2  app-by-word-repartition") {
		t.Errorf("got task %s, lag %d and the plan\n%v", task, *d.Lag, d.Plan)
	}
}

func TestForgedTopologyCannotNameAnOrdinaryTopicWithTheSamePrefix(t *testing.T) {
	f, p := newAdminFixture(t), grouptest.WordCount("orders")
	f.broker.CreateTopic("orders-eu", 1)
	p.Subtopologies[1].Stores[0].Changelog = "orders-eu"
	f.runAndStop(p)
	_, err := f.reset("orders")
	must.OK(f.T, err)
	f.wantTopics("lines", "orders-eu")
}

// The topology of the other application is unknown: it uses the classic protocol, or its group has expired.
func TestResetRefusesATopicThatMayBelongToALongerApplicationID(t *testing.T) {
	for _, evidence := range []string{"group", "plan"} {
		t.Run(evidence, func(t *testing.T) {
			f, p := newAdminFixture(t), grouptest.WordCount("app")
			const topic = "app-v2-counts-changelog"
			f.broker.CreateTopic(topic, 1)
			if evidence == "plan" {
				must.OK(f.T, planstore.Write(t.Context(), f.Kafka, grouptest.WordCount("app-v2"), -1))
			} else {
				var offsets kadm.Offsets
				offsets.AddOffset("lines", 0, 1, -1)
				must.OK(f.T, kadm.NewClient(f.Kafka).CommitAllOffsets(t.Context(), "app-v2", offsets))
			}
			p.Subtopologies[1].Stores[0].Changelog = topic
			f.runAndStop(p)
			if _, err := f.reset("app"); err == nil || !strings.Contains(err.Error(), `belong to "app-v2"`) {
				t.Errorf("got %v, want an error that names the other application", err)
			}
		})
	}
}
