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
)

// Transactor is an application with a transactional producer. Mostly it commits. It also aborts,
// crashes and comes back, goes away for good with a transaction open, and is started a second
// time while it runs. It is not safe for concurrent use.
type Transactor struct {
	History *Transactions
	// Name begins its transactional ids.
	Name string
	// Version is that of the transaction protocol: 1, or 2 for KIP-890.
	Version int
	// Partitions is how many each topic has.
	Partitions int32
	Timeout    time.Duration
	Random     *rand.Rand
	// Connect returns a client with these options, too.
	Connect func(...kgo.Opt) *kgo.Client

	client *kgo.Client // nil while it is down.
	// departures counts the transactional ids that it has left behind.
	departures int
}

// Step runs one transaction, for as long as ctx lives. The error is an anomaly, and never the
// refusal or silence of a broker.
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
		a.departures++
		a.Close()
	case n < 3:
		a.Close()
	case n < 6:
		return false, a.haunt(ctx, t)
	case n < 14:
		a.end(ctx, kgo.TryAbort)
	default:
		a.History.decide(t, inDoubt)
		if commits = a.end(ctx, kgo.TryCommit); commits {
			a.History.decide(t, committed)
		}
	}
	return commits, nil
}

// Close is a crash: the next Step starts again.
func (a *Transactor) Close() {
	if a.client != nil {
		a.client.Close()
		a.client = nil
	}
}

func (a *Transactor) id() string { return fmt.Sprintf("%s.%d", a.Name, a.departures) }

// start reports whether there is a new producer, so that those before it are fenced.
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

// write returns nil when all of some records are acknowledged. Half of the keys come only once, so
// that compaction hides no loss.
func (a *Transactor) write(ctx context.Context, cl *kgo.Client, t *transaction) error {
	topics, answers := a.History.Topics(), make(chan error, 1+a.Random.IntN(5))
	for range cap(answers) {
		s := slot{Partition{topics[a.Random.IntN(len(topics))], a.Random.Int32N(a.Partitions)}, t.name}
		if n := a.Random.IntN(20); n < 10 {
			s.key = fmt.Sprint(n)
		}
		cl.Produce(ctx, a.History.write(t, s), func(r *kgo.Record, err error) {
			if err == nil {
				a.History.acked(r)
			}
			answers <- err
		})
	}
	err := cl.Flush(ctx)
	for i := 0; i < cap(answers) && err == nil; i++ {
		err = <-answers
	}
	return err
}

func (a *Transactor) commitOffset(ctx context.Context, t *transaction) error {
	producerID, epoch, err := a.client.ProducerID(ctx)
	if err != nil {
		return err
	}
	if a.Version == 1 {
		add := kmsg.AddOffsetsToTxnRequest{TransactionalID: a.id(), ProducerID: producerID, ProducerEpoch: epoch, Group: t.name}
		if _, err := add.RequestWith(ctx, a.client); err != nil { // After a refusal, the commit has to be refused as well.
			return err
		}
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = a.id(), producerID, epoch, t.name
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: a.History.Topics()[0], Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
	}}
	resp, err := req.RequestWith(ctx, a.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// end reports whether the transaction has ended that way. If not, the application starts again.
func (a *Transactor) end(ctx context.Context, how kgo.TransactionEndTry) bool {
	if ctx.Err() != nil || a.client.EndTransaction(ctx, how) != nil {
		a.Close()
	}
	return a.client != nil
}

// haunt has a producer go on after its successor has started.
func (a *Transactor) haunt(ctx context.Context, t *transaction) error {
	zombie := a.client
	defer zombie.Close()
	if !a.start(ctx) {
		return nil
	}
	a.History.decide(t, fenced)
	if a.Random.IntN(2) == 0 && a.write(ctx, zombie, t) != nil || zombie.EndTransaction(ctx, kgo.TryCommit) != nil {
		return nil
	}
	return fmt.Errorf("%w: the commit of %s is acknowledged", errZombie, t.name)
}
