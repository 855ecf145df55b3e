package manifest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

func (p *parser) acl(e entry) ACL {
	a := ACL{at: e.at}
	if !p.mapping(e, fields{
		"principal":        p.text(&a.Principal),
		"permission":       p.choice(&a.Permission, "allow", "deny"),
		"operations":       p.texts(&a.Operations),
		"topics":           p.texts(&a.Topics),
		"groups":           p.texts(&a.Groups),
		"transactionalIds": p.texts(&a.TransactionalIDs),
		"delegationTokens": p.texts(&a.DelegationTokens),
		"users":            p.texts(&a.Users),
		"mirrors":          p.texts(&a.Mirrors),
		"cluster":          p.boolean(&a.Cluster),
		"prefixed":         p.boolean(&a.Prefixed),
		"hosts":            p.texts(&a.Hosts),
	}) {
		return a
	}
	var err error
	a.bindings, err = a.expand()
	p.add(e.at, err)
	p.visited += len(a.bindings)
	return a
}

// expand returns one binding for each combination of operation, resource and host.
func (a *ACL) expand() ([]acl.Binding, error) {
	req := admin.CreateACLsRequest{
		Permission: acl.Allow,
		Principal:  a.Principal,
		Operations: strings.Join(a.Operations, ","),
		Hosts:      a.Hosts,
		Resources: admin.ACLResources{
			Topics: a.Topics, Groups: a.Groups, TransactionalIDs: a.TransactionalIDs,
			DelegationTokens: a.DelegationTokens, Users: a.Users, Mirrors: a.Mirrors,
			Cluster: a.Cluster, Prefixed: a.Prefixed,
		},
	}
	if a.Permission == "deny" {
		req.Permission = acl.Deny
	}
	if a.Principal == "" || a.Operations == nil || req.Resources.Patterns() == nil {
		return nil, errors.New("an ACL needs a principal, operations, and at least one of " +
			"topics, groups, transactionalIds, delegationTokens, users, mirrors and cluster")
	}
	bindings, err := req.Bindings()
	for _, b := range bindings {
		if err := b.Validate(); err != nil {
			return nil, plainMessage(err)
		}
	}
	return bindings, err
}

func (c *Cluster) readACLs(ctx context.Context, s *state) error {
	acls, err := c.Admin.ListACLs(ctx, admin.ListACLsRequest{})
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return err
	}
	s.hasAuthorizer = err == nil
	for _, a := range acls {
		s.acls = append(s.acls, a.Binding)
	}
	s.policy, _ = c.Admin.ReadPolicy(ctx) // The checks that use the policy are more cautious if it is incomplete.
	s.policy.Open = !s.hasAuthorizer
	return nil
}

func (d *differ) acls() {
	if !d.have.hasAuthorizer {
		if len(d.want.ACLs) > 0 {
			d.addf(d.want.ACLs[0].at, "the cluster has no authorizer, so it cannot have ACLs")
			d.hint("start the nodes with authorizer.class.name=%s", config.StandardAuthorizer)
		}
		return
	}
	// result becomes the set of ACLs after the plan.
	result, declared := map[acl.Binding]bool{}, map[acl.Binding]bool{}
	for _, b := range d.have.acls {
		result[b] = true
	}
	for _, a := range d.want.ACLs {
		for _, b := range a.bindings {
			declared[b] = true
			if result[b] {
				continue
			}
			if err := admin.CheckACLEffect(b); err != nil {
				reason := strings.Replace(err.Error(), "--prefixed", "prefixed: true", 1)
				d.addf(a.at, "the ACL would have no effect: %s", reason)
				break
			}
			result[b] = true
			d.plan(Change{
				Action: Create, Kind: ACLs, Resource: "ACL " + b.String(),
				at: a.at, phase: addACLPhase, op: addACLs{b},
			})
		}
	}
	kept := map[string]int{}
	for _, b := range d.have.acls {
		switch mirror := d.have.aclMirror(b); {
		case declared[b] || !d.prunes(ACLs):
		case mirror != "":
			kept[mirror]++
		default:
			delete(result, b)
			d.plan(Change{
				Action: Delete, Kind: ACLs, Resource: "ACL " + b.String(), phase: deleteACLPhase, op: deleteACLs{b},
			})
		}
	}
	for mirror, n := range kept {
		d.warnf("pruning keeps %s that mirror %s may have copied", human.Count(n, "ACL"), mirror)
	}
	d.checkLockout(sorts.SortedKeysFunc(result, acl.Binding.Compare))
}

// checkLockout records a problem if the ACLs after the plan take a permission on the cluster resource from a principal
// that depends on it. The caller needs ALTER to repair the ACLs, and the nodes need CLUSTER_ACTION to replicate.
//
// The caller's principal is only a guess, because the brokers may map names or hide super.users. If the current ACLs do
// not explain the caller's access, every principal with ALTER counts as the caller.
func (d *differ) checkLockout(after []acl.Binding) {
	was, will := acl.NewIndex(d.have.acls), acl.NewIndex(after)
	// Evaluate each principal for every host that its ACLs name, because the clients' addresses are unknown.
	clients := []acl.Action{{Principal: d.opts.Caller}}
	for _, b := range d.have.acls {
		if b.Type == kmsg.ACLResourceTypeCluster && b.Permission == acl.Allow {
			host, _, _ := strings.Cut(b.Host, "/")
			clients = append(clients, acl.Action{Principal: b.Principal, Host: host})
			if b.Principal == acl.WildcardPrincipal {
				clients = append(clients, acl.Action{Principal: d.opts.Caller, Host: host})
			}
		}
	}
	allows := func(acls *acl.Index, client acl.Action, op kmsg.ACLOperation) bool {
		client.Operation = op
		client.Resource = acl.Resource{Type: kmsg.ACLResourceTypeCluster, Name: acl.ClusterName}
		return d.have.policy.Decide(acls, client).Allowed
	}
	callerIsKnown := slices.ContainsFunc(clients, func(client acl.Action) bool {
		return client.Principal == d.opts.Caller && allows(was, client, kmsg.ACLOperationAlter)
	})
	for _, client := range clients {
		loses := func(op kmsg.ACLOperation) bool { return allows(was, client, op) && !allows(will, client, op) }
		isCaller := client.Principal == d.opts.Caller
		name := cmp.Or(client.Principal, "you")
		switch {
		case loses(kmsg.ACLOperationAlter) && (isCaller || !callerIsKnown):
			d.addf(Position{}, "the ACLs would take the permission to alter the cluster from %s, "+
				"which could lock you out", name)
		case loses(kmsg.ACLOperationClusterAction) && d.have.mayActAsNode(name):
			d.addf(Position{}, "the ACLs would take the permission cluster-action from %s, "+
				"which could stop the nodes from replicating", name)
		default:
			continue
		}
		d.hint("allow it in the file; if the change is intended, make it with 'moldau acls'")
		return
	}
}

// mayActAsNode reports whether an ACL allows a principal the requests that nodes send to each other.
func (s *state) mayActAsNode(principal string) bool {
	return slices.ContainsFunc(s.acls, func(b acl.Binding) bool {
		return b.Principal == principal && b.Permission == acl.Allow && b.Type == kmsg.ACLResourceTypeCluster &&
			!isOnMirror(b) && (b.Operation == kmsg.ACLOperationClusterAction || b.Operation == kmsg.ACLOperationAll)
	})
}

func isOnMirror(b acl.Binding) bool {
	return b.Type == kmsg.ACLResourceTypeCluster && strings.HasPrefix(b.Name, acl.MirrorPrefix)
}

// maxBatchedACLs is the number of ACLs that a controller accepts in one request.
const maxBatchedACLs = 10_000

// nextBatch returns the operation that makes the first n changes. It combines the changes of ACLs, so that they take
// effect together. With allow.everyone.if.no.acl.found, the first ACL of a resource alone would deny all other clients.
func nextBatch(changes []Change) (op operation, n int) {
	var add addACLs
	var remove deleteACLs
	for _, change := range changes[:min(len(changes), maxBatchedACLs)] {
		if change.Kind != ACLs || change.phase != changes[0].phase {
			break
		}
		switch op := change.op.(type) {
		case addACLs:
			add = append(add, op...)
		case deleteACLs:
			remove = append(remove, op...)
		}
	}
	switch {
	case len(add) > 0:
		return add, len(add)
	case len(remove) > 0:
		return remove, len(remove)
	}
	return changes[0].op, 1
}

type addACLs []acl.Binding

func (addACLs) validate(context.Context, *Cluster) error { return nil }

func (a addACLs) execute(ctx context.Context, c *Cluster) error {
	_, err := c.Admin.AddACLs(ctx, a)
	return err
}

type deleteACLs []acl.Binding

func (deleteACLs) validate(context.Context, *Cluster) error { return nil }

func (a deleteACLs) execute(ctx context.Context, c *Cluster) error {
	plan := new(admin.Plan[admin.ACL])
	for _, b := range a {
		plan.Items = append(plan.Items, admin.ACL{Binding: b})
	}
	return c.Admin.DeleteACLs(ctx, plan)
}

// maxExportedNames limits the resources in one exported entry, which must not expand to more ACLs than Parse accepts.
const maxExportedNames = 100

// acls exports one entry for the resources of a type on which a principal has the same operations.
func (e *exporter) acls() {
	if !e.have.hasAuthorizer {
		return
	}
	operations := map[acl.Binding][]string{} // The keys of operations have no Operation.
	for _, b := range e.have.acls {
		name := acl.CLIName(b.Operation)
		b.Operation = 0
		operations[b] = append(operations[b], name)
	}
	type group struct {
		acl.Binding // Name is acl.MirrorPrefix for mirrors, and otherwise empty.
		operations  string
	}
	var groups []group
	names := map[group][]string{}
	for _, b := range sorts.SortedKeysFunc(operations, acl.Binding.Compare) {
		g := group{b, strings.Join(operations[b], ",")}
		g.Name = ""
		if isOnMirror(b) {
			g.Name = acl.MirrorPrefix
		}
		if names[g] == nil {
			groups = append(groups, g)
		}
		names[g] = append(names[g], cmp.Or(strings.TrimPrefix(b.Name, g.Name), acl.Wildcard))
	}
	sorts.SortStableFunc(groups, func(a, b group) int { return strings.Compare(a.Principal, b.Principal) })
	e.manifest.ACLs = List[ACL]{}
	for _, g := range groups {
		for part := range slices.Chunk(names[g], maxExportedNames) {
			e.manifest.ACLs = append(e.manifest.ACLs, exportACL(g.Binding, strings.Split(g.operations, ","), part))
		}
	}
}

// exportACL returns the entry that is like b, but has the given operations and resource names.
func exportACL(b acl.Binding, operations, names []string) ACL {
	a := ACL{Principal: b.Principal, Operations: operations, Prefixed: b.PatternType == acl.Prefixed}
	if b.Permission == acl.Deny {
		a.Permission = "deny"
	}
	if b.Host != acl.Wildcard {
		a.Hosts = []string{b.Host}
	}
	switch b.Type {
	case kmsg.ACLResourceTypeTopic:
		a.Topics = names
	case kmsg.ACLResourceTypeGroup:
		a.Groups = names
	case kmsg.ACLResourceTypeTransactionalId:
		a.TransactionalIDs = names
	case kmsg.ACLResourceTypeDelegationToken:
		a.DelegationTokens = names
	case kmsg.ACLResourceTypeUser:
		a.Users = names
	case kmsg.ACLResourceTypeCluster:
		if isOnMirror(b) {
			a.Mirrors = names
		} else {
			a.Cluster = true
			a.Prefixed = false
		}
	}
	return a
}
