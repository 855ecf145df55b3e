package store

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/engine/scan"
	"moldau.dev/moldau/internal/sql/types"
)

// maxDefinitionSize limits one record in bytes. It fits the default max.message.bytes.
const maxDefinitionSize = 900 << 10

// Decision returns the records to write in a state. It is called again whenever the state has changed, so its side
// effects must be idempotent.
type Decision func(*definitions.State) ([]definitions.Record, error)

// Change writes the records of a decision atomically, and only if no node has written since the state that the decision
// has seen. It returns when the change is visible to Sync on all nodes. It returns an error of the decision unchanged.
// After another error, the outcome may be unknown.
//
// All nodes use the same transactional ID. A writer takes these steps:
//
//  1. It initializes a new producer. This fences all earlier writers, and completes or aborts their transactions.
//  2. It reads the topic to its end, and decides.
//  3. It commits the records. If another writer has taken step 1 in the meantime, the commit fails, and the writer
//     starts again after a random delay.
//
// A commit can succeed and yet return an error, if its response is lost. Before it decides again, the writer therefore
// checks whether its earlier records are committed.
func (s *Store) Change(ctx context.Context, decide Decision) error {
	return s.ChangeWith(ctx, nil, decide)
}

// ChangeWith is like Change, but also writes records to other topics in the same transaction.
func (s *Store) ChangeWith(ctx context.Context, others []*kgo.Record, decide Decision) error {
	c := change{Store: s, decide: decide, others: others}
	// A statement that is wrong or changes nothing does not disturb the other writers.
	if err := c.decideAtEnd(ctx); err != nil || c.isEmpty() {
		return cmp.Or(err, c.rejection)
	}
	if err := s.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.writing.Release(1)
	if s.latest.Load().topicID == [16]byte{} {
		err := s.config.CreateTopic(ctx, map[string]string{
			"cleanup.policy": "compact", "segment.bytes": "16777216", "unclean.leader.election.enable": "false",
			"min.compaction.lag.ms": strconv.FormatInt(compactionLag.Milliseconds(), 10),
			"flush.messages":        "1",
		})
		if err != nil {
			return err
		}
	}
	policy := backoff.Policy{Min: 20 * time.Millisecond, Max: time.Second}
	for retry := 0; ; retry++ {
		err := c.attempt(ctx)
		if err == nil {
			return c.rejection
		}
		isTemporary := client.IsFencingError(err) || fetch.IsTransient(err)
		if !isTemporary || pause.For(ctx, rand.N(policy.Delay(retry))) != nil {
			return fmt.Errorf("write to topic %s: %w", s.config.Topic, client.ExplainError(err, ""))
		}
	}
}

// change is the state of one call of ChangeWith.
type change struct {
	*Store
	decide Decision
	others []*kgo.Record

	// records and rejection are the result of the decision in the state decidedIn.
	decidedIn *definitions.State
	records   []*kgo.Record
	rejection error
	// inDoubt is a record of the last transaction that this writer tried to commit.
	inDoubt *kgo.Record
}

func (c *change) isEmpty() bool { return c.rejection != nil || len(c.records)+len(c.others) == 0 }

func (c *change) decideAtEnd(ctx context.Context) error {
	state, err := c.Sync(ctx)
	if err != nil || state == c.decidedIn {
		return err
	}
	var decided []definitions.Record
	c.decidedIn, c.records = state, nil
	if mirror := state.Mirror; mirror != "" { // The decision must not run, because it could create topics.
		c.rejection = types.ErrInvalid.Errorf("the SQL definitions are read-only because the mirror %s copies them "+
			"from another cluster", mirror).
			WithHint("run the statement there, or run 'moldau mirrors promote %s' first", mirror)
		return nil
	}
	decided, c.rejection = c.decide(state)
	for _, r := range decided {
		value, err := r.Encode()
		if err != nil {
			return err
		}
		if size := int64(len(r.Key) + len(value)); size > maxDefinitionSize {
			c.rejection = types.ErrLimit.Errorf("the definition needs %s, but the limit is %s",
				human.Bytes(size), human.Bytes(maxDefinitionSize)).WithHint("use fewer columns, or split the query")
		}
		c.records = append(c.records, &kgo.Record{Topic: c.config.Topic, Key: []byte(r.Key), Value: value})
	}
	return nil
}

func (c *change) attempt(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	// A reused client could silently get a new producer epoch after it was fenced, and commit an outdated decision.
	producer, err := c.config.NewClient(kgo.TransactionalID(c.config.Topic), kgo.TransactionTimeout(attemptTimeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(1<<20))
	if err != nil {
		return err
	}
	defer producer.Close()
	if _, _, err := producer.ProducerID(ctx); err != nil {
		return err
	}
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	if isCommitted, err := c.resolveDoubt(ctx); err != nil || isCommitted {
		return err
	}
	if err := c.decideAtEnd(ctx); err != nil || c.isEmpty() {
		return err
	}
	origin, err := client.LookupOrigin(ctx, producer, c.config.Topic)
	if err != nil {
		return err
	}
	origin.Mark(c.records)
	records := slices.Concat(c.records, c.others)
	for i, r := range records {
		records[i] = new(*r) // The client modifies the records that it sends.
	}
	if err := client.ProduceAll(ctx, producer, records); err != nil {
		return err // The next writer or the timeout aborts the transaction.
	}
	c.inDoubt = records[0]
	if err := client.CommitTransaction(ctx, producer); err != nil {
		return err
	}
	return c.awaitVisible(ctx, records[0])
}

// resolveDoubt reports whether the transaction of an earlier attempt has been committed.
func (c *change) resolveDoubt(ctx context.Context) (isCommitted bool, _ error) {
	r := c.inDoubt
	if r == nil {
		return false, nil
	}
	topic, err := scan.Open(ctx, c.config.Client, r.Topic)
	if err != nil {
		return false, err
	}
	written := fetch.Range{Partition: r.Partition, Start: r.Offset, End: r.Offset + 1}
	err = topic.Read(ctx, []fetch.Range{written}, func(stored *kgo.Record) error {
		// If the topic has lost the record, another one may have its offset.
		isCommitted = bytes.Equal(stored.Key, r.Key) && bytes.Equal(stored.Value, r.Value)
		return nil
	})
	if err == nil && isCommitted {
		err = c.awaitVisible(ctx, r)
	}
	return isCommitted, err
}

// awaitVisible waits for the commit marker after a record. The coordinator writes it after its response.
func (s *Store) awaitVisible(ctx context.Context, r *kgo.Record) error {
	policy := backoff.Policy{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for retry := 0; r.Topic == s.config.Topic; retry++ {
		if state, err := s.Sync(ctx); err != nil || state.Offset > r.Offset {
			return err
		}
		if err := policy.Wait(ctx, retry); err != nil {
			return err
		}
	}
	return nil
}
