package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const stateOngoing = "Ongoing"

var (
	openStates = []string{stateOngoing, "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}
	// TransactionStates lists the states that a transactional ID can have.
	TransactionStates = slices.Concat(openStates, []string{"Empty", "CompleteCommit", "CompleteAbort"})
)

// Transaction is the state of a transactional ID on its coordinator.
type Transaction struct {
	TransactionalID string `json:"transactionalId"`
	State           string `json:"state"`
	ProducerID      int64  `json:"producerId"`
	ProducerEpoch   int16  `json:"producerEpoch"`
	TimeoutMs       int32  `json:"timeoutMs"`
	// TwoPhaseCommit indicates that the producer uses two-phase commit (KIP-939), so TimeoutMs does not apply.
	TwoPhaseCommit bool `json:"twoPhaseCommit"`
	// OpenForMs is the age of the open transaction in milliseconds, or nil if none is open.
	OpenForMs   *int64 `json:"openForMs"`
	Coordinator int32  `json:"coordinator"`

	partitions kadm.TopicsSet
}

// ListTransactionsRequest selects transactional IDs. An empty filter matches all.
type ListTransactionsRequest struct {
	// Patterns holds regular expressions, of which one must match the whole transactional ID.
	Patterns []string
	// States filters by transaction state. The valid values are listed in TransactionStates and are case-insensitive.
	States      []string
	ProducerIDs []int64
	// OlderThan, if positive, selects only transactions that have been open for at least this long.
	OlderThan time.Duration
}

// ListTransactions returns the transactional IDs that the user may describe, sorted, each with its latest transaction.
func (cl *Client) ListTransactions(ctx context.Context, req ListTransactionsRequest) (_ []Transaction, err error) {
	defer convertError(&err)
	for _, state := range req.States {
		if !matches(TransactionStates, state) {
			return nil, invalidf("--state %s: want %s", state, strings.Join(TransactionStates, ", "))
		}
	}
	names, err := cl.listTransactionalIDs(ctx, req.ProducerIDs)
	if err != nil {
		return nil, err
	}
	if names, err = filterNames(names, req.Patterns); err != nil {
		return nil, err
	}
	all, err := cl.readTransactions(ctx, names)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(t Transaction) bool {
		return !matches(req.States, t.State) ||
			req.OlderThan > 0 && orUnknown(t.OpenForMs) < req.OlderThan.Milliseconds()
	}), nil
}

// TransactionDescription describes a transaction and the partitions that take part in it.
type TransactionDescription struct {
	Transaction
	Partitions []TransactionPartition `json:"partitions"`
}

// TransactionPartition is a partition that takes part in an open transaction. StartOffset is the offset of the
// transaction's first record in the partition. BlockedOffsets is the number of offsets that the transaction blocks for
// read_committed consumers. Both are nil until the transaction has written to the partition.
type TransactionPartition struct {
	Topic          string `json:"topic"`
	Partition      int32  `json:"partition"`
	StartOffset    *int64 `json:"startOffset"`
	BlockedOffsets *int64 `json:"blockedOffsets"`
}

// DescribeTransaction describes the latest transaction of a transactional ID. A partition whose producers or end
// offset cannot be read is a partial failure.
func (cl *Client) DescribeTransaction(ctx context.Context, id string) (_ *TransactionDescription, err error) {
	defer convertError(&err)
	t, err := cl.readTransaction(ctx, id)
	if err != nil {
		return nil, err
	}
	open, failed := cl.openTransactions(ctx, t.partitions)
	var ends kadm.ListedOffsets
	if len(open) > 0 {
		ends, err = cl.kadm.ListEndOffsets(ctx, t.partitions.Topics()...)
		failed.add(err, "list offsets")
	}
	held := []TransactionPartition{}
	for _, topic := range t.partitions.Sorted() {
		for _, partition := range topic.Partitions {
			h := TransactionPartition{Topic: topic.Topic, Partition: partition}
			if p, ok := open[producerKey{h.Topic, partition, t.ProducerID}]; ok {
				h.StartOffset = &p.CurrentTxnStartOffset
				h.BlockedOffsets = knownOrNil(listedOffset(ends, h.Topic, partition) - p.CurrentTxnStartOffset)
			}
			held = append(held, h)
		}
	}
	return &TransactionDescription{Transaction: t, Partitions: held}, failed.partialError()
}

// listTransactionalIDs returns the sorted transactional IDs of the given producers, or of all producers if producerIDs
// is empty. It fails unless every broker responds.
func (cl *Client) listTransactionalIDs(ctx context.Context, producerIDs []int64) (names []string, err error) {
	err = cl.retryCoordinator(ctx, func() error {
		listed, err := cl.kadm.ListTransactions(ctx, producerIDs, nil)
		names = sorts.SortedKeys(listed)
		return err
	})
	return names, client.ExplainError(err, "")
}

// readTransactions describes transactional IDs. It omits IDs that do not exist.
func (cl *Client) readTransactions(ctx context.Context, names []string) ([]Transaction, error) {
	all := []Transaction{}
	if len(names) == 0 {
		return all, nil
	}
	err := cl.retryCoordinator(ctx, func() error {
		described, err := cl.kadm.DescribeTransactions(ctx, names...)
		all = all[:0]
		for _, d := range described.Sorted() {
			if errors.Is(d.Err, kerr.TransactionalIDNotFound) {
				continue
			} else if d.Err != nil {
				return fmt.Errorf("describe %q: %w", d.TxnID, d.Err)
			}
			t := Transaction{
				TransactionalID: d.TxnID, State: d.State, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch,
				TimeoutMs: d.TimeoutMillis, TwoPhaseCommit: d.TimeoutMillis == protocol.TwoPhaseCommitTimeoutMs,
				Coordinator: d.Coordinator, partitions: d.Topics,
			}
			if slices.Contains(openStates, d.State) && d.StartTimestamp >= 0 {
				t.OpenForMs = new(max(cl.opts.Now().UnixMilli()-d.StartTimestamp, 0))
			}
			all = append(all, t)
		}
		return err
	})
	return all, client.ExplainError(err, "")
}

func (cl *Client) readTransaction(ctx context.Context, name string) (Transaction, error) {
	found, err := cl.readTransactions(ctx, []string{name})
	if err != nil {
		return Transaction{}, err
	}
	if len(found) == 0 {
		// List the transactional IDs to suggest a similar one in the error. The suggestion is optional, so ignore a
		// failure.
		names, _ := cl.listTransactionalIDs(ctx, nil)
		return Transaction{}, unknownName("transaction", name, names)
	}
	return found[0], nil
}
