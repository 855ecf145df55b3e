package streams_test

import (
	"context"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/streams"
)

// permission is an ACL for a resource whose name starts with the application ID.
type permission struct {
	resource kmsg.ACLResourceType
	pattern  kmsg.ACLResourcePatternType
	// suffix is the rest of the name.
	suffix    string
	operation kmsg.ACLOperation
}

const (
	topicACL = kmsg.ACLResourceTypeTopic
	groupACL = kmsg.ACLResourceTypeGroup
	txnACL   = kmsg.ACLResourceTypeTransactionalId
)

// documentedPermissions has the table of docs/operations/streams.md, with the hint if a permission is missing. Delete
// is left out, because an application runs without it.
var documentedPermissions = map[permission]string{
	{groupACL, acl.Literal, "", kmsg.ACLOperationRead}:         "Read on group",
	{groupACL, acl.Literal, "", kmsg.ACLOperationAlterConfigs}: "AlterConfigs if StandbyReplicas is set",
	{txnACL, acl.Prefixed, "-", kmsg.ACLOperationWrite}:        "Write on the transactional IDs",
	{topicACL, acl.Prefixed, "-", kmsg.ACLOperationCreate}:     "Create, Read, Write and Delete on the topics",
	{topicACL, acl.Prefixed, "-", kmsg.ACLOperationRead}:       "Create, Read, Write and Delete on the topics",
	{topicACL, acl.Prefixed, "-", kmsg.ACLOperationWrite}:      "Create, Read, Write and Delete on the topics",
	{topicACL, acl.Literal, ".in", kmsg.ACLOperationRead}:      "Read on the input topics",
	{topicACL, acl.Literal, ".names", kmsg.ACLOperationRead}:   "Read on the input topics",
	{topicACL, acl.Literal, ".out", kmsg.ACLOperationWrite}:    "Write on the output topics",
	{topicACL, acl.Literal, ".dead", kmsg.ACLOperationWrite}:   "Write on the output topics",
}

func TestDocumentedPermissionsAreSufficientAndNecessary(t *testing.T) {
	t.Parallel()
	address := startSecuredBroker(t)
	t.Run("all", func(t *testing.T) {
		if err := runWithout(t, address, "all", permission{}, streams.Config{StandbyReplicas: 1}); err != nil {
			t.Error(err)
		}
	})
	t.Run("at least once", func(t *testing.T) {
		transactions := permission{txnACL, acl.Prefixed, "-", kmsg.ACLOperationWrite}
		if err := runWithout(t, address, "once", transactions, streams.Config{AtLeastOnce: true}); err != nil {
			t.Error(err)
		}
	})
	for missing, hint := range documentedPermissions {
		application := "no" + missing.operation.String() + missing.resource.String() + missing.suffix + "X"
		t.Run(application, func(t *testing.T) {
			err := runWithout(t, address, application, missing, streams.Config{StandbyReplicas: 1})
			t.Log(err)
			wantError(t, err, hint)
		})
	}
}

func loginAs(user string) kgo.Opt { return kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()) }

// startSecuredBroker returns the address of a broker with ACLs, the super user root, and the user alice.
func startSecuredBroker(t *testing.T) string {
	const jaas = `.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ` +
		`username="root" password="root" user_root="root" user_alice="alice";`
	node, err := broker.Start(t.Context(), broker.Config{Logger: slog.New(slog.DiscardHandler), Overrides: []string{
		"log.dirs=" + t.TempDir(), "listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0",
		"moldau.http.listener=", "controller.quorum.bootstrap.servers=localhost:0",
		"authorizer.class.name=" + config.StandardAuthorizer, "super.users=User:root",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.mechanism.controller.protocol=PLAIN",
		"listener.name.plaintext" + jaas, "listener.name.controller" + jaas,
		"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0",
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Shutdown(context.Background()) })
	return node.Addr("PLAINTEXT").String()
}

// runWithout runs an application that has all documented permissions but one. It returns nil when the application has
// committed a result and a dead letter.
func runWithout(t *testing.T, address, application string, missing permission, settings streams.Config) error {
	t.Parallel()
	in, names, out, dead := application+".in", application+".names", application+".out", application+".dead"
	root, err := kgo.NewClient(kgo.SeedBrokers(address), loginAs("root"),
		kgo.ConsumeTopics(out), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(10*time.Millisecond))
	must.OK(t, err)
	defer root.Close()
	grant := kmsg.NewPtrCreateACLsRequest()
	for p := range documentedPermissions {
		if p != missing {
			grant.Creations = append(grant.Creations, acl.Binding{
				Pattern:   acl.Pattern{Type: p.resource, Name: application + p.suffix, PatternType: p.pattern},
				Principal: "User:alice", Host: acl.Wildcard, Operation: p.operation, Permission: acl.Allow,
			}.ToCreation())
		}
	}
	_, err = grant.RequestWith(t.Context(), root)
	must.OK(t, err)
	// The topics follow the ACLs in the metadata log, so the broker has applied both when it accepts the records.
	_, err = kadm.NewClient(root).CreateTopics(t.Context(), 1, 1, nil, in, names, out, dead)
	must.OK(t, err)
	must.OK(t, root.ProduceSync(t.Context(), record(in, "a", "one"), record(in, "a", "1")).FirstErr())

	topology := streams.New(application, streams.DeadLetterTopic(dead))
	streams.GlobalTableFrom(topology, names, streams.GlobalTableOptions[string, string]{StoreName: "names"})
	numbers := streams.TryMap(streams.From[string, string](topology, in),
		func(_, text string) (int, error) { return strconv.Atoi(text) })
	// Reduce sorts its input, for which it looks for earlier applications.
	streams.GroupBy(numbers, "by-value", func(_ string, n int) int { return n }).
		Reduce("sums", func(sum, n int) int { return sum + n }).To(out)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for ctx.Err() == nil && root.PollFetches(ctx).NumRecords() == 0 {
		}
		cancel()
	}()
	settings.Brokers, settings.ClientOptions = []string{address}, []kgo.Opt{loginAs("alice")}
	settings.StateDir, settings.Logger = t.TempDir(), slog.New(slog.NewTextHandler(t.Output(), nil))
	return topology.Run(ctx, settings)
}
