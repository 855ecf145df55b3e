package moldautest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/moldautest"
)

const (
	unstableVersions = "unstable.api.versions.enable=true"
	twoPhaseCommit   = "transaction.two.phase.commit.enable=true"
)

// The wait outlasts the transaction's original timeout, the expiration of the transactional ID and of the producer ID,
// and several scans for hanging transactions.
func TestPreparedTransactionSurvivesFailuresAndExpiration(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		t, operator := x.t, admin.New(x.client(), admin.Options{})
		x.begin()
		prepared, err := operator.PrepareTransaction(t.Context(), "x")
		must.OK(t, err)
		if err := x.producer.EndTransaction(t.Context(), kgo.TryAbort); !errors.Is(err, kerr.ProducerFenced) {
			t.Errorf("the previous producer aborted with %v, want PRODUCER_FENCED", err)
		}
		for _, b := range []*moldautest.Broker{x.coordinator, x.leader} {
			b.Kill()
			x.wantRead(transactionTimeout / 2)
			b.Start()
			x.wantRead(transactionTimeout / 4)
		}
		must.OK(t, admin.New(x.client(), admin.Options{}).CommitTransaction(t.Context(), *prepared))
		x.wantRead(cleanupInterval, "inside", "behind")
	}, unstableVersions, twoPhaseCommit,
		"transactional.id.expiration.ms=5000", "transaction.remove.expired.transaction.cleanup.interval.ms=5000",
		"producer.id.expiration.ms=5000", "producer.id.expiration.check.interval.ms=5000")
}

func TestPreparedTransactionCommitsDespiteLostCommitMarker(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		t, operator := x.t, admin.New(x.client(), admin.Options{})
		x.begin()
		prepared, err := operator.PrepareTransaction(t.Context(), "x")
		must.OK(t, err)
		// The coordinator does not retry a marker after this error.
		x.leader.Inject(moldautest.Fault{Error: "INVALID_PRODUCER_EPOCH"}, "WriteTxnMarkers")
		must.OK(t, operator.CommitTransaction(t.Context(), *prepared))
		newTxnFixture(t, x.client) // The application starts its next producer.
		x.wantRead(cleanupInterval+time.Second, "inside", "behind")
	}, unstableVersions, twoPhaseCommit)
}

func TestRepeatedCommitTellsCommittedTransactionFromAbortedOne(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		x, _ := startForTwoPhaseCommit(t, unstableVersions, twoPhaseCommit)
		operator := admin.New(x.client(), admin.Options{})
		for _, commit := range []bool{true, false} {
			x.begin()
			prepared, err := operator.PrepareTransaction(t.Context(), "x")
			must.OK(t, err)
			if commit {
				must.OK(t, operator.CommitTransaction(t.Context(), *prepared))
			}
			x = newTxnFixture(t, x.client) // A new producer aborts an open transaction.
			if err := operator.CommitTransaction(t.Context(), *prepared); (err == nil) != commit {
				t.Errorf("committed: %t, but the repeated commit returns %v", commit, err)
			}
		}
	})
}

// startForTwoPhaseCommit starts a node. The returned function sends it an InitProducerId request of version 6 for the
// transactional ID x, and checks the error.
func startForTwoPhaseCommit(
	t *testing.T, settings ...string,
) (*txnFixture, func(protocol.InitProducerIDV6Request, error)) {
	b := moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 1),
		moldautest.WithConfig(append(settings, "transaction.state.log.num.partitions=1")...))
	return newTxnFixture(t, b.Client), func(req protocol.InitProducerIDV6Request, want error) {
		t.Helper()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = new("x"), -1, -1
		resp, err := b.Client().SeedBrokers()[0].Request(t.Context(), &req)
		must.OK(t, err)
		if got := kerr.ErrorForCode(resp.(*protocol.InitProducerIDV6Response).ErrorCode); !errors.Is(got, want) {
			t.Errorf("%+v: got %v, want %v", req, got, want)
		}
	}
}

func TestPrepareWithoutUnstableVersionsLeavesTransactionAlone(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		x, _ := startForTwoPhaseCommit(t, twoPhaseCommit)
		x.begin()
		_, err := admin.New(x.client(), admin.Options{}).PrepareTransaction(t.Context(), "x")
		if err == nil || !strings.Contains(err.Error(), "does not serve version 6") {
			t.Errorf("got %v", err)
		}
		x.commit()
	})
}

func TestInitProducerIDV6AnswersLikeKafkaWithoutTwoPhaseCommit(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, want := startForTwoPhaseCommit(t, unstableVersions)
		want(protocol.InitProducerIDV6Request{TransactionTimeoutMillis: 1000}, nil)
		want(protocol.InitProducerIDV6Request{}, kerr.InvalidTransactionTimeout)
		want(protocol.InitProducerIDV6Request{Enable2PC: true}, kerr.TransactionalIDAuthorizationFailed)
		want(protocol.InitProducerIDV6Request{KeepPreparedTxn: true}, kerr.UnsupportedVersion)
	})
}

func TestTwoPhaseCommitNeedsItsOwnPermission(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		x, want := startForTwoPhaseCommit(t, unstableVersions, twoPhaseCommit,
			"authorizer.class.name="+config.StandardAuthorizer, "allow.everyone.if.no.acl.found=true")
		allow := func(op kmsg.ACLOperation) {
			req := kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{acl.Binding{
				Pattern:   acl.Pattern{Type: kmsg.ACLResourceTypeTransactionalId, Name: "x", PatternType: acl.Literal},
				Principal: "User:ANONYMOUS", Host: "*", Operation: op, Permission: acl.Allow,
			}.ToCreation()}}
			resp, err := req.RequestWith(t.Context(), x.client())
			must.OK(t, err)
			must.OK(t, kerr.ErrorForCode(resp.Results[0].ErrorCode))
		}
		allow(kmsg.ACLOperationWrite)
		want(protocol.InitProducerIDV6Request{TransactionTimeoutMillis: 1000}, nil)
		want(protocol.InitProducerIDV6Request{Enable2PC: true}, kerr.TransactionalIDAuthorizationFailed)
		allow(acl.TwoPhaseCommit)
		want(protocol.InitProducerIDV6Request{Enable2PC: true}, nil)
	})
}
