package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

const withAuthorizer = "authorizer.class.name=" + config.StandardAuthorizer

// securedSettings returns the settings of a node with an authorizer, whose listeners require the SASL/PLAIN password of
// root or alice. All secrets begin with "hush", so that tests can search for leaks.
func securedSettings(more ...string) []string {
	const jaas = `.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ` +
		`username="root" password="hush-root" user_root="hush-root" user_alice="hush-alice";`
	return append([]string{
		withAuthorizer, "super.users=User:root", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0",
		"delegation.token.secret.key=hush-key",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.mechanism.controller.protocol=PLAIN",
		"listener.name.plaintext" + jaas, "listener.name.controller" + jaas,
	}, more...)
}

func loginAs(user string) kgo.Opt {
	return kgo.SASL(plain.Auth{User: user, Pass: "hush-" + user}.AsMechanism())
}

// logToFile makes a node log to a file at debug level, and returns a function that reads the file.
func logToFile(t *testing.T, cfg *Config) func() string {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	cfg.Logger = slog.New(slog.NewTextHandler(file, &slog.HandlerOptions{Level: slog.LevelDebug}))
	return func() string {
		text, _ := os.ReadFile(file.Name())
		return string(text)
	}
}

// grant creates ACLs that allow or deny alice to read the topic t and the group t, and waits until the node has applied
// them.
func (n *testNode) grant(permission kmsg.ACLPermissionType) {
	n.t.Helper()
	before, _, _ := n.shared.authorizer.Stats()
	req := kmsg.NewPtrCreateACLsRequest()
	for _, resourceType := range []kmsg.ACLResourceType{kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup} {
		req.Creations = append(req.Creations, acl.Binding{
			Pattern:    acl.Pattern{Type: resourceType, Name: "t", PatternType: acl.Literal},
			Principal:  "User:alice",
			Host:       "*",
			Operation:  kmsg.ACLOperationRead,
			Permission: permission,
		}.ToCreation())
	}
	resp, err := req.RequestWith(n.t.Context(), n.client(loginAs("root")))
	if err != nil || resp.Results[0].ErrorCode != 0 {
		n.t.Fatalf("%+v, %v", resp, err)
	}
	must.Eventually(n.t, "the node has applied the ACLs", func() bool {
		now, _, _ := n.shared.authorizer.Stats()
		return now > before
	})
}

// A broker-only node must enforce ACLs although it forwards client requests to the controller in Envelope requests. It
// creates internal topics with its own principal rather than the client's.
func TestBrokerOnlyNodeEnforcesACLs(t *testing.T) {
	t.Parallel()
	controller := startNode(t, securedSettings("process.roles=controller", "listeners=CONTROLLER://localhost:0")...)
	n := &testNode{
		t: t,
		cfg: Config{
			Overrides: securedSettings("process.roles=broker", "node.id=2", "listeners=PLAINTEXT://localhost:0",
				"moldau.http.listener=",
				"log.dirs="+t.TempDir(), "controller.quorum.bootstrap.servers="+controller.Addr("CONTROLLER").String()),
		},
	}
	logged := logToFile(t, &n.cfg)
	n.start()
	n.produce("t", 0, 1, loginAs("root"), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.UnknownTopicRetries(-1))
	n.grant(acl.Allow)
	n.restart()
	n.consume("t", 1, loginAs("alice"), kgo.ConsumerGroup("t"))

	reader := n.client(loginAs("alice"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(50*time.Millisecond))
	if err := reader.PollFetches(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	n.grant(acl.Deny) // Deny alice's access while her fetch session is open and the partition has no new records.
	n.produce("t", 1, 1, loginAs("root"))
	got := reader.PollFetches(t.Context())
	if got.NumRecords() > 0 || !errors.Is(got.Err(), kerr.TopicAuthorizationFailed) {
		t.Errorf("after the deny ACL: got %d records and %v, want TOPIC_AUTHORIZATION_FAILED",
			got.NumRecords(), got.Err())
	}
	if _, _, err := reader.ProducerID(t.Context()); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		t.Errorf("InitProducerID without write permission: got %v, want CLUSTER_AUTHORIZATION_FAILED", err)
	}
	relayed := rpc.NewRequest(cluster.Relay, rpc.Raw("{}"))
	if resp, err := reader.SeedBrokers()[0].Request(t.Context(), relayed); err != nil ||
		resp.(*kmsg.DescribeClusterResponse).ErrorCode != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("relay request from a client: got %+v, %v, want CLUSTER_AUTHORIZATION_FAILED", resp, err)
	}
	for _, hint := range []string{
		"moldau acls remove --deny User:alice read --topic t", "moldau acls allow User:alice write --topic NAME",
	} {
		if !strings.Contains(logged(), hint) {
			t.Errorf("the log does not contain %q:\n%s", hint, logged())
		}
	}
	n.scrape().want(4, "kafka_server_plugins_acls_total_count")
	if n.scrape().value("moldau_authorizations_total", "result", "denied") < 2 {
		t.Error("the denials are not counted")
	}

	n.stop()
	n.cfg.Overrides = n.cfg.Overrides[1:]
	if _, err := Start(t.Context(), n.cfg); err == nil || !strings.Contains(err.Error(), withAuthorizer) {
		t.Errorf("start without an authorizer in a cluster with ACLs: got %v, want an error that names the setting",
			err)
	}
}

func TestFetchSessionCannotBeUsedByAnotherPrincipal(t *testing.T) {
	t.Parallel()
	n := startNode(t, securedSettings("max.incremental.fetch.session.cache.slots=1")...)
	fetch := func(user string, replica, session, epoch int32) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.ReplicaState.ID = replica
		req.SessionID = session
		req.SessionEpoch = epoch
		req.Topics = []kmsg.FetchRequestTopic{{
			TopicID:    [16]byte{1},
			Partitions: make([]kmsg.FetchRequestTopicPartition, 1),
		}}
		resp, err := req.RequestWith(t.Context(), n.client(loginAs(user)).SeedBrokers()[0])
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	id := fetch("root", -1, 0, 0).SessionID
	if resp := fetch("alice", -1, id, 1); resp.ErrorCode != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("alice can use root's fetch session: %+v", resp)
	}
	if fetch("alice", 2, 0, 0).SessionID != 0 {
		t.Error("alice evicted root's fetch session by posing as a follower")
	}
	fetch("alice", -1, id, -1)
	if fetch("root", -1, id, 1).ErrorCode != 0 {
		t.Error("alice closed root's fetch session")
	}
}

// Without a quorum majority, a controller cannot load the ACLs from the metadata log, so it serves only super users.
func TestControllerServesOnlySuperUsersBeforeACLsLoad(t *testing.T) {
	t.Parallel()
	for settings, hint := range map[string]string{
		"allow.everyone.if.no.acl.found=true":                        "add User:ANONYMOUS to super.users",
		"super.users=User:ANONYMOUS early.start.listeners=PLAINTEXT": "add it to early.start.listeners",
		"super.users=User:ANONYMOUS":                                 "",
	} {
		var address string
		cfg := newTestCluster(t, 3, func(all []string) string {
			address = all[0]
			return staticVoters(all)
		}, append(strings.Fields(settings), withAuthorizer)...).configs[0]
		logged := logToFile(t, &cfg)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			Start(ctx, cfg)
		}()
		var err error
		must.Eventually(t, "the controller listens", func() bool {
			_, err = peer.DoOnce(ctx, peer.Options{}, address, acl.MatchAll().Request())
			return !errors.Is(err, peer.ErrNotDelivered)
		})
		cancel()
		<-ended
		if (err == nil) != (hint == "") || !strings.Contains(logged(), hint) {
			t.Errorf("%s: %v\n%s", settings, err, logged())
		}
	}
}

func TestSecurityEventsAreAuditedWithoutLeakingSecrets(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit")
	n := &testNode{
		t: t,
		cfg: Config{
			Overrides: securedSettings("listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0",
				"controller.quorum.bootstrap.servers=localhost:0",
				"moldau.http.listener=", "log.dirs="+t.TempDir(), "moldau.audit.file="+file,
				"moldau.audit.topic=_audit",
				"ssl.key.password=hush-1", "plugin.password=hush-2"),
		},
	}
	logged := logToFile(t, &n.cfg)
	n.start()
	ctx, root := t.Context(), kadm.NewClient(n.client(loginAs("root")))
	var shown bytes.Buffer
	show := func(resp any, err error) {
		t.Helper()
		if err = errors.Join(err, json.NewEncoder(&shown).Encode(resp)); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{
		"ssl.key.password", "listener.name.other.ssl.keystore.key", "listener.name.plaintext.plain.sasl.jaas.config",
		"plugin.token", "delegation.token.secret.key",
	} {
		for _, op := range []kadm.IncrementalOp{kadm.AppendConfig, kadm.SetConfig} {
			show(root.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Op: op, Name: key, Value: new("hush-3")}}, 1))
		}
	}
	show(root.DescribeBrokerConfigs(ctx, 1))
	show(root.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
		User:           "bob",
		Mechanism:      kadm.ScramSha256,
		Iterations:     4096,
		Salt:           []byte("hush"),
		SaltedPassword: []byte("hush"),
	}}))
	show(root.DescribeUserSCRAMs(ctx))
	show(nil, n.shared.metrics.Write(ctx, &shown))
	n.client(loginAs("mallory")).Ping(ctx)
	kadm.NewClient(n.client(loginAs("alice"))).CreateTopic(ctx, 1, 1, nil, "hers")
	show(root.CreateTopic(ctx, 1, 1, nil, "his"))

	want := map[string]bool{
		"login User:mallory PLAIN":                true,
		"login User:alice PLAIN":                  true,
		"denied User:alice CreateTopics hers":     true,
		"change User:root CreateTopics topic his": true,
		"change User:root AlterUserScramCredentials user bob: SET password for SCRAM-SHA-256": true,
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var records []string
	for reader := n.client(loginAs("root"), kgo.ConsumeTopics("_audit"),
		kgo.MetadataMinAge(100*time.Millisecond)); len(want) > 0; {
		for _, r := range reader.PollFetches(ctx).Records() {
			var l audit.Line
			show(string(r.Value), json.Unmarshal(r.Value, &l))
			delete(want, strings.Join(
				strings.Fields(fmt.Sprintln(l.Event, l.Principal, l.Mechanism, l.Request, l.Resource, l.Detail)), " "))
			records = append(records, string(r.Value))
		}
		if ctx.Err() != nil {
			t.Fatalf("the audit topic is missing %v:\n%s", want, strings.Join(records, "\n"))
		}
	}
	n.stop()
	lines, err := os.ReadFile(file)
	for _, r := range records {
		if !bytes.Contains(lines, []byte(r+"\n")) {
			t.Errorf("the audit file is missing %s: %v", r, err)
		}
	}
	for line := range strings.Lines(shown.String() + logged() + string(lines)) {
		if at := strings.Index(line, "hush"); at >= 0 {
			t.Errorf("a secret has leaked: %s", line[max(0, at-200):at+4])
		}
	}
}
