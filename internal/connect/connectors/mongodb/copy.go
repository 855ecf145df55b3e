package mongodb

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
)

// namespace is a collection with its database.
type namespace struct{ database, collection string }

func (n namespace) String() string { return n.database + "." + n.collection }

func (n namespace) isInternal() bool { return strings.HasPrefix(n.collection, "system.") }

// initialCopy is the progress of startup.mode=copy_existing.
type initialCopy struct {
	// remaining is nil until the collections have been listed. cursor reads the first one.
	remaining []namespace
	cursor    *mongo.Cursor
}

func (c *initialCopy) closeCursor() {
	if c.cursor != nil {
		ctx, cancel := cleanupContext()
		defer cancel()
		_ = c.cursor.Close(ctx) // The server also removes a cursor after a timeout.
		c.cursor = nil
	}
}

// copyBatch returns the next existing documents. After an error, it starts the current collection again.
func (s *source) copyBatch(ctx context.Context) (records []connect.Record, err error) {
	c := s.copy
	if c.remaining == nil {
		if c.remaining, err = s.listNamespaces(ctx); err != nil {
			return nil, fmt.Errorf("cannot list the collections to copy: %w", err)
		}
	}
	if len(c.remaining) > 0 {
		current := c.remaining[0]
		s.task.Monitor.SetActivity(
			fmt.Sprintf("Copying %s, with %d more collections to copy", current, len(c.remaining)-1),
		)
		if records, err = s.readDocuments(ctx, current); err != nil {
			c.closeCursor()
			return nil, fmt.Errorf("cannot copy %s: %w", current, err)
		}
		if c.cursor.ID() == 0 && c.cursor.RemainingBatchLength() == 0 {
			c.closeCursor()
			c.remaining = c.remaining[1:]
		}
	}
	if len(c.remaining) == 0 {
		s.copy = nil
	}
	return records, nil
}

func (s *source) readDocuments(ctx context.Context, from namespace) (_ []connect.Record, err error) {
	c := s.copy
	if c.cursor == nil {
		opts := options.Aggregate().SetAllowDiskUse(s.config.Bool(copyDiskSetting))
		c.cursor, err = s.client.Database(from.database).
			Collection(from.collection).
			Aggregate(ctx, s.copyStages(from), opts)
		if err != nil {
			return nil, err
		}
	}
	records, err := s.collect(func() (bson.Raw, bool) {
		ok := c.cursor.Next(ctx)
		return c.cursor.Current, ok
	})
	return records, cmp.Or(err, c.cursor.Err())
}

// copyStages returns a pipeline that presents each document as the event of an insert.
func (s *source) copyStages(from namespace) mongo.Pipeline {
	ns := set(doc("db", from.database), "coll", from.collection)
	event := bson.D{
		{Key: idField, Value: set(doc(idField, "$_id"), "copyingData", true)},
		{Key: "operationType", Value: "insert"},
		{Key: "ns", Value: doc("$literal", ns)},
		{Key: "documentKey", Value: doc(idField, "$_id")},
		{Key: "fullDocument", Value: "$$ROOT"},
	}
	// The Java connector's events have ns as their last field.
	moveNamespace := []bson.D{
		doc("$addFields", doc("__", "$ns")), doc("$project", doc("ns", 0)),
		doc("$replaceWith", doc("$mergeObjects", bson.A{"$$ROOT", doc("ns", "$__")})), doc("$project", doc("__", 0)),
	}
	return slices.Concat(
		s.copyPipeline,
		[]bson.D{doc("$replaceRoot", doc("newRoot", event))},
		s.pipeline,
		moveNamespace,
	)
}

// listDatabases returns the watched databases.
func (s *source) listDatabases(ctx context.Context) ([]string, error) {
	if s.database != "" {
		return []string{s.database}, nil
	}
	return s.client.ListDatabaseNames(ctx, doc("name", doc("$nin", []string{"admin", "config", "local"})))
}

// isCopied reports whether startup.mode=copy_existing reads a watched collection.
func (s *source) isCopied(n namespace) bool {
	return !n.isInternal() && (s.copyNamespaces == nil || s.copyNamespaces.MatchString(n.String()))
}

func (s *source) listNamespaces(ctx context.Context) (namespaces []namespace, _ error) {
	databases, err := s.listDatabases(ctx)
	if err != nil {
		return nil, err
	}
	for _, database := range databases {
		collections := []string{s.collection}
		if s.database == "" || s.collection == "" {
			if collections, err = s.client.Database(database).ListCollectionNames(ctx, bson.D{}); err != nil {
				return nil, err
			}
		}
		for _, collection := range sorts.Sorted(slices.Values(collections)) {
			if n := (namespace{database, collection}); s.isCopied(n) {
				namespaces = append(namespaces, n)
			}
		}
	}
	return namespaces, nil
}
