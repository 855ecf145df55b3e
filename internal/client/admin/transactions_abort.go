package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
)

// PlanAbortTransaction returns the open transaction of a transactional ID. It fails unless the state is Ongoing.
func (cl *Client) PlanAbortTransaction(ctx context.Context, id string) (_ *Transaction, err error) {
	defer convertError(&err)
	return cl.readOngoingTransaction(ctx, id, "aborted")
}

// readOngoingTransaction fails unless the state of the transactional ID is Ongoing. The error says that no transaction
// could be, for example, "aborted".
func (cl *Client) readOngoingTransaction(ctx context.Context, id, action string) (*Transaction, error) {
	t, err := cl.readTransaction(ctx, id)
	if err != nil {
		return nil, err
	}
	if t.State != stateOngoing {
		return nil, fmt.Errorf("%q has no transaction that could be %s: its state is %s", id, action, t.State)
	}
	return &t, nil
}

// AbortTransaction aborts the transaction that PlanAbortTransaction returned. It does so by fencing the producer, as
// a new producer with the same transactional ID would.
func (cl *Client) AbortTransaction(ctx context.Context, t *Transaction) (err error) {
	defer convertError(&err)
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID = &t.TransactionalID
	req.TransactionTimeoutMillis = t.TimeoutMs
	if t.TwoPhaseCommit {
		// The broker would reject that timeout. Any valid one will do, because this client starts no transaction.
		req.TransactionTimeoutMillis = 1000
	}
	err = cl.retryCoordinator(ctx, func() error {
		resp, err := req.RequestWith(ctx, cl.kgo)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if err != nil {
		return fmt.Errorf("fence the producer of %q: %w", t.TransactionalID, client.ExplainError(err, ""))
	}
	return nil
}

// AbortHangingRequest identifies a hanging transaction by the position of its first record.
type AbortHangingRequest struct {
	Topic       string
	Partition   int32
	StartOffset int64
}

// String returns the transaction's start offset and partition, such as "offset 5 of orders-0".
func (req AbortHangingRequest) String() string {
	return fmt.Sprintf("offset %d of %s-%d", req.StartOffset, req.Topic, req.Partition)
}

// AbortHangingTransaction writes the abort marker for a hanging transaction (KIP-664). It fails if a coordinator still
// tracks the transaction.
//
// Ask the user for confirmation before calling it, because there is no separate Plan method. An abort marker ends
// whichever transaction the producer has open. A delay between the check and the write could therefore abort a newer
// transaction.
func (cl *Client) AbortHangingTransaction(
	ctx context.Context, req AbortHangingRequest,
) (_ *OpenTransaction, err error) {
	defer convertError(&err)
	partition := kadm.TopicsSet{req.Topic: {req.Partition: {}}}
	open, failed, err := cl.partitionTransactions(ctx, partition)
	if err != nil || len(failed) > 0 {
		return nil, cmp.Or(err, failed.fatalError())
	}
	i := slices.IndexFunc(open, func(t OpenTransaction) bool { return t.StartOffset == req.StartOffset })
	if i < 0 {
		return nil, withHint(fmt.Errorf("no open transaction starts at %s", req),
			"'moldau transactions find-hanging %s' shows where they do", req.Topic)
	}
	t := open[i]
	if t.owner != "" {
		return nil, withHint(fmt.Errorf(
			"the transaction at %s does not hang, and aborting it in one partition would break its atomicity", req),
			"'moldau transactions abort %s' aborts all of it", human.ShellQuote(t.owner))
	}
	written, err := cl.kadm.WriteTxnMarkers(ctx, kadm.TxnMarkers{
		ProducerID:       t.ProducerID,
		ProducerEpoch:    t.ProducerEpoch,
		CoordinatorEpoch: max(t.CoordinatorEpoch, 0),
		Topics:           partition,
	})
	if err == nil {
		err = written[t.ProducerID].Topics[req.Topic].Partitions[req.Partition].Err
	}
	if err != nil {
		return nil, fmt.Errorf("abort the transaction at %s: %w", req, client.ExplainError(err, ""))
	}
	return &t, nil
}
