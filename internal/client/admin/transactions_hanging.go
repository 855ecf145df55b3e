package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// OpenTransaction is a transaction that is open in one partition. LastTimestamp is in Unix milliseconds.
type OpenTransaction struct {
	Topic            string `json:"topic"`
	Partition        int32  `json:"partition"`
	StartOffset      int64  `json:"startOffset"`
	ProducerID       int64  `json:"producerId"`
	ProducerEpoch    int16  `json:"producerEpoch"`
	CoordinatorEpoch int32  `json:"coordinatorEpoch"`
	LastTimestamp    int64  `json:"lastTimestamp"`

	// owner is the transactional ID under which a coordinator tracks this transaction. It is empty for a hanging
	// transaction, which no coordinator tracks.
	owner string
	// isTwoPhase indicates that the owner uses two-phase commit.
	isTwoPhase bool
}

// FindHangingTransactions returns the transactions that are open in a partition but that no coordinator tracks for it
// (KIP-664). It searches the given topics, or all topics if none is given. It also returns ErrPartial if it finds a
// hanging transaction or cannot search a partition.
//
// A transaction is wrongly reported as hanging if the user may not describe its transactional ID, because coordinators
// hide such IDs.
func (cl *Client) FindHangingTransactions(ctx context.Context, topics []string) (_ []OpenTransaction, err error) {
	defer convertError(&err)
	names, failed, details, err := cl.selectTopics(ctx, Selection{Names: topics})
	if err != nil || len(failed) > 0 {
		return nil, cmp.Or(err, failed.fatalError())
	}
	if len(topics) > 0 {
		details = filterTopics(details, names)
	}
	rows, failed, err := cl.partitionTransactions(ctx, details.TopicsSet())
	if err != nil {
		return nil, err
	}
	cl.warnOfTwoPhaseCommits(rows)
	rows = slices.DeleteFunc(rows, func(t OpenTransaction) bool { return t.owner != "" })
	if len(rows) > 0 {
		failed = append(failed, withHint(fmt.Errorf("found %s", human.Count(len(rows), "hanging transaction")),
			"'moldau transactions abort --topic %s --partition %d --start-offset %d' ends the first",
			rows[0].Topic, rows[0].Partition, rows[0].StartOffset))
	}
	return rows, failed.partialError()
}

// warnOfTwoPhaseCommits names the transactions that do not hang, but can block consumers for just as long.
func (cl *Client) warnOfTwoPhaseCommits(open []OpenTransaction) {
	owners := map[string]bool{}
	for _, t := range open {
		if t.isTwoPhase {
			owners[t.owner] = true
		}
	}
	for _, id := range sorts.SortedKeys(owners) {
		cl.warnf("the open transaction of %q is part of a two-phase commit: "+
			"it holds back read_committed consumers until its application commits or aborts it", id)
	}
}

// producerKey identifies a producer in a partition.
type producerKey struct {
	topic      string
	partition  int32
	producerID int64
}

// openTransactions returns the producers that have an open transaction, as reported by the partition leaders.
func (cl *Client) openTransactions(
	ctx context.Context, partitions kadm.TopicsSet,
) (open map[producerKey]kadm.DescribedProducer, failed failures) {
	if len(partitions) == 0 {
		return nil, nil
	}
	open = map[producerKey]kadm.DescribedProducer{}
	described, err := cl.kadm.DescribeProducers(ctx, partitions)
	failed.add(client.ExplainError(err, ""), "describe producers")
	for _, d := range described.SortedPartitions() {
		failed.add(client.ExplainError(d.Err, d.ErrMessage), "describe the producers of %s-%d", d.Topic, d.Partition)
		for id, p := range d.ActiveProducers {
			if p.CurrentTxnStartOffset >= 0 {
				open[producerKey{d.Topic, d.Partition, id}] = p
			}
		}
	}
	return open, failed
}

// partitionTransactions returns the open transactions of the given partitions. Each result includes the transactional
// ID, if a transaction coordinator knows the transaction.
//
// It queries the partition leaders, then the coordinators, and then the leaders again. It keeps only the transactions
// that were open both times, so that a transaction that has just ended is not reported as hanging.
func (cl *Client) partitionTransactions(
	ctx context.Context, partitions kadm.TopicsSet,
) ([]OpenTransaction, failures, error) {
	all := []OpenTransaction{}
	before, failed := cl.openTransactions(ctx, partitions)
	if len(before) == 0 {
		return all, failed, nil
	}
	var producerIDs []int64
	var affected kadm.TopicsSet
	for at := range before {
		producerIDs = append(producerIDs, at.producerID)
		affected.Add(at.topic, at.partition)
	}
	names, err := cl.listTransactionalIDs(ctx, producerIDs)
	if err != nil {
		return nil, nil, err
	}
	known, err := cl.readTransactions(ctx, names)
	if err != nil {
		return nil, nil, err
	}
	owners := map[producerKey]Transaction{}
	for _, t := range known {
		t.partitions.Each(func(topic string, partition int32) {
			owners[producerKey{topic, partition, t.ProducerID}] = t
		})
	}
	after, failedAfter := cl.openTransactions(ctx, affected)
	for at, p := range after {
		if was, ok := before[at]; ok && was.CurrentTxnStartOffset == p.CurrentTxnStartOffset {
			all = append(all, OpenTransaction{
				p.Topic, p.Partition, p.CurrentTxnStartOffset, p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch,
				p.LastTimestamp, owners[at].TransactionalID, owners[at].TwoPhaseCommit,
			})
		}
	}
	sorts.SortFunc(all, func(a, b OpenTransaction) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition),
			cmp.Compare(a.StartOffset, b.StartOffset))
	})
	return all, append(failed, failedAfter...), nil
}
