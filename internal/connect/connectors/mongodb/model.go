package mongodb

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
)

// valueModel applies writemodel.strategy.
func (w *topicWriter) valueModel(e *entry) (mongo.WriteModel, error) {
	switch w.strategy {
	case "InsertOneDefaultStrategy":
		document, err := encode(e.value)
		return mongo.NewInsertOneModel().SetDocument(document), err
	case "DeleteOneDefaultStrategy":
		key, err := e.keyDocument()
		if key == nil {
			return nil, cmp.Or(err, errors.New("DeleteOneDefaultStrategy needs a key"))
		}
		if indexOf(key, idField) < 0 {
			key = doc(idField, key)
		}
		return deleteModel(key)
	}
	if indexOf(e.value, idField) < 0 {
		return nil, errors.New("the document has no _id. Check that no projection removes it")
	}
	fields, document := doc(idField, get(e.value, idField)), e.value
	if strings.Contains(w.strategy, "BusinessKey") {
		var ok bool
		if fields, ok = get(e.value, idField).(bson.D); !ok {
			return nil, fmt.Errorf("%s needs an _id that is a document. Check document.id.strategy and "+
				"document.id.strategy.overwrite.existing", w.strategy)
		}
		document = without(document, idField)
		if strings.HasPrefix(w.idStrategy, "Partial") {
			fields = flatten("", fields)
		}
	}
	switch w.strategy {
	case "DeleteOneBusinessKeyStrategy":
		return deleteModel(fields)
	case "UpdateOneDefaultStrategy":
		return updateModel(fields, doc("$set", without(document, idField)), true)
	case "UpdateOneTimestampsStrategy", "UpdateOneBusinessKeyTimestampStrategy":
		now := bson.NewDateTimeFromTime(time.Now())
		return updateModel(
			fields,
			set(doc("$set", set(document, "_modifiedTS", now)), "$setOnInsert", doc("_insertedTS", now)),
			true,
		)
	}
	return replaceModel(fields, document, true)
}

// tombstoneModel applies delete.writemodel.strategy.
func (w *topicWriter) tombstoneModel(e *entry) (mongo.WriteModel, error) {
	if !w.config.Bool("delete.on.null.values") || e.record.Key.Value == nil {
		return nil, errors.New(
			"the value is null. Set delete.on.null.values=true if the record has a key, or drop such " +
				"records with a transform",
		)
	}
	id, err := w.newID(e)
	if err != nil {
		return nil, err
	}
	if fields, ok := id.(bson.D); ok && w.deletesByBusinessKey() {
		return deleteModel(flatten("", fields))
	}
	return deleteModel(doc(idField, id))
}

// flatten replaces nested documents by fields with dotted names.
func flatten(prefix string, document bson.D) (flat bson.D) {
	for _, e := range document {
		if nested, ok := e.Value.(bson.D); ok {
			flat = append(flat, flatten(prefix+e.Key+".", nested)...)
		} else {
			flat = append(flat, bson.E{Key: prefix + e.Key, Value: e.Value})
		}
	}
	return flat
}

// encode finds the mistakes for which the driver would fail a whole bulk write.
func encode(document bson.D) (bson.Raw, error) {
	const maxDocumentBytes = 16 << 20
	data, err := bson.Marshal(document)
	if len(data) > maxDocumentBytes {
		return nil, fmt.Errorf("the document has %d bytes, but MongoDB allows only 16 MiB", len(data))
	}
	return data, err
}

func isOperator(e bson.E) bool { return strings.HasPrefix(e.Key, "$") }

// filterFor returns a filter for the documents that have the given fields.
func filterFor(fields bson.D) (bson.Raw, error) {
	if len(fields) == 0 || slices.ContainsFunc(fields, isOperator) {
		return nil, errors.New("the key of the document is empty or has a field that starts with $")
	}
	filter := make(bson.D, len(fields))
	for i, e := range fields {
		filter[i] = bson.E{Key: e.Key, Value: doc("$eq", e.Value)}
	}
	return encode(filter)
}

func deleteModel(fields bson.D) (mongo.WriteModel, error) {
	filter, err := filterFor(fields)
	return mongo.NewDeleteOneModel().SetFilter(filter), err
}

func replaceModel(fields, document bson.D, isUpsert bool) (mongo.WriteModel, error) {
	if slices.ContainsFunc(document, isOperator) {
		return nil, errors.New("the name of a top-level field starts with $")
	}
	filter, filterErr := filterFor(fields)
	data, err := encode(document)
	return mongo.NewReplaceOneModel().SetFilter(filter).SetReplacement(data).SetUpsert(isUpsert), cmp.Or(filterErr, err)
}

func updateModel(fields, update bson.D, isUpsert bool) (mongo.WriteModel, error) {
	filter, filterErr := filterFor(fields)
	data, err := encode(update)
	return mongo.NewUpdateOneModel().SetFilter(filter).SetUpdate(data).SetUpsert(isUpsert), cmp.Or(filterErr, err)
}

// applyChangeStreamEvent repeats a change that the source connector has captured. It ignores changes to collections.
func applyChangeStreamEvent(e *entry) (mongo.WriteModel, error) {
	key, _ := get(e.value, "documentKey").(bson.D)
	document, hasDocument := get(e.value, "fullDocument").(bson.D)
	switch operation, ok := get(e.value, "operationType").(string); {
	case e.value != nil && !ok:
		return nil, errors.New("the value is not a change event, because it has no operationType")
	case operation == "delete":
		return deleteModel(key)
	case operation != "insert" && operation != "replace" && operation != "update":
		return nil, nil
	case hasDocument:
		return replaceModel(key, document, operation != "update")
	}
	updated, ok := getPath(e.value, "updateDescription.updatedFields").(bson.D)
	if truncated, _ := getPath(e.value, "updateDescription.truncatedArrays").(bson.A); !ok || len(truncated) > 0 {
		return nil, errors.New("this event can be applied only with its fullDocument. Set " +
			"change.stream.full.document=updateLookup in the source")
	}
	removed, _ := getPath(e.value, "updateDescription.removedFields").(bson.A)
	update, unset := doc("$set", updated), bson.D{}
	for _, name := range removed {
		unset = set(unset, fmt.Sprint(name), "")
	}
	if len(unset) > 0 {
		update = set(update, "$unset", unset)
	}
	return updateModel(key, update, false)
}

// applyDebeziumEvent repeats the change of a row. The row's primary key becomes the _id. A row without one is found by
// all its old values.
func applyDebeziumEvent(e *entry) (mongo.WriteModel, error) {
	op := get(e.value, "op")
	if len(e.value) == 0 || op == nil && indexOf(e.value, "ddl") >= 0 {
		return nil, nil
	}
	key, err := e.keyDocument()
	if err != nil {
		return nil, err
	}
	fields, document := doc(idField, key), doc(idField, key)
	if len(key) == 0 && (op == "c" || op == "r") {
		fields, document = doc(idField, bson.NewObjectID()), bson.D{}
	} else if len(key) == 0 {
		fields, _ = get(e.value, "before").(bson.D)
		document = bson.D{}
	}
	if op == "d" {
		return deleteModel(fields)
	}
	after, _ := get(e.value, "after").(bson.D)
	if len(after) == 0 || op != "c" && op != "r" && op != "u" {
		return nil, errors.New("the value is not Debezium's event of an insert, an update or a delete")
	}
	for _, column := range after {
		if indexOf(key, column.Key) < 0 {
			document = set(document, column.Key, column.Value)
		}
	}
	return replaceModel(fields, document, true)
}
