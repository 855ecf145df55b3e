package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
)

const (
	// redriveIDPrefix and the group's name form the transactional ID of a redrive.
	redriveIDPrefix = "moldau-redrive-"
	// redriveTimeout is the timeout of each transaction.
	redriveTimeout = 30 * time.Second
	// One transaction sends at most this many records, and about this many bytes.
	redriveBatchRecords, redriveBatchSize = 1000, 4 << 20
	// maxRedriveFailures is the number of refused letters that an error names.
	maxRedriveFailures = 20
)

// RedriveRequest selects the dead letters to send back.
type RedriveRequest struct {
	DeadLetterSelection
	// Force also sends records that cannot be verified, that may have been sent, that were aborted, or whose topic is
	// compacted. It does not apply to topics that the group does not consume. It applies to a letter with the status
	// LetterRedriven only if IDs names the letter and the queue no longer has the redriven record.
	Force bool
}

// RedriveResult counts the selected dead letters by outcome.
type RedriveResult struct {
	Redriven int `json:"redriven"`
	// Skipped counts the letters whose records had been sent already, which includes duplicates.
	Skipped int `json:"skipped"`
	Refused int `json:"refused"`
}

// Redrive appends the records of dead letters to their original partitions, where every group receives them again. It
// sends each record once, even if it is repeated, interrupted or run concurrently. Refused letters are partial
// failures, and so are aborted records of an earlier redrive, and an error that stops this one midway.
//
// A transaction alone is not enough, because share groups receive aborted records by default. The steps are:
//
//  1. Take the group's transactional ID. This fences any other redrive, and ends its open transaction.
//  2. Read the redrive log. Resolve each entry that still has an attempt by searching the queue for its record.
//  3. For each batch, commit entries with an attempt, which holds the end offset of the queue.
//  4. Commit the records together with the entries without their attempt.
func (cl *Client) Redrive(ctx context.Context, req RedriveRequest) (_ *RedriveResult, err error) {
	defer convertError(&err)
	defer cl.progressDone()
	q, err := cl.openDeadLetters(ctx, req.DeadLetterSelection)
	if err != nil {
		return nil, err
	}
	for name, t := range q.sources {
		// The settings are optional. Without them, all letters need Force, and batches have the default size.
		t.settings, _ = cl.settingsOf(ctx, kmsg.ConfigResourceTypeTopic, name)
	}
	r := &redrive{deadLetterTopic: q, force: req.Force, missingIDs: slices.Clone(req.IDs)}
	if err := r.openLog(ctx); err != nil {
		return nil, fmt.Errorf("open the redrive log %s: %w", q.log.topic, err)
	}
	r.producer, err = cl.newProducer(kgo.TransactionalID(redriveIDPrefix+req.Group),
		kgo.TransactionTimeout(redriveTimeout), kgo.ProducerBatchMaxBytes(maxUncompressedBatch),
		kgo.ProducerBatchCompression(redriveCodec()))
	if err != nil {
		return nil, err
	}
	defer r.producer.Close()
	if _, _, err := r.producer.ProducerID(ctx); err != nil {
		return nil, fmt.Errorf("use the transactional ID %s: %w", redriveIDPrefix+req.Group, err)
	}
	if err = r.run(ctx); client.IsFencingError(err) {
		err = fmt.Errorf("another redrive of the group has started, or a transaction has timed out: %w", err)
	}
	if n := r.result.Refused - len(r.failed); n > 0 {
		r.failed = append(r.failed, fmt.Errorf("refused %s", human.Count(n, "more dead letter")))
	}
	r.failed = append(r.failed, r.aborted...)
	if err != nil {
		r.failed = append(r.failed, withHint(fmt.Errorf("the redrive has stopped: %w", err),
			"remove the cause and repeat the redrive; the group receives no record twice"))
	}
	return &r.result, r.failed.partialError()
}

// redrive holds the state of one call of Redrive.
type redrive struct {
	*deadLetterTopic
	force       bool
	producer    *kgo.Client
	logReader   *fetch.Topic
	logSettings map[string]string
	// missingIDs holds the requested letters that the scan has not reached.
	missingIDs []string
	// batch and entries hold the records for the next transaction, and their entries.
	batch     []*kgo.Record
	entries   []*redriveEntry
	batchSize int
	result    RedriveResult
	failed    failures
	// aborted holds the findings of reportAborted.
	aborted failures
}

// openLog creates the redrive log if it is missing, and checks that retention cannot delete its entries.
func (r *redrive) openLog(ctx context.Context) error {
	const policy = "cleanup.policy"
	_, err := client.DescribeTopic(ctx, r.cl.kgo, r.log.topic, false)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		var req CreateTopicsRequest
		if req, _, err = r.cl.requestLike(ctx, r.name, r.log.topic, Config{policy, new("compact")}); err == nil {
			req.Partitions = 1
			_, err = r.cl.CreateTopics(ctx, req)
		}
	}
	if err != nil {
		return withoutResult(err)
	}
	options := r.fetchOptions()
	options.AwaitTransactions = true
	err = r.cl.retryTransient(ctx, func(ctx context.Context) (err error) {
		if r.logReader, err = fetch.Lookup(ctx, r.cl.kgo, r.log.topic, options); errors.Is(err, fetch.ErrNoTopic) {
			return kerr.UnknownTopicOrPartition // The broker has not learned of the new topic yet.
		} else if err == nil {
			r.logSettings, err = r.cl.settingsOf(ctx, kmsg.ConfigResourceTypeTopic, r.log.topic)
		}
		return err
	})
	if err == nil && r.logSettings[policy] != "compact" {
		return withHint(errors.New("retention can delete its entries, and records would then be sent twice"),
			"run 'moldau topics alter %s -c cleanup.policy=compact'", r.log.topic)
	}
	return err
}

func (r *redrive) run(ctx context.Context) error {
	ranges, err := r.logReader.Ranges(ctx)
	if err != nil {
		return err
	}
	if err := r.logReader.Read(ctx, ranges, r.log.replay); err != nil {
		return err
	}
	if err := r.resolveAttempts(ctx); err != nil {
		return err
	}
	if err := r.scan(ctx, func(l *DeadLetter, letter *kgo.Record) error { return r.add(ctx, l, letter) }); err != nil {
		return err
	}
	if err := r.flush(ctx); err != nil {
		return err
	}
	for _, id := range r.missingIDs {
		r.refuse(id, notFoundf("the group has no such dead letter in %s", r.name))
	}
	return r.pruneLog(ctx)
}

// resolveAttempts finds out which records of an interrupted redrive have reached the group. An entry keeps its attempt
// if the evidence has been deleted.
func (r *redrive) resolveAttempts(ctx context.Context) error {
	var updates []*kgo.Record
	discard := func(e *redriveEntry) {
		r.log.remove(e)
		updates = append(updates, r.log.tombstone(e))
	}
	searches := map[LetterSource][]*redriveEntry{}
	for _, e := range r.log.filter(func(e *redriveEntry) bool { return e.Attempt != nil }) {
		from := LetterSource{e.key.Source.Topic, e.key.Source.Partition, e.Attempt.From}
		switch t := r.sources[from.Topic]; {
		case e.Attempt.ReadsCommitted != r.readsCommitted: // It is unknown which level applied to the record.
		case t != nil && t.id == e.TopicID:
			searches[from] = append(searches[from], e)
		case r.readsCommitted:
			discard(e)
		}
	}
	for from, entries := range searches {
		r.cl.progressf("Searching from %s for the records of an interrupted redrive", from)
		found, isComplete, err := r.sources[from.Topic].findRedriven(ctx, from.Partition, from.Offset, entries)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			r.reportAborted(from, "has left "+human.Count(len(found), "aborted record"))
		} else if r.readsCommitted && !isComplete {
			r.reportAborted(from, "may have left aborted records")
		}
		for _, e := range entries {
			if found[e] && !r.readsCommitted {
				e.Attempt = nil
				updates = append(updates, r.log.record(e))
			} else if isComplete || r.readsCommitted {
				discard(e)
			}
		}
	}
	return r.commit(ctx, updates)
}

// reportAborted adds a partial failure for aborted records, which only one isolation level can receive exactly once.
func (r *redrive) reportAborted(from LetterSource, finding string) {
	effect := "read_committed never receive them"
	if r.readsCommitted {
		effect = "read_uncommitted receive them twice when they are redriven"
	}
	r.aborted = append(r.aborted, withHint(
		fmt.Errorf("an interrupted redrive %s at or after %s: other groups with %s", finding, from, effect),
		"%s is not affected; if such a group reads the topic, check the records with the header %s",
		r.Group, redrivenHeader))
}

// add adds the record of a selected letter to the batch, and sends the batch when it is full.
func (r *redrive) add(ctx context.Context, l *DeadLetter, letter *kgo.Record) error {
	if !r.includes(l) {
		return nil
	}
	r.missingIDs = slices.DeleteFunc(r.missingIDs, func(id string) bool { return id == l.ID })
	if isSent, err := r.isSent(ctx, l); err != nil {
		return err
	} else if isSent {
		r.result.Skipped++
		return nil
	}
	source := r.sources[l.Source.Topic]
	original, doubt, err := source.findOriginal(ctx, l, letter)
	if original != nil && doubt == "" && !r.force {
		doubt, err = source.sideEffect(ctx, l.Source, original)
	}
	if err != nil {
		return err
	}
	if original == nil {
		r.refuse(l.ID, fmt.Errorf("%s: %s", l.Source, doubt))
		return nil
	}
	if l.Status == LetterUncertain {
		doubt = "an interrupted redrive may have sent the record, and the topic no longer shows whether it has"
	}
	if doubt != "" && !r.force {
		r.refuse(l.ID, withHint(fmt.Errorf("%s: %s", l.Source, doubt),
			"check the record; the command line sends it with --id %s --force", l.ID))
		return nil
	}
	e := &redriveEntry{
		key:     redriveKey{r.Group, l.Source, digestOf(original)},
		TopicID: source.id, UntilMs: l.Time.UnixMilli(), hasLetter: true,
	}
	record := redrivenRecord(original, e.key, r.cl.opts.Now())
	if err := r.checkSize(record); err != nil {
		r.refuse(l.ID, fmt.Errorf("%s: %w", l.Source, err))
		return nil
	}
	r.log.put(e) // From here on, the scan skips the duplicates of this letter.
	r.batch, r.entries = append(r.batch, record), append(r.entries, e)
	r.batchSize += maxEncodedSize(record)
	if len(r.batch) < redriveBatchRecords && r.batchSize < redriveBatchSize {
		return nil
	}
	return r.flush(ctx)
}

// isSent reports whether a letter's record has been sent back. After a failover, the redrive log can be ahead of the
// queue. If the letter is selected by its ID, isSent therefore also searches the queue.
func (r *redrive) isSent(ctx context.Context, l *DeadLetter) (bool, error) {
	at, source := l.Source, r.sources[l.Source.Topic]
	if l.Status != LetterRedriven || len(r.IDs) == 0 || source == nil {
		return l.Status == LetterRedriven, nil
	}
	if err := r.flush(ctx); err != nil { // The batch may hold the record for a duplicate of this letter.
		return false, err
	}
	r.cl.progressf("Searching from %s for the record of an earlier redrive", at)
	found, isComplete, err := source.findRedriven(ctx, at.Partition, at.Offset+1, r.log.entries[at])
	return len(found) > 0 || !isComplete && !r.force, err
}

func (r *redrive) refuse(id string, err error) {
	r.result.Refused++
	if len(r.failed) < maxRedriveFailures {
		r.failed.add(err, "redrive %s", id)
	}
}

// flush sends the batch. See steps 3 and 4 of Redrive.
func (r *redrive) flush(ctx context.Context) (err error) {
	var attempts, outcomes []*kgo.Record
	ends := map[string][]int64{}
	for _, e := range r.entries {
		at := e.key.Source
		if ends[at.Topic] == nil {
			if ends[at.Topic], err = r.sources[at.Topic].Topic.EndOffsets(ctx); err != nil {
				return err
			}
		}
		attempted := *e
		attempted.Attempt = &redriveAttempt{ends[at.Topic][at.Partition], r.readsCommitted}
		attempts, outcomes = append(attempts, r.log.record(&attempted)), append(outcomes, r.log.record(e))
	}
	if err := r.commit(ctx, attempts); err != nil {
		return fmt.Errorf("write to %s: %w", r.log.topic, err)
	}
	if err := r.commit(ctx, slices.Concat(r.batch, outcomes)); err != nil {
		return fmt.Errorf("send %s, starting with %s: %w",
			human.Count(len(r.batch), "record"), r.entries[0].key.Source, err)
	}
	r.result.Redriven += len(r.batch)
	r.batch, r.entries = nil, nil
	r.batchSize = 0
	return nil
}

// commit writes records in one transaction. After an error, the producer must not be used again.
func (r *redrive) commit(ctx context.Context, records []*kgo.Record) error {
	if len(records) == 0 {
		return nil
	}
	if err := cmp.Or(ctx.Err(), r.producer.BeginTransaction()); err != nil {
		return err
	}
	// Finish the transaction even if ctx ends, because an open transaction blocks read_committed consumers.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), redriveTimeout)
	defer cancel()
	if err := r.produce(ctx, records); err != nil {
		if ctx.Err() == nil {
			// If the abort fails, the transaction times out.
			_ = r.producer.EndTransaction(ctx, kgo.TryAbort) // Only a commit needs the wrapper.
		}
		return err
	}
	return client.CommitTransaction(ctx, r.producer)
}

// pruneLog deletes the entries for which the scan has found no letter. It then waits for the marker of the last
// transaction, so that the next listing shows the outcome.
func (r *redrive) pruneLog(ctx context.Context) error {
	unused := r.log.filter(func(e *redriveEntry) bool { return !e.hasLetter })
	for entries := range slices.Chunk(unused, redriveBatchRecords) {
		var tombstones []*kgo.Record
		for _, e := range entries {
			tombstones = append(tombstones, r.log.tombstone(e))
		}
		if err := r.commit(ctx, tombstones); err != nil {
			return err
		}
	}
	ends, err := r.logReader.EndOffsets(ctx)
	if err == nil && ends[0] > 0 {
		_, err = r.logReader.Next(ctx, 0, fetch.Position{Offset: ends[0] - 1}, ends[0])
	}
	return err
}
