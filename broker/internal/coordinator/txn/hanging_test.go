package txn

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
)

// writer is the producer of the open transaction in these tests.
var writer = txnstate.Producer{ID: 100, Epoch: 5}

// listingOf returns the other broker's response with one transaction of writer's producer ID.
func listingOf(
	id string, state kmsg.TransactionState, epoch kafka.ProducerEpoch, partitions ...kafka.TopicPartition,
) *kmsg.ListTransactionsResponse {
	t := &txnstate.Transaction{
		Producer: txnstate.Producer{ID: writer.ID, Epoch: epoch}, State: state, Partitions: partitions,
		Version: txnstate.V2, NextID: kafka.NoProducerID, NextEpoch: kafka.NoProducerEpoch,
	}
	return responseWith(Listing{
		Records:      []txnstate.Record{{TransactionalID: id, Transaction: t, ValueVersion: 1}},
		LeaderEpochs: map[int32]kafka.LeaderEpoch{1: 0},
	})
}

func responseWith(l Listing) *kmsg.ListTransactionsResponse {
	resp := kmsg.NewPtrListTransactionsResponse()
	resp.UnknownTags.Set(extension.TransactionListingTag, l.Encode())
	return resp
}

func (f *fixture) serveListing(resp *kmsg.ListTransactionsResponse) {
	serve(f, func(req *kmsg.ListTransactionsRequest) kmsg.Response {
		resp.Version = req.Version
		return resp
	})
}

func TestLeaderEndsOnlyTransactionsThatGetNoMarker(t *testing.T) {
	for name, test := range map[string]struct {
		response *kmsg.ListTransactionsResponse
		want     string
		// isRunning and fails describe the result of StillRunning.
		isRunning, fails bool
	}{
		"running":              {listingOf(remoteID, txnstate.Ongoing, 5, local), "open", true, false},
		"aborting":             {listingOf(remoteID, txnstate.PrepareAbort, 6, local), "open", false, false},
		"a lost commit marker": {listingOf(remoteID, txnstate.CompleteCommit, 6), "committed", true, false},
		"a lost abort marker":  {listingOf(remoteID, txnstate.CompleteAbort, 6), "aborted", false, false},
		"another partition":    {listingOf(remoteID, txnstate.Ongoing, 5, remote), "aborted", false, false},
		"an older epoch":       {listingOf(remoteID, txnstate.Ongoing, 4, local), "aborted", false, false},
		"a former coordinator": {listingOf(localID, txnstate.Ongoing, 5, local), "aborted", false, false},
		"a missing partition":  {responseWith(Listing{}), "open", false, true},
		"an old leader epoch": {
			responseWith(Listing{LeaderEpochs: map[int32]kafka.LeaderEpoch{1: -1}}), "open", false, true,
		},
		"Apache Kafka": {&kmsg.ListTransactionsResponse{}, "open", false, true},
		"an error":     {&kmsg.ListTransactionsResponse{ErrorCode: kerr.NotCoordinator.Code}, "open", false, true},
	} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			f.serveListing(test.response)
			open := []producerstate.Entry{{ProducerID: writer.ID, ProducerEpoch: writer.Epoch}}
			running, err := f.StillRunning(t.Context(), local, open, time.Now())
			if (len(running) == 1) != test.isRunning || (err != nil) != test.fails {
				t.Errorf("StillRunning returned %v, %v", running, err)
			}
			f.produce(writer)
			time.Sleep(f.opts.Config().TransactionAbortTimedOutCleanupInterval)
			wantEqual(t, "the transaction", f.outcome(), test.want)
			wantEqual(t, "it was counted", f.Stats.HangingEnded.Load() == 1, test.want != "open")
			wantEqual(t, "it awaits the second phase", f.AwaitsSecondPhase(local), false)
			f.logged.Want(f.t, "open for", 0)
		})
	}
}

func TestPreparedTransactionDoesNotProtectAHangingOne(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.serveListing(listingOf(remoteID, txnstate.Empty, 6))
		req := f.begin(local)
		f.produce(req.Producer)
		f.produce(writer)
		time.Sleep(10 * time.Second)
		wantEqual(t, "ended transactions", f.Stats.HangingEnded.Load(), 1)
		wantEqual(t, "the partition awaits the second phase", f.AwaitsSecondPhase(local), true)
		wantEqual(t, "another partition awaits it", f.AwaitsSecondPhase(remote), false)
		must.Get(f.EndTxn(t.Context(), req, txnstate.Commit))(t)
		time.Sleep(10 * time.Second)
		wantEqual(t, "the partition awaits it after the commit", f.AwaitsSecondPhase(local), false)
	})
}

func TestLateTransactionIsReported(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		f.configure(func(c *config.TransactionSettings) {
			c.TransactionAbortTimedOutCleanupInterval = 2 * time.Minute
		})
		time.Sleep(3 * time.Minute) // The scans slow down to one per minute.
		f.produce(writer)
		time.Sleep(time.Minute + f.opts.Config().TransactionMaxTimeout + lateTransactionMargin)
		wantEqual(t, "late partitions at the limit", f.Stats.LatePartitions.Load(), 0)
		f.logged.Want(f.t, "open for", 0)
		time.Sleep(2 * time.Minute)
		wantEqual(t, "late partitions", f.Stats.LatePartitions.Load(), 1)
		f.logged.Want(f.t, "could not be queried", 2)
		f.serveListing(listingOf(remoteID, txnstate.Ongoing, 5, local))
		time.Sleep(time.Minute)
		f.logged.Want(f.t, "could not be queried", 2)
		f.logged.Want(f.t, "longer than transaction.max.timeout.ms", 1)
	})
}

func TestScansAreMoreFrequentAfterARelevantElection(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		s := &Service{opts: f.opts, elected: make(chan struct{}, 1)}
		check := func(name string, change metadata.Record, want int) {
			s.signalElections(f.apply(change))
			wantEqual(t, "the speedup after "+name, s.waitForScan(t.Context(), 0), want)
		}
		check("a local election", election(local, self), maxSpeedup)
		check("a remote election", election(remote, other), 0)
		check("a coordinator's election", election(f.runtime.PartitionOf(remoteID), other), maxSpeedup)
		check("a deletion", &metadata.RemoveTopicRecord{TopicID: replicatest.TopicID("data")}, 0)
		f.configure(func(c *config.TransactionSettings) { c.TransactionPartitionVerificationEnable = false })
		check("an election without verification", election(f.runtime.PartitionOf(remoteID), other), 0)
		wantEqual(t, "the speedup after a scan", s.waitForScan(t.Context(), maxSpeedup), maxSpeedup-1)
	})
}
