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

// Anonymous is the principal of all users if the cluster requires no login.
const Anonymous = "User:ANONYMOUS"

// ClusterName is the name of the cluster in ACLs.
const ClusterName = "kafka-cluster"

const codeDenied = 40301

// Identity is a logged-in user of the HTTP services at one client IP address. All requests from that user and address
// share one Identity. It is reference-counted, and stays usable until the last of these requests has returned and every
// Hold has been released.
type Identity struct {
	// Principal is the user's Kafka principal, such as User:alice.
	Principal string
	// Addr is the IP address that the user's requests come from.
	Addr netip.Addr
	// Forwarded is true if another broker has checked the login and relayed the request. Such an identity has no
	// credentials, and so no clients.
	Forwarded bool
	// Rejections collects the error messages that brokers have sent to the identity's producers.
	Rejections client.Rejections

	host        *Host
	credentials credentials
	options     []kgo.Opt
	ctx         context.Context
	end         context.CancelFunc
	// mayRead, if not nil, allows READ on topics in addition to the ACLs. Only Host.RegistryForTable sets it.
	mayRead func(topic string) bool
	// decider authorizes a Forwarded identity outside a broker. Only Host.TransportFor sets it.
	decider Decider

	// mechanism is the SASL mechanism that the login succeeded with.
	mechanism string
	// loginTime is when the login began. It is zero for a Forwarded identity.
	loginTime time.Time
	// expires is when an OAuth token or a Grant expires. It is zero for other credentials.
	expires time.Time
	// verifiedVersion is the Cluster.PasswordVersion at the time when the cluster last accepted the credentials.
	verifiedVersion atomic.Pointer[string]
	// revoked is set before ctx ends if the cluster has rejected the credentials.
	revoked atomic.Bool
	// wake signals the goroutine that runs identityCache.watch to check whether the user's password has changed. Its
	// capacity is 1.
	wake chan struct{}

	// refs is the number of references to the identity, and lastUsed is the time of the last Hold or Release. Both are
	// guarded by identityCache.mu.
	refs     int
	lastUsed time.Time

	mu       sync.Mutex // mu guards the fields below.
	shared   *kgo.Client
	producer *producer
	// operations caches the authorized operations of each resource as a bit mask (KIP-430). The cache was last cleared
	// at operationsSince.
	operations      map[resource]int32
	operationsSince time.Time
}

type resource struct {
	kind kmsg.ACLResourceType
	name string
}

// Context returns a context that ends when the cluster rejects the credentials, the identity is evicted, or the host
// closes.
func (id *Identity) Context() context.Context { return id.ctx }

// FairClient returns the fair.Client that represents this user in a fair.Pool. Use it for background work, which has no
// request context. The pool calls revoke to reclaim resources from that work. revoke may be nil.
func (id *Identity) FairClient(revoke func(cause error)) fair.Client {
	return fair.Client{Principal: id.Principal, Addr: id.Addr, Revoke: revoke, Stats: id.host.stats}
}

// AtAddress returns the Identity for the same credentials at the client IP address addr. It logs in to the cluster if
// that Identity is not cached. It must not be called if id.Forwarded is set. The caller must call Release on the
// result.
func (id *Identity) AtAddress(ctx context.Context, addr netip.Addr) (*Identity, error) {
	return id.host.identities.get(ctx, id.credentials, addr)
}

// Client returns the user's shared client for administrative requests. The caller must not close it. The result is nil
// for a Forwarded identity.
func (id *Identity) Client() *kgo.Client {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.clientLocked()
}

func (id *Identity) clientLocked() *kgo.Client {
	if id.shared == nil {
		// Creating the Kafka client fails only for a request that another broker has relayed, because this broker does
		// not have the user's credentials.
		id.shared, _ = id.NewClient(kgo.WithContext(id.ctx))
	}
	return id.shared
}

// userDefaults returns the default options of the Kafka clients that act on behalf of a user. These clients produce
// without lingering, and stop retrying before the HTTP request times out.
func userDefaults() []kgo.Opt {
	return append(clientDefaults(), kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerLinger(0),
		kgo.RetryTimeout(Timeout*2/3), kgo.RecordRetries(10))
}

// NewClient returns a new Kafka client with the user's credentials. The caller must close it. NewClient fails for a
// Forwarded identity.
func (id *Identity) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	if id.Forwarded {
		return nil, Errorf(500,
			"A request that another broker has relayed has no credentials: send it directly to this broker")
	}
	// Create a new compression option for each client, because franz-go modifies the slice inside the option.
	uncompressed := []kgo.Opt{kgo.ProducerBatchCompression(kgo.NoCompression())}
	return kgo.NewClient(slices.Concat(uncompressed, id.options, opts)...)
}

// Authorize checks whether the user may perform an operation on a topic, a group or the cluster. Use it for actions
// that do not reach the cluster as a Kafka request of the user. The error of a denial names the missing ACL. Outside a
// broker, the result may be cached for up to a second.
func (id *Identity) Authorize(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) error {
	allowed, err := id.decide(ctx, Action{
		Kind:        kind,
		Name:        name,
		Operation:   op,
		HTTPRequest: requestInfoOf(ctx).request,
	})
	if err != nil || allowed {
		return err
	}
	return id.deniedError(kind, name, op)
}

// IsAllowed is like Authorize, but does not log denials, and treats errors as denials. Use it to filter lists.
func (id *Identity) IsAllowed(ctx context.Context, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) bool {
	allowed, err := id.decide(ctx, Action{Kind: kind, Name: name, Operation: op, SkipLogging: true})
	return err == nil && allowed
}

// Explain converts a Kafka authorization error into an error that names the missing ACL. It returns other errors
// unchanged, including authorization errors for another kind of resource.
func (id *Identity) Explain(err error, kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) error {
	authErr := map[kmsg.ACLResourceType]error{
		kmsg.ACLResourceTypeTopic:           kerr.TopicAuthorizationFailed,
		kmsg.ACLResourceTypeGroup:           kerr.GroupAuthorizationFailed,
		kmsg.ACLResourceTypeCluster:         kerr.ClusterAuthorizationFailed,
		kmsg.ACLResourceTypeTransactionalId: kerr.TransactionalIDAuthorizationFailed,
	}[kind]
	if err != nil && errors.Is(err, authErr) {
		return id.deniedError(kind, name, op)
	}
	return err
}

func (id *Identity) deniedError(kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) error {
	action := acl.Action{Principal: id.Principal, Operation: op, Resource: acl.Resource{Type: kind, Name: name}}
	return Errorf(codeDenied,
		"%s does not have the ACL %v on %s %s. Unless a DENY rule applies, this command grants it: %s",
		id.Principal, op, acl.CLIName(kind), name, id.SuggestCommand(action.Hint(acl.Decision{})))
}

// Brokers returns the bootstrap servers at which the user's own Kafka clients can log in. After a login with a token or
// a certificate, that is the listener that has accepted the credential.
func (id *Identity) Brokers() string {
	if g := id.credentials.grant; g != nil && g.Brokers != "" {
		return g.Brokers
	}
	return id.host.cluster.Brokers
}

// SuggestCommand adds -b to a command line that the user may copy, so that the command cannot act on another cluster.
func (id *Identity) SuggestCommand(command string) string {
	return command + " -b " + acl.Quote(id.Brokers())
}

func (id *Identity) decide(ctx context.Context, a Action) (bool, error) {
	if a.Kind == kmsg.ACLResourceTypeCluster {
		a.Name = ClusterName
	}
	if id.mayRead != nil && a.Kind == kmsg.ACLResourceTypeTopic && a.Operation == kmsg.ACLOperationRead &&
		id.mayRead(a.Name) {
		return true, nil
	}
	a.Principal, a.Addr = id.Principal, id.Addr
	if node := id.host.Node; node != nil {
		return node.Authorize(a), nil
	}
	if id.decider != nil {
		return id.decider(ctx, a)
	}
	operations, err := id.authorizedOperations(ctx, resource{a.Kind, a.Name})
	return operations&(1<<a.Operation) != 0, err
}

// authorizedOperations returns the result of fetchOperations, which it caches for up to a second.
func (id *Identity) authorizedOperations(ctx context.Context, key resource) (int32, error) {
	id.mu.Lock()
	if time.Since(id.operationsSince) > time.Second {
		id.operations, id.operationsSince = map[resource]int32{}, time.Now()
	}
	operations, known := id.operations[key]
	id.mu.Unlock()
	if !known {
		var err error
		if operations, err = id.fetchOperations(ctx, key); err != nil {
			return 0, err
		}
		id.mu.Lock()
		id.operations[key] = operations
		id.mu.Unlock()
	}
	return operations, nil
}

// fetchOperations requests the authorized operations of a resource (KIP-430). Kafka also returns them for topics that
// do not exist. If Kafka omits them, only the sign bit of the result is set.
func (id *Identity) fetchOperations(ctx context.Context, key resource) (int32, error) {
	switch key.kind {
	case kmsg.ACLResourceTypeTopic:
		req := kmsg.MetadataRequest{
			Topics:                           []kmsg.MetadataRequestTopic{{Topic: &key.name}},
			IncludeTopicAuthorizedOperations: true,
		}
		resp, err := req.RequestWith(ctx, id.Client())
		if err != nil || len(resp.Topics) != 1 {
			return 0, err
		}
		return resp.Topics[0].AuthorizedOperations, nil
	case kmsg.ACLResourceTypeGroup:
		return id.fetchGroupOperations(ctx, key.name)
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

// fetchGroupOperations requests the authorized operations of a group with DescribeGroups version 5. From version 6 on,
// Kafka returns no operations for a group that does not exist yet or is not a classic group (KIP-1043).
func (id *Identity) fetchGroupOperations(ctx context.Context, group string) (int32, error) {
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
