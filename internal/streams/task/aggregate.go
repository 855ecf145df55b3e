package task

// Aggregation describes a count, a reduction or a general aggregation. In its functions, a nil aggregate means that the
// key or the window has none yet. A function may modify the aggregate that it receives. A nil result deletes it.
type Aggregation struct {
	// Kind is the name of the operator in the plan, such as "Count".
	Kind string
	// Store is the name of the store, and Codecs encode the record key and the aggregate in it.
	Store  string
	Codecs Codecs
	// InputCodec encodes the value of a late record for ErrorPolicy.LateTopic. It may be nil.
	InputCodec Codec
	// Add returns the aggregate with one more record.
	Add func(r Record, aggregate any) (any, error)
	// Subtract returns the aggregate without a value that was added earlier. Only a regrouped table needs it.
	Subtract func(r Record, aggregate any) (any, error)
	// Merge combines the aggregates of two sessions of a key. Only session windows need it. The first may be nil.
	Merge func(key, first, second any) (any, error)
	// Limit, if not nil, bounds the windows that one record changes.
	Limit Limit
	// IsEmpty, if not nil, reports whether the last row of a table has left a group. The empty aggregate is then
	// emitted, and the group is deleted.
	IsEmpty func(aggregate any) bool

	// WithElements, if not nil, adds a second store to the operator. It returns the aggregation that one task runs,
	// whose functions may use the task's partition of that store.
	WithElements func(*Elements) Aggregation
	// Release, if not nil, receives the aggregate of a window that expires, so that it can drop its collections.
	Release func(aggregate any)
	// Finish, if not nil, converts the aggregate of a closed window to the value that Final emits.
	Finish func(key, aggregate any) (any, error)
	// ReportsExpiry makes a query of the windows of a key also say which windows have expired. See Entry.
	ReportsExpiry bool
	// UsesPanes makes hopping windows share their work, and makes every failure stop the task. Only Final may read the
	// node. The aggregate must not depend on the order of the records, and Merge must not modify its second argument.
	UsesPanes bool
}

// Aggregate adds a table that holds the aggregate of each key of a stream. It drops records with a null key or value.
//
// Differs from Kafka: in package streams, the first result of a key in an aggregation has no old value. Kafka Streams
// sends the initial value, such as a count of 0, as the old value. A later aggregation of the table then subtracts a
// row that it never added, and a filter or a join deletes a row that never existed.
//
// In Apache Kafka: KStreamAggregate, KStreamReduce.
func (b *Builder) Aggregate(in *Node, aggregation Aggregation) *Node {
	open := func(t storedTable) processor { return &aggregator{t, t.step.openElements(aggregation)} }
	n := b.addStoredTable(aggregation.Kind, aggregation.Store, aggregation.Codecs, open, in)
	b.addElements(n, aggregation)
	return n
}

type aggregator struct {
	storedTable
	Aggregation
}

func (a *aggregator) process(_ int, r Record) error {
	switch {
	case r.Key == nil:
		return a.step.drop(NullKey)
	case r.Value == nil:
		return a.step.drop(NullValue)
	}
	current, err := a.get(r.Key)
	if err != nil {
		return err
	}
	if r.Value, err = a.Add(r, current.value); err != nil {
		return err
	}
	return a.update(r, current.timestamp)
}
