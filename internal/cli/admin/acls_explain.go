package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
)

func (t *commandGroup) newACLsExplain() *cobra.Command {
	var e aclsExplain
	cmd := &cobra.Command{
		Use:   "explain PRINCIPAL OPERATION",
		Short: "Show whether a principal may do an operation, and which rule decides",
		Long: `Show whether a principal may do an operation on a resource, which rule decides, and how
to change a denial. Then list the ACLs of the resource. The decision uses the brokers' own
code, the cluster's ACLs and the settings of its first broker.`,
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

func (e *aclsExplain) run(ctx context.Context, s *session, args []string) error {
	result, err := s.admin.ExplainACL(ctx, admin.ExplainACLRequest{
		Principal: args[0], Operation: args[1], Resource: e.ACLResources, Host: e.host,
	})
	if err != nil {
		return err
	}
	action := result.Action
	decision := "Allowed"
	if !result.Allowed {
		decision = "Denied"
		result.Hint = s.env.Suggest(result.Hint)
	}
	return s.out.Write(result, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add(decision, fmt.Sprintf("%s %s on %v", action.Principal, acl.Name(action.Operation), action.Resource))
		facts.Add("Rule", result.Rule)
		if !result.Allowed {
			facts.Add("To change", result.Hint)
		}
		for _, note := range result.Notes {
			facts.Add("Note", note)
		}
		if err := facts.Write(); err != nil || len(result.ACLs) == 0 {
			return err
		}
		return errors.Join(s.env.Printf(""), s.aclTable(result.ACLs).Write())
	})
}
