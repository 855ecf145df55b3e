package mongodb

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

const (
	// surveyInterval is how often a connector that copies existing documents lists the collections.
	surveyInterval = time.Minute
	// snapshotInterval is how often the signal topic is read, and a failed snapshot is retried.
	snapshotInterval = 5 * time.Second
)

// chunkReader takes the incremental snapshots. It implements debezium.Database.
//
// The server can read at a time that is later than every event that the task has received. Each chunk is read that way
// and emitted at once, so the scheduler needs no transactions. The stream then repeats the changes that the chunk
// already contains, as it does after the initial copy.
type chunkReader struct {
	*source
	// emitted holds the records of the latest chunk until step returns them.
	emitted []connect.Record
	// isStreamTurn is true if the stream has not been read since the latest chunk.
	isStreamTurn bool
	surveyedAt   time.Time
}

// openSnapshots restores the incremental snapshots, and schedules those of the added collections.
func (s *source) openSnapshots(ctx context.Context) (err error) {
	s.chunks = &chunkReader{source: s}
	s.snapshots, err = debezium.NewSnapshots(debezium.SnapshotOptions{
		Name: s.partitionName(), ChunkSize: s.config.Int("poll.max.batch.size"),
		SignalTopic: s.config.String(signalTopicSetting), SignalKey: s.task.Connector,
		PollInterval: min(snapshotInterval, s.config.Millis("poll.await.time.ms")), RetryDelay: snapshotInterval,
		Restriction: s.restriction,
	}, s.task, s.task.Offsets, s.chunks)
	if err != nil || s.task.IsDryRun {
		return err
	}
	s.snapshots.Listen(ctx)
	if s.copy == nil {
		return nil
	}
	survey, err := s.chunks.survey(ctx)
	if err == nil {
		s.snapshots.StartOver(survey)
	} else if isTransient(err) {
		return err
	}
	return nil
}

// restriction implements debezium.SnapshotOptions.Restriction.
func (s *source) restriction(name string) string {
	if s.isCopied(parseNamespace(name)) {
		return ""
	}
	return copyNamespaceSetting
}

func parseNamespace(name string) namespace {
	database, collection, _ := strings.Cut(name, ".") // The name of a database has no dot.
	return namespace{database, collection}
}

// step handles a signal or reads a chunk, in turn with the stream. The batch is empty if it has done neither.
func (r *chunkReader) step(ctx context.Context) (batch connect.Batch, err error) {
	if r.wantsExisting && !r.task.IsDryRun && time.Since(r.surveyedAt) >= surveyInterval {
		_ = r.observe(ctx) // It raises an alert.
	}
	if r.isStreamTurn || !r.snapshots.HasWork(time.Now()) {
		r.isStreamTurn = false
		return batch, nil
	}
	r.isStreamTurn = true
	for isFirst := true; err == nil && (isFirst || r.snapshots.IsHolding()); isFirst = false {
		err = r.snapshots.Step(ctx, time.Now())
	}
	if err == nil && r.snapshots.HasOffsets() {
		batch, r.emitted = r.batch(r.emitted), nil
	}
	return batch, err
}

// Refresh implements debezium.Database. A failure must not stop the stream, which needs no permission to list
// collections. The request is then matched against the previous survey.
func (r *chunkReader) Refresh(ctx context.Context) error {
	_ = r.observe(ctx) // It raises an alert.
	return ctx.Err()
}

func (r *chunkReader) observe(ctx context.Context) error {
	survey, err := r.survey(ctx)
	if err == nil {
		r.snapshots.Observe(survey)
	}
	return err
}

// appendRenamed appends the new name of a collection if an event renames it.
func appendRenamed(names []namespace, event bson.Raw) []namespace {
	if kind, _ := event.Lookup("operationType").StringValueOK(); kind != "rename" {
		return names
	}
	database, _ := event.Lookup("to", "db").StringValueOK()
	collection, _ := event.Lookup("to", "coll").StringValueOK()
	return append(names, namespace{database, collection})
}

// observeRenamed schedules snapshots of renamed collections, whose documents have no events with their new names.
func (r *chunkReader) observeRenamed(ctx context.Context, names []namespace) error {
	if len(names) == 0 {
		return nil
	}
	if err := r.observe(ctx); isTransient(err) {
		return err
	}
	for _, n := range names {
		if r.isCopied(n) {
			r.snapshots.AddDrift(n.String(), incremental.StaleRows)
		}
	}
	return nil
}

// survey describes the watched collections, and raises an alert if that fails.
func (r *chunkReader) survey(ctx context.Context) (incremental.Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, debezium.ChunkTimeout)
	defer cancel()
	facts, err := r.listFacts(ctx)
	r.surveyedAt = time.Now()
	var alert string
	if err != nil {
		alert = fmt.Sprintf("The collections cannot be listed, so added or requested ones get no snapshot: %v. The "+
			"user needs the action listCollections.", err)
	}
	r.task.Monitor.SetAlert("collections_unreadable", alert)
	return incremental.Survey{Selection: hashOf(r.database, r.collection, r.pipeline), Tables: facts}, err
}

func (r *chunkReader) listFacts(ctx context.Context) (facts []incremental.Fact, _ error) {
	databases, err := r.listDatabases(ctx)
	if err != nil {
		return nil, err
	}
	filter := doc("type", "collection") // Views have no change events.
	if r.database != "" && r.collection != "" {
		filter = set(filter, "name", r.collection)
	}
	for _, database := range databases {
		collections, err := r.client.Database(database).ListCollectionSpecifications(ctx, filter)
		if err != nil {
			return nil, err
		}
		for _, c := range collections {
			if n := (namespace{database, c.Name}); c.UUID != nil && !n.isInternal() {
				facts = append(facts, r.factOf(n, hex.EncodeToString(c.UUID.Data)))
			}
		}
	}
	sorts.SortFunc(facts, func(a, b incremental.Fact) int { return strings.Compare(a.Name, b.Name) })
	return facts, nil
}

// factOf describes a collection. Its version changes with the settings that select its documents.
func (r *chunkReader) factOf(n namespace, uuid string) incremental.Fact {
	f := incremental.Fact{
		Name: n.String(), Identity: uuid, IsOutbox: debezium.FeedsOutbox(r.config),
		// The stream has an event for a renamed collection, unless a pipeline hides it.
		IsOriginal: len(r.pipeline) == 0,
	}
	if r.isCopied(n) {
		f.Version = hashOf(r.pipeline, r.copyPipeline)
		f.WantsRows = r.wantsExisting && r.config.Bool(addedSetting)
		if r.wantsExisting && f.Version != r.snapshots.Table(f.Name).Version {
			f.Drift = incremental.StaleRows
		}
	}
	return f
}

func hashOf(values ...any) string {
	encoded, _ := bson.Marshal(doc("values", values)) // The values are strings and parsed documents.
	hash := sha256.Sum256(encoded)
	return hex.EncodeToString(hash[:8])
}

// Writers implements debezium.Database.
func (*chunkReader) Writers(context.Context, string) ([]struct{}, error) { return nil, nil }

// ReadChunk implements debezium.Database.
func (r *chunkReader) ReadChunk(
	ctx context.Context, job debezium.ChunkJob, _ func(func(struct{}) bool) bool,
) (*incremental.Chunk[struct{}], error) {
	ctx, cancel := context.WithTimeout(ctx, debezium.ChunkTimeout)
	defer cancel()
	session, err := r.client.StartSession()
	if err != nil {
		return nil, err
	}
	defer session.EndSession(ctx)
	ctx = mongo.NewSessionContext(ctx, session)
	n := parseNamespace(job.Table)
	database := r.client.Database(n.database, options.Database().SetReadConcern(readconcern.Majority()))
	if err := readAfterStream(ctx, database, session); err != nil {
		return nil, err
	}
	collection := database.Collection(n.collection)
	ids, cursor, err := nextIDs(ctx, collection, job)
	if err != nil {
		return nil, err
	}
	records, err := r.readChunkDocuments(ctx, collection, n, ids)
	return &incremental.Chunk[struct{}]{
		IsReached: func() bool { return true }, Emit: func() { r.emitted = records }, Rows: len(ids), Cursor: cursor,
	}, err
}

// readAfterStream makes the reads of a session include all events that the client has received. The client sends the
// latest cluster time that it has seen with each command, and the response has at least that time.
func readAfterStream(ctx context.Context, database *mongo.Database, session *mongo.Session) error {
	response, err := database.RunCommand(ctx, doc("ping", 1)).Raw()
	if err != nil {
		return err
	}
	seconds, increment, _ := response.Lookup("$clusterTime", "clusterTime").TimestampOK()
	return session.AdvanceOperationTime(&bson.Timestamp{T: seconds, I: increment})
}

// idRange holds the IDs that a snapshot has yet to read. Both bounds are inclusive. Last is the highest ID at the
// start, so that a growing collection ends.
type idRange struct {
	First bson.RawValue `bson:"first"`
	Last  bson.RawValue `bson:"last"`
}

// nextIDs returns the IDs of a chunk, and the cursor of the next one. It uses the bounds of the index, because the
// operator $gt matches only values of one type.
func nextIDs(ctx context.Context, c *mongo.Collection, job debezium.ChunkJob) (ids bson.A, cursor string, _ error) {
	remaining, err := remainingIDs(ctx, c, job.Cursor)
	if remaining == nil {
		return nil, "", err
	}
	var found []struct {
		ID   bson.RawValue `bson:"_id"`
		Size int           `bson:"size"`
	}
	if !remaining.First.Equal(remaining.Last) {
		result, err := c.Find(ctx, bson.D{}, options.Find().SetHint(doc(idField, 1)).SetSort(doc(idField, 1)).
			SetMin(doc(idField, remaining.First)).SetMax(doc(idField, remaining.Last)).SetLimit(int64(job.MaxRows+1)).
			SetProjection(doc("size", doc("$bsonSize", "$$ROOT"))))
		if err == nil {
			err = result.All(ctx, &found)
		}
		if err != nil {
			return nil, "", err
		}
	}
	size := 0
	for _, document := range found {
		if len(ids) >= job.MaxRows || size >= job.MaxBytes {
			encoded, err := bson.Marshal(idRange{document.ID, remaining.Last})
			return ids, base64.StdEncoding.EncodeToString(encoded), err
		}
		ids, size = append(ids, document.ID), size+document.Size
	}
	return append(ids, remaining.Last), "", nil // The upper bound of the query is exclusive.
}

// remainingIDs decodes a cursor, or returns the range of the whole collection. It returns nil if that is empty.
func remainingIDs(ctx context.Context, c *mongo.Collection, cursor string) (*idRange, error) {
	var remaining idRange
	encoded, err := base64.StdEncoding.DecodeString(cursor)
	if err == nil && bson.Unmarshal(encoded, &remaining) == nil {
		return &remaining, nil
	}
	for order, bound := range map[int]*bson.RawValue{1: &remaining.First, -1: &remaining.Last} {
		opts := options.FindOne().SetSort(doc(idField, order)).SetProjection(doc(idField, 1))
		document, err := c.FindOne(ctx, bson.D{}, opts).Raw()
		if errors.Is(err, mongo.ErrNoDocuments) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		*bound = document.Lookup(idField)
	}
	return &remaining, nil
}

// readChunkDocuments returns the records that the initial copy would have for the documents with some IDs.
func (r *chunkReader) readChunkDocuments(
	ctx context.Context, c *mongo.Collection, n namespace, ids bson.A,
) (records []connect.Record, _ error) {
	if len(ids) == 0 {
		return nil, nil
	}
	selection := mongo.Pipeline{doc("$match", doc(idField, doc("$in", ids))), doc("$sort", doc(idField, 1))}
	cursor, err := c.Aggregate(ctx, append(selection, r.copyStages(n)...))
	var events []bson.Raw
	if err == nil {
		err = cursor.All(ctx, &events)
	}
	for i := 0; i < len(events) && err == nil; i++ {
		records, err = r.records.append(records, events[i])
	}
	return records, err
}
