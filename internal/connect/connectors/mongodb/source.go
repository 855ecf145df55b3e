package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/schema/values"
)

const (
	// maxBatchBytes ends a batch before it has poll.max.batch.size events.
	maxBatchBytes = 4 << 20
	// idleOffsetInterval is how often the offset follows the oplog if there are neither events nor heartbeats.
	// Otherwise the oplog could lose the offset of a quiet collection.
	idleOffsetInterval = 10 * time.Second
)

// source reads a change stream, after it has optionally copied the existing documents.
//
// It first obtains a resume token for its starting point, and stores it as the offset. During the copy, the offset also
// has the field copy. A task that finds this field copies everything again, but keeps the token. The change stream
// therefore includes the deletion of a document that only the first attempt has copied.
type source struct {
	*connection
	config    *connect.Config
	task      *connect.SourceTask
	records   *recordMaker
	partition map[string]any

	database, collection   string
	pipeline, copyPipeline []bson.D
	copyNamespaces         *regexp.Regexp
	collation              *options.Collation
	// startTime is nil if a connector without an offset starts at the current time.
	startTime *bson.Timestamp

	// token is the position after the last batch. It is nil until the starting point is known.
	token bson.Raw
	// lastOffset is when Poll last returned an offset.
	lastOffset time.Time
	stream     *mongo.ChangeStream
	// copy is nil if there is nothing left to copy.
	copy *initialCopy
	// wantsExisting is true if startup.mode is copy_existing.
	wantsExisting bool

	snapshots *debezium.Snapshots[struct{}]
	chunks    *chunkReader
	// awaitTime is how long the server of stream waits for an event.
	awaitTime time.Duration
}

func newSource(config *connect.Config) (connect.Source, error) {
	c, connectionErr := newConnection(config)
	records, recordsErr := newRecordMaker(config)
	errs := errors.Join(connectionErr, recordsErr)
	s := &source{
		connection: c, config: config, records: records,
		database: config.String("database"), collection: config.String("collection"),
	}
	s.pipeline = parsed(config, "pipeline", parseDocuments, &errs)
	s.copyPipeline = parsed(config, copyPipelineSetting, parseDocuments, &errs)
	s.copyNamespaces = parsed(config, copyNamespaceSetting, compileSearch, &errs)
	s.collation = parsed(config, "collation", parseCollation, &errs)
	switch mode := config.String("startup.mode"); {
	case mode == "timestamp":
		s.startTime = parsed(config, startTimeSetting, parseStartTime, &errs)
	case mode == "copy_existing", mode == "" && config.Bool("copy.existing"):
		s.copy, s.wantsExisting = &initialCopy{}, true
		if strings.EqualFold(workerSetting(config, "exactly.once.support"), "required") {
			errs = errors.Join(errs, connect.Invalidf("startup.mode", "the copy can repeat documents, but "+
				"exactly.once.support is required. Change one of the two settings"))
		}
	}
	return s, errs
}

// compileSearch compiles a Java expression that may match any part of a text.
func compileSearch(expression string) (*regexp.Regexp, error) {
	return saferegexp.CompileJavaFullMatch(".*(?:" + expression + ").*")
}

// Open implements connect.Source.
func (s *source) Open(ctx context.Context, task *connect.SourceTask) error {
	s.task, s.records.logger, s.records.monitor = task, task.Logger, task.Monitor
	s.partition = map[string]any{"ns": s.partitionName()}
	stored := task.Offset(s.partition)
	if stored != nil {
		var err error
		if s.token, err = parseToken(stored); err != nil {
			return err
		}
		if stored["copy"] == nil {
			s.copy = nil
		}
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	if s.token != nil {
		s.lastOffset = time.Now()
	} else if err := s.findStart(ctx); err != nil {
		return err
	}
	return s.openSnapshots(ctx)
}

func (s *source) partitionName() string {
	name := s.scheme + strings.Join(sorts.Sorted(strings.SplitSeq(s.hosts, ",")), ",") + "/" + s.database
	if s.collection != "" {
		name += "." + s.collection
	}
	return cmp.Or(s.config.String("offset.partition.name"), name)
}

// parseToken returns the resume token of an offset. It returns nil for an offset from the Java connector's copy.
func parseToken(offset map[string]any) (bson.Raw, error) {
	text, _ := offset[idField].(string)
	token, _ := parseDocument(text)
	switch {
	case get(token, "_data") != nil:
		return bson.Marshal(token)
	case offset["copy"] != nil:
		return nil, nil
	}
	return nil, errors.New(
		`the field _id of the offset must be a string with a resume token, such as {"_data": "82..."}`,
	)
}

// EditOffsets implements connect.OffsetEditor.
func (s *source) EditOffsets(_ context.Context, _ string, offsets []connect.Offset) error {
	for _, o := range offsets {
		if _, err := parseToken(o.Offset); err != nil && o.Offset != nil && !debezium.IsPlanOffset(o) {
			return err
		}
	}
	return nil
}

// batch returns records with the current position.
func (s *source) batch(records []connect.Record) connect.Batch {
	s.lastOffset = time.Now()
	offset := map[string]any{idField: s.tokenText()}
	if s.copy != nil {
		offset["copy"] = "true"
	}
	batch := connect.Batch{Records: records, Offsets: []connect.Offset{{Partition: s.partition, Offset: offset}}}
	s.snapshots.AddOffsets(&batch)
	return batch
}

func (s *source) tokenText() string { return canonicalJSON.text(documentValue(s.token)) }

// findStart sets the token to the starting point. The server returns it with an empty first batch.
func (s *source) findStart(ctx context.Context) error {
	opts := options.ChangeStream().SetBatchSize(0)
	if s.startTime != nil {
		opts.SetStartAtOperationTime(s.startTime)
	}
	if err := s.watch(ctx, opts); err != nil {
		return err
	}
	defer s.closeStream()
	s.token = slices.Clone(s.stream.ResumeToken())
	if s.token == nil {
		return errors.New("the server returned no resume token. The connector needs MongoDB 4.4 or later")
	}
	return nil
}

func (s *source) watch(ctx context.Context, opts *options.ChangeStreamOptionsBuilder) (err error) {
	if s.collation != nil {
		opts.SetCollation(*s.collation)
	}
	if after := s.config.String("change.stream.full.document"); s.records.isDocumentOnly {
		opts.SetFullDocument(options.UpdateLookup)
	} else if after != "" {
		opts.SetFullDocument(options.FullDocument(after))
	}
	if before := s.config.String("change.stream.full.document.before.change"); before != "" && before != "default" {
		opts.SetFullDocumentBeforeChange(options.FullDocument(before))
	}
	if s.config.Bool("change.stream.show.expanded.events") {
		opts.SetShowExpandedEvents(true)
	}
	watch := s.client.Watch
	if database := s.client.Database(s.database); s.database != "" && s.collection != "" {
		watch = database.Collection(s.collection).Watch
	} else if s.database != "" {
		watch = database.Watch
	}
	stream, err := watch(ctx, append(mongo.Pipeline{}, s.pipeline...), opts)
	if err != nil {
		return fmt.Errorf("cannot open the change stream: %w", err)
	}
	s.stream = stream
	return nil
}

func (s *source) closeStream() {
	if s.stream != nil {
		ctx, cancel := cleanupContext()
		defer cancel()
		_ = s.stream.Close(ctx) // The server also removes a cursor after a timeout.
		s.stream = nil
	}
}

// Poll implements connect.Source.
func (s *source) Poll(ctx context.Context) (connect.Batch, error) {
	switch {
	case s.lastOffset.IsZero():
		return s.batch(nil), nil
	case s.copy != nil:
		records, err := s.copyBatch(ctx)
		if err != nil {
			return connect.Batch{}, markTransient(err)
		}
		return s.batch(records), nil
	}
	s.snapshots.SetActivity("Waiting for changes")
	for {
		if batch, err := s.chunks.step(ctx); err != nil || batch.Offsets != nil {
			return batch, err
		}
		batch, err := s.readChanges(ctx)
		if err != nil {
			s.closeStream()
			err = s.skipLostHistory(ctx, err)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil || batch.Offsets != nil {
			return batch, markTransient(err)
		}
	}
}

// skipLostHistory moves to the current time and returns nil, if err means that the stream cannot continue and if the
// settings tolerate that.
func (s *source) skipLostHistory(ctx context.Context, err error) error {
	const fatalError, historyLost, eventTooLarge = 280, 286, 10334
	if !hasCode(err, fatalError, historyLost, eventTooLarge) {
		return err
	}
	if !s.records.isTolerant {
		return fmt.Errorf("%w. The change stream cannot continue. To start again, stop the connector and reset its "+
			"offsets. With startup.mode=copy_existing, it then copies the current documents", err)
	}
	s.task.Monitor.SetAlert(
		"changes_lost",
		fmt.Sprintf("The connector has skipped changes because errors are tolerated: "+
			"%v. Copy the documents again if you need them, and restart the connector.", err),
	)
	s.startTime = nil
	return s.findStart(ctx)
}

// readChanges waits for one response of the server. The batch is empty if there is nothing to store yet.
func (s *source) readChanges(ctx context.Context) (connect.Batch, error) {
	awaitTime := s.config.Millis("poll.await.time.ms")
	if s.snapshots.HasWork(time.Now()) {
		awaitTime = time.Millisecond // The next chunk must not wait for an event.
	}
	if s.stream == nil || awaitTime != s.awaitTime {
		s.closeStream()
		s.awaitTime = awaitTime
		opts := options.ChangeStream().SetStartAfter(s.token).SetMaxAwaitTime(awaitTime)
		if size := s.config.Int("batch.size"); size > 0 {
			opts.SetBatchSize(int32(size))
		}
		if err := s.watch(ctx, opts); err != nil {
			return connect.Batch{}, err
		}
	}
	isFirst := true
	var renamed []namespace
	records, err := s.collect(func() (bson.Raw, bool) {
		ok := (isFirst || s.stream.RemainingBatchLength() > 0) && s.stream.TryNext(ctx)
		isFirst = false
		if ok && s.wantsExisting {
			renamed = appendRenamed(renamed, s.stream.Current)
		}
		return s.stream.Current, ok
	})
	if err := cmp.Or(err, s.stream.Err()); err != nil {
		return connect.Batch{}, fmt.Errorf("cannot read the change stream: %w", err)
	}
	if err := s.chunks.observeRenamed(ctx, renamed); err != nil {
		return connect.Batch{}, err
	}
	s.token = slices.Clone(s.stream.ResumeToken())
	if s.stream.ID() == 0 && s.stream.RemainingBatchLength() == 0 {
		s.closeStream() // The collection or the database was dropped or renamed. It may be created again.
	}
	if records != nil || s.snapshots.HasOffsets() {
		return s.batch(records), nil
	}
	return s.idleBatch(), nil
}

// collect turns events into records, until next returns false or the batch is full.
func (s *source) collect(next func() (bson.Raw, bool)) (records []connect.Record, _ error) {
	for count, size := s.config.Int("poll.max.batch.size"), 0; count > 0 && size < maxBatchBytes; count-- {
		event, ok := next()
		if !ok {
			break
		}
		var err error
		if records, err = s.records.append(records, slices.Clone(event)); err != nil {
			return nil, err
		}
		size += len(event)
	}
	return records, nil
}

func (s *source) idleBatch() (batch connect.Batch) {
	heartbeatInterval := s.config.Millis("heartbeat.interval.ms")
	if time.Since(s.lastOffset) < cmp.Or(heartbeatInterval, idleOffsetInterval) {
		return batch
	}
	batch = s.batch(nil)
	if heartbeatInterval > 0 {
		batch.Offsets[0].Offset["HEARTBEAT"] = "true"
		batch.Records = []connect.Record{
			{
				Topic: s.config.String(
					"heartbeat.topic.name",
				),
				Key:   values.Primitive(s.tokenText()),
				Value: connect.Bytes(nil),
			},
		}
	}
	return batch
}

// Close implements connect.Source.
func (s *source) Close() error {
	if s.snapshots != nil {
		s.snapshots.Wait()
	}
	s.closeStream()
	if s.copy != nil {
		s.copy.closeCursor()
	}
	return s.connection.Close()
}
