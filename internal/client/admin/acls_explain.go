package admin

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

// ExplainACLRequest describes one action of a principal.
type ExplainACLRequest struct {
	// Principal is a name such as "User:alice". A name without a type is a user.
	Principal string
	// Operation is one of ACLOperationNames, except "all".
	Operation string
	// Resource is the topic, group or other resource to check access to. Exactly one must be named.
	Resource ACLResources
	// Host is the client's IP address. If it is empty, only ACLs for all hosts apply.
	Host string
}

// ACLExplanation is an authorization decision, with the rule that decided and the ACLs of the resource.
type ACLExplanation struct {
	Allowed bool     `json:"allowed"`
	Rule    string   `json:"rule"`
	Hint    string   `json:"hint,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	ACLs    []ACL    `json:"acls"`
	// Action is the principal, host, operation and resource that were checked, as parsed from the ExplainACLRequest.
	Action acl.Action `json:"-"`
}

// ExplainACL reports whether the cluster would allow the action, and which ACL or setting determines the result. It
// runs the brokers' authorization logic locally, with the cluster's ACLs and the authorizer settings of the first
// broker.
func (cl *Client) ExplainACL(ctx context.Context, req ExplainACLRequest) (_ *ACLExplanation, err error) {
	defer convertError(&err)
	action, err := req.action()
	if err != nil {
		return nil, err
	}
	all, err := readACLs(ctx, cl.kgo)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return nil, err
	}
	policy, notes := cl.ReadPolicy(ctx)
	policy.Open, all = err != nil, req.Resource.filterCovering(all)
	d := policy.Decide(acl.NewIndex(all), action)
	if len(req.Resource.Mirrors) > 0 {
		// Either the cluster or an ACL on the mirror must allow the action.
		onCluster := action
		onCluster.Resource.Name = acl.ClusterName
		if wide := policy.Decide(acl.NewIndex(all), onCluster); wide.Allowed || d.Reason == acl.NoACL {
			d = wide
		}
	}
	if req.Host == "" && slices.ContainsFunc(all, func(b acl.Binding) bool {
		return b.Host != acl.Wildcard && (b.Principal == action.Principal || b.Principal == acl.WildcardPrincipal)
	}) {
		notes = append(notes, "it may depend on the client's address: give --host")
	}
	if d.Reason == acl.NoMatchingACL && policy.AllowIfNoACL {
		notes = append(notes, config.AllowIfNoACLKey+" applies only to resources that have no ACL at all")
	}
	result := &ACLExplanation{Allowed: d.Allowed, Rule: d.String(), Notes: notes, ACLs: toACLs(all), Action: action}
	if !d.Allowed {
		result.Hint = action.Hint(d)
	}
	return result, nil
}

func (req *ExplainACLRequest) action() (none acl.Action, err error) {
	ops, err := parseACLOperations(req.Operation)
	if err != nil {
		return none, err
	}
	on := req.Resource.Patterns()
	if len(on) != 1 || len(ops) != 1 || ops[0] == kmsg.ACLOperationAll {
		return none, invalidf("name one operation and one resource, as in: read --topic orders")
	}
	if _, err := netip.ParseAddr(req.Host); err != nil && req.Host != "" {
		return none, invalidf("--host %s is not an IP address", req.Host)
	}
	return acl.Action{
		Principal: aclPrincipal(req.Principal),
		Host:      req.Host,
		Operation: ops[0],
		Resource:  acl.Resource{Type: on[0].Type, Name: on[0].Name},
	}, nil
}

// ReadPolicy returns the authorizer settings with which the first broker was started, and notes about settings that
// cannot be read. Apache Kafka hides super.users and allow.everyone.if.no.acl.found.
func (cl *Client) ReadPolicy(ctx context.Context) (_ acl.Policy, notes []string) {
	unknown := []string{
		"super.users and " + config.AllowIfNoACLKey +
			" are ignored: reading them requires describe-configs on the cluster",
	}
	brokers, err := cl.kadm.ListBrokers(ctx)
	if err != nil || len(brokers) == 0 {
		return acl.Policy{}, unknown
	}
	described, err := cl.kadm.DescribeBrokerConfigs(ctx, brokers[0].NodeID)
	if err != nil || len(described) == 0 || described[0].Err != nil {
		return acl.Policy{}, unknown
	}
	set := map[string]string{}
	for _, c := range described[0].Configs {
		if c.Sensitive && (c.Key == config.SuperUsersKey || c.Key == config.AllowIfNoACLKey) {
			notes = append(notes, c.Key+" is ignored: the broker hides its value")
		}
		for _, synonym := range c.Synonyms {
			if synonym.Source == kmsg.ConfigSourceStaticBrokerConfig {
				// Use only the static value, because brokers ignore dynamic values of the authorizer settings.
				set[synonym.Key] = orEmpty(synonym.Value)
			}
		}
	}
	return config.Policy(set), notes
}
