package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/client"
)

// Transactor simulates an application with a transactional producer. Most of its transactions commit. At random it also
// aborts, crashes and restarts, abandons its transactional ID with a transaction open, or starts a second instance that
// fences the first. It is not safe for concurrent use.
type Transactor struct {
	History *Transactions
	// Name is the prefix of the transactional IDs.
	Name string
	// Version is the transaction protocol version: 1, or 2 for KIP-890.
	Version int
	// Partitions is the number of partitions of each topic.
	Partitions int32
	Timeout    time.Duration
	Random     *rand.Rand
	// Connect returns a new client with the given additional options.
	Connect func(...kgo.Opt) *kgo.Client

	client *kgo.Client // client is nil between a simulated crash of the application and its restart.
	// abandonedIDs is the number of transactional IDs that the application has abandoned.
	abandonedIDs int
}

// Step runs one transaction, or stops early when ctx ends. It reports whether the transaction committed. It returns an
// error only if the broker has violated a transactional guarantee. Error responses and timeouts do not cause an error.
func (a *Transactor) Step(ctx context.Context) (commits bool, anomaly error) {
	if a.client == nil && !a.start(ctx) || a.client.BeginTransaction() != nil {
		a.Close()
		return false, nil
	}
	t := a.History.begin(a.id(), a.Random.IntN(3) == 0)
	if a.write(ctx, a.client, t) != nil || t.hasOffset && a.commitOffset(ctx, t) != nil {
		a.end(ctx, kgo.TryAbort)
		return false, nil
	}
	switch n := a.Random.IntN(40); {
	case n < 1:
		a.abandonedIDs++
		a.Close()
	case n < 3:
		a.Close()
	case n < 6:
		return false, a.commitAsZombie(ctx, t)
	case n < 14:
		a.end(ctx, kgo.TryAbort)
	default:
		a.History.setState(t, inDoubt)
		commits = a.end(ctx, kgo.TryCommit)
		if commits {
			a.History.setState(t, committed)
		}
	}
	return commits, nil
}

// Close simulates a crash of the application. The next Step starts a new producer.
func (a *Transactor) Close() {
	if a.client != nil {
		a.client.Close()
		a.client = nil
	}
}

func (a *Transactor) id() string { return fmt.Sprintf("%s.%d", a.Name, a.abandonedIDs) }

// start initializes a new producer, which fences the earlier producers with the same ID. It reports whether it
// succeeded.
func (a *Transactor) start(ctx context.Context) bool {
	versions := kversion.V4_0_0()
	if a.Version == 1 {
		versions = kversion.V3_7_0()
	}
	a.client = a.Connect(kgo.TransactionalID(a.id()), kgo.TransactionTimeout(a.Timeout), kgo.MaxVersions(versions),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if _, _, err := a.client.ProducerID(ctx); err != nil {
		a.Close()
	}
	return a.client != nil
}

// write produces 1 to 5 records and returns nil if all of them are acknowledged. Half of the records have a key that no
// other transaction uses, so that compaction cannot hide their loss.
func (a *Transactor) write(ctx context.Context, cl *kgo.Client, t *transaction) error {
	topics, results := a.History.Topics(), make(chan error, 1+a.Random.IntN(5))
	for range cap(results) {
		s := slot{Partition{topics[a.Random.IntN(len(topics))], a.Random.Int32N(a.Partitions)}, t.name}
		if n := a.Random.IntN(20); n < 10 {
			s.key = fmt.Sprint(n)
		}
		cl.Produce(ctx, a.History.write(t, s), func(r *kgo.Record, err error) {
			if err == nil {
				a.History.acked(r)
			}
			results <- err
		})
	}
	err := cl.Flush(ctx)
	for i := 0; i < cap(results) && err == nil; i++ {
		err = <-results
	}
	return err
}

func (a *Transactor) commitOffset(ctx context.Context, t *transaction) error {
	producerID, epoch, err := a.client.ProducerID(ctx)
	if err != nil {
		return err
	}
	if a.Version == 1 {
		add := kmsg.AddOffsetsToTxnRequest{
			TransactionalID: a.id(),
			ProducerID:      producerID,
			ProducerEpoch:   epoch,
			Group:           t.name,
		}
		_, err := add.RequestWith(ctx, a.client)
		if err != nil {
			// Ignore the error code of AddOffsetsToTxn on purpose. If the broker rejects that request, it must also
			// reject the following TxnOffsetCommit.
			return err
		}
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID = a.id()
	req.ProducerID = producerID
	req.ProducerEpoch = epoch
	req.Group = t.name
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic:      a.History.Topics()[0],
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
	}}
	resp, err := req.RequestWith(ctx, a.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// end commits or aborts the transaction and reports whether that succeeded. After a failure the application restarts.
func (a *Transactor) end(ctx context.Context, how kgo.TransactionEndTry) bool {
	err := ctx.Err()
	if err == nil && how == kgo.TryCommit {
		err = client.CommitTransaction(ctx, a.client)
	} else if err == nil {
		err = a.client.EndTransaction(ctx, how)
	}
	if err != nil {
		a.Close()
	}
	return a.client != nil
}

// commitAsZombie starts a new producer and then tries to commit with the old, fenced producer. It returns an error if
// the commit succeeds.
func (a *Transactor) commitAsZombie(ctx context.Context, t *transaction) error {
	zombie := a.client
	defer zombie.Close()
	if !a.start(ctx) {
		return nil
	}
	a.History.setState(t, fenced)
	if a.Random.IntN(2) == 0 && a.write(ctx, zombie, t) != nil || client.CommitTransaction(ctx, zombie) != nil {
		return nil
	}
	return fmt.Errorf("%w: the commit of %s is acknowledged", errZombie, t.name)
}
