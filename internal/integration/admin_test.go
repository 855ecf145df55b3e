package integration

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/moldautest"
)

// startAdmin starts a test broker and returns it together with an admin Client that is connected to it.
func startAdmin(t *testing.T, opts ...moldautest.Option) (*moldautest.Broker, *admin.Client) {
	t.Helper()
	broker := moldautest.Start(t, opts...)
	return broker, admin.New(broker.Client(), admin.Options{})
}

func named(names ...string) admin.Selection { return admin.Selection{Names: names} }

func newTopics(names ...string) admin.CreateTopicsRequest {
	return admin.CreateTopicsRequest{
		Names: names, Partitions: admin.ClusterDefault, ReplicationFactor: admin.ClusterDefault,
	}
}

// wantError checks that err is an *Error that matches exactly the given kinds, and that its hint contains hint.
func wantError(t *testing.T, err error, hint string, kinds ...error) {
	t.Helper()
	typed, ok := errors.AsType[*admin.Error](err)
	if !ok {
		t.Fatalf("got %v (%T), want an *Error", err, err)
	}
	if !strings.Contains(typed.Hint, hint) {
		t.Errorf("%v: got hint %q, want it to contain %q", err, typed.Hint, hint)
	}
	for _, kind := range []error{
		admin.ErrInvalidRequest, admin.ErrNotFound, admin.ErrAlreadyExists, admin.ErrGroupNotEmpty,
		admin.ErrUnauthorized, admin.ErrPartial,
	} {
		if got, want := errors.Is(err, kind), slices.Contains(kinds, kind); got != want {
			t.Errorf("errors.Is(%q, %q): got %v, want %v", err, kind, got, want)
		}
	}
}

func TestUnknownTopicOrConfigKeyReturnsErrNotFound(t *testing.T) {
	t.Parallel()
	_, cl := startAdmin(t, moldautest.WithTopic("orders", 1))
	resource := admin.ConfigResource{Type: kmsg.ConfigResourceTypeTopic, Name: "order"}
	_, err := cl.DescribeConfigs(t.Context(), admin.DescribeConfigsRequest{Resource: resource})
	wantError(t, err, "did you mean orders?", admin.ErrNotFound)

	resource.Name = "orders"
	_, err = cl.DescribeConfigs(t.Context(),
		admin.DescribeConfigsRequest{Resource: resource, Keys: []string{"retention.m"}})
	wantError(t, err, "did you mean retention.ms?", admin.ErrNotFound)
}

func TestBadArgumentsReturnErrInvalidRequest(t *testing.T) {
	t.Parallel()
	_, cl := startAdmin(t)
	_, err := cl.ListTopics(t.Context(), admin.ListTopicsRequest{Patterns: []string{"("}})
	wantError(t, err, "", admin.ErrInvalidRequest)
	_, err = cl.AddPartitions(t.Context(), admin.AddPartitionsRequest{Selection: named("orders")})
	wantError(t, err, "", admin.ErrInvalidRequest)
	_, err = cl.PlanResetOffsets(t.Context(), admin.ResetOffsetsRequest{Group: "billing"})
	wantError(t, err, "", admin.ErrInvalidRequest)
	_, err = cl.PlanResetOffsets(t.Context(), admin.ResetOffsetsRequest{Group: "billing", Target: &admin.ToLatest{}})
	wantError(t, err, "", admin.ErrInvalidRequest)
	_, err = admin.ParseQuotaLimits([]string{"speed=1"})
	wantError(t, err, "producer_byte_rate", admin.ErrInvalidRequest)
}

func TestPartialFailureReturnsResultAndItemErrors(t *testing.T) {
	t.Parallel()
	_, cl := startAdmin(t, moldautest.WithTopic("orders", 1))
	created, err := cl.CreateTopics(t.Context(), newTopics("orders", "payments"))
	wantError(t, err, "--if-not-exists", admin.ErrPartial, admin.ErrAlreadyExists)
	if len(created) != 2 || created[0].Status != admin.StatusFailed || created[1].Status != admin.StatusCreated {
		t.Errorf("got %+v, want orders failed and payments created", created)
	}
	rejected, ok := errors.AsType[*client.KafkaError](err)
	if !ok || !errors.Is(rejected.Code, kerr.TopicAlreadyExists) {
		t.Errorf("got %v, want a KafkaError with TOPIC_ALREADY_EXISTS", err)
	}

	described, err := cl.DescribeTopics(t.Context(), named("orders", "x", "y"))
	wantError(t, err, "", admin.ErrPartial, admin.ErrNotFound)
	multi, _ := errors.AsType[*admin.MultiError](err)
	if len(described) != 1 || len(multi.Errs) != 2 {
		t.Fatalf("got %+v and %v, want one topic and two failures", described, multi.Errs)
	}
	wantError(t, multi.Errs[1], "moldau topics list", admin.ErrNotFound)
}

func TestDeniedOperationReturnsErrUnauthorized(t *testing.T) {
	t.Parallel()
	broker, cl := startAdmin(t, moldautest.WithTopic("orders", 1), moldautest.WithConfig(
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	))
	allowOnlyDescribe := func(resources admin.ACLResources) {
		_, err := cl.CreateACLs(t.Context(), admin.CreateACLsRequest{
			Permission: acl.Allow, Principal: "ANONYMOUS", Operations: "describe", Resources: resources,
		})
		must.OK(t, err)
	}
	allowOnlyDescribe(admin.ACLResources{Topics: []string{"orders"}})
	_, err := cl.AddPartitions(t.Context(), admin.AddPartitionsRequest{Selection: named("orders"), Add: 1})
	wantError(t, err, "an ACL must allow it", admin.ErrPartial, admin.ErrUnauthorized)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("got %v, want TOPIC_AUTHORIZATION_FAILED", err)
	}
	explanation, err := cl.ExplainACL(t.Context(), admin.ExplainACLRequest{
		Principal: "ANONYMOUS", Operation: "alter", Resource: admin.ACLResources{Topics: []string{"orders"}},
	})
	must.OK(t, err)
	if explanation.Allowed || len(explanation.ACLs) != 1 {
		t.Errorf("got %+v, want a denial with one ACL", explanation)
	}

	// The user has no permission to read the topic's configuration, so DescribeTopics returns ErrPartial. If
	// Options.Allowed reports the missing permission in advance, DescribeTopics skips the configuration and succeeds.
	_, err = cl.DescribeTopics(t.Context(), named("orders"))
	wantError(t, err, "", admin.ErrPartial, admin.ErrUnauthorized)
	denyAll := func(context.Context, kmsg.ACLResourceType, string, kmsg.ACLOperation) bool { return false }
	_, err = admin.New(broker.Client(), admin.Options{Allowed: denyAll}).DescribeTopics(t.Context(), named("orders"))
	must.OK(t, err)
}

func TestPlansAndDryRunsChangeNothing(t *testing.T) {
	t.Parallel()
	broker, cl := startAdmin(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a", "b", "c")
	ctx := t.Context()
	dryRun := newTopics("payments")
	dryRun.DryRun = true
	_, err := cl.CreateTopics(ctx, dryRun)
	must.OK(t, err)
	records, err := cl.PlanDeleteRecords(ctx, admin.DeleteRecordsRequest{Selection: named("orders"), BeforeOffset: 2})
	must.OK(t, err)
	topics, err := cl.PlanDeleteTopics(ctx, admin.DeleteTopicsRequest{Selection: named("orders")})
	must.OK(t, err)
	wantRecordCounts := func(want ...int64) {
		t.Helper()
		listed, err := cl.ListTopics(ctx, admin.ListTopicsRequest{})
		must.OK(t, err)
		var got []int64
		for _, topic := range listed {
			got = append(got, *topic.OffsetCount)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got topics with %v records, want %v", got, want)
		}
	}
	wantRecordCounts(3)

	must.OK(t, cl.DeleteRecords(ctx, records))
	wantRecordCounts(1)
	must.OK(t, cl.DeleteTopics(ctx, topics))
	wantRecordCounts()
	if got := topics.Items[0].Status; got != "deleted" {
		t.Errorf("got status %q after deletion, want deleted", got)
	}
}

func TestOffsetResetIsClampedToLogRange(t *testing.T) {
	t.Parallel()
	broker, cl := startAdmin(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a", "b", "c")
	for _, step := range []struct {
		target admin.ResetTarget
		want   int64
	}{
		{admin.ToLatest{}, 3},
		{admin.ShiftBy(-10), 0},
		{admin.ToOffset(10), 3},
		{admin.ShiftBy(math.MaxInt64), 3},
		{admin.ToEarliest{}, 0},
		{admin.ToOffsets{"orders": {0: 1}}, 1},
	} {
		plan, err := cl.PlanResetOffsets(t.Context(), admin.ResetOffsetsRequest{
			Group: "billing", Topics: map[string][]int32{"orders": nil}, Target: step.target,
		})
		must.OK(t, err)
		must.OK(t, cl.ResetOffsets(t.Context(), plan))
		if got := plan.Items[0].Offset; got != step.want {
			t.Errorf("%#v: got offset %d, want %d", step.target, got, step.want)
		}
	}

	snapshot, err := cl.Snapshot(t.Context())
	must.OK(t, err)
	must.OK(t, snapshot.GroupsErr)
	must.OK(t, snapshot.Status.Health.Err())
	if len(snapshot.Groups) != 1 || snapshot.Groups[0].Topics["orders"] != (admin.TopicProgress{Position: 1, Lag: 2}) {
		t.Errorf("got groups %+v, want billing at position 1 with lag 2", snapshot.Groups)
	}
	if last := snapshot.Topics[len(snapshot.Topics)-1]; last.Topic != "orders" || last.Written != 3 {
		t.Errorf("got topic %+v, want orders with 3 records written", last)
	}
}

// Admin operations must see topic changes even if the Kafka client caches metadata for an hour. The web console depends
// on this, because it reuses one long-lived client.
func TestOperationsBypassTheMetadataCache(t *testing.T) {
	t.Parallel()
	kafkaClient := moldautest.Start(t).Client(kgo.MetadataMinAge(time.Hour), kgo.MetadataMaxAge(time.Hour))
	cl := admin.New(kafkaClient, admin.Options{})
	create := func() error {
		_, err := cl.CreateTopics(t.Context(), newTopics("t"))
		return err
	}
	describe := func() error {
		_, err := cl.DescribeTopics(t.Context(), named("t"))
		return err
	}
	remove := func() error {
		plan, err := cl.PlanDeleteTopics(t.Context(), admin.DeleteTopicsRequest{Selection: named("t")})
		must.OK(t, err)
		return cl.DeleteTopics(t.Context(), plan)
	}
	for i, step := range []struct {
		run  func() error
		want error
	}{
		{remove, admin.ErrNotFound},
		{describe, admin.ErrNotFound},
		{create, nil},
		{describe, nil},
		{remove, nil},
		{describe, admin.ErrNotFound},
	} {
		if err := step.run(); !errors.Is(err, step.want) {
			t.Fatalf("step %d: got %v, want %v", i, err, step.want)
		}
	}
}

// A broker lags only for a moment, so the test creates many topics.
func TestAllBrokersKnowACreatedTopic(t *testing.T) {
	t.Parallel()
	cluster := moldautest.StartCluster(t, 3)
	kafkaClient := cluster.Client()
	cl := admin.New(kafkaClient, admin.Options{})
	for i := range 30 {
		topic := fmt.Sprint("t", i)
		_, err := cl.CreateTopics(t.Context(), newTopics(topic))
		must.OK(t, err)
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		for _, broker := range cluster.Brokers() {
			resp, err := req.RequestWith(t.Context(), kafkaClient.Broker(broker.ID()))
			must.OK(t, err)
			if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
				t.Fatalf("broker %d does not know topic %s: %v", broker.ID(), topic, err)
			}
		}
	}
}

func TestSlowBrokerDelaysASeriesOfOperationsOnce(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		broker, cl := startAdmin(t, moldautest.WithVirtualNetwork())
		// Delay the requests for the metadata offset, but not those that franz-go sends on a new connection.
		// The delay is twice as long as an operation waits for a lagging broker.
		slow := broker.Inject(moldautest.Fault{Delay: 6 * time.Second, Match: func(req kmsg.Request) bool {
			return req.(*kmsg.ApiVersionsRequest).ClientSoftwareName == "moldau"
		}}, "ApiVersions")
		for _, topic := range []string{"a", "b", "c"} {
			_, err := cl.CreateTopics(t.Context(), newTopics(topic))
			must.OK(t, err)
		}
		if got := slow.Hits(); got != 1 {
			t.Errorf("the client asked the slow broker %d times, want once", got)
		}
	})
}

// A short input such as "a:0-99999" can expand to a huge list of partitions, offsets or ACLs. It must be rejected,
// because the web console parses input before the cluster has authorized the user.
func TestInputThatExpandsToHugeListIsRejected(t *testing.T) {
	t.Parallel()
	_, err := admin.ParseTopicPartitions([]string{"a:0-99999", "b:0-99999"})
	wantError(t, err, "", admin.ErrInvalidRequest)

	const maxOffsetTopics = 50_000
	var lines strings.Builder
	for i := range maxOffsetTopics + 1 {
		fmt.Fprintf(&lines, "%d,0,0\n", i)
	}
	_, err = admin.ParseOffsets("input", strings.NewReader(lines.String()))
	wantError(t, err, "", admin.ErrInvalidRequest)

	for principal, hosts := range map[string]int{"alice": 101, strings.Repeat("a", 30_000): 1} {
		_, err = admin.New(nil, admin.Options{}).CreateACLs(t.Context(), admin.CreateACLsRequest{
			Permission: acl.Allow, Principal: principal, Operations: "read", DryRun: true,
			Resources: admin.ACLResources{Topics: slices.Repeat([]string{"orders"}, 100)},
			Hosts:     slices.Repeat([]string{"*"}, hosts),
		})
		wantError(t, err, "", admin.ErrInvalidRequest)
	}
}

func TestSelectionWithoutMatchesReturnsNotFound(t *testing.T) {
	t.Parallel()
	_, cl := startAdmin(t, moldautest.WithConfig(
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"))
	_, err := cl.PlanDeleteACLs(t.Context(), admin.DeleteACLsRequest{Principal: new("alice")})
	wantError(t, err, "moldau acls list", admin.ErrNotFound)
	_, err = cl.DeleteQuotas(t.Context(), admin.DeleteQuotasRequest{Entity: admin.QuotaEntity{User: "alice"}})
	wantError(t, err, "moldau quotas list", admin.ErrNotFound)
	_, err = cl.DescribeTopics(t.Context(), admin.Selection{Names: []string{"x.*"}, Regex: true})
	wantError(t, err, "", admin.ErrPartial, admin.ErrNotFound)
}

func TestGroupWithMembersCannotBeResetOrDeleted(t *testing.T) {
	t.Parallel()
	broker, cl := startAdmin(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a")
	member := broker.Client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	must.OK(t, member.PollFetches(t.Context()).Err())

	_, err := cl.PlanResetOffsets(t.Context(), admin.ResetOffsetsRequest{Group: "billing", Target: admin.ToEarliest{}})
	wantError(t, err, "", admin.ErrGroupNotEmpty)
	plan, err := cl.PlanDeleteGroups(t.Context(), admin.GroupSelection{Selection: named("billing")})
	must.OK(t, err)
	wantError(t, plan.Err(), "", admin.ErrPartial, admin.ErrGroupNotEmpty)
}

// An offset reset or a record deletion must fail for an offline partition. If it silently skipped the partition, the
// caller would assume that it had succeeded.
func TestOfflinePartitionFailsOffsetResetAndRecordDeletion(t *testing.T) {
	t.Parallel()
	broker := moldautest.Start(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a")
	cl := admin.New(broker.Client(kgo.RequestRetries(1)), admin.Options{})
	broker.Inject(moldautest.Fault{Error: "LEADER_NOT_AVAILABLE"}, "ListOffsets")

	_, err := cl.PlanResetOffsets(t.Context(), admin.ResetOffsetsRequest{
		Group: "billing", Topics: map[string][]int32{"orders": nil}, Target: admin.ToLatest{},
	})
	wantError(t, err, "")
	if !errors.Is(err, kerr.LeaderNotAvailable) {
		t.Errorf("got %v, want LEADER_NOT_AVAILABLE", err)
	}

	plan, err := cl.PlanDeleteRecords(t.Context(), admin.DeleteRecordsRequest{
		Selection:    named("orders"),
		BeforeOffset: admin.EndOffset,
	})
	must.OK(t, err)
	wantError(t, cl.DeleteRecords(t.Context(), plan), "", admin.ErrPartial)
	if got := plan.Items[0].Status; got != admin.StatusFailed {
		t.Errorf("got status %q, want %q", got, admin.StatusFailed)
	}
}

func TestLagOfAGroupIsUnknownIfOneLeaderIsDown(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork())
		cl := admin.New(c.Client(), admin.Options{})
		must.Get(cl.CreateTopics(t.Context(),
			admin.CreateTopicsRequest{Names: []string{"orders"}, Partitions: 3, ReplicationFactor: 1}))(t)
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 0, -1)
		must.OK(t, kadm.NewClient(c.Client()).CommitAllOffsets(t.Context(), "billing", offsets))
		c.Leader("orders", 1).Stop()
		time.Sleep(time.Minute) // The time is virtual.
		groups := must.Get(admin.New(c.Client(), admin.Options{}).ListGroups(t.Context(), admin.ListGroupsRequest{}))(t)
		if lag := groups[0].Lag; lag != nil {
			t.Errorf("got the lag %d, want an unknown one", *lag)
		}
	})
}
