package admin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

func (t *commandGroup) newACLsExplain() *cobra.Command {
	var e aclsExplain
	cmd := &cobra.Command{
		Use:   "explain PRINCIPAL OPERATION",
		Short: "Show whether a principal may do an operation, and which rule decides",
		Long:  "Show whether a principal may do an operation on a resource, which rule decides, and how\nto change a denial. Then list the ACLs of the resource. The decision uses the brokers' own\ncode, the cluster's ACLs and the settings of its first broker.",
		Example: `  moldau acls explain billing read --topic orders
  moldau acls explain User:CN=ops alter --cluster --host 10.1.2.3 -o json`,
		Args: cmdline.Args(2, 2),
		RunE: t.run(e.run),
	}
	e.addFlags(cmd)
	cmd.Flags().StringVar(&e.host, "host", "", "the client's IP `address`; without it only ACLs for all hosts count")
	return cmd
}

type aclsExplain struct {
	aclResourceFlags
	host string
}

// ACLExplanation is an authorization decision, with the rule that decided and the ACLs of the resource.
type ACLExplanation struct {
	Allowed bool     `json:"allowed"`
	Rule    string   `json:"rule"`
	Hint    string   `json:"hint,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	ACLs    []ACL    `json:"acls"`
}

func (e *aclsExplain) run(ctx context.Context, s *session, args []string) error {
	action, err := e.action(args)
	if err != nil {
		return err
	}
	all, err := readACLs(ctx, s.client)
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		return err
	}
	policy, notes := s.readPolicy(ctx)
	policy.Open, all = err != nil, e.covering(all)
	d := policy.Decide(acl.NewIndex(all), action)
	if e.host == "" && slices.ContainsFunc(all, func(b acl.Binding) bool {
		return b.Host != acl.Wildcard && (b.Principal == action.Principal || b.Principal == acl.Everybody)
	}) {
		notes = append(notes, "it may depend on the client's address: give --host")
	}
	if d.Reason == acl.NoneAllows && policy.AllowIfNoACL {
		notes = append(notes, config.AllowIfNoACLKey+" applies only to resources that have no ACL at all")
	}
	result, decision := ACLExplanation{Allowed: d.Allowed, Rule: d.String(), Notes: notes, ACLs: toACLs(all)}, "Allowed"
	if !d.Allowed {
		result.Hint, decision = s.env.Suggest(action.Hint(d)), "Denied"
	}
	return s.out.Write(result, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add(decision, fmt.Sprintf("%s %s on %v", action.Principal, acl.Name(action.Operation), action.Resource))
		if facts.Add("Rule", result.Rule); !d.Allowed {
			facts.Add("To change", result.Hint)
		}
		for _, note := range notes {
			facts.Add("Note", note)
		}
		if err := facts.Write(); err != nil || len(all) == 0 {
			return err
		}
		return errors.Join(s.env.Printf(""), s.aclTable(all).Write())
	})
}

func (e *aclsExplain) action(args []string) (none acl.Action, err error) {
	ops, err := parseACLOperations(args[1])
	if err != nil {
		return none, err
	}
	on := e.patterns()
	if len(on) != 1 || len(ops) != 1 || ops[0] == kmsg.ACLOperationAll {
		return none, cmdline.Usagef("name one operation and one resource, as in: read --topic orders")
	}
	if _, err := netip.ParseAddr(e.host); err != nil && e.host != "" {
		return none, cmdline.Usagef("--host %s is not an IP address", e.host)
	}
	return acl.Action{Principal: aclPrincipal(args[0]), Host: e.host, Operation: ops[0], Resource: acl.Resource{Type: on[0].Type, Name: on[0].Name}}, nil
}

// readPolicy returns the authorizer settings with which the first broker was started, and notes about settings that
// cannot be read.
func (s *session) readPolicy(ctx context.Context) (_ acl.Policy, notes []string) {
	unknown := []string{"super.users and " + config.AllowIfNoACLKey + " are ignored: reading them requires describe-configs on the cluster"}
	brokers, err := s.admin.ListBrokers(ctx)
	if err != nil || len(brokers) == 0 {
		return acl.Policy{}, unknown
	}
	described, err := s.admin.DescribeBrokerConfigs(ctx, brokers[0].NodeID)
	if err != nil || len(described) == 0 || described[0].Err != nil {
		return acl.Policy{}, unknown
	}
	set := map[string]string{}
	for _, c := range described[0].Configs {
		if c.Sensitive && (c.Key == config.SuperUsersKey || c.Key == config.AllowIfNoACLKey) {
			notes = append(notes, c.Key+" is ignored: the broker hides its value")
		}
		for _, synonym := range c.Synonyms {
			if synonym.Source == kmsg.ConfigSourceStaticBrokerConfig { // Brokers accept dynamic values for these keys, but ignore them.
				set[synonym.Key] = orEmpty(synonym.Value)
			}
		}
	}
	return config.Policy(set), notes
}
