package service

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
)

// Anonymous is the principal of everybody where nobody logs in.
const Anonymous = "User:ANONYMOUS"

// ClusterName is the name of the cluster in ACLs.
const ClusterName = "kafka-cluster"

const codeDenied = 40301

// Identity is somebody who uses the services, from one address. All their requests share it, and
// it is valid until the last of them has returned, or called Release after Hold.
type Identity struct {
	// Principal is the user as the cluster knows them, such as User:alice.
	Principal string
	// Addr is where their requests come from.
	Addr netip.Addr
	// Forwarded says that another broker has checked the login and relayed the request. Such an
	// identity has no credentials, and so no clients.
	Forwarded bool
	// Refusals has what brokers have said to its producers.
	Refusals client.Refusals

	host        *Host
	credentials credentials
	options     []kgo.Opt
	ctx         context.Context
	end         context.CancelFunc

	// mechanism is the SASL mechanism that the login succeeded with.
	mechanism string
	// expires is when a bearer token expires. It is zero for other credentials.
	expires time.Time
	// verified is the Cluster.PasswordVersion that the credentials were last accepted under.
	verified atomic.Pointer[string]
	// revoked is set before ctx ends if the cluster has refused the credentials.
	revoked atomic.Bool
	// wake makes the identity's watcher look for a changed password. Its capacity is 1.
	wake chan struct{}

	// users and used are guarded by the lock of the host's identities.
	users int
	used  time.Time

	mu       sync.Mutex // Guards the fields below.
	shared   *kgo.Client
	producer *producer
	// rights are the operations that the cluster has told since rightsSince, a bit each.
	rights      map[resource]int32
	rightsSince time.Time
}

type resource struct {
	kind kmsg.ACLResourceType
	name string
}

// Context ends when the cluster no longer takes the credentials, or the host closes.
func (id *Identity) Context() context.Context { return id.ctx }

// FairClient returns the user as a client of a fair.Pool, for work that outlives a request. revoke may be nil.
func (id *Identity) FairClient(revoke func(cause error)) fair.Client {
	return fair.Client{Principal: id.Principal, Addr: id.Addr, Revoke: revoke, Stats: id.host.stats}
}

// At returns the identity that has the same credentials and another address. If there is none yet, At logs in to the
// cluster. It must not be called on a Forwarded identity. The caller must call Release on the result.
func (id *Identity) At(ctx context.Context, addr netip.Addr) (*Identity, error) {
	return id.host.identities.get(ctx, id.credentials, addr)
}

// Client returns the user's client for administration, which the caller does not close; nil if Forwarded.
func (id *Identity) Client() *kgo.Client {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.clientLocked()
}

func (id *Identity) clientLocked() *kgo.Client {
	if id.shared == nil {
		id.shared, _ = id.NewClient(kgo.WithContext(id.ctx)) // The options are valid.
	}
	return id.shared
}

// userDefaults have a record sent at once, and given up while its request can still be told.
func userDefaults() []kgo.Opt {
	return append(clientDefaults(), kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerLinger(0),
		kgo.RetryTimeout(Timeout*2/3), kgo.RecordRetries(10))
}

// NewClient makes another client that acts as the user. The caller closes it.
func (id *Identity) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	if id.Forwarded {
		return nil, Errorf(500, "A request that another broker has relayed has no credentials: send it to this broker itself")
	}
	// Each client needs its own compression option, because franz-go writes to the option's slice.
	uncompressed := []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression())}
	return kgo.NewClient(slices.Concat(uncompressed, id.options, opts)...)
}

// Authorize checks a right on a topic, a group or the cluster, for what the cluster does not check
// itself. A refusal names the ACL that is missing. Outside a broker, rights may be a second old.
func (id *Identity) Authorize(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) error {
	allowed, err := id.decide(ctx, Action{Kind: kind, Name: name, Operation: op, Via: visitOf(ctx).request})
	if err != nil || allowed {
		return err
	}
	return id.denied(kind, name, op)
}

// May is Authorize for what is left out of a list otherwise: a denial is nobody's mistake.
func (id *Identity) May(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) bool {
	allowed, err := id.decide(ctx, Action{Kind: kind, Name: name, Operation: op, Quiet: true})
	return err == nil && allowed
}

// Explain turns the cluster's refusal of an operation into one that names the ACL. Other errors,
// and refusals that concern another kind of resource, stay as they are.
func (id *Identity) Explain(err error, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) error {
	refusal := map[kmsg.ACLResourceType]error{
		kmsg.ACLResourceTypeTopic: kerr.TopicAuthorizationFailed, kmsg.ACLResourceTypeGroup: kerr.GroupAuthorizationFailed,
		kmsg.ACLResourceTypeCluster: kerr.ClusterAuthorizationFailed, kmsg.ACLResourceTypeTransactionalId: kerr.TransactionalIDAuthorizationFailed,
	}[kind]
	if err != nil && errors.Is(err, refusal) {
		return id.denied(kind, name, op)
	}
	return err
}

func (id *Identity) denied(kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) error {
	action := acl.Action{Principal: id.Principal, Operation: op, Resource: acl.Resource{Type: kind, Name: name}}
	return Errorf(codeDenied, "%s lacks the ACL %v on %s %s. Unless a rule denies it, this grants it: %s",
		id.Principal, op, acl.Word(kind), name, id.Suggest(action.Hint(acl.Decision{})))
}

// Brokers returns the bootstrap servers at which the user's own tools reach the cluster.
func (id *Identity) Brokers() string { return id.host.cluster.Brokers }

// Suggest adds -b to a command line that the user may copy, so that the command cannot act on another cluster.
func (id *Identity) Suggest(command string) string { return command + " -b " + acl.Quote(id.Brokers()) }

func (id *Identity) decide(ctx context.Context, a Action) (bool, error) {
	if a.Kind == kmsg.ACLResourceTypeCluster {
		a.Name = ClusterName
	}
	if node := id.host.Node; node != nil {
		a.Principal, a.Addr = id.Principal, id.Addr
		return node.Authorize(a), nil
	}
	on := resource{a.Kind, a.Name}
	id.mu.Lock()
	if time.Since(id.rightsSince) > time.Second {
		id.rights, id.rightsSince = map[resource]int32{}, time.Now()
	}
	rights, known := id.rights[on]
	id.mu.Unlock()
	if !known {
		var err error
		if rights, err = id.askRights(ctx, on); err != nil {
			return false, err
		}
		id.mu.Lock()
		id.rights[on] = rights
		id.mu.Unlock()
	}
	return rights&(1<<a.Operation) != 0, nil
}

// askRights asks for the authorized operations (KIP-430), which Kafka also tells of topics that do
// not exist. Where it tells none, only the sign bit is set.
func (id *Identity) askRights(ctx context.Context, on resource) (int32, error) {
	switch on.kind {
	case kmsg.ACLResourceTypeTopic:
		req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &on.name}}, IncludeTopicAuthorizedOperations: true}
		resp, err := req.RequestWith(ctx, id.Client())
		if err != nil || len(resp.Topics) != 1 {
			return 0, err
		}
		return resp.Topics[0].AuthorizedOperations, nil
	case kmsg.ACLResourceTypeGroup:
		return id.askGroupOperations(ctx, on.name)
	case kmsg.ACLResourceTypeCluster:
		req := kmsg.NewDescribeClusterRequest()
		req.IncludeClusterAuthorizedOperations = true
		resp, err := req.RequestWith(ctx, id.Client())
		if err != nil {
			return 0, err
		}
		return resp.ClusterAuthorizedOperations, nil
	default:
		return 0, nil
	}
}

// askGroupOperations uses its own client, because from version 6 on DescribeGroups returns no operations for a group
// that does not exist yet or is not a classic group (KIP-1043).
func (id *Identity) askGroupOperations(ctx context.Context, group string) (int32, error) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.DescribeGroups.Int16(), 5)
	client, err := id.NewClient(kgo.MaxVersions(versions))
	if err != nil {
		return 0, err
	}
	defer client.Close()
	req := kmsg.DescribeGroupsRequest{Groups: []string{group}, IncludeAuthorizedOperations: true}
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Groups) != 1 {
		return 0, err
	}
	return resp.Groups[0].AuthorizedOperations, nil
}
