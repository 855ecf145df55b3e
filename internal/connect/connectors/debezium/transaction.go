package debezium

import (
	"slices"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/jdk"
)

// transaction implements provide.transaction.metadata.
type transaction struct {
	isEnabled, isOpen      bool
	topic                  string
	key, value, collection *connect.Schema

	// id is the ID in offsets, and eventID the ID in the next events.
	id, eventID string
	total       int64
	counts      map[string]int64
	// tables lists the keys of counts in the order of their first events.
	tables []string
}

func newTransaction(c *Config) transaction {
	collection := StructSchema("event.collection", 1,
		Required("data_collection", connect.TypeString), Required("event_count", connect.TypeInt64)).AsOptional()
	return transaction{
		isEnabled: c.settings.Bool("provide.transaction.metadata"), counts: map[string]int64{},
		topic: c.topic(c.Prefix, c.settings.String("topic.transaction")), collection: collection,
		key: StructSchema(commonPrefix+"TransactionMetadataKey", 1, Required("id", connect.TypeString)),
		value: StructSchema(commonPrefix+"TransactionMetadataValue", 1,
			Required("status", connect.TypeString), Required("id", connect.TypeString),
			Optional("event_count", connect.TypeInt64),
			connect.Field{
				Name:   "data_collections",
				Schema: &connect.Schema{Type: connect.TypeArray, Optional: true, Elem: collection},
			},
			Required("ts_ms", connect.TypeInt64)),
	}
}

func blockSchema() *connect.Schema {
	return StructSchema(
		"event.block", 1, Required("id", connect.TypeString), Required("total_order", connect.TypeInt64),
		Required("data_collection_order", connect.TypeInt64),
	).AsOptional()
}

// HasTransactionMetadata reports whether provide.transaction.metadata is set. Otherwise the other methods for
// transactions do nothing.
func (e *Emitter) HasTransactionMetadata() bool { return e.transaction.isEnabled }

// Begin reports the start of a transaction. id is its ID in offsets, and eventID is its ID in records.
//
// To continue in the middle of a transaction, report it from its start, and discard the records that Kafka already has.
func (e *Emitter) Begin(id, eventID string, at time.Time) {
	if t := &e.transaction; t.isEnabled {
		t.isOpen, t.id, t.eventID, t.total, t.tables = true, id, eventID, 0, t.tables[:0]
		clear(t.counts)
		e.Add(t.record("BEGIN", nil, nil, at))
	}
}

// SetTransactionID changes the ID of the transaction in the next records. In PostgreSQL, it contains their position.
func (e *Emitter) SetTransactionID(eventID string) { e.transaction.eventID = eventID }

// CountEvent counts an event of the open transaction, and returns its field transaction. It returns nil if no
// transaction is open. The Emitter calls it for the changes of tables.
func (e *Emitter) CountEvent(collection string) any {
	t := &e.transaction
	if !t.isOpen {
		return nil
	}
	t.total++
	t.counts[collection]++
	if t.counts[collection] == 1 {
		t.tables = append(t.tables, collection)
	}
	return connect.NewStruct(e.BlockSchema, t.eventID, t.total, t.counts[collection])
}

// End reports the commit of the open transaction, if there is one.
func (e *Emitter) End(at time.Time) {
	t := &e.transaction
	if !t.isOpen {
		return
	}
	tables := slices.Clone(t.tables)
	jdk.SortAsHashMap(tables, func(name string) string { return name })
	collections := make([]any, len(tables))
	for i, name := range tables {
		collections[i] = connect.NewStruct(t.collection, name, t.counts[name])
	}
	e.Add(t.record("END", t.total, collections, at))
	t.isOpen = false
}

func (t *transaction) record(status string, count, collections any, at time.Time) connect.Record {
	return connect.Record{
		Topic: t.topic, Key: Data(connect.NewStruct(t.key, t.eventID)),
		Value: Data(connect.NewStruct(t.value, status, t.eventID, count, collections, at.UnixMilli())),
	}
}

// AddTransactionTo adds the ID and the counters of the open transaction to an offset. Debezium needs them to continue
// the numbering.
func (e *Emitter) AddTransactionTo(offset map[string]any) {
	if t := &e.transaction; t.isOpen {
		offset["transaction_id"] = t.id
		for name, count := range t.counts {
			offset["transaction_data_collection_order_"+name] = count
		}
	}
}
