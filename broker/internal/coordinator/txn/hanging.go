package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// openTxn identifies an open transaction in a partition by its first offset.
type openTxn struct {
	tp     kafka.TopicPartition
	offset kafka.Offset
}

// lateTransactionMargin is the margin that Kafka adds to transaction.max.timeout.ms before it counts a transaction as
// late.
const lateTransactionMargin = 5 * time.Minute

// scanOpenTransactions periodically scans the partitions that this broker leads for open transactions. It queries the
// coordinators about any transaction that was also open in the previous scan.
//
// Differs from Kafka: a partition leader ends a hanging transaction, which no coordinator will complete, within
// transaction.abort.timed.out.transaction.cleanup.interval.ms. In Kafka such a transaction blocks read_committed
// consumers and compaction until an operator aborts it (KIP-664).
func (s *Service) scanOpenTransactions(ctx context.Context) {
	var since map[openTxn]time.Time
	for speedup := s.waitForScan(ctx, 0); ctx.Err() == nil; speedup = s.waitForScan(ctx, speedup) {
		now, before := time.Now(), since
		since = map[openTxn]time.Time{}
		suspects := map[openTxn]producerstate.Entry{}
		late := map[kafka.TopicPartition]bool{}
		for tp, e := range s.opts.Replicas.OpenTransactions() {
			o := openTxn{tp, e.CurrentTxnFirstOffset}
			since[o] = now
			if first, seen := before[o]; seen {
				since[o] = first
				suspects[o] = e
			}
			if now.Sub(since[o]) > s.opts.Config().TransactionMaxTimeout+lateTransactionMargin {
				late[tp] = true
			}
		}
		if n := int64(len(late)); s.Stats.LatePartitions.Swap(n) < n {
			s.opts.Logger.Warn("Transactions have been open for longer than transaction.max.timeout.ms, and hold back "+
				"read_committed consumers, mirrors, SQL and tables",
				"partitions", n, "hint", "run moldau transactions find-hanging")
		}
		if len(suspects) == 0 {
			atomicptr.Store(&s.awaitingCommit, nil)
			continue
		}
		if err := s.endHanging(ctx, suspects); err != nil && len(late) > 0 && ctx.Err() == nil {
			s.opts.Logger.Warn("Transactions have been open for too long, and their coordinators could not be queried",
				"partitions", len(late), "error", err,
				"hint", "run moldau transactions find-hanging")
		}
	}
}

// AwaitsSecondPhase reports whether this broker leads the partition, and has found the same transaction with two-phase
// commit open there in its last two scans.
func (s *Service) AwaitsSecondPhase(tp kafka.TopicPartition) bool {
	partitions := atomicptr.Load(&s.awaitingCommit)
	return partitions != nil && (*partitions)[tp]
}

// maxSpeedup controls how much more often the broker scans for hanging transactions after a leader election. The scan
// interval is divided by 2^maxSpeedup, by default from 5 s to 0.3 s.
const maxSpeedup = 4

// waitForScan waits until the next scan for hanging transactions is due. It divides the scan interval by 2^speedup, and
// returns the speedup for the next call.
//
// A leader election sets speedup to its maximum, and each later scan decrements it. Scans are more frequent then,
// because the election may follow a crash that left a transaction hanging. That transaction's timeout is unknown and
// may be short.
func (s *Service) waitForScan(ctx context.Context, speedup int) int {
	interval := s.opts.Config().TransactionAbortTimedOutCleanupInterval / 2
	select {
	case <-s.elected:
		_ = pause.For(ctx, interval>>maxSpeedup)
		return maxSpeedup
	case <-time.After(interval >> speedup):
	case <-ctx.Done():
	}
	return max(speedup-1, 0)
}

// signalElections speeds up the scan for hanging transactions after a metadata change that affects __transaction_state
// or a partition that this broker leads.
//
// It does nothing if transaction verification is disabled. Without verification, this broker can accept a batch before
// it knows the producer's current coordinator. The full scan interval gives its metadata time to catch up.
func (s *Service) signalElections(delta *metadata.Delta) {
	isRelevant := func(c metadata.TopicChange) bool {
		return c.New != nil && (c.New.Name == kafka.TransactionStateTopic ||
			slices.ContainsFunc(c.Partitions, func(id int32) bool {
				return c.New.Partition(id).Leader == s.opts.NodeID
			}))
	}
	if s.opts.Config().TransactionPartitionVerificationEnable && slices.ContainsFunc(delta.Topics(), isRelevant) {
		select {
		case s.elected <- struct{}{}:
		default:
		}
	}
}

// endHanging writes a transaction marker for each transaction in suspects that no coordinator knows about.
//
// A coordinator lists a partition in a transaction from before the first batch is written until after the marker is
// written. If the coordinator does not list the partition but the transaction is still open there, no marker will ever
// arrive.
func (s *Service) endHanging(ctx context.Context, suspects map[openTxn]producerstate.Entry) error {
	producers := map[kafka.ProducerID]bool{}
	for _, e := range suspects {
		producers[e.ProducerID] = true
	}
	known, err := s.queryCoordinators(ctx, producers)
	if err != nil {
		return err
	}
	var hanging []Markers
	awaitingCommit := map[kafka.TopicPartition]bool{}
	for o, e := range suspects {
		t, writer := known[e.ProducerID], txnstate.Producer{ID: e.ProducerID, Epoch: e.ProducerEpoch}
		if t != nil && t.ID == writer.ID && t.Has(o.tp) && t.Epoch >= writer.Epoch {
			awaitingCommit[o.tp] = awaitingCommit[o.tp] || t.IsTwoPhase()
			continue
		}
		hanging = append(hanging, Markers{Partitions: []kafka.TopicPartition{o.tp}, Marker: coordinator.Marker{
			Producer: txnstate.Producer{ID: e.ProducerID, Epoch: txnstate.FencingEpoch(e.ProducerEpoch)},
			// End the hanging transaction with a commit marker only if the coordinator committed it, which means that
			// the original marker was lost. Otherwise abort it.
			Committed:        t != nil && t.IsCommitted(writer, o.tp),
			CoordinatorEpoch: max(e.CoordinatorEpoch, 0), IfUnchanged: &e,
		}})
	}
	atomicptr.Store(&s.awaitingCommit, &awaitingCommit)
	for i, failures := range s.WriteMarkers(ctx, hanging) {
		m := hanging[i]
		if len(failures) == 0 {
			// Count and log only the markers that were written. If a write failed, either the transaction has ended in
			// the meantime or the next scan for hanging transactions will find it again.
			s.Stats.HangingEnded.Add(1)
			s.opts.Logger.Warn("Ended a hanging transaction that no coordinator was tracking",
				"partition", m.Partitions[0].String(),
				"producer.id", int64(m.ID), "offset", int64(m.IfUnchanged.CurrentTxnFirstOffset),
				"committed", m.Committed,
				"hint", "consumers resume automatically; see docs/guides/transactions.md for the possible causes")
		}
	}
	return nil
}

// StillRunning takes the open transactions of a partition that has lost the end of its log, and returns the producers
// of those that their coordinators are still running, or are known to have committed. The latter get their markers from
// the scan for hanging transactions. The transactions were still open at openAt, which is zero if that is unknown.
func (s *Service) StillRunning(
	ctx context.Context, tp kafka.TopicPartition, open []producerstate.Entry, openAt time.Time,
) (running []kafka.ProducerID, _ error) {
	if len(open) == 0 {
		return nil, nil
	}
	producers := map[kafka.ProducerID]bool{}
	for _, e := range open {
		producers[e.ProducerID] = true
	}
	known, err := s.queryCoordinators(ctx, producers)
	if err != nil {
		return nil, fmt.Errorf("ask the coordinators about the open transactions: %w", err)
	}
	for _, e := range open {
		t, writer := known[e.ProducerID], txnstate.Producer{ID: e.ProducerID, Epoch: e.ProducerEpoch}
		if t != nil && (t.IsRunning(writer, tp, openAt.UnixMilli()) || t.IsCommitted(writer, tp)) {
			running = append(running, e.ProducerID)
		}
	}
	return running, nil
}

// queryCoordinators returns the transaction coordinators' state for the given producers.
//
// To avoid trusting a stale coordinator, it fails unless every partition of __transaction_state responds with a leader
// epoch at least as new as the one in this broker's metadata. That is sufficient, because this broker sends its
// verification requests only to coordinators that are in its metadata.
func (s *Service) queryCoordinators(
	ctx context.Context, producers map[kafka.ProducerID]bool,
) (map[kafka.ProducerID]*txnstate.Transaction, error) {
	known := map[kafka.ProducerID]*txnstate.Transaction{}
	topic := s.opts.Replicas.Image().Topic(kafka.TransactionStateTopic)
	if topic == nil {
		return known, nil
	}
	listings := map[kafka.NodeID]Listing{}
	for id := range int32(topic.NumPartitions()) {
		p := topic.Partition(id)
		if _, queried := listings[p.Leader]; !queried && p.Leader != kafka.NoNode {
			l, err := s.fetchListing(ctx, p.Leader, producers)
			if err != nil {
				return nil, fmt.Errorf("list the transactions of broker %d: %w", p.Leader, err)
			}
			listings[p.Leader] = l
		}
		if epoch, ok := listings[p.Leader].LeaderEpochs[id]; !ok || epoch < p.LeaderEpoch {
			return nil, fmt.Errorf("%s-%d has no coordinator", topic.Name, id)
		}
	}
	for broker, l := range listings {
		for _, r := range l.Records {
			// Ignore transactions reported by a broker that, according to the metadata, no longer leads their
			// __transaction_state partition.
			if topic.Partition(kafka.CoordinatorPartition(r.TransactionalID,
				int32(topic.NumPartitions()))).Leader == broker {
				known[r.ID], known[r.LastKeptCommit().ID] = r.Transaction, r.Transaction
			}
		}
	}
	return known, nil
}

func (s *Service) fetchListing(
	ctx context.Context, broker kafka.NodeID, producers map[kafka.ProducerID]bool,
) (l Listing, err error) {
	if broker == s.opts.NodeID {
		return s.List(ctx, func(t *txnstate.Transaction) bool {
			return producers[t.ID] || producers[t.LastKeptCommit().ID]
		})
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.UnknownTags.Set(extension.TransactionListingTag, nil)
	for id := range producers {
		req.ProducerIDFilters = append(req.ProducerIDFilters, int64(id))
	}
	resp, err := s.listClient.Do(ctx, broker, req)
	if err != nil {
		return l, err
	}
	listed := resp.(*kmsg.ListTransactionsResponse)
	if err := kerr.ErrorForCode(listed.ErrorCode); err != nil {
		return l, err
	}
	err = errors.New("the broker runs Apache Kafka, which does not report whether its transaction list is complete")
	listed.UnknownTags.Each(func(tag uint32, content []byte) {
		if tag == extension.TransactionListingTag {
			l, err = decodeListing(content)
		}
	})
	return l, err
}
