package transactions

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// DescribeTransactions returns the state of transactional IDs (KIP-664).
//
// Differs from Kafka: an ID that is listed twice in DescribeTransactions is described only once. A transaction that is
// completing lists all its partitions, including those whose marker has already been written.
func (h *Handlers) DescribeTransactions(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeTransactionsRequest,
) (*kmsg.DescribeTransactionsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	seen, withKeptCommit := map[string]bool{}, hasTag(&req.UnknownTags, extension.KeptCommitTag)
	for _, id := range req.TransactionalIDs {
		if !seen[id] {
			seen[id] = true
			d, err := h.describe(ctx, rc, id, withKeptCommit)
			d.TransactionalID = id
			d.ErrorCode = protocol.Code(err)
			resp.TransactionStates = append(resp.TransactionStates, d)
		}
	}
	return resp, nil
}

func (h *Handlers) describe(
	ctx context.Context, rc *request.Context, id string, withKeptCommit bool,
) (d kmsg.DescribeTransactionsResponseTransactionState, err error) {
	if err := rc.Authorize(kmsg.ACLOperationDescribe, request.TransactionalID(id)); err != nil {
		return d, err
	}
	t, err := h.Transactions.Describe(ctx, id)
	if err != nil {
		return d, err
	}
	d.State = t.State.String()
	d.TimeoutMillis = t.TimeoutMs
	d.StartTimestamp = t.StartMs
	d.ProducerID = int64(t.ID)
	d.ProducerEpoch = int16(t.Epoch)
	if p := t.LastKeptCommit(); withKeptCommit && p.ID >= 0 {
		d.UnknownTags.Set(extension.KeptCommitTag, fmt.Appendf(nil, "%d:%d", p.ID, p.Epoch))
	}
	for topic, partitions := range txnstate.ByTopic(t.Partitions) {
		if rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) {
			d.Topics = append(d.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{
				Topic:      topic,
				Partitions: partitions,
			})
		}
	}
	return d, nil
}
