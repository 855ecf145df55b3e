package admin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
)

var (
	// QuotaKeys lists the quotas that can be set.
	QuotaKeys   = []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate"}
	entityTypes = [...]string{"user", "client-id", "ip"}
)

// DefaultEntity is the name of the default entity of a type, as Kafka's tools write it.
const DefaultEntity = "<default>"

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
		cmd.PersistentFlags().BoolVar(&q.defaults[i], "default-"+entityType, false, "the quotas of each "+entityType+" that has none of its own")
	}
	complete := cobra.FixedCompletions(QuotaKeys, cobra.ShellCompDirectiveNoFileComp|cobra.ShellCompDirectiveNoSpace)
	set := &cobra.Command{
		Use: "set KEY=VALUE...", Short: "Set quotas, with immediate effect",
		Example: `  moldau quotas set --default-user producer_byte_rate=1MiB consumer_byte_rate=5MiB
  moldau quotas set --user alice --client-id loader request_percentage=50
  moldau quotas set --default-ip connection_creation_rate=20`,
		Args: cmdline.Args(1, cmdline.Many), ValidArgsFunction: complete, RunE: t.run(q.set),
	}
	remove := &cobra.Command{
		Use: "delete [KEY...]", Aliases: []string{"rm", "remove", "unset"}, Short: "Delete some quotas of an entity, or all of them",
		Example: `  moldau quotas delete --user alice producer_byte_rate
  moldau quotas delete --default-ip`,
		Args: cmdline.Args(0, cmdline.Many), ValidArgsFunction: complete, RunE: t.run(q.remove),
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

// quotas holds the flags of the quota commands. Its arrays are indexed like entityTypes.
type quotas struct {
	names    [len(entityTypes)]string
	defaults [len(entityTypes)]bool
	dryRun   bool
}

// Quota is one quota of one entity. A default entity has the name DefaultEntity. Status is set only in the result of a
// change.
type Quota struct {
	User     string  `json:"user,omitempty"`
	ClientID string  `json:"clientId,omitempty"`
	IP       string  `json:"ip,omitempty"`
	Key      string  `json:"key"`
	Value    float64 `json:"value"`
	Status   string  `json:"status,omitempty"`
}

func quotaOf(entity kadm.ClientQuotaEntity, key string, value float64) Quota {
	names := map[string]string{}
	for _, part := range entity {
		names[part.Type] = cmp.Or(orEmpty(part.Name), DefaultEntity)
	}
	return Quota{User: names["user"], ClientID: names["client-id"], IP: names["ip"], Key: key, Value: min(value, math.MaxFloat64)}
}

// entity gives whom the flags name, in at least so many parts.
func (q *quotas) entity(least int) (entity kadm.ClientQuotaEntity, err error) {
	for i, entityType := range entityTypes {
		switch name := q.names[i]; {
		case name != "" && q.defaults[i]:
			return nil, cmdline.Usagef("--%s and --default-%[1]s exclude each other", entityType)
		case q.defaults[i] || name == DefaultEntity:
			entity = append(entity, kadm.ClientQuotaEntityComponent{Type: entityType})
		case name != "":
			if entityType == "user" {
				name = strings.TrimPrefix(name, "User:") // Strip the principal type that ACLs use. A quota for "User:alice" would match no user.
			}
			entity = append(entity, kadm.ClientQuotaEntityComponent{Type: entityType, Name: &name})
		}
	}
	if len(entity) < least {
		return nil, cmdline.Usagef("want --user, --client-id or --ip, or one of their defaults such as --default-user")
	}
	return entity, nil
}

// describeQuotas returns the quotas of the entities that have the given components. If strict is true, entities with
// further components are excluded.
func (s *session) describeQuotas(ctx context.Context, entity kadm.ClientQuotaEntity, strict bool) ([]Quota, error) {
	filter := make([]kadm.DescribeClientQuotaComponent, len(entity))
	for i, part := range entity {
		if filter[i].Type, filter[i].MatchName = part.Type, part.Name; part.Name == nil {
			filter[i].MatchType = kmsg.QuotasMatchTypeDefault
		}
	}
	described, err := s.admin.DescribeClientQuotas(ctx, strict, filter)
	all := []Quota{}
	for _, d := range described {
		for _, v := range d.Values {
			all = append(all, quotaOf(d.Entity, v.Key, v.Value))
		}
	}
	slices.SortFunc(all, func(a, b Quota) int {
		return slices.Compare([]string{a.IP, a.User, a.ClientID, a.Key}, []string{b.IP, b.User, b.ClientID, b.Key})
	})
	return all, err
}

func (q *quotas) list(ctx context.Context, s *session, _ []string) error {
	entity, err := q.entity(0)
	if err != nil {
		return err
	}
	all, err := s.describeQuotas(ctx, entity, false)
	if err != nil {
		return err
	}
	return s.out.Write(all, func() error { return s.quotaTable(all).Write() })
}

func (q *quotas) set(ctx context.Context, s *session, args []string) error {
	entity, err := q.entity(1)
	if err != nil {
		return err
	}
	var wanted []Quota
	for _, arg := range args {
		key, text, _ := strings.Cut(arg, "=")
		if err := checkQuotaKey(key); err != nil {
			return err
		}
		value, err := strconv.ParseFloat(text, 64)
		if strings.HasSuffix(key, "byte_rate") {
			var size human.Size
			err = size.Set(strings.TrimSuffix(text, "/s"))
			value = float64(size)
		}
		if err != nil || !(value > 0) {
			return cmdline.Usagef("%s: want a number above 0; byte rates may have a unit, such as 10MiB", arg)
		}
		wanted = append(wanted, quotaOf(entity, key, value))
	}
	return q.alter(ctx, s, entity, wanted, "set")
}

func (q *quotas) remove(ctx context.Context, s *session, keys []string) error {
	entity, err := q.entity(1)
	for _, key := range keys {
		err = cmp.Or(err, checkQuotaKey(key))
	}
	if err != nil {
		return err
	}
	existing, err := s.describeQuotas(ctx, entity, true)
	if err != nil {
		return err
	}
	existing = slices.DeleteFunc(existing, func(l Quota) bool { return len(keys) > 0 && !slices.Contains(keys, l.Key) })
	if len(existing) == 0 {
		return cmdline.WithHint(errors.New("there is no such quota"), "'moldau quotas list' lists them")
	}
	return q.alter(ctx, s, entity, existing, "deleted")
}

func checkQuotaKey(key string) error {
	if slices.Contains(QuotaKeys, key) {
		return nil
	}
	return cmdline.WithHint(cmdline.Usagef("there is no quota %q", key), "the quotas are %s", strings.Join(QuotaKeys, ", "))
}

// alterQuotas sets or deletes quotas, depending on status, and waits until a broker reports the change.
func (q *quotas) alter(ctx context.Context, s *session, entity kadm.ClientQuotaEntity, changed []Quota, status string) error {
	entry, remove, alter := kadm.AlterClientQuotaEntry{Entity: entity}, status == "deleted", s.admin.AlterClientQuotas
	for _, l := range changed {
		entry.Ops = append(entry.Ops, kadm.AlterClientQuotaOp{Key: l.Key, Value: l.Value, Remove: remove})
	}
	if q.dryRun {
		alter, status = s.admin.ValidateAlterClientQuotas, "would be "+status
	}
	results, err := alter(ctx, []kadm.AlterClientQuotaEntry{entry})
	if err != nil {
		return err
	}
	for _, r := range results {
		if r.Err != nil {
			return cmdline.KafkaError(r.Err, r.ErrMessage)
		}
	}
	for deadline := s.env.Now().Add(propagationTimeout); !q.dryRun && s.env.Now().Before(deadline); {
		now, err := s.describeQuotas(ctx, entity, true)
		if err != nil || !slices.ContainsFunc(changed, func(l Quota) bool { return slices.Contains(now, l) == remove }) || pause.For(ctx, pollInterval) != nil {
			break // The change has been made, even if it cannot be confirmed.
		}
	}
	for i := range changed {
		changed[i].Status = status
	}
	return s.out.Write(changed, func() error { return s.quotaTable(changed, "STATUS").WriteDone() })
}

func (s *session) quotaTable(all []Quota, more ...string) *cmdline.Table {
	columns := append([]string{"USER", "CLIENT-ID", "IP", "QUOTA", ">VALUE"}, more...)
	table := cmdline.NewTable(s.env, columns...)
	for _, l := range all {
		value := strconv.FormatFloat(l.Value, 'f', -1, 64)
		if strings.HasSuffix(l.Key, "byte_rate") && l.Value < math.MaxInt64 {
			value = human.Bytes(int64(l.Value)) + "/s"
		}
		table.Row([]any{cmp.Or(l.User, "-"), cmp.Or(l.ClientID, "-"), cmp.Or(l.IP, "-"), l.Key, value, s.status(l.Status)}[:len(columns)]...)
	}
	return table
}
