package admin

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newConfigsSubscriptions() *cobra.Command {
	return &cobra.Command{
		Use:     "subscriptions",
		Aliases: []string{"client-metrics"},
		Short:   "List the subscriptions to metrics of clients",
		Long: `List which clients push which of their metrics to the brokers (KIP-714). A subscription
exists as long as one of its keys is set.`,
		Example: `  moldau configs set client-metrics billing 'metrics=*' interval.ms=30000 'match=client_id=billing-.*'
  moldau configs subscriptions
  moldau configs unset client-metrics billing metrics interval.ms match`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(listSubscriptions),
	}
}

func listSubscriptions(ctx context.Context, s *session, _ []string) error {
	rows, err := s.admin.ListSubscriptions(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~NAME", "~METRICS", ">INTERVAL.MS", "~MATCH")
		for _, r := range rows {
			values := map[string]string{}
			for _, e := range r.Configs {
				values[e.Key] = orEmpty(e.Value)
			}
			table.Row(r.Name, values["metrics"], values["interval.ms"], values["match"])
		}
		return table.Write()
	})
}
