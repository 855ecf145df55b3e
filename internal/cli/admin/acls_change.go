package admin

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
)

// aclChange holds the flags of the commands that change ACLs.
type aclChange struct {
	aclResourceFlags
	hosts  []string
	dryRun bool
}

func (c *aclChange) addFlags(cmd *cobra.Command) {
	c.aclResourceFlags.addFlags(cmd)
	cmd.Flags().BoolVar(&c.Prefixed, "prefixed", false, "the names are prefixes")
	named := func([]string) bool { return !c.Cluster || len(c.Patterns()) > 1 }
	cmdline.OnlyIf(cmd, named, "on --cluster, which has no name", "prefixed")
	cmd.Flags().StringSliceVar(&c.hosts, "host", nil, "only from this IP `address`, or range such as 10.0.0.0/8")
	cmd.Flags().BoolVar(&c.dryRun, "dry-run", false, "show the ACLs, and change nothing")
}

func (t *commandGroup) newACLsAdd(permission kmsg.ACLPermissionType) *cobra.Command {
	var c aclChange
	verb := acl.CLIName(permission)
	cmd := &cobra.Command{
		Use:   verb + " PRINCIPAL OPERATION[,OPERATION]...",
		Short: "Add ACLs that " + verb + " operations on resources",
		Long: "Add an ACL for each operation on each resource, and wait until the brokers have them.\n" +
			"The name '*' stands for all resources of a type. Flags may be repeated.\n\n" +
			human.Wrap("Operations: "+strings.Join(admin.ACLOperationNames(-1), ", ")+".", 88, ""),
		Example: strings.ReplaceAll(`  moldau acls VERB billing read --topic orders --group billing
  moldau acls VERB shop write --topic shop. --transactional-id shop- --prefixed
  moldau acls VERB '*' describe,describe-configs --cluster --host 10.1.0.0/16`, "VERB", verb),
		Args: cmdline.Args(2, 2),
	}
	c.addFlags(cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		added, err := s.admin.CreateACLs(ctx, admin.CreateACLsRequest{
			Permission: permission, Principal: args[0], Operations: args[1], Resources: c.ACLResources, Hosts: c.hosts,
			DryRun: c.dryRun,
		})
		if err == nil && c.dryRun {
			return s.writeACLs(added)
		}
		return s.writeChangedACLs(added, err)
	})
	return cmd
}

func (t *commandGroup) newACLsRemove() *cobra.Command {
	var r aclsRemove
	cmd := &cobra.Command{
		Use:     "remove [PRINCIPAL [OPERATION[,OPERATION]...]]",
		Aliases: []string{"rm", "delete"},
		Short:   "Remove ACLs",
		Long: `Remove allow ACLs, or deny ACLs with --deny. ACLs must match exactly: removing the
operation read keeps an ACL for the operation all, and removing a name keeps ACLs for its
prefixes. An omitted argument matches any value.

At a terminal the command shows the ACLs and asks for confirmation. Elsewhere it needs -y.`,
		Example: `  moldau acls remove billing read --topic orders
  moldau acls remove alice -y
  moldau acls remove --deny --topic shop. --prefixed --dry-run`,
		Args: cmdline.Args(0, 2),
		RunE: t.run(r.run),
	}
	r.addFlags(cmd)
	cmd.Flags().BoolVar(&r.deny, "deny", false, "remove ACLs that deny, not those that allow")
	r.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type aclsRemove struct {
	aclChange
	deny    bool
	confirm *cmdline.Confirmation
}

func (r *aclsRemove) run(ctx context.Context, s *session, args []string) error {
	plan, err := s.admin.PlanDeleteACLs(ctx, admin.DeleteACLsRequest{
		Deny: r.deny, Principal: argAt(args, 0), Operations: argAt(args, 1), Resources: r.ACLResources, Hosts: r.hosts,
	})
	if err != nil {
		return err
	}
	if r.dryRun {
		return s.writeACLs(plan.Items)
	}
	var texts []string
	for _, a := range plan.Items {
		texts = append(texts, a.Binding.String())
	}
	if err := r.confirm.Ask(ctx, "Remove %s (%s)?", human.Count(len(texts), "ACL"), abbreviateList(texts)); err != nil {
		return err
	}
	err = s.admin.DeleteACLs(ctx, plan)
	return s.writeChangedACLs(plan.Items, err)
}
