package txn

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Describe returns the committed state of a transactional ID, or TRANSACTIONAL_ID_NOT_FOUND.
func (s *Service) Describe(ctx context.Context, id string) (*txnstate.Transaction, error) {
	if !isValidID(id) {
		return nil, kerr.InvalidRequest
	}
	var t *txnstate.Transaction
	if err := coordinator.Wait(ctx, func(done func(error)) {
		s.runtime.Read(s.runtime.PartitionOf(id), func(sh *shard) { t = sh.Get(id) }, done)
	}); err != nil {
		return nil, responseError(err)
	}
	if t == nil {
		return nil, kerr.TransactionalIDNotFound
	}
	return t, nil
}

// Listing holds the transactions that one broker coordinates.
type Listing struct {
	// Records holds one record per transaction, sorted by transactional ID.
	Records []txnstate.Record
	// LeaderEpochs holds the leader epoch of each __transaction_state partition that the listing covers.
	LeaderEpochs map[int32]kafka.LeaderEpoch
}

// List returns the transactions for which matches returns true. It fails with COORDINATOR_LOAD_IN_PROGRESS while a
// partition is loading. matches runs on the event loops and must be fast.
func (s *Service) List(ctx context.Context, matches func(*txnstate.Transaction) bool) (Listing, error) {
	tps := s.runtime.Partitions()
	found := make([][]txnstate.Record, len(tps))
	epochs := make([]kafka.LeaderEpoch, len(tps))
	errs := coordinator.WaitAll(ctx, len(tps), func(i int, done func(error)) {
		s.runtime.Read(tps[i], func(sh *shard) {
			epochs[i] = sh.leaderEpoch()
			for id, t := range sh.All() {
				if matches(t) {
					found[i] = append(found[i], txnstate.Record{TransactionalID: id, Transaction: t, ValueVersion: 1})
				}
			}
		}, done)
	})
	l := Listing{LeaderEpochs: map[int32]kafka.LeaderEpoch{}}
	for i, err := range errs {
		switch {
		case err == nil:
			l.Records = append(l.Records, found[i]...)
			l.LeaderEpochs[tps[i].Partition] = epochs[i]
		// Skip this __transaction_state partition, because it has moved to another broker.
		case !errors.Is(err, kerr.NotCoordinator):
			return Listing{}, responseError(err)
		}
	}
	sorts.SortFunc(l.Records, func(a, b txnstate.Record) int {
		return strings.Compare(a.TransactionalID, b.TransactionalID)
	})
	return l, nil
}

// Encode serializes l as the value of extension.TransactionListingTag, a tagged field of ListTransactions. Moldau
// brokers use that field to ask each other for all transactions of a coordinator. The standard response cannot prove
// that a producer has no transaction, because it silently omits partitions that have moved and IDs that ACLs hide.
// Apache Kafka ignores the field. The format is:
//
//	int32 count | partition int32, leader epoch int32 ... | int32 count | key bytes, value bytes ...
func (l Listing) Encode() []byte {
	b := kbin.AppendArrayLen(nil, len(l.LeaderEpochs))
	for partition, epoch := range l.LeaderEpochs {
		b = kbin.AppendInt32(kbin.AppendInt32(b, partition), int32(epoch))
	}
	b = kbin.AppendArrayLen(b, len(l.Records))
	for _, r := range l.Records {
		key, value := txnstate.Codec{}.Encode(r)
		b = kbin.AppendBytes(kbin.AppendBytes(b, key), value)
	}
	return b
}

func decodeListing(b []byte) (Listing, error) {
	l := Listing{LeaderEpochs: map[int32]kafka.LeaderEpoch{}}
	in := kbin.Reader{Src: b}
	for range in.ArrayLen() {
		partition := in.Int32()
		l.LeaderEpochs[partition] = kafka.LeaderEpoch(in.Int32())
	}
	for range in.ArrayLen() {
		r, err := txnstate.Codec{}.Decode(in.Bytes(), in.Bytes())
		if err != nil {
			return Listing{}, err
		}
		if r.Transaction != nil {
			l.Records = append(l.Records, r)
		}
	}
	return l, in.Complete()
}
