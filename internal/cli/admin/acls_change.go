package admin

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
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
	cmd.Flags().BoolVar(&c.prefixed, "prefixed", false, "the names are prefixes")
	named := func([]string) bool { return !c.cluster || len(c.patterns()) > 1 }
	cmdline.OnlyIf(cmd, named, "on --cluster, which has no name", "prefixed")
	cmd.Flags().StringSliceVar(&c.hosts, "host", nil, "only from this IP `address`, or range such as 10.0.0.0/8")
	cmd.Flags().BoolVar(&c.dryRun, "dry-run", false, "show the ACLs, and change nothing")
}

func (t *commandGroup) newACLsAdd(permission kmsg.ACLPermissionType) *cobra.Command {
	var c aclChange
	verb := acl.Word(permission)
	cmd := &cobra.Command{
		Use:   verb + " PRINCIPAL OPERATION[,OPERATION]...",
		Short: "Add ACLs that " + verb + " operations on resources",
		Long: "Add an ACL for each operation on each resource, and wait until the brokers have them.\n" +
			"The name '*' stands for all resources of a type. Flags may be repeated.\n\n" + human.Wrap("Operations: "+strings.Join(ACLOperationNames(-1), ", ")+".", 88, ""),
		Example: strings.ReplaceAll(`  moldau acls VERB billing read --topic orders --group billing
  moldau acls VERB shop write --topic shop. --transactional-id shop- --prefixed
  moldau acls VERB '*' describe,describe-configs --cluster --host 10.1.0.0/16`, "VERB", verb),
		Args: cmdline.Args(2, 2),
	}
	c.addFlags(cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		principal := aclPrincipal(args[0])
		if !strings.HasPrefix(principal, "User:") {
			s.env.Notef("%s matches no user, unless brokers of Apache Kafka have a principal.builder.class: a user is User:NAME, even if the name has colons", principal)
		}
		wanted, err := c.bindings(permission, principal, args[1])
		switch {
		case err != nil:
			return err
		case c.dryRun:
			return s.writeACLs(wanted)
		}
		return s.createACLs(ctx, wanted)
	})
	return cmd
}

// bindings expands the request into ACLs. It rejects ACLs that the brokers would accept but never apply.
func (c *aclChange) bindings(permission kmsg.ACLPermissionType, principal, operations string) (all []acl.Binding, err error) {
	ops, err := parseACLOperations(operations)
	if err != nil {
		return nil, err
	}
	hosts := c.hosts
	if hosts == nil {
		hosts = []string{acl.Wildcard}
	}
	for _, p := range c.patterns() {
		for _, op := range ops {
			for _, host := range hosts {
				b := acl.Binding{Pattern: p, Principal: principal, Host: host, Operation: op, Permission: permission}
				if err := checkEffect(b); err != nil {
					return nil, err
				}
				all = append(all, b)
			}
		}
	}
	if all == nil {
		return nil, cmdline.Usagef("name a resource: --topic, --group, --transactional-id, --cluster, --user or --delegation-token")
	}
	return all, nil
}

func checkEffect(b acl.Binding) error {
	has := acl.Operations(b.Type) | 1<<kmsg.ACLOperationAll
	if b.Type == kmsg.ACLResourceTypeCluster {
		has |= 1 << kmsg.ACLOperationDelete // Delete on the cluster allows deleting any topic, although brokers never list that operation.
	}
	_, addrErr := netip.ParseAddr(b.Host)
	switch {
	case has&(1<<b.Operation) == 0:
		return cmdline.Usagef("a %s has no operation %s, only %s", acl.Word(b.Type), acl.Word(b.Operation), strings.Join(ACLOperationNames(has), ", "))
	case strings.HasSuffix(b.Name, "*") && (b.Name != acl.Wildcard || b.PatternType == acl.Prefixed):
		return cmdline.Usagef("the * in %q would be matched literally: give the prefix and --prefixed, or '*' alone", b.Name)
	case addrErr != nil && b.Host != acl.Wildcard && !b.HasRange():
		return cmdline.Usagef("brokers do not resolve host names such as %q: give an IP address, or a range such as 10.0.0.0/8", b.Host)
	}
	return nil
}

func (s *session) createACLs(ctx context.Context, wanted []acl.Binding) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, b := range wanted {
		req.Creations = append(req.Creations, b.Creation())
	}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	return s.finishACLs(ctx, wanted[:min(len(wanted), len(resp.Results))], "add", func(i int) (int16, *string) {
		return resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage
	})
}

func (t *commandGroup) newACLsRemove() *cobra.Command {
	var r aclsRemove
	cmd := &cobra.Command{
		Use:     "remove [PRINCIPAL [OPERATION[,OPERATION]...]]",
		Aliases: []string{"rm", "delete"},
		Short:   "Remove ACLs",
		Long:    "Remove allow ACLs, or deny ACLs with --deny. ACLs must match exactly: removing the\noperation read keeps an ACL for the operation all, and removing a name keeps ACLs for its\nprefixes. An omitted argument matches any value.\n\nAt a terminal the command shows the ACLs and asks for confirmation. Elsewhere it needs -y.",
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
	selected, err := r.selected(ctx, s, args)
	switch {
	case err != nil:
		return err
	case len(selected) == 0:
		return cmdline.WithHint(errors.New("there is no such ACL"), "'moldau acls list' lists them; check --deny and --prefixed")
	case r.dryRun:
		return s.writeACLs(selected)
	}
	req, texts := kmsg.NewPtrDeleteACLsRequest(), []string{}
	for _, b := range selected { // Exact filters keep ACLs that were added after planning.
		req.Filters, texts = append(req.Filters, kmsg.DeleteACLsRequestFilter(b.Filter())), append(texts, b.String())
	}
	if err := r.confirm.Ask(ctx, "Remove %s (%s)?", human.Count(len(selected), "ACL"), abbreviateList(texts)); err != nil {
		return err
	}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return err
	}
	return s.finishACLs(ctx, selected[:min(len(selected), len(resp.Results))], "remove", func(i int) (int16, *string) {
		return resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage
	})
}

func (r *aclsRemove) selected(ctx context.Context, s *session, args []string) (_ []acl.Binding, err error) {
	patterns := r.patterns()
	if len(args) == 0 && patterns == nil {
		return nil, cmdline.Usagef("name a principal or a resource")
	}
	var ops []kmsg.ACLOperation
	if len(args) > 1 {
		if ops, err = parseACLOperations(args[1]); err != nil {
			return nil, err
		}
	}
	all, err := readACLs(ctx, s.client)
	return slices.DeleteFunc(all, func(b acl.Binding) bool {
		return r.deny != (b.Permission == acl.Deny) || r.prefixed && patterns == nil && b.PatternType != acl.Prefixed ||
			len(args) > 0 && b.Principal != aclPrincipal(args[0]) ||
			excludes(ops, b.Operation) || excludes(patterns, b.Pattern) || excludes(r.hosts, b.Host)
	}), err
}

// excludes reports whether filter is not empty and does not contain value.
func excludes[T comparable](named []T, value T) bool {
	return len(named) > 0 && !slices.Contains(named, value)
}

// finishACLs waits until the brokers have applied the changes, and returns the ACLs that were added or removed.
func (s *session) finishACLs(ctx context.Context, requested []acl.Binding, verb string, result func(i int) (code int16, message *string)) error {
	var done []acl.Binding
	var failed failures
	for i, b := range requested {
		code, message := result(i)
		if failed.add(cmdline.KafkaError(kerr.ErrorForCode(code), orEmpty(message)), "%s %v", verb, b); code == 0 {
			done = append(done, b)
		}
	}
	awaitAllBrokers(ctx, s, readACLs, func(has []acl.Binding) bool {
		return !slices.ContainsFunc(done, func(b acl.Binding) bool { return slices.Contains(has, b) != (verb == "add") })
	})
	return s.finish(s.out.Write(toACLs(done), s.aclTable(done).WriteDone), failed)
}
