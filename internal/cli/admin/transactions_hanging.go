package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newTransactionsFindHanging() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "find-hanging [TOPIC]...",
		Short: "Find transactions that no coordinator will end",
		Long:  "Find transactions that are open in a partition although no coordinator tracks them there\n(KIP-664), in the given topics or in all. They hold back read_committed consumers and\ncompaction. The exit code is 1 if there are any.\n\nCoordinators report only the transactional ids that you may describe, so the open\ntransactions of other ids appear to hang.",
		Example: `  moldau transactions find-hanging
  moldau transactions find-hanging orders __consumer_offsets`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(findHanging),
	}
	cmdline.NamedBy(cmd, "topic")
	return cmd
}

// producerKey identifies a producer in a partition.
type producerKey struct {
	topic      string
	partition  int32
	producerID int64
}

// openTransactions returns the producers that have an open transaction, as reported by the partition leaders.
func (s *session) openTransactions(ctx context.Context, partitions kadm.TopicsSet) (open map[producerKey]kadm.DescribedProducer, failed failures) {
	if len(partitions) == 0 {
		return nil, nil
	}
	open = map[producerKey]kadm.DescribedProducer{}
	described, err := s.admin.DescribeProducers(ctx, partitions)
	failed.add(cmdline.KafkaError(err, ""), "describe producers")
	for _, d := range described.SortedPartitions() {
		failed.add(cmdline.KafkaError(d.Err, d.ErrMessage), "describe the producers of %s-%d", d.Topic, d.Partition)
		for id, p := range d.ActiveProducers {
			if p.CurrentTxnStartOffset >= 0 {
				open[producerKey{d.Topic, d.Partition, id}] = p
			}
		}
	}
	return open, failed
}

// OpenTransaction is a transaction that is open in one partition. LastTimestamp is in Unix milliseconds.
type OpenTransaction struct {
	Topic            string `json:"topic"`
	Partition        int32  `json:"partition"`
	StartOffset      int64  `json:"startOffset"`
	ProducerID       int64  `json:"producerId"`
	ProducerEpoch    int16  `json:"producerEpoch"`
	CoordinatorEpoch int32  `json:"coordinatorEpoch"`
	LastTimestamp    int64  `json:"lastTimestamp"`

	// owner is the transactional ID whose coordinator will end the transaction. It is empty if the transaction hangs.
	owner string
}

// partitionTransactions returns the transactions that are open both before and after the coordinators are queried. A
// transaction without an owner therefore really hangs and has not just ended, so no minimum age is needed.
func (s *session) partitionTransactions(ctx context.Context, partitions kadm.TopicsSet) ([]OpenTransaction, failures, error) {
	all := []OpenTransaction{}
	before, failed := s.openTransactions(ctx, partitions)
	if len(before) == 0 {
		return all, failed, nil
	}
	var producerIDs []int64
	var affected kadm.TopicsSet
	for at := range before {
		producerIDs = append(producerIDs, at.producerID)
		affected.Add(at.topic, at.partition)
	}
	names, err := s.listTransactionalIDs(ctx, producerIDs)
	if err != nil {
		return nil, nil, err
	}
	known, err := s.readTransactions(ctx, names)
	if err != nil {
		return nil, nil, err
	}
	owners := map[producerKey]string{}
	for _, t := range known {
		t.partitions.Each(func(topic string, partition int32) {
			owners[producerKey{topic, partition, t.ProducerID}] = t.TransactionalID
		})
	}
	after, failedAfter := s.openTransactions(ctx, affected)
	for at, p := range after {
		if was, ok := before[at]; ok && was.CurrentTxnStartOffset == p.CurrentTxnStartOffset {
			all = append(all, OpenTransaction{
				p.Topic, p.Partition, p.CurrentTxnStartOffset, p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch, p.LastTimestamp, owners[at],
			})
		}
	}
	slices.SortFunc(all, func(a, b OpenTransaction) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition), cmp.Compare(a.StartOffset, b.StartOffset))
	})
	return all, append(failed, failedAfter...), nil
}

func findHanging(ctx context.Context, s *session, args []string) error {
	names, failed, details, err := s.pickTopics(ctx, &selection{}, args)
	if err != nil || len(failed) > 0 {
		return s.finish(err, failed)
	}
	if len(args) > 0 {
		details = filterTopics(details, names)
	}
	rows, failed, err := s.partitionTransactions(ctx, details.TopicsSet())
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(t OpenTransaction) bool { return t.owner != "" })
	if len(rows) > 0 {
		failed = append(failed, cmdline.WithHint(fmt.Errorf("found %s", human.Count(len(rows), "hanging transaction")),
			"'moldau transactions abort --topic %s --partition %d --start-offset %d' ends the first", rows[0].Topic, rows[0].Partition, rows[0].StartOffset))
	} else if len(failed) == 0 {
		s.env.Notef("no transaction hangs")
	}
	return s.finish(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">START OFFSET", ">PRODUCER", ">EPOCH", "LAST RECORD")
		for _, t := range rows {
			table.Row(t.Topic, t.Partition, t.StartOffset, t.ProducerID, t.ProducerEpoch, human.Timestamp(t.LastTimestamp))
		}
		return table.WriteDone()
	}), failed)
}
