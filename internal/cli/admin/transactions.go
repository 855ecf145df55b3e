package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func newTransactions(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "transactions",
		Aliases: []string{"transaction", "txn"},
		Short:   "List, describe and end transactions, and find hanging ones",
		Long: `List, describe and abort transactions, and find those that no coordinator will end.
Prepare and commit the transactions of a two-phase commit.

A consumer with isolation.level=read_committed reads a partition only up to the first
record of the oldest transaction that is open there: the last stable offset.`,
		Example: `  moldau transactions list --older-than 1m
  moldau transactions describe billing-1
  moldau transactions abort billing-1
  moldau transactions find-hanging`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newTransactionsList(), t.newTransactionsDescribe(), t.newTransactionsAbort())
	addNameFlags(cmd, "transactional-id")
	cmd.AddCommand(t.newTransactionsFindHanging(), t.newTransactionsPrepare(), t.newTransactionsCommit())
	return cmd
}

func formatOpenFor(t *admin.Transaction) string {
	if t.OpenForMs == nil {
		return ""
	}
	return human.Duration(time.Duration(*t.OpenForMs) * time.Millisecond)
}

func formatTransactionTimeout(t *admin.Transaction) string {
	if t.TwoPhaseCommit {
		return "none (two-phase commit)"
	}
	return human.Duration(time.Duration(t.TimeoutMs) * time.Millisecond)
}

func (t *commandGroup) newTransactionsList() *cobra.Command {
	var list transactionsList
	cmd := &cobra.Command{
		Use:     "list [PATTERN]...",
		Aliases: []string{"ls"},
		Short:   "List transactional ids, and how long their transactions are open",
		Long: `List the transactional ids of the cluster, all of them or those whose whole names
match one of the regular expressions, each with its latest transaction.`,
		Example: `  moldau transactions list
  moldau transactions list 'billing-.*' --state Ongoing
  moldau transactions list --older-than 1m`,
		ValidArgsFunction: t.conn.CompleteTransactions,
		RunE:              t.run(list.run),
	}
	cmd.Flags().StringSliceVar(&list.states, "state", nil, "only transactions in one of these comma-separated `states`")
	cmd.Flags().Int64SliceVar(&list.producerIDs, "producer-id", nil, "only transactions of these producer `ids`")
	cmd.Flags().DurationVar(&list.olderThan, "older-than", 0, "only transactions that have been open for this long")
	t.addQuiet(cmd, &list.quiet)
	cmdline.HideDefault(cmd.Flags(), "producer-id")
	t.env.CompleteFlag(cmd, "state",
		cobra.FixedCompletions(admin.TransactionStates, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

type transactionsList struct {
	states      []string
	producerIDs []int64
	olderThan   time.Duration
	quiet       bool
}

func (l *transactionsList) run(ctx context.Context, s *session, args []string) error {
	if l.olderThan < 0 {
		return cmdline.Usagef("--older-than %v: want a duration such as 1m", l.olderThan)
	}
	rows, err := s.admin.ListTransactions(ctx, admin.ListTransactionsRequest{
		Patterns: args, States: l.states, ProducerIDs: l.producerIDs, OlderThan: l.olderThan,
	})
	if err != nil {
		return err
	}
	if l.quiet {
		var names []string
		for _, t := range rows {
			names = append(names, t.TransactionalID)
		}
		return writeNames(s.env, names)
	}
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TRANSACTIONAL ID",
			"STATE", ">OPEN FOR", ">TIMEOUT", ">PRODUCER", ">EPOCH", ">COORDINATOR")
		for _, t := range rows {
			table.Row(t.TransactionalID, t.State, formatOpenFor(&t), formatTransactionTimeout(&t), t.ProducerID,
				t.ProducerEpoch, t.Coordinator)
		}
		return table.Write()
	})
}

func (t *commandGroup) newTransactionsDescribe() *cobra.Command {
	return &cobra.Command{
		Use:   "describe ID",
		Short: "Show a transaction, and what it holds back in each partition",
		Long: `Show the latest transaction of a transactional id. While it is open, each of its
partitions is shown with the offset of its first record there, and with how many
offsets read_committed consumers cannot read because of it.`,
		Example:           `  moldau transactions describe billing-1`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: t.conn.CompleteTransactions,
		RunE:              t.run(describeTransaction),
	}
}

func describeTransaction(ctx context.Context, s *session, args []string) error {
	t, err := s.admin.DescribeTransaction(ctx, args[0])
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(t, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add("Transactional id", t.TransactionalID)
		facts.Add("State", t.State)
		facts.Add("Open for", formatOpenFor(&t.Transaction))
		facts.Add("Timeout", formatTransactionTimeout(&t.Transaction))
		facts.Add("Producer", fmt.Sprintf("%d, epoch %d", t.ProducerID, t.ProducerEpoch))
		if state := t.PreparedState(); state != "" {
			facts.Add("Prepared state", state)
		}
		facts.Add("Coordinator", t.Coordinator)
		if err := facts.Write(); err != nil || len(t.Partitions) == 0 {
			return err
		}
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">START OFFSET", ">HELD BACK")
		for _, h := range t.Partitions {
			table.Row(h.Topic, h.Partition, formatOptional(h.StartOffset), formatOptional(h.BlockedOffsets))
		}
		return errors.Join(s.env.Printf(""), table.Write())
	}), err)
}
