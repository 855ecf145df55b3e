package node

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// TestPrivateCallsAreRefused checks every row of rpc.Table. The user alice has all permissions, except while a subtest
// denies her the one in the row.
func TestPrivateCallsAreRefused(t *testing.T) {
	t.Parallel()
	f := newCallFixture(t)
	// The arguments name a resource for the calls whose handlers authorize.
	args := []byte(`{"mirror":"m","topic":"secret"}`)
	largest := 0
	for _, d := range rpc.Table {
		largest = max(largest, d.MaxRequest)
	}
	digits := bytes.Repeat([]byte("1"), largest+1)
	for _, d := range rpc.Table {
		t.Run(d.Name, func(t *testing.T) {
			// No handler accepts these arguments, so the call changes nothing.
			_, err := f.call(t, d, []byte("0.5"))
			isRejectedByHandler := errors.Is(err, kerr.InvalidRequest) || errors.Is(err, kerr.BrokerNotAvailable)
			if !isRejectedByHandler {
				t.Errorf("with the permission: got %v, want the rejection of the arguments", err)
			}
			if _, err := f.call(t, d, digits[:d.MaxRequest+1]); !errors.Is(err, kerr.MessageTooLarge) {
				t.Errorf("oversized: got %v, want MESSAGE_TOO_LARGE", err)
			}

			switch d.Scope {
			case rpc.Cluster, rpc.MirrorInHandler:
				f.deny(t, clusterPattern, d.Permission)
				if _, err := f.call(t, d, args); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
					t.Errorf("without the permission: got %v, want CLUSTER_AUTHORIZATION_FAILED", err)
				}
			case rpc.TopicInHandler:
				f.deny(t, allTopicsPattern, d.Permission)
				if _, err := f.call(t, d, args); !errors.Is(err, kerr.TopicAuthorizationFailed) {
					t.Errorf("without the permission: got %v, want TOPIC_AUTHORIZATION_FAILED", err)
				}
			case rpc.TopicsFilteredByHandler:
				must.Eventually(t, "the result names a topic of newCallFixture", func() bool {
					result, _ := f.call(t, d, args)
					return strings.Contains(result, "secret")
				})
				f.deny(t, allTopicsPattern, d.Permission)
				if result, err := f.call(t, d, args); err != nil || strings.Contains(result, "secret") {
					t.Errorf("without the permission: got %s and %v, want a result without topics", result, err)
				}
			default:
				t.Fatalf("the scope %d has no test", d.Scope)
			}
		})
	}
}

func TestPrivateCallsThatChangeDataAreAudited(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit")
	n := startNodeOnDisk(t, securedSettings("moldau.audit.file="+file, "moldau.store.url=file://"+t.TempDir())...)
	root := n.client(loginAs("root"))
	send := root.SeedBrokers()[0].Request
	must.Get(kadm.NewClient(root).CreateTopic(t.Context(), 1, 1, nil, "t"))(t)
	must.OK(t, root.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())

	deletion := kmsg.DeleteRecordsRequest{TimeoutMillis: 60_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}},
	}}
	forwarded := routing.Forwarded{Key: deletion.Key(), Body: deletion.AppendTo(nil)}
	must.Get(rpc.Call(t.Context(), send, routing.ForwardCall, forwarded))(t)
	awaitAuditLine(t, file, "change User:root 127.0.0.1 DeleteRecords partition t-0 before offset 1")

	must.Get(rpc.Call(t.Context(), send, storetag.StartCheck, storetag.CheckArgs{DeleteOrphans: true}))(t)
	awaitAuditLine(t, file, "change User:root 127.0.0.1 start-check delete the orphans")

	var point string
	must.Eventually(t, "the broker starts a backup", func() (err error) {
		point, err = rpc.Call(t.Context(), send, storetag.StartBackup, struct{}{})
		return err
	})
	awaitAuditLine(t, file, "change User:root 127.0.0.1 start-backup restore point "+point)
}

var (
	clusterPattern   = acl.Pattern{Type: kmsg.ACLResourceTypeCluster, Name: acl.ClusterName, PatternType: acl.Literal}
	allTopicsPattern = acl.Pattern{Type: kmsg.ACLResourceTypeTopic, Name: "*", PatternType: acl.Literal}
)

// callFixture is a secured node that serves all private calls. It has an Iceberg table and a delay topic, whose names
// begin with "secret".
type callFixture struct {
	node *testNode
	root *kgo.Client
	// broker and controller are alice's connections to the two listeners.
	broker, controller *kgo.Broker
}

func newCallFixture(t *testing.T) *callFixture {
	// The limits of the connections must be above those of the calls.
	n, _ := startTableNode(t, memstore.New(), securedSettings("socket.request.max.bytes=209715200")...)
	connect := func(listener string) *kgo.Broker {
		return n.client(loginAs("alice"), kgo.SeedBrokers(n.Addr(listener).String()),
			kgo.BrokerMaxWriteBytes(200<<20), kgo.RequestTimeoutOverhead(must.Timeout)).SeedBrokers()[0]
	}
	f := &callFixture{
		node: n, root: n.client(loginAs("root")), broker: connect("PLAINTEXT"), controller: connect("CONTROLLER"),
	}
	create := func(topic, key, value string) {
		must.Get(kadm.NewClient(f.root).CreateTopic(t.Context(), 1, 1, map[string]*string{key: &value}, topic))(t)
	}
	create("secret", "iceberg.enable", "true")
	create("secret-jobs", "retention.ms", "-1")
	create("secret-later", "moldau.delay.target", "secret-jobs")
	for _, pattern := range []acl.Pattern{
		clusterPattern,
		allTopicsPattern,
		{Type: kmsg.ACLResourceTypeGroup, Name: "*", PatternType: acl.Literal},
		{Type: kmsg.ACLResourceTypeTransactionalId, Name: "*", PatternType: acl.Literal},
	} {
		f.createACL(t, pattern, kmsg.ACLOperationAll, acl.Allow)
	}
	return f
}

// call makes a call as alice, and returns the encoded result. args must be JSON.
func (f *callFixture) call(t *testing.T, d rpc.Definition, args []byte) (string, error) {
	send := func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		if req, ok := req.(*kmsg.AllocateProducerIDsRequest); ok {
			req.BrokerID = int32(f.node.shared.nodeID())
			req.BrokerEpoch = int64(f.node.broker.lifecycle.BrokerEpoch())
		}
		// Insert the arguments as text, because encoding many megabytes as JSON is slow.
		payload := args
		if d.Carrier.IsShared {
			payload = slices.Concat([]byte(`{"method":"`+d.Name+`","args":`), args, []byte("}"))
		}
		tags := reflect.ValueOf(req).Elem().FieldByName("UnknownTags").Addr().Interface().(*kmsg.Tags)
		tags.Set(d.Carrier.Tag, payload)
		if d.Carrier.OnControllerListener {
			return f.controller.Request(ctx, req)
		}
		return f.broker.Request(ctx, req)
	}
	result, err := rpc.Call(t.Context(), send, rpc.Method[any, rpc.Raw]{Name: d.Name}, nil)
	return string(result), err
}

// deny takes one permission from alice until the test ends.
func (f *callFixture) deny(t *testing.T, pattern acl.Pattern, op kmsg.ACLOperation) {
	f.createACL(t, pattern, op, acl.Deny)
	t.Cleanup(func() {
		f.changeACLs(t, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType:        pattern.Type,
			ResourcePatternType: pattern.PatternType,
			Operation:           op,
			PermissionType:      acl.Deny,
		}}})
	})
}

func (f *callFixture) createACL(t *testing.T, p acl.Pattern, op kmsg.ACLOperation, permission kmsg.ACLPermissionType) {
	binding := acl.Binding{Pattern: p, Principal: "User:alice", Host: "*", Operation: op, Permission: permission}
	f.changeACLs(t, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{binding.ToCreation()}})
}

// changeACLs sends a request that creates or deletes an ACL, and waits until the node enforces the change.
func (f *callFixture) changeACLs(t *testing.T, req kmsg.Request) {
	before, _, _ := f.node.shared.authorizer.Stats()
	must.Get(f.root.Request(f.node.t.Context(), req))(t)
	must.Eventually(t, "the node has applied the ACL", func() bool {
		now, _, _ := f.node.shared.authorizer.Stats()
		return now != before
	})
}
