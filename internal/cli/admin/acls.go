package admin

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
)

func newACLs(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "acls",
		Aliases: []string{"acl"},
		Short:   "Manage ACLs and explain authorization decisions",
		Long: `Manage ACLs and explain authorization decisions.

An ACL allows or denies a principal an operation on some resources. Write a
principal as User:alice or alice. 'User:*' matches any user. A deny ACL takes
precedence over allow ACLs. A producer needs write on its topics and its
transactional ID. A consumer needs read on its topics and its group. Both read and
write imply describe.`,
		Example: `  moldau acls allow shop write --topic orders
  moldau acls allow billing read --topic orders --group billing
  moldau acls list --topic orders
  moldau acls explain billing write --topic orders`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newACLsList(), t.newACLsAdd(acl.Allow), t.newACLsAdd(acl.Deny), t.newACLsRemove(),
		t.newACLsExplain())
	return cmd
}

func (t *commandGroup) newACLsList() *cobra.Command {
	var on aclResourceFlags
	cmd := &cobra.Command{
		Use:     "list [PRINCIPAL]",
		Aliases: []string{"ls"},
		Short:   "List all ACLs, or those that apply to a principal or a resource",
		Long: `List all ACLs, or those that apply to a principal or a resource. This includes ACLs
for any user, for all resources, and for prefixes of the name.`,
		Example: `  moldau acls list
  moldau acls list alice --topic orders -o json`,
		Args: cmdline.Args(0, 1),
	}
	on.addFlags(cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		all, err := s.admin.ListACLs(ctx, admin.ListACLsRequest{Principal: argAt(args, 0), Resources: on.ACLResources})
		if err != nil {
			return err
		}
		return s.writeACLs(all)
	})
	return cmd
}

// aclResourceFlags holds the flags that name ACL resources.
type aclResourceFlags struct{ admin.ACLResources }

func (r *aclResourceFlags) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&r.Topics, "topic", nil, "on the topic of this `name`")
	flags.StringArrayVar(&r.Groups, "group", nil, "on the group of this `name`")
	flags.StringArrayVar(&r.TransactionalIDs, "transactional-id", nil, "on the transactions of this `id`")
	flags.StringArrayVar(&r.DelegationTokens, "delegation-token", nil, "on the delegation token of this `id`")
	flags.StringArrayVar(&r.Users, "user", nil, "on the tokens of this `principal`")
	flags.StringArrayVar(&r.Mirrors, "mirror", nil, "on the mirror of this `name`")
	flags.BoolVar(&r.Cluster, "cluster", false, "on the cluster as a whole")
}

func (s *session) writeACLs(all []admin.ACL) error {
	return s.out.Write(all, s.aclTable(all).Write)
}

func (s *session) aclTable(all []admin.ACL) *cmdline.Table {
	table := cmdline.NewTable(s.env, "PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST")
	for _, a := range all {
		b := a.Binding
		resource, name := acl.CLIName(b.Type), b.Name
		if mirror, ok := strings.CutPrefix(name, acl.MirrorPrefix); ok && b.Type == kmsg.ACLResourceTypeCluster {
			resource, name = "mirror", cmp.Or(mirror, acl.Wildcard)
		}
		table.Row(acl.CLIName(b.Permission), b.Principal, acl.CLIName(b.Operation), resource, name,
			acl.CLIName(b.PatternType), b.Host)
	}
	return table
}

// argAt returns the optional argument at index i, or nil if it is not given.
func argAt(args []string, i int) *string {
	if i >= len(args) {
		return nil
	}
	return &args[i]
}

// writeChangedACLs prints the ACLs that were added or removed, and returns the error of the operation.
func (s *session) writeChangedACLs(done []admin.ACL, err error) error {
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(done, s.aclTable(done).WriteUnlessEmpty), err)
}
