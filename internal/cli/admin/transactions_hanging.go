package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newTransactionsFindHanging() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "find-hanging [TOPIC]...",
		Short: "Find transactions that no coordinator will end",
		Long: `Find transactions that are open in a partition although no coordinator tracks them there
(KIP-664), in the given topics or in all. They hold back read_committed consumers and
compaction. The exit code is 1 if there are any.

Coordinators report only the transactional ids that you may describe, so the open
transactions of other ids appear to hang.`,
		Example: `  moldau transactions find-hanging
  moldau transactions find-hanging orders __consumer_offsets`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(findHanging),
	}
	cmdline.AddNameFlag(cmd, "topic")
	return cmd
}

func findHanging(ctx context.Context, s *session, args []string) error {
	rows, err := s.admin.FindHangingTransactions(ctx, args)
	if isFatal(err) {
		return err
	}
	if err == nil {
		s.env.Notef("found no hanging transactions")
	}
	return cmp.Or(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">START OFFSET", ">PRODUCER", ">EPOCH", "LAST RECORD")
		for _, t := range rows {
			table.Row(t.Topic, t.Partition, t.StartOffset, t.ProducerID, t.ProducerEpoch,
				human.Timestamp(t.LastTimestamp))
		}
		return table.WriteUnlessEmpty()
	}), err)
}
