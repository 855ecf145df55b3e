package authorizer

import (
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka/acl"
)

// Authorizer authorizes the clients of one node. It is safe for concurrent use, and takes no lock except that of the
// audit trail.
type Authorizer struct {
	policy acl.Policy
	trail  *audit.Trail
	logger *slog.Logger

	index atomicptr.Of[acl.Index]
	// image is the latest cluster metadata. It is stored after the ACL index has been updated, so the ACLs in this
	// image are always already enforced.
	image           atomicptr.Of[metadata.Image]
	loaded          atomic.Bool
	allowed, denied percpu.Counter
}

// New returns an Authorizer that has not loaded any ACLs yet. trail may be nil.
func New(policy acl.Policy, trail *audit.Trail, logger *slog.Logger) *Authorizer {
	a := &Authorizer{policy: policy, trail: trail, logger: logger}
	atomicptr.Store(&a.index, acl.NewIndex(nil))
	atomicptr.Store(&a.image, metadata.EmptyImage())
	return a
}

// Follow applies a metadata change. All ACL changes in one delta take effect atomically.
func (a *Authorizer) Follow(delta *metadata.Delta, image *metadata.Image) {
	if delta.ACLsChanged() {
		atomicptr.Store(&a.index, acl.NewIndex(image.Bindings(acl.MatchAll())))
	}
	atomicptr.Store(&a.image, image)
}

// Image returns a metadata image whose ACLs are already enforced.
func (a *Authorizer) Image() *metadata.Image { return atomicptr.Load(&a.image) }

// CompleteLoad records that Follow has received all metadata that was committed when the node started.
func (a *Authorizer) CompleteLoad() { a.loaded.Store(true) }

// IsLoaded reports whether the authorizer can authorize clients other than super users.
func (a *Authorizer) IsLoaded() bool { return a.policy.Open || a.loaded.Load() }

// IsSuperUser reports whether the principal is listed in super.users.
func (a *Authorizer) IsSuperUser(principal string) bool {
	return slices.Contains(a.policy.SuperUsers, principal)
}

// Decide returns the decision for an action without logging, counting or auditing it. A nil Authorizer allows
// everything.
func (a *Authorizer) Decide(action acl.Action) acl.Decision {
	switch {
	case a == nil:
		return acl.Policy{Open: true}.Decide(nil, action)
	case !a.loaded.Load():
		return a.policy.Decide(nil, action)
	default:
		return a.policy.Decide(atomicptr.Load(&a.index), action)
	}
}

// Authorize implements request.Authorizer.
func (a *Authorizer) Authorize(
	rc *request.Context, op kmsg.ACLOperation, resource request.Resource, purpose request.Purpose,
) bool {
	action := acl.Action{
		Principal: rc.Principal,
		Host:      strings.TrimPrefix(rc.ClientHost, "/"),
		Operation: op,
		Resource:  resource,
	}
	d := a.Decide(action)
	switch {
	case purpose == request.Informational:
	case d.Allowed:
		a.record(audit.OriginOf(rc), action, a.decisionToAudit(rc, action, d))
	case purpose == request.Optional:
	case rc.Denials < maxReportedDenials:
		rc.Denials++
		a.record(audit.OriginOf(rc), action, d)
	default:
		a.denied.Add(1)
	}
	return d.Allowed
}

// maxReportedDenials limits the denials of one request that reach the log and the audit trail. A request can name a
// million resources, and reporting a denial costs far more than deciding it.
//
// Differs from Kafka: only the first 128 denials of a request are logged. The metrics count all of them.
const maxReportedDenials = 128

// decisionToAudit returns the user's own decision for an allowed action of a service, so that the audit trail names the
// user's ACL. If the user has none, as for an internal topic, it returns the service's decision d.
func (a *Authorizer) decisionToAudit(rc *request.Context, action acl.Action, d acl.Decision) acl.Decision {
	if a.trail == nil || rc.User.Principal == "" {
		return d
	}
	action.Principal = rc.User.Principal
	action.Host = rc.User.Addr.String()
	if own := a.Decide(action); own.Allowed {
		return own
	}
	return d
}

// AuthorizeAction authorizes an action for a request that does not use the Kafka protocol. via names the request, for
// example "POST /subjects". A nil Authorizer allows everything.
func (a *Authorizer) AuthorizeAction(action acl.Action, via string) bool {
	d := a.Decide(action)
	if a != nil {
		a.record(audit.Origin{Principal: action.Principal, Host: action.Host, Via: via}, action, d)
	}
	return d.Allowed
}

func (a *Authorizer) record(origin audit.Origin, action acl.Action, d acl.Decision) {
	a.trail.RecordDecision(origin, action, d)
	if d.Allowed {
		a.allowed.Add(1)
		return
	}
	a.denied.Add(1)
	action.Resource.Name = audit.Clip(action.Resource.Name)
	a.logger.Warn("Denied operation",
		"principal", action.Principal, "operation", acl.Name(action.Operation), "resource", action.Resource.String(),
		"request", origin.RequestName(), "address", action.Host, "listener", origin.Listener,
		"client.id", audit.Clip(origin.ClientID),
		"rule", d.String(), "hint", loglimit.Source(denialHint(origin, action, d)))
}

// denialHint returns the advice for a denied action. A new broker is denied twice: first ALTER on the cluster, when it
// asks a controller for the cluster ID, and then CLUSTER_ACTION. Both hints name all that the broker needs.
func denialHint(origin audit.Origin, action acl.Action, d acl.Decision) string {
	asksForClusterID := action.Operation == kmsg.ACLOperationAlter && origin.Key == kmsg.DescribeCluster.Int16()
	joining := action.Operation == kmsg.ACLOperationClusterAction || asksForClusterID
	switch {
	case d.Reason == acl.NotLoaded:
		return "wait until the node is ready"
	case joining && action.Principal != request.Anonymous && d.Rule == nil:
		return "if the client is a broker of this cluster, this lets it join without a restart: moldau acls allow " +
			acl.Quote(action.Principal) + " cluster-action,alter --cluster. " +
			"Also add it to super.users on every node for their next restart; a controller needs that first"
	case action.Principal == request.Anonymous:
		return "have the client authenticate with SASL or a certificate; or, to allow all anonymous clients: " +
			action.Hint(d)
	default:
		return "if it should be allowed: " + action.Hint(d)
	}
}

// Stats returns the number of ACLs and the numbers of allowed and denied operations.
func (a *Authorizer) Stats() (acls int, allowed, denied int64) {
	return atomicptr.Load(&a.index).Len(), a.allowed.Load(), a.denied.Load()
}
