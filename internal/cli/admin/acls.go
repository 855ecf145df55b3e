package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/acl"
)

func newACLs(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "acls",
		Aliases: []string{"acl"},
		Short:   "Manage ACLs and explain authorization decisions",
		Long: `Manage ACLs and explain authorization decisions.

An ACL allows or denies an operation on some resources to a principal: User:alice, or
just alice; 'User:*' is any user. A deny ACL overrides allow ACLs. A producer
needs write on its topics and its transactional id, a consumer read on its topics and
its group. Both imply describe.`,
		Example: `  moldau acls allow shop write --topic orders
  moldau acls allow billing read --topic orders --group billing
  moldau acls list --topic orders
  moldau acls explain billing write --topic orders`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newACLsList(), t.newACLsAdd(acl.Allow), t.newACLsAdd(acl.Deny), t.newACLsRemove(), t.newACLsExplain())
	return cmd
}

func (t *commandGroup) newACLsList() *cobra.Command {
	var on aclResourceFlags
	cmd := &cobra.Command{
		Use:     "list [PRINCIPAL]",
		Aliases: []string{"ls"},
		Short:   "List all ACLs, or those that apply to a principal or a resource",
		Long:    "List all ACLs, or those that apply to a principal or a resource. This includes ACLs\nfor any user, for all resources, and for prefixes of the name.",
		Example: `  moldau acls list
  moldau acls list alice --topic orders -o json`,
		Args: cmdline.Args(0, 1),
	}
	on.addFlags(cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		all, err := readACLs(ctx, s.client)
		if err != nil {
			return err
		}
		return s.writeACLs(slices.DeleteFunc(on.covering(all), func(b acl.Binding) bool {
			return len(args) > 0 && b.Principal != aclPrincipal(args[0]) && b.Principal != acl.Everybody
		}))
	})
	return cmd
}

// aclResourceFlags holds the flags that name ACL resources.
type aclResourceFlags struct {
	names             [kmsg.ACLResourceTypeUser + 1][]string
	cluster, prefixed bool
}

func (r *aclResourceFlags) addFlags(cmd *cobra.Command) {
	for t, what := range map[kmsg.ACLResourceType]string{
		kmsg.ACLResourceTypeTopic: "the topic of this `name`", kmsg.ACLResourceTypeGroup: "the group of this `name`",
		kmsg.ACLResourceTypeTransactionalId: "the transactions of this `id`", kmsg.ACLResourceTypeDelegationToken: "the delegation token of this `id`",
		kmsg.ACLResourceTypeUser: "the tokens of this `principal`",
	} {
		cmd.Flags().StringArrayVar(&r.names[t], acl.Word(t), nil, "on "+what)
	}
	cmd.Flags().BoolVar(&r.cluster, "cluster", false, "on the cluster as a whole")
}

func (r *aclResourceFlags) patterns() (all []acl.Pattern) {
	for t, names := range r.names {
		for _, name := range names {
			p := acl.Pattern{Type: kmsg.ACLResourceType(t), Name: name, PatternType: acl.Literal}
			if p.Type == kmsg.ACLResourceTypeUser && name != acl.Wildcard {
				p.Name = aclPrincipal(name)
			}
			if r.prefixed {
				p.PatternType = acl.Prefixed
			}
			all = append(all, p)
		}
	}
	if r.cluster {
		all = append(all, acl.Pattern{Type: kmsg.ACLResourceTypeCluster, Name: acl.ClusterName, PatternType: acl.Literal})
	}
	return all
}

// covering returns the ACLs that cover at least one of the resources. If no resource is named, it returns all ACLs.
func (r *aclResourceFlags) covering(all []acl.Binding) []acl.Binding {
	named := r.patterns()
	return slices.DeleteFunc(all, func(b acl.Binding) bool {
		return named != nil && !slices.ContainsFunc(named, func(p acl.Pattern) bool { return b.Type == p.Type && b.Covers(p.Name) })
	})
}

// aclPrincipal adds the type "User:" to a principal name that has no type.
func aclPrincipal(name string) string {
	if strings.Contains(name, ":") {
		return name
	}
	return "User:" + name
}

// parseACLOperations parses a list such as "read,DescribeConfigs,ALTER_CONFIGS".
func parseACLOperations(list string) (ops []kmsg.ACLOperation, err error) {
	bare, words := strings.NewReplacer("-", "", "_", "").Replace, ACLOperationNames(-1)
	for word := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(words, func(w string) bool { return strings.EqualFold(bare(w), bare(word)) })
		if i < 0 {
			return nil, cmdline.Usagef("%q is not an operation: use %s", word, strings.Join(words, ", "))
		}
		ops = append(ops, kmsg.ACLOperationAll+kmsg.ACLOperation(i))
	}
	return ops, nil
}

// ACLOperationNames returns the names of the operations whose bits are set. Pass -1 to get all names.
func ACLOperationNames(bits int32) (words []string) {
	for op := kmsg.ACLOperationAll; op <= acl.TwoPhaseCommit; op++ {
		if bits&(1<<op) != 0 {
			words = append(words, acl.Word(op))
		}
	}
	return words
}

// readACLs returns all ACLs, sorted.
func readACLs(ctx context.Context, from kmsg.Requestor) ([]acl.Binding, error) {
	resp, err := acl.Everything().Request().RequestWith(ctx, from)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("read the ACLs: %w", err)
	}
	return slices.SortedFunc(slices.Values(acl.Described(resp)), acl.Binding.Compare), nil
}

// ACL is an access control entry together with its resource pattern.
type ACL struct {
	Permission   string `json:"permission"`
	Principal    string `json:"principal"`
	Operation    string `json:"operation"`
	ResourceType string `json:"resourceType"`
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"`
	Host         string `json:"host"`
}

func toACLs(all []acl.Binding) []ACL {
	listed := []ACL{}
	for _, b := range all {
		listed = append(listed, ACL{b.Permission.String(), b.Principal, acl.Name(b.Operation), b.Type.String(), b.Name, b.PatternType.String(), b.Host})
	}
	return listed
}

func (s *session) writeACLs(all []acl.Binding) error {
	return s.out.Write(toACLs(all), s.aclTable(all).Write)
}

func (s *session) aclTable(all []acl.Binding) *cmdline.Table {
	table := cmdline.NewTable(s.env, "PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST")
	for _, b := range all {
		table.Row(acl.Word(b.Permission), b.Principal, acl.Word(b.Operation), acl.Word(b.Type), b.Name, acl.Word(b.PatternType), b.Host)
	}
	return table
}
