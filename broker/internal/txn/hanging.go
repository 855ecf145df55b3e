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
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// opening names a transaction's part in a partition by its first record.
type opening struct {
	tp     kafka.TopicPartition
	offset kafka.Offset
}

// lateAfter is Kafka's margin on transaction.max.timeout.ms, after which a transaction counts as late.
const lateAfter = 5 * time.Minute

// watchOpen looks at the transactions that are open in the partitions which this broker leads, and
// asks the coordinators about those that it has seen before.
//
// Differs from Kafka: a hanging transaction, which no coordinator is going to end, is ended by the leader within
// transaction.abort.timed.out.transaction.cleanup.interval.ms. There it holds back readers and
// compaction until an operator aborts it (KIP-664).
func (s *Service) watchOpen(ctx context.Context) {
	var since map[opening]time.Time
	for haste := s.awaitLook(ctx, 0); ctx.Err() == nil; haste = s.awaitLook(ctx, haste) {
		now, before := time.Now(), since
		since = map[opening]time.Time{}
		suspects, late := map[opening]producerstate.Entry{}, map[kafka.TopicPartition]bool{}
		for tp, e := range s.opts.Replicas.OpenTransactions() {
			o := opening{tp, e.CurrentTxnFirstOffset}
			since[o] = now
			if first, seen := before[o]; seen {
				since[o], suspects[o] = first, e
			}
			if now.Sub(since[o]) > s.opts.Config().TransactionMaxTimeout+lateAfter {
				late[tp] = true
			}
		}
		s.Stats.LatePartitions.Store(int64(len(late)))
		if len(suspects) == 0 {
			continue
		}
		if err := s.endHanging(ctx, suspects); err != nil && len(late) > 0 && ctx.Err() == nil {
			s.opts.Logger.Warn("Transactions are open for too long, and their coordinators cannot be asked", "partitions", len(late), "error", err,
				"hint", "see moldau transactions find-hanging")
		}
	}
}

// maxHaste is how often the time between two looks is halved after an election: from 5 s to 0.3 s.
const maxHaste = 4

// awaitLook waits for the next look, and gives the haste of the one after. Writes are lost in crashes, which
// elections follow: then it looks soon, since the time-out of what hangs is not known and may be short.
func (s *Service) awaitLook(ctx context.Context, haste int) int {
	usual := s.opts.Config().TransactionAbortTimedOutCleanupInterval / 2
	select {
	case <-s.elected:
		_ = pause.For(ctx, usual>>maxHaste)
		return maxHaste
	case <-time.After(usual >> haste):
	case <-ctx.Done():
	}
	return max(haste-1, 0)
}

// noteElections tells awaitLook of changes to coordinators, and to the partitions that this broker leads. There is
// no haste without verification: then only time lets this broker hear of the coordinator that a batch is from.
func (s *Service) noteElections(delta *metadata.Delta) {
	concerns := func(c metadata.TopicChange) bool {
		return c.New != nil && (c.New.Name == kafka.TransactionStateTopic ||
			slices.ContainsFunc(c.Partitions, func(id int32) bool { return c.New.Partition(id).Leader == s.opts.NodeID }))
	}
	if s.opts.Config().TransactionPartitionVerificationEnable && slices.ContainsFunc(delta.Topics(), concerns) {
		select {
		case s.elected <- struct{}{}:
		default:
		}
	}
}

// endHanging ends those of the suspects that are no coordinator's. A coordinator has a partition
// from before its first batch until after its marker. So if it does not have it now, and afterwards
// the producer's state in the partition is still what it was before, no marker is going to come.
func (s *Service) endHanging(ctx context.Context, suspects map[opening]producerstate.Entry) error {
	producers := map[kafka.ProducerID]bool{}
	for _, e := range suspects {
		producers[e.ProducerID] = true
	}
	known, err := s.inquire(ctx, producers)
	if err != nil {
		return err
	}
	var hanging []Markers
	for o, e := range suspects {
		t := known[e.ProducerID]
		if t != nil && t.Has(o.tp) && t.Epoch >= e.ProducerEpoch {
			continue
		}
		hanging = append(hanging, Markers{Partitions: []kafka.TopicPartition{o.tp}, Marker: coordinator.Marker{
			Producer:         txnstate.Producer{ID: e.ProducerID, Epoch: txnstate.Fencing(e.ProducerEpoch)},
			Committed:        t != nil && t.Committed(txnstate.Producer{ID: e.ProducerID, Epoch: e.ProducerEpoch}), // The marker was lost.
			CoordinatorEpoch: max(e.CoordinatorEpoch, 0), IfUnchanged: &e,
		}})
	}
	for i, failures := range s.WriteMarkers(ctx, hanging) {
		if m := hanging[i]; len(failures) == 0 { // The others have ended meanwhile, or are met again.
			s.Stats.HangingEnded.Add(1)
			s.opts.Logger.Warn("Ended a hanging transaction, which no coordinator knew of", "partition", m.Partitions[0].String(),
				"producer.id", int64(m.ID), "offset", int64(m.IfUnchanged.CurrentTxnFirstOffset), "committed", m.Committed,
				"hint", "readers go on by themselves; docs/ops/transactions.md says how it comes about")
		}
	}
	return nil
}

// inquire gives what the coordinators know of producers, if each partition of __transaction_state has
// answered, and in no older leader epoch than this broker knows: none newer can have verified a batch for it.
func (s *Service) inquire(ctx context.Context, producers map[kafka.ProducerID]bool) (map[kafka.ProducerID]*txnstate.Transaction, error) {
	known := map[kafka.ProducerID]*txnstate.Transaction{}
	topic := s.opts.Replicas.Image().Topic(kafka.TransactionStateTopic)
	if topic == nil {
		return known, nil
	}
	listings := map[kafka.NodeID]Listing{}
	for id := range int32(topic.NumPartitions()) {
		p := topic.Partition(id)
		if _, asked := listings[p.Leader]; !asked && p.Leader != kafka.NoNode {
			l, err := s.listingOf(ctx, p.Leader, producers)
			if err != nil {
				return nil, fmt.Errorf("ask broker %d: %w", p.Leader, err)
			}
			listings[p.Leader] = l
		}
		if epoch, ok := listings[p.Leader].LeaderEpochs[id]; !ok || epoch < p.LeaderEpoch {
			return nil, fmt.Errorf("%s-%d has no coordinator", topic.Name, id)
		}
	}
	for broker, l := range listings {
		for _, r := range l.Records {
			// A broker may list a partition that it does not know it has lost.
			if topic.Partition(kafka.CoordinatorPartition(r.TransactionalID, int32(topic.NumPartitions()))).Leader == broker {
				known[r.ID] = r.Transaction
			}
		}
	}
	return known, nil
}

func (s *Service) listingOf(ctx context.Context, broker kafka.NodeID, producers map[kafka.ProducerID]bool) (l Listing, err error) {
	if broker == s.opts.NodeID {
		return s.List(ctx, func(t *txnstate.Transaction) bool { return producers[t.ID] })
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.UnknownTags.Set(ListingTag, nil)
	for id := range producers {
		req.ProducerIDFilters = append(req.ProducerIDFilters, int64(id))
	}
	resp, err := s.inquiries.Do(ctx, broker, req)
	if err != nil {
		return l, err
	}
	listed := resp.(*kmsg.ListTransactionsResponse)
	if err := kerr.ErrorForCode(listed.ErrorCode); err != nil {
		return l, err
	}
	err = errors.New("a broker of Apache Kafka does not tell whether its list is complete")
	listed.UnknownTags.Each(func(tag uint32, content []byte) {
		if tag == ListingTag {
			l, err = decodeListing(content)
		}
	})
	return l, err
}
