package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// PreparedTransaction is an open transaction that waits for the second phase of a two-phase commit (KIP-939).
type PreparedTransaction struct {
	TransactionalID string `json:"transactionalId"`
	// PreparedState identifies the transaction among those of its transactional ID. It is the producer ID and the
	// producer epoch, separated by a colon, like KIP-939's PreparedTxnState.
	PreparedState string `json:"preparedState"`
}

// PreparedState returns the producer ID and epoch of t, separated by a colon. It returns "" if t is not open, or does
// not use two-phase commit.
func (t *Transaction) PreparedState() string {
	if !t.TwoPhaseCommit || t.State != stateOngoing {
		return ""
	}
	return preparedState(t.ProducerID, t.ProducerEpoch)
}

func preparedState(producerID int64, epoch int16) string {
	return fmt.Sprintf("%d:%d", producerID, epoch)
}

// PrepareTransaction keeps the open transaction of a transactional ID without a timeout, and prevents its producer from
// ending it. The producer must have flushed its records and must write no more, because the partitions that are in the
// transaction still accept them. The call can be repeated, and then returns the same result.
func (cl *Client) PrepareTransaction(ctx context.Context, id string) (_ *PreparedTransaction, err error) {
	defer convertError(&err)
	t, err := cl.readOngoingTransaction(ctx, id, "prepared")
	if err != nil {
		return nil, err
	}
	if _, err := cl.keepTransaction(ctx, t); err != nil {
		return nil, fmt.Errorf("prepare the transaction of %q: %w", id, err)
	}
	return &PreparedTransaction{id, preparedState(t.ProducerID, t.ProducerEpoch)}, nil
}

// CommitTransaction commits a prepared transaction. It also succeeds if that transaction is the last prepared one that
// was committed, so that an application can tell a commit from a loss. It never changes another transaction.
func (cl *Client) CommitTransaction(ctx context.Context, prepared PreparedTransaction) (err error) {
	defer convertError(&err)
	id := prepared.TransactionalID
	t, err := cl.readTransaction(ctx, id)
	if err != nil {
		return err
	}
	if open := t.PreparedState(); open == "" || open != prepared.PreparedState {
		return cl.checkCommitted(ctx, &t, prepared.PreparedState)
	}
	owner, err := cl.keepTransaction(ctx, &t)
	if err == nil {
		err = client.ExplainError(cl.retryCoordinator(ctx, func() error {
			req := kmsg.EndTxnRequest{
				TransactionalID: id, ProducerID: owner.ProducerID, ProducerEpoch: owner.ProducerEpoch, Commit: true,
			}
			resp, err := req.RequestWith(ctx, cl.kgo)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		}), "")
	}
	if err != nil {
		return fmt.Errorf("commit the transaction of %q: %w", id, err)
	}
	return nil
}

// checkCommitted returns an error unless the last prepared transaction that was committed under the ID of t has the
// given prepared state.
func (cl *Client) checkCommitted(ctx context.Context, t *Transaction, state string) error {
	id := t.TransactionalID
	committed, err := cl.lastKeptCommit(ctx, id)
	switch {
	case err != nil:
		return fmt.Errorf("describe %q: %w", id, client.ExplainError(err, ""))
	case committed != "" && committed == state:
		return nil
	case t.State == stateOngoing && preparedState(t.ProducerID, t.ProducerEpoch) == state:
		return withHint(fmt.Errorf("the transaction of %q is not prepared, so its producer may still be writing", id),
			"after the producer has flushed its records, run 'moldau transactions prepare %s'", human.ShellQuote(id))
	}
	return withHint(
		fmt.Errorf("the transaction %s of %q is neither open nor the last one that was committed", state, id),
		"if the application has stored no later prepared state, it was aborted or lost: write its records again")
}

// lastKeptCommit returns the prepared state of the last prepared transaction that was committed, or "".
func (cl *Client) lastKeptCommit(ctx context.Context, id string) (state string, _ error) {
	req := kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}
	req.UnknownTags.Set(extension.KeptCommitTag, nil)
	err := cl.retryCoordinator(ctx, func() error {
		// kgo would drop the tag when it routes the request.
		found := cl.kadm.FindTxnCoordinators(ctx, id)[id]
		if found.Err != nil {
			return found.Err
		}
		resp, err := cl.kgo.Broker(int(found.NodeID)).RetriableRequest(ctx, &req)
		if err != nil {
			return err
		}
		for _, d := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
			err = kerr.ErrorForCode(d.ErrorCode)
			d.UnknownTags.Each(func(tag uint32, content []byte) {
				if tag == extension.KeptCommitTag {
					state = string(content)
				}
			})
		}
		return err
	})
	return state, err
}

// keepTransaction makes this client the owner of the open transaction t, and removes its timeout. It fails if t is no
// longer the open transaction.
func (cl *Client) keepTransaction(ctx context.Context, t *Transaction) (*protocol.InitProducerIDV6Response, error) {
	var kept *protocol.InitProducerIDV6Response
	err := cl.retryCoordinator(ctx, func() error {
		// kgo does not know this request type, and therefore cannot route it to the coordinator.
		found := cl.kadm.FindTxnCoordinators(ctx, t.TransactionalID)[t.TransactionalID]
		if found.Err != nil {
			return found.Err
		}
		if err := cl.checkTwoPhaseCommitVersion(ctx, found.NodeID); err != nil {
			return err
		}
		resp, err := cl.kgo.Broker(int(found.NodeID)).RetriableRequest(ctx, &protocol.InitProducerIDV6Request{
			TransactionalID: &t.TransactionalID, TransactionTimeoutMillis: protocol.TwoPhaseCommitTimeoutMs,
			ProducerID: -1, ProducerEpoch: -1, Enable2PC: true, KeepPreparedTxn: true,
		})
		if err != nil {
			return err
		}
		kept = resp.(*protocol.InitProducerIDV6Response)
		return kerr.ErrorForCode(kept.ErrorCode)
	})
	switch {
	case errors.Is(err, errNoTwoPhaseCommit):
		return nil, withHint(err, "set unstable.api.versions.enable=true and "+
			"transaction.two.phase.commit.enable=true on all brokers")
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return nil, withHint(err, "the brokers need transaction.two.phase.commit.enable=true, "+
			"and the user needs the permissions Write and TwoPhaseCommit on the transactional ID")
	case errors.Is(err, kerr.UnsupportedVersion):
		return nil, errors.New("the coordinator cannot keep a prepared transaction, which Apache Kafka 4.4 lacks")
	case err != nil:
		return nil, client.ExplainError(err, "")
	case kept.OngoingTxnProducerID != t.ProducerID || kept.OngoingTxnProducerEpoch != t.ProducerEpoch:
		return nil, withHint(errors.New("the transaction has ended in the meantime"),
			"'moldau transactions describe %s' shows whether another one is open", human.ShellQuote(t.TransactionalID))
	}
	return kept, nil
}

var errNoTwoPhaseCommit = errors.New("the coordinator does not serve version 6 of InitProducerId")

// checkTwoPhaseCommitVersion returns errNoTwoPhaseCommit if a broker would close the connection on receiving an
// InitProducerIDV6Request.
func (cl *Client) checkTwoPhaseCommitVersion(ctx context.Context, broker int32) error {
	resp, err := ReadAPIVersions(ctx, cl.kgo.Broker(int(broker)))
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.InitProducerID.Int16() && k.MaxVersion >= protocol.TwoPhaseCommitVersion
	}) {
		return errNoTwoPhaseCommit
	}
	return nil
}
