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
	const kind = kmsg.ConfigResourceTypeClientMetrics
	listed, err := (&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kind)}}).RequestWith(ctx, s.client)
	if err == nil {
		err = kerr.ErrorForCode(listed.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("list the subscriptions: %w", err)
	}
	rows := []ResourceConfigs{}
	for _, r := range listed.ConfigResources {
		entries, err := s.describeKeys(ctx, ConfigResource{kind, r.Name}, nil)
		if err != nil {
			return err
		}
		rows = append(rows, ResourceConfigs{kindNames[kind], r.Name, entries})
	}
	slices.SortFunc(rows, func(a, b ResourceConfigs) int { return strings.Compare(a.Name, b.Name) })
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
