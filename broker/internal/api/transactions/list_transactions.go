package transactions

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// ListTransactions lists the transactional IDs that this broker coordinates. They can be filtered by state and producer
// ID (KIP-664), by the time since their last transaction began (KIP-994), and by a pattern (KIP-1152).
func (h *Handlers) ListTransactions(
	ctx context.Context, rc *request.Context, req *kmsg.ListTransactionsRequest,
) (*kmsg.ListTransactionsResponse, error) {
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	matchesPattern, err := matcher(req.TransactionalIDPattern)
	if err != nil {
		return nil, err
	}
	states := setOf(req.StateFilters)
	producers := setOf(req.ProducerIDFilters)
	nowMs := time.Now().UnixMilli()
	fromBroker := hasTag(&req.UnknownTags, extension.TransactionListingTag)
	listing, err := h.Transactions.List(ctx, func(t *txnstate.Transaction) bool {
		hasProducer := producers[int64(t.ID)]
		if !hasProducer && fromBroker {
			hasProducer = producers[int64(t.LastKeptCommit().ID)]
		}
		return (len(states) == 0 || states[t.State.String()]) && (len(producers) == 0 || hasProducer) &&
			(req.DurationFilterMillis < 0 || nowMs-t.StartMs > req.DurationFilterMillis)
	})
	if err != nil {
		return nil, err
	}
	if fromBroker {
		if err := rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster); err != nil {
			return nil, err
		}
		resp.UnknownTags.Set(extension.TransactionListingTag, listing.Encode())
		return resp, nil
	}
	resp.UnknownStateFilters = unknownStates(req.StateFilters)
	for _, r := range listing.Records {
		// Authorize a transactional ID before matching it against the client's pattern. Otherwise the matching time
		// could leak information about IDs that the client may not see.
		if rc.Allows(kmsg.ACLOperationDescribe, request.TransactionalID(r.TransactionalID)) &&
			matchesPattern(r.TransactionalID) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: r.TransactionalID, ProducerID: int64(r.ID), TransactionState: r.State.String(),
			})
		}
	}
	return resp, nil
}

func hasTag(tags *kmsg.Tags, wanted uint32) (found bool) {
	tags.Each(func(tag uint32, _ []byte) { found = found || tag == wanted })
	return found
}

// matcher returns a function that reports whether an RE2 pattern matches a whole transactional ID. A nil or empty
// pattern matches every ID.
func matcher(expression *string) (func(id string) bool, error) {
	if expression == nil || *expression == "" {
		return func(string) bool { return true }, nil
	}
	matches, err := saferegexp.CompileFullMatch(*expression)
	if err != nil {
		return nil, kafka.Errorf(kerr.InvalidRegularExpression, "invalid transactional ID pattern: %v", err)
	}
	return matches, nil
}

func unknownStates(names []string) (unknown []string) {
	seen := map[string]bool{}
	for state := range kmsg.TransactionStatePrepareEpochFence + 1 {
		seen[state.String()] = true
	}
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			unknown = append(unknown, name)
		}
	}
	return unknown
}

func setOf[T comparable](list []T) map[T]bool {
	set := map[T]bool{}
	for _, v := range list {
		set[v] = true
	}
	return set
}
