package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func newTransactions(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "transactions",
		Aliases: []string{"transaction", "txn"},
		Short:   "List, describe and abort transactions, and find hanging ones",
		Long: `List, describe and abort transactions, and find those that no coordinator will end.

A consumer with isolation.level=read_committed reads a partition only up to the first
record of the oldest transaction that is open there: the last stable offset.`,
		Example: `  moldau transactions list --older-than 1m
  moldau transactions describe billing-1
  moldau transactions abort billing-1
  moldau transactions find-hanging`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newTransactionsList(), t.newTransactionsDescribe(), t.newTransactionsAbort())
	namedBy(cmd, "transactional-id")
	cmd.AddCommand(t.newTransactionsFindHanging())
	return cmd
}

const stateOngoing = "Ongoing"

var (
	openStates        = []string{stateOngoing, "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}
	TransactionStates = slices.Concat(openStates, []string{"Empty", "CompleteCommit", "CompleteAbort"})
)

// Transaction is the state of a transactional ID on its coordinator.
type Transaction struct {
	TransactionalID string `json:"transactionalId"`
	State           string `json:"state"`
	ProducerID      int64  `json:"producerId"`
	ProducerEpoch   int16  `json:"producerEpoch"`
	TimeoutMs       int32  `json:"timeoutMs"`
	// OpenForMs is the age of the open transaction in milliseconds, or nil if none is open.
	OpenForMs   *int64 `json:"openForMs"`
	Coordinator int32  `json:"coordinator"`

	partitions kadm.TopicsSet
}

// listTransactionalIDs returns the sorted transactional IDs of the given producers, or of all producers if producerIDs
// is empty. It fails unless every broker responds.
func (s *session) listTransactionalIDs(ctx context.Context, producerIDs []int64) (names []string, err error) {
	err = s.retryCoordinator(ctx, func() error {
		listed, err := s.admin.ListTransactions(ctx, producerIDs, nil)
		names = sortedKeys(listed)
		return err
	})
	return names, cmdline.KafkaError(err, "")
}

// readTransactions describes transactional IDs. It omits IDs that do not exist.
func (s *session) readTransactions(ctx context.Context, names []string) ([]Transaction, error) {
	all := []Transaction{}
	if len(names) == 0 {
		return all, nil
	}
	err := s.retryCoordinator(ctx, func() error {
		described, err := s.admin.DescribeTransactions(ctx, names...)
		all = all[:0]
		for _, d := range described.Sorted() {
			if errors.Is(d.Err, kerr.TransactionalIDNotFound) {
				continue
			} else if d.Err != nil {
				return fmt.Errorf("describe %q: %w", d.TxnID, d.Err)
			}
			t := Transaction{d.TxnID, d.State, d.ProducerID, d.ProducerEpoch, d.TimeoutMillis, nil, d.Coordinator, d.Topics}
			if slices.Contains(openStates, d.State) && d.StartTimestamp >= 0 {
				t.OpenForMs = new(max(s.env.Now().UnixMilli()-d.StartTimestamp, 0))
			}
			all = append(all, t)
		}
		return err
	})
	return all, cmdline.KafkaError(err, "")
}

func (s *session) readTransaction(ctx context.Context, name string) (Transaction, error) {
	found, err := s.readTransactions(ctx, []string{name})
	if err != nil {
		return Transaction{}, err
	}
	if len(found) == 0 {
		names, _ := s.listTransactionalIDs(ctx, nil) // The names are used only for the hint.
		return Transaction{}, unknownName("transaction", name, names)
	}
	return found[0], nil
}

func (t *Transaction) openFor() string {
	if t.OpenForMs == nil {
		return ""
	}
	return human.Duration(time.Duration(*t.OpenForMs) * time.Millisecond)
}

func (t *Transaction) timeout() string {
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
	t.env.CompleteFlag(cmd, "state", cobra.FixedCompletions(TransactionStates, cobra.ShellCompDirectiveNoFileComp))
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
	for _, state := range l.states {
		if !matches(TransactionStates, state) {
			return cmdline.Usagef("--state %s: want %s", state, strings.Join(TransactionStates, ", "))
		}
	}
	names, err := s.listTransactionalIDs(ctx, l.producerIDs)
	if err == nil && len(args) > 0 {
		names, _, err = (&selection{regex: true}).pick(args, names, "transaction")
	}
	if err != nil {
		return err
	}
	rows, err := s.readTransactions(ctx, names)
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(t Transaction) bool {
		return !matches(l.states, t.State) || l.olderThan > 0 && orUnknown(t.OpenForMs) < l.olderThan.Milliseconds()
	})
	if l.quiet {
		return writeNames(s.env, rows, func(t Transaction) string { return t.TransactionalID })
	}
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TRANSACTIONAL ID", "STATE", ">OPEN FOR", ">TIMEOUT", ">PRODUCER", ">EPOCH", ">COORDINATOR")
		for _, t := range rows {
			table.Row(t.TransactionalID, t.State, t.openFor(), t.timeout(), t.ProducerID, t.ProducerEpoch, t.Coordinator)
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

// TransactionPartition is a partition of an open transaction. StartOffset is the offset of the transaction's first
// record, and HeldBack is the number of offsets that read_committed consumers cannot read because of it. Both are nil
// until the transaction has written to the partition.
type TransactionPartition struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	StartOffset *int64 `json:"startOffset"`
	HeldBack    *int64 `json:"heldBack"`
}

func describeTransaction(ctx context.Context, s *session, args []string) error {
	t, err := s.readTransaction(ctx, args[0])
	if err != nil {
		return err
	}
	open, failed := s.openTransactions(ctx, t.partitions)
	var ends kadm.ListedOffsets
	if len(open) > 0 {
		ends, err = s.admin.ListEndOffsets(ctx, t.partitions.Topics()...)
		failed.add(err, "list offsets")
	}
	held := []TransactionPartition{}
	for _, topic := range t.partitions.Sorted() {
		for _, partition := range topic.Partitions {
			h := TransactionPartition{Topic: topic.Topic, Partition: partition}
			if p, ok := open[producerKey{h.Topic, partition, t.ProducerID}]; ok {
				h.StartOffset, h.HeldBack = &p.CurrentTxnStartOffset, knownOrNil(listedOffset(ends, h.Topic, partition)-p.CurrentTxnStartOffset)
			}
			held = append(held, h)
		}
	}
	return s.finish(s.out.Write(struct {
		Transaction
		Partitions []TransactionPartition `json:"partitions"`
	}{t, held}, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add("Transactional id", t.TransactionalID)
		facts.Add("State", t.State)
		facts.Add("Open for", t.openFor())
		facts.Add("Timeout", t.timeout())
		facts.Add("Producer", fmt.Sprintf("%d, epoch %d", t.ProducerID, t.ProducerEpoch))
		facts.Add("Coordinator", t.Coordinator)
		if err := facts.Write(); err != nil || len(held) == 0 {
			return err
		}
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">START OFFSET", ">HELD BACK")
		for _, h := range held {
			table.Row(h.Topic, h.Partition, number(h.StartOffset), number(h.HeldBack))
		}
		return errors.Join(s.env.Printf(""), table.Write())
	}), failed)
}
