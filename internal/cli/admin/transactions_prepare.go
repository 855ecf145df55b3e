package admin

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newTransactionsPrepare() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "prepare ID",
		Short: "Keep an open transaction for a two-phase commit",
		Long: `Prepare the open transaction of a transactional id for a two-phase commit (KIP-939), and
print its prepared state. The producer must have flushed its records, and must write no
more. It can no longer commit or abort the transaction.

The transaction no longer times out. It holds back read_committed consumers until you
commit or abort it, or until a new producer with the same transactional id aborts it.

At a terminal the command asks for confirmation. Elsewhere it needs -y.`,
		Example:           `  moldau transactions prepare billing-1`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: t.conn.CompleteTransactions,
	}
	confirm := cmdline.NewConfirmation(t.env, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		err := confirm.Ask(ctx, "Fence the producer of %s, and keep its transaction without a timeout?", args[0])
		if err != nil {
			return err
		}
		prepared, err := s.admin.PrepareTransaction(ctx, args[0])
		if err != nil {
			return err
		}
		return s.out.Write(prepared, func() error { return s.env.Printf("%s", prepared.PreparedState) })
	})
	return cmd
}

func (t *commandGroup) newTransactionsCommit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "commit ID PREPARED-STATE",
		Short: "Commit a prepared transaction",
		Long: `Commit a transaction that was prepared for a two-phase commit (KIP-939). Pass the
prepared state that the application has stored with its decision to commit. The command can
be repeated. It fails and changes nothing if that transaction was aborted or lost.

At a terminal the command asks for confirmation. Elsewhere it needs -y.`,
		Example:           `  moldau transactions commit billing-1 4000:17`,
		Args:              cmdline.Args(2, 2),
		ValidArgsFunction: t.conn.CompleteTransactions,
	}
	confirm := cmdline.NewConfirmation(t.env, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		if err := confirm.Ask(ctx, "Commit the transaction %s of %s?", args[1], args[0]); err != nil {
			return err
		}
		prepared := admin.PreparedTransaction{TransactionalID: args[0], PreparedState: args[1]}
		if err := s.admin.CommitTransaction(ctx, prepared); err != nil {
			return err
		}
		return s.out.Write(prepared, func() error { return s.env.Printf("committed the transaction of %s", args[0]) })
	})
	return cmd
}
