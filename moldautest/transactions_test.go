package moldautest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/moldautest"
)

const (
	transactionTimeout = 40 * time.Second
	// cleanupInterval is the default of transaction.abort.timed.out.transaction.cleanup.interval.ms.
	cleanupInterval = 10 * time.Second
)

// txnFixture is a test fixture with a transactional producer that writes to one partition. In a multi-broker cluster,
// the partition's leader and the transaction coordinator are different brokers.
type txnFixture struct {
	t                   *testing.T
	client              func(...kgo.Opt) *kgo.Client
	producer            *kgo.Client
	coordinator, leader *moldautest.Broker
	partition           int32
}

func newTxnFixture(t *testing.T, client func(...kgo.Opt) *kgo.Client) *txnFixture {
	x := &txnFixture{t: t, client: client}
	x.producer = client(kgo.TransactionalID("x"), kgo.TransactionTimeout(transactionTimeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	_, _, err := x.producer.ProducerID(t.Context())
	must.OK(x.t, err)
	return x
}

func onThreeBrokers(t *testing.T, test func(x *txnFixture), settings ...string) {
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 3),
			moldautest.WithConfig(append(settings, "transaction.state.log.num.partitions=1")...))
		x := newTxnFixture(t, c.Client)
		x.coordinator = c.Leader("__transaction_state", 0)
		for c.Leader("t", int(x.partition)) == x.coordinator {
			x.partition++
		}
		x.leader = c.Leader("t", int(x.partition))
		test(x)
	})
}

func (x *txnFixture) write(cl *kgo.Client, value string) {
	x.t.Helper()
	must.OK(x.t, cl.ProduceSync(x.t.Context(), &kgo.Record{Topic: "t", Partition: x.partition, Value: []byte(value)}).
		FirstErr())
}

// begin opens a transaction and produces a record with the value "inside". It then produces a non-transactional record
// with the value "behind", which read_committed consumers cannot see until the transaction ends.
func (x *txnFixture) begin() {
	x.t.Helper()
	must.OK(x.t, x.producer.BeginTransaction())
	x.write(x.producer, "inside")
	x.write(x.client(kgo.RecordPartitioner(kgo.ManualPartitioner())), "behind")
}

func (x *txnFixture) commit() {
	x.t.Helper()
	must.OK(x.t, x.producer.EndTransaction(x.t.Context(), kgo.TryCommit))
}

// wantRead checks the values that a read_committed consumer receives within the given time.
func (x *txnFixture) wantRead(within time.Duration, want ...string) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), within)
	defer cancel()
	reader := x.client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer reader.Close()
	var got []string
	for ctx.Err() == nil && (len(got) == 0 || len(got) < len(want)) {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("read %q, want %q", got, want)
	}
}

func TestTransactionTimesOutAfterCoordinatorOrLeaderFailure(t *testing.T) {
	t.Parallel()
	for _, victim := range []func(*txnFixture) *moldautest.Broker{
		func(x *txnFixture) *moldautest.Broker { return x.coordinator },
		func(x *txnFixture) *moldautest.Broker { return x.leader },
	} {
		onThreeBrokers(t, func(x *txnFixture) {
			earliest := time.Now().Add(transactionTimeout)
			x.begin()
			latest := time.Now().Add(transactionTimeout)
			x.wantRead(2 * time.Second)
			victim(x).Kill()
			x.wantRead(time.Until(earliest) - 10*time.Second)
			x.wantRead(time.Until(latest)+time.Second, "behind")
			if time.Until(earliest) > time.Millisecond {
				x.t.Errorf("aborted %v early", time.Until(earliest))
			}
		})
	}
}

// A transaction's record in __transaction_state can grow when the transaction is aborted. The coordinator must be able
// to abort a timed-out transaction even if that record is already at the size limit.
func TestTransactionWhoseStateFillsMaxRecordSizeIsAbortedOnTimeout(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, b *moldautest.Broker) {
		x := &txnFixture{t: t}
		cl, open := b.Client(kgo.MaxVersions(kversion.V3_5_0())), ""
		for id := "x"; ; id += "x" {
			p, err := (&kmsg.InitProducerIDRequest{
				TransactionalID:          &id,
				TransactionTimeoutMillis: 1000,
				ProducerID:               -1,
				ProducerEpoch:            -1,
			}).RequestWith(t.Context(), cl)
			must.OK(x.t, err)
			added, err := (&kmsg.AddPartitionsToTxnRequest{
				TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
				Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}},
			}).RequestWith(t.Context(), cl)
			must.OK(x.t, err)
			if added.Topics[0].Partitions[0].ErrorCode != 0 {
				break
			}
			open = id
		}
		time.Sleep(2 * time.Second)
		described, err := kadm.NewClient(cl).DescribeTransactions(t.Context(), open)
		if err != nil || described[open].State != "CompleteAbort" {
			t.Errorf("%+v, %v", described, err)
		}
	}, moldautest.WithTopic("t", 1),
		moldautest.WithConfig("message.max.bytes=200", "transaction.state.log.num.partitions=1"))
}

func TestPendingCommitMarkersAreWrittenAfterCoordinatorFailure(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.begin()
		fault := x.leader.Inject(moldautest.Fault{Disconnect: true}, "WriteTxnMarkers")
		x.commit()
		x.wantRead(2 * cleanupInterval)
		x.coordinator.Kill()
		fault.Remove()
		x.wantRead(time.Minute, "inside", "behind")
	})
}

func TestTransactionWaitsForMarkersOfPreviousTransaction(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.begin()
		x.leader.Inject(moldautest.Fault{Delay: 50 * time.Millisecond}, "WriteTxnMarkers")
		produces := x.leader.Inject(moldautest.Fault{Delay: time.Nanosecond}, "Produce")
		x.commit()
		must.OK(x.t, x.producer.BeginTransaction())
		x.write(x.producer, "next")
		if produces.Hits() != 1 {
			x.t.Errorf("the batch was sent %d times", produces.Hits())
		}
		successor := &kmsg.InitProducerIDRequest{
			TransactionalID:          new("x"),
			TransactionTimeoutMillis: 1000,
			ProducerID:               -1,
			ProducerEpoch:            -1,
		}
		resp, err := successor.RequestWith(x.t.Context(), x.client().Broker(x.coordinator.ID()))
		must.OK(x.t, err)
		must.OK(x.t, kerr.ErrorForCode(resp.ErrorCode))
	})
}

func TestTransactionCommitsAfterTopicDeletion(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.begin()
		admin := kadm.NewClient(x.client())
		_, err := admin.DeleteTopic(x.t.Context(), "t")
		must.OK(x.t, err)
		x.commit()
		time.Sleep(5 * time.Second)
		described, err := admin.DescribeTransactions(x.t.Context(), "x")
		if err != nil || described["x"].State != "CompleteCommit" {
			x.t.Errorf("%+v, %v", described, err)
		}
	})
}

// The data partition is synced but __transaction_state is not. After the power failure, the partition therefore has an
// open transaction that the coordinator does not know.
func TestTransactionLeftOpenByPowerFailureIsAborted(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, b *moldautest.Broker) {
		x := newTxnFixture(t, b.Client)
		x.begin()
		b.PowerFailure()
		b.Start()
		x.wantRead(2*time.Second, "behind")
	}, moldautest.WithTopic("t", 1, "flush.messages=1"))
}

func TestTransactionCommitsDespiteLostCommitMarker(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.begin()
		// Make the partition leader reject the commit marker with INVALID_PRODUCER_EPOCH. The coordinator does not
		// retry WriteTxnMarkers after that error, so the marker is never written.
		x.leader.Inject(moldautest.Fault{Error: "INVALID_PRODUCER_EPOCH"}, "WriteTxnMarkers")
		x.commit()
		x.wantRead(cleanupInterval+time.Second, "inside", "behind")
	})
}

func TestTransactionIsNotAbortedWhileCoordinatorIsDown(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.begin()
		fault := x.leader.Inject(moldautest.Fault{Disconnect: true}, "WriteTxnMarkers")
		x.commit()
		x.coordinator.Kill()
		fault.Remove()
		x.wantRead(3 * cleanupInterval)
		x.coordinator.Start()
		x.wantRead(time.Minute, "inside", "behind")
	}, "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1")
}

// With transaction version 1, a commit marker that was delayed on an old connection must not commit the producer's next
// transaction.
func TestDelayedCommitMarkerDoesNotCommitNextTransaction(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.producer = x.client(kgo.TransactionalID("x"), kgo.MaxVersions(kversion.V3_5_0()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		x.begin()
		x.commit()
		x.begin()
		id, epoch, err := x.producer.ProducerID(x.t.Context())
		must.OK(x.t, err)
		late := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID:    id,
			ProducerEpoch: epoch,
			Committed:     true,
			Topics:        []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{x.partition}}},
		}}}
		resp, err := late.RequestWith(x.t.Context(), x.client(kgo.ClientID(fmt.Sprintf("broker-%d-txn-marker-sender",
			x.coordinator.ID()))).Broker(x.leader.ID()))
		must.OK(x.t, err)
		err = kerr.ErrorForCode(resp.Markers[0].Topics[0].Partitions[0].ErrorCode)
		if !errors.Is(err, kerr.RequestTimedOut) {
			x.t.Errorf("the late marker: %v", err)
		}
		must.OK(x.t, x.producer.EndTransaction(x.t.Context(), kgo.TryAbort))
		x.wantRead(time.Minute, "inside", "behind", "behind")
	})
}

func TestReadingRecordsWaitsForPendingCommitMarkers(t *testing.T) {
	t.Parallel()
	onThreeBrokers(t, func(x *txnFixture) {
		x.begin()
		x.leader.Inject(moldautest.Fault{Delay: time.Second}, "WriteTxnMarkers")
		x.commit()
		if got := len(x.leader.Records("t", 0)); got != 2 {
			x.t.Errorf("%d records, want 2", got)
		}
	})
}
