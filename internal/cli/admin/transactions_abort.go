package admin

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newTransactionsAbort() *cobra.Command {
	var abort transactionsAbort
	cmd := &cobra.Command{
		Use:   "abort [ID]",
		Short: "Abort an open transaction, or one that hangs in a partition",
		Long: `Abort the open transaction of a transactional id. Its producer is fenced, and has to
be restarted.

With --topic, --partition and --start-offset, abort a transaction that find-hanging has
found. This is rejected for a transaction that a coordinator still tracks, because it
might yet be committed in its other partitions.

At a terminal the command asks for confirmation. Elsewhere it needs -y.`,
		Example: `  moldau transactions abort billing-1
  moldau transactions abort --topic orders --partition 3 --start-offset 1200`,
		Args:              cmdline.Args(0, 1),
		ValidArgsFunction: t.conn.CompleteTransactions,
		RunE:              t.run(abort.run),
	}
	cmd.Flags().StringVarP(&abort.topic, "topic", "t", "", "the `topic` in which a transaction hangs")
	cmd.Flags().Int32VarP(&abort.partition, "partition", "p", -1, "the `partition` of the hanging transaction")
	cmd.Flags().Int64Var(&abort.startOffset, "start-offset", -1, "the first `offset` of the hanging transaction")
	cmdline.HideDefault(cmd.Flags(), "partition", "start-offset")
	t.env.CompleteFlag(cmd, "topic", t.conn.CompleteTopics)
	abort.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type transactionsAbort struct {
	confirm     *cmdline.Confirmation
	topic       string
	partition   int32
	startOffset int64
}

func (a *transactionsAbort) run(ctx context.Context, s *session, args []string) error {
	switch given := []bool{a.topic != "", a.partition >= 0, a.startOffset >= 0}; {
	case len(args) == 1 && !slices.Contains(given, true):
		return a.abortByID(ctx, s, args[0])
	case len(args) == 0 && !slices.Contains(given, false):
		return a.abortHanging(ctx, s)
	default:
		return cmdline.Usagef("name a transactional id, or else give all of --topic, --partition and --start-offset")
	}
}

// abortByID aborts the open transaction of a transactional ID by fencing its producer.
func (a *transactionsAbort) abortByID(ctx context.Context, s *session, name string) error {
	t, err := s.admin.PlanAbortTransaction(ctx, name)
	if err != nil {
		return err
	}
	if t.TwoPhaseCommit {
		s.env.Notef("the transaction is part of a two-phase commit: "+
			"if its application has stored the prepared state %s, commit it instead", t.PreparedState())
	}
	err = a.confirm.Ask(ctx, "Abort the transaction of %s, open for %s, and fence its producer?",
		name, formatOpenFor(t))
	if err != nil {
		return err
	}
	if err := s.admin.AbortTransaction(ctx, t); err != nil {
		return err
	}
	return s.out.Write(t, func() error {
		return s.env.Printf("fenced the producer of %s: its open transaction is aborted", name)
	})
}

// abortHanging aborts a hanging transaction. It looks up the transaction only after the user has confirmed. Otherwise
// the producer could start a new transaction during the prompt, and the command would abort the wrong one.
func (a *transactionsAbort) abortHanging(ctx context.Context, s *session) error {
	req := admin.AbortHangingRequest{Topic: a.topic, Partition: a.partition, StartOffset: a.startOffset}
	where := req.String()
	if err := a.confirm.Ask(ctx, "Abort the transaction that hangs at %s?", where); err != nil {
		return err
	}
	t, err := s.admin.AbortHangingTransaction(ctx, req)
	if err != nil {
		return err
	}
	return s.out.Write(t, func() error { return s.env.Printf("aborted the transaction at %s", where) })
}
