package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/moldautest"
)

// start starts a test broker and returns it together with an admin Client that is connected to it.
func start(t *testing.T, opts ...moldautest.Option) (*moldautest.Broker, *Client) {
	t.Helper()
	broker := moldautest.Start(t, opts...)
	return broker, New(broker.Client(), Options{})
}

func named(names ...string) Selection { return Selection{Names: names} }

func newTopics(names ...string) CreateTopicsRequest {
	return CreateTopicsRequest{Names: names, Partitions: ClusterDefault, ReplicationFactor: ClusterDefault}
}

// wantError checks that err is an *Error that matches exactly the given kinds, and that its hint contains hint.
func wantError(t *testing.T, err error, hint string, kinds ...error) {
	t.Helper()
	typed, ok := errors.AsType[*Error](err)
	if !ok {
		t.Fatalf("got %v (%T), want an *Error", err, err)
	}
	if !strings.Contains(typed.Hint, hint) {
		t.Errorf("%v: got hint %q, want it to contain %q", err, typed.Hint, hint)
	}
	for _, kind := range []error{
		ErrInvalidRequest, ErrNotFound, ErrAlreadyExists, ErrGroupNotEmpty, ErrUnauthorized, ErrPartial,
	} {
		if got, want := errors.Is(err, kind), slices.Contains(kinds, kind); got != want {
			t.Errorf("errors.Is(%q, %q): got %v, want %v", err, kind, got, want)
		}
	}
}

func TestUnknownTopicOrConfigKeyReturnsErrNotFound(t *testing.T) {
	t.Parallel()
	_, cl := start(t, moldautest.WithTopic("orders", 1))
	resource := ConfigResource{Type: kmsg.ConfigResourceTypeTopic, Name: "order"}
	_, err := cl.DescribeConfigs(t.Context(), DescribeConfigsRequest{Resource: resource})
	wantError(t, err, "did you mean orders?", ErrNotFound)

	resource.Name = "orders"
	_, err = cl.DescribeConfigs(t.Context(), DescribeConfigsRequest{Resource: resource, Keys: []string{"retention.m"}})
	wantError(t, err, "did you mean retention.ms?", ErrNotFound)
}

func TestBadArgumentsReturnErrInvalidRequest(t *testing.T) {
	t.Parallel()
	_, cl := start(t)
	_, err := cl.ListTopics(t.Context(), ListTopicsRequest{Patterns: []string{"("}})
	wantError(t, err, "", ErrInvalidRequest)
	_, err = cl.AddPartitions(t.Context(), AddPartitionsRequest{Selection: named("orders")})
	wantError(t, err, "", ErrInvalidRequest)
	_, err = cl.PlanResetOffsets(t.Context(), ResetOffsetsRequest{Group: "billing"})
	wantError(t, err, "", ErrInvalidRequest)
	_, err = cl.PlanResetOffsets(t.Context(), ResetOffsetsRequest{Group: "billing", Target: &ToLatest{}})
	wantError(t, err, "", ErrInvalidRequest)
	_, err = ParseQuotaLimits([]string{"speed=1"})
	wantError(t, err, "producer_byte_rate", ErrInvalidRequest)
}

func TestPartialFailureReturnsResultAndItemErrors(t *testing.T) {
	t.Parallel()
	_, cl := start(t, moldautest.WithTopic("orders", 1))
	created, err := cl.CreateTopics(t.Context(), newTopics("orders", "payments"))
	wantError(t, err, "--if-not-exists", ErrPartial, ErrAlreadyExists)
	if len(created) != 2 || created[0].Status != StatusFailed || created[1].Status != StatusCreated {
		t.Errorf("got %+v, want orders failed and payments created", created)
	}
	rejected, ok := errors.AsType[*client.KafkaError](err)
	if !ok || !errors.Is(rejected.Code, kerr.TopicAlreadyExists) {
		t.Errorf("got %v, want a KafkaError with TOPIC_ALREADY_EXISTS", err)
	}

	described, err := cl.DescribeTopics(t.Context(), named("orders", "x", "y"))
	wantError(t, err, "", ErrPartial, ErrNotFound)
	multi, _ := errors.AsType[*MultiError](err)
	if len(described) != 1 || len(multi.Errs) != 2 {
		t.Fatalf("got %+v and %v, want one topic and two failures", described, multi.Errs)
	}
	wantError(t, multi.Errs[1], "moldau topics list", ErrNotFound)
}

func TestDeniedOperationReturnsErrUnauthorized(t *testing.T) {
	t.Parallel()
	_, cl := start(t, moldautest.WithTopic("orders", 1), moldautest.WithConfig(
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	))
	allowOnlyDescribe := func(resources ACLResources) {
		_, err := cl.CreateACLs(t.Context(), CreateACLsRequest{
			Permission: acl.Allow, Principal: "ANONYMOUS", Operations: "describe", Resources: resources,
		})
		must.OK(t, err)
	}
	allowOnlyDescribe(ACLResources{Topics: []string{"orders"}})
	_, err := cl.AddPartitions(t.Context(), AddPartitionsRequest{Selection: named("orders"), Add: 1})
	wantError(t, err, "an ACL must allow it", ErrPartial, ErrUnauthorized)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("got %v, want TOPIC_AUTHORIZATION_FAILED", err)
	}
	explanation, err := cl.ExplainACL(t.Context(), ExplainACLRequest{
		Principal: "ANONYMOUS", Operation: "alter", Resource: ACLResources{Topics: []string{"orders"}},
	})
	must.OK(t, err)
	if explanation.Allowed || len(explanation.ACLs) != 1 {
		t.Errorf("got %+v, want a denial with one ACL", explanation)
	}

	// The user has no permission to read the topic's configuration, so DescribeTopics returns ErrPartial. If
	// Options.Allowed reports the missing permission in advance, DescribeTopics skips the configuration and succeeds.
	_, err = cl.DescribeTopics(t.Context(), named("orders"))
	wantError(t, err, "", ErrPartial, ErrUnauthorized)
	denyAll := func(context.Context, kmsg.ACLResourceType, string, kmsg.ACLOperation) bool { return false }
	_, err = New(cl.kgo, Options{Allowed: denyAll}).DescribeTopics(t.Context(), named("orders"))
	must.OK(t, err)
}

func TestPlansAndDryRunsChangeNothing(t *testing.T) {
	t.Parallel()
	broker, cl := start(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a", "b", "c")
	ctx := t.Context()
	dryRun := newTopics("payments")
	dryRun.DryRun = true
	_, err := cl.CreateTopics(ctx, dryRun)
	must.OK(t, err)
	records, err := cl.PlanDeleteRecords(ctx, DeleteRecordsRequest{Selection: named("orders"), BeforeOffset: 2})
	must.OK(t, err)
	topics, err := cl.PlanDeleteTopics(ctx, DeleteTopicsRequest{Selection: named("orders")})
	must.OK(t, err)
	wantRecordCounts := func(want ...int64) {
		t.Helper()
		listed, err := cl.ListTopics(ctx, ListTopicsRequest{})
		must.OK(t, err)
		var got []int64
		for _, topic := range listed {
			got = append(got, orUnknown(topic.Records))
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
	broker, cl := start(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a", "b", "c")
	for _, step := range []struct {
		target ResetTarget
		want   int64
	}{
		{ToLatest{}, 3},
		{ShiftBy(-10), 0},
		{ToOffset(10), 3},
		{ShiftBy(math.MaxInt64), 3},
		{ToEarliest{}, 0},
		{ToOffsets{"orders": {0: 1}}, 1},
	} {
		plan, err := cl.PlanResetOffsets(t.Context(), ResetOffsetsRequest{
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
	if len(snapshot.Groups) != 1 || snapshot.Groups[0].Topics["orders"] != (TopicProgress{Position: 1, Lag: 2}) {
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
	cl := New(moldautest.Start(t).Client(kgo.MetadataMinAge(time.Hour), kgo.MetadataMaxAge(time.Hour)), Options{})
	create := func() error {
		_, err := cl.CreateTopics(t.Context(), newTopics("t"))
		return err
	}
	describe := func() error {
		_, err := cl.DescribeTopics(t.Context(), named("t"))
		return err
	}
	remove := func() error {
		plan, err := cl.PlanDeleteTopics(t.Context(), DeleteTopicsRequest{Selection: named("t")})
		must.OK(t, err)
		return cl.DeleteTopics(t.Context(), plan)
	}
	for i, step := range []struct {
		run  func() error
		want error
	}{
		{remove, ErrNotFound},
		{describe, ErrNotFound},
		{create, nil},
		{describe, nil},
		{remove, nil},
		{describe, ErrNotFound},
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
	cl := New(cluster.Client(), Options{})
	for i := range 30 {
		topic := fmt.Sprint("t", i)
		_, err := cl.CreateTopics(t.Context(), newTopics(topic))
		must.OK(t, err)
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		for _, broker := range cluster.Brokers() {
			resp, err := req.RequestWith(t.Context(), cl.kgo.Broker(broker.ID()))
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
		broker, cl := start(t, moldautest.WithVirtualNetwork())
		// Delay the requests for the metadata offset, but not those that franz-go sends on a new connection.
		slow := broker.Inject(moldautest.Fault{Delay: 2 * metadataLagTimeout, Match: func(req kmsg.Request) bool {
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

func TestWaitingOperationReportsProgress(t *testing.T) {
	t.Parallel()
	var statuses []string
	cl := New(nil, Options{OnProgress: func(status string) { statuses = append(statuses, status) }})
	results := []error{kerr.CoordinatorLoadInProgress, nil}
	must.OK(t, cl.retryCoordinator(t.Context(), func() error {
		err := results[0]
		results = results[1:]
		return err
	}))
	if len(statuses) != 2 || !strings.HasPrefix(statuses[0], "waiting for the coordinator") || statuses[1] != "" {
		t.Errorf("got %q, want one status and then an empty one", statuses)
	}
}

// A short input such as "a:0-99999" can expand to a huge list of partitions, offsets or ACLs. It must be rejected,
// because the web console parses input before the cluster has authorized the user.
func TestInputThatExpandsToHugeListIsRejected(t *testing.T) {
	t.Parallel()
	_, err := ParseTopicPartitions([]string{"a:0-99999", "b:0-99999"})
	wantError(t, err, "", ErrInvalidRequest)

	var lines strings.Builder
	for i := range maxOffsetTopics + 1 {
		fmt.Fprintf(&lines, "%d,0,0\n", i)
	}
	_, err = ParseOffsets("input", strings.NewReader(lines.String()))
	wantError(t, err, "", ErrInvalidRequest)

	for principal, hosts := range map[string]int{"alice": 101, strings.Repeat("a", 30_000): 1} {
		_, err = New(nil, Options{}).CreateACLs(t.Context(), CreateACLsRequest{
			Permission: acl.Allow, Principal: principal, Operations: "read", DryRun: true,
			Resources: ACLResources{Topics: slices.Repeat([]string{"orders"}, 100)},
			Hosts:     slices.Repeat([]string{"*"}, hosts),
		})
		wantError(t, err, "", ErrInvalidRequest)
	}
}

func TestSelectionWithoutMatchesReturnsNotFound(t *testing.T) {
	t.Parallel()
	_, cl := start(t, moldautest.WithConfig(
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"))
	_, err := cl.PlanDeleteACLs(t.Context(), DeleteACLsRequest{Principal: new("alice")})
	wantError(t, err, "moldau acls list", ErrNotFound)
	_, err = cl.DeleteQuotas(t.Context(), DeleteQuotasRequest{Entity: QuotaEntity{User: "alice"}})
	wantError(t, err, "moldau quotas list", ErrNotFound)
	_, err = cl.DescribeTopics(t.Context(), Selection{Names: []string{"x.*"}, Regex: true})
	wantError(t, err, "", ErrPartial, ErrNotFound)
}

func TestGroupWithMembersCannotBeResetOrDeleted(t *testing.T) {
	t.Parallel()
	broker, cl := start(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a")
	member := broker.Client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	must.OK(t, member.PollFetches(t.Context()).Err())

	_, err := cl.PlanResetOffsets(t.Context(), ResetOffsetsRequest{Group: "billing", Target: ToEarliest{}})
	wantError(t, err, "", ErrGroupNotEmpty)
	plan, err := cl.PlanDeleteGroups(t.Context(), GroupSelection{Selection: named("billing")})
	must.OK(t, err)
	wantError(t, plan.Err(), "", ErrPartial, ErrGroupNotEmpty)
}

// An offset reset or a record deletion must fail for an offline partition. If it silently skipped the partition, the
// caller would assume that it had succeeded.
func TestOfflinePartitionFailsOffsetResetAndRecordDeletion(t *testing.T) {
	t.Parallel()
	broker := moldautest.Start(t, moldautest.WithTopic("orders", 1))
	broker.Produce("orders", "a")
	cl := New(broker.Client(kgo.RequestRetries(1)), Options{})
	broker.Inject(moldautest.Fault{Error: "LEADER_NOT_AVAILABLE"}, "ListOffsets")

	_, err := cl.PlanResetOffsets(t.Context(), ResetOffsetsRequest{
		Group: "billing", Topics: map[string][]int32{"orders": nil}, Target: ToLatest{},
	})
	wantError(t, err, "")
	if !errors.Is(err, kerr.LeaderNotAvailable) {
		t.Errorf("got %v, want LEADER_NOT_AVAILABLE", err)
	}

	plan, err := cl.PlanDeleteRecords(t.Context(), DeleteRecordsRequest{
		Selection:    named("orders"),
		BeforeOffset: EndOffset,
	})
	must.OK(t, err)
	wantError(t, cl.DeleteRecords(t.Context(), plan), "", ErrPartial)
	if got := plan.Items[0].Status; got != StatusFailed {
		t.Errorf("got status %q, want %q", got, StatusFailed)
	}
}
