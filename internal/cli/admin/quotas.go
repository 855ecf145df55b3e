package admin

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

// entityTypes lists the types of quota entities. Each has a flag of the same name.
var entityTypes = [...]string{"user", "client-id", "ip"}

func newQuotas(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "quotas",
		Aliases: []string{"quota"},
		Short:   "List, set and delete the quotas of users, clients and addresses",
		Long: `List, set and delete quotas. Each broker enforces these limits for a user or client ID:

  producer_byte_rate        bytes written in a second
  consumer_byte_rate        bytes read in a second
  request_percentage        percent of one CPU's time
  controller_mutation_rate  partitions created or deleted in a second (whole cluster)

and this limit for an IP address:

  connection_creation_rate  new connections in a second

The most specific quota applies, and a user's quota takes precedence over a client ID's.
A default applies to each entity that has no quota of its own.`,
		Example: `  moldau quotas set --user alice producer_byte_rate=10MiB
  moldau quotas list`,
	}
	t, q := newCommandGroup(env, cmd), &quotas{}
	for i, entityType := range entityTypes {
		cmd.PersistentFlags().StringVar(&q.names[i], entityType, "", "the quotas of this "+entityType)
		cmd.PersistentFlags().BoolVar(&q.defaults[i], "default-"+entityType, false,
			"the quotas of each "+entityType+" that has none of its own")
	}
	complete := cobra.FixedCompletions(admin.QuotaKeys,
		cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace)
	set := &cobra.Command{
		Use: "set KEY=VALUE...", Short: "Set quotas, with immediate effect",
		Example: `  moldau quotas set --default-user producer_byte_rate=1MiB consumer_byte_rate=5MiB
  moldau quotas set --user alice --client-id loader request_percentage=50
  moldau quotas set --default-ip connection_creation_rate=20`,
		Args: cmdline.Args(1, cmdline.Many), ValidArgsFunction: complete, RunE: t.run(q.set),
	}
	remove := &cobra.Command{
		Use:     "delete [KEY...]",
		Aliases: []string{"rm", "remove", "unset"},
		Short:   "Delete some quotas of an entity, or all of them",
		Example: `  moldau quotas delete --user alice producer_byte_rate
  moldau quotas delete --default-ip`,
		Args:              cmdline.Args(0, cmdline.Many),
		ValidArgsFunction: complete,
		RunE:              t.run(q.remove),
	}
	for _, c := range []*cobra.Command{set, remove} {
		c.Flags().BoolVar(&q.dryRun, "dry-run", false, "validate the request, and change nothing")
	}
	cmd.AddCommand(set, remove, &cobra.Command{
		Use: "list", Aliases: []string{"ls", "describe"}, Short: "List the quotas that are set",
		Example: `  moldau quotas list
  moldau quotas list --user alice`,
		Args: cmdline.Args(0, 0), RunE: t.run(q.list),
	})
	return cmd
}

// quotas holds the flags of the quota commands. Each array has one element per quota entity type, in the order of
// entityTypes.
type quotas struct {
	names    [len(entityTypes)]string
	defaults [len(entityTypes)]bool
	dryRun   bool
}

// entity returns the entity that the flags name.
func (q *quotas) entity() (admin.QuotaEntity, error) {
	names := q.names
	for i, entityType := range entityTypes {
		if !q.defaults[i] {
			continue
		}
		if names[i] != "" {
			return admin.QuotaEntity{}, cmdline.Usagef("--%s and --default-%[1]s exclude each other", entityType)
		}
		names[i] = admin.DefaultEntity
	}
	return admin.QuotaEntity{User: names[0], ClientID: names[1], IP: names[2]}, nil
}

func (q *quotas) list(ctx context.Context, s *session, _ []string) error {
	entity, err := q.entity()
	if err != nil {
		return err
	}
	all, err := s.admin.ListQuotas(ctx, entity)
	if err != nil {
		return err
	}
	return s.out.Write(all, func() error { return s.quotaTable(all).Write() })
}

func (q *quotas) set(ctx context.Context, s *session, args []string) error {
	entity, err := q.entity()
	if err != nil {
		return err
	}
	limits, err := admin.ParseQuotaLimits(args)
	if err != nil {
		return err
	}
	return s.writeChangedQuotas(s.admin.SetQuotas(ctx, admin.SetQuotasRequest{
		Entity: entity,
		Limits: limits,
		DryRun: q.dryRun,
	}))
}

func (q *quotas) remove(ctx context.Context, s *session, keys []string) error {
	entity, err := q.entity()
	if err != nil {
		return err
	}
	return s.writeChangedQuotas(s.admin.DeleteQuotas(ctx, admin.DeleteQuotasRequest{
		Entity: entity,
		Keys:   keys,
		DryRun: q.dryRun,
	}))
}

// writeChangedQuotas prints the quotas that were set or deleted, unless the operation failed.
func (s *session) writeChangedQuotas(changed []admin.Quota, err error) error {
	if err != nil {
		return err
	}
	return s.out.Write(changed, func() error { return s.quotaTable(changed, "STATUS").WriteUnlessEmpty() })
}

func (s *session) quotaTable(all []admin.Quota, more ...string) *cmdline.Table {
	columns := append([]string{"USER", "CLIENT-ID", "IP", "QUOTA", ">VALUE"}, more...)
	table := cmdline.NewTable(s.env, columns...)
	for _, l := range all {
		value := strconv.FormatFloat(l.Value, 'f', -1, 64)
		if strings.HasSuffix(l.Key, "byte_rate") && l.Value < math.MaxInt64 {
			value = human.Bytes(int64(l.Value)) + "/s"
		}
		table.Row([]any{
			cmp.Or(l.User, "-"), cmp.Or(l.ClientID, "-"), cmp.Or(l.IP, "-"), l.Key, value, s.paintStatus(l.Status),
		}[:len(columns)]...)
	}
	return table
}
