package streams

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/task"
)

// A KeyRange selects the keys that [Table.Scan] returns. A key must match all fields that are set, so the zero value
// selects the whole table. The bounds follow the order of Scan, and need not be keys of the table.
//
//	streams.KeyRange[string]{Prefix: "eu/"}
//	streams.KeyRange[int64]{Start: new(int64(100)), End: new(int64(200))}
type KeyRange[K any] struct {
	// Prefix selects the keys whose encoding starts with these bytes. For strings, that is an ordinary prefix.
	Prefix string
	// Start selects the keys from this one on, and End those before this one.
	Start, End *K
	// After selects the keys after this one. To continue an earlier scan, set it to the last key of that scan.
	After *K
}

// A Row is one result of [Table.Scan].
type Row[K, V any] struct {
	Key   K `json:"key"`
	Value V `json:"value"`
	// Time is the event time of the value, in UTC.
	Time time.Time `json:"time"`
}

// Scan yields the committed rows of the table from all partitions and instances, or those in an optional [KeyRange].
// An error is yielded with a zero Row, and ends the sequence. To limit the number of rows, break out of the loop.
//
// The keys are in ascending order. Integers are ordered by value, and all other keys by the bytes of their encoding.
// For strings, that is the order of Go's operator <. For floats, JSON and Avro, it is not the order of their values.
//
// A scan is not a snapshot, because it reads each partition in pages while the table changes. It yields each key that
// exists during the whole scan once, with a value that was committed at some moment of the scan. It may or may not
// yield a key that is added or deleted in the meantime. If the producers do not partition by murmur2, a key that is in
// several partitions appears once for each.
//
// A scan holds about 4 MiB and one row of each partition, however large the table is. A slow loop does not delay the
// application. For each page, Scan finds the instance and waits like [Table.Get], so it continues after a rebalance.
//
// In Apache Kafka: all, range and prefixScan of ReadOnlyKeyValueStore, which read only one instance.
func (t *Table[K, V]) Scan(ctx context.Context, in Queryable, keys ...KeyRange[K]) iter.Seq2[Row[K, V], error] {
	return scanKeys[K, V](ctx, in, t.store(), keys)
}

// Scan is like [Table.Scan] for this instance's copy of the table.
func (t *GlobalTable[K, V]) Scan(ctx context.Context, in Queryable, keys ...KeyRange[K]) iter.Seq2[Row[K, V], error] {
	return scanKeys[K, V](ctx, in, t.store(), keys)
}

// A WindowRange selects the windows that [WindowedTable.Scan] returns. The zero value selects all of them.
type WindowRange[K any] struct {
	// Key selects the windows of one key. The scan then reads only the partition of that key.
	Key *K
	// Start and End select the windows that start at Start or later, and before End. A session is selected by its end
	// instead. A zero time sets no limit.
	Start, End time.Time
}

// A WindowRow is one result of [WindowedTable.Scan].
type WindowRow[K, V any] struct {
	Key    K      `json:"key"`
	Window Window `json:"window"`
	Value  V      `json:"value"`
}

// Scan is like [Table.Scan] for windows. It yields the open windows, also in the result of [WindowedTable.Final], and
// the closed ones that [Windows.Retention] keeps.
//
// The windows are ordered by their start, and sessions by their end and then their start. The keys of the same window
// are ordered by the bytes of their encoding. A session that grows during the scan can appear with its old and its new
// bounds.
//
// In Apache Kafka: fetch and fetchAll of ReadOnlyWindowStore, and ReadOnlySessionStore.findSessions.
func (t *WindowedTable[K, V]) Scan(
	ctx context.Context, in Queryable, windows ...WindowRange[K],
) iter.Seq2[WindowRow[K, V], error] {
	store := t.store()
	selectWindows := func(r WindowRange[K]) (s selection, err error) {
		end := int64(math.MaxInt64)
		if !r.End.IsZero() {
			end = ceilMilliseconds(r.End)
		}
		s.key, err = encodeBound(store, r.Key)
		s.spans = []task.Span{store.WindowSpan(s.key, ceilMilliseconds(r.Start), end)}
		return s, err
	}
	return scan(ctx, in, store, windows, selectWindows, func(key K, value V, e task.Entry) WindowRow[K, V] {
		return WindowRow[K, V]{key, Window{timeOf(e.Start), timeOf(e.End)}, value}
	})
}

// ceilMilliseconds returns the first timestamp that is not before t.
func ceilMilliseconds(t time.Time) int64 { return t.Add(time.Millisecond - 1).UnixMilli() }

func scanKeys[K, V any](
	ctx context.Context, in Queryable, store *task.Store, keys []KeyRange[K],
) iter.Seq2[Row[K, V], error] {
	selectKeys := func(r KeyRange[K]) (selection, error) {
		start, startErr := encodeBound(store, r.Start)
		after, afterErr := encodeBound(store, r.After)
		end, endErr := encodeBound(store, r.End)
		spans := store.KeySpans(task.KeyRange{Prefix: []byte(r.Prefix), Start: start, After: after, End: end})
		return selection{spans: spans}, errors.Join(startErr, afterErr, endErr)
	}
	return scan(ctx, in, store, keys, selectKeys, func(key K, value V, e task.Entry) Row[K, V] {
		return Row[K, V]{key, value, timeOf(e.Timestamp)}
	})
}

// encodeBound returns the encoding of a key in a range, or nil if the key is not set.
func encodeBound[K any](store *task.Store, key *K) ([]byte, error) {
	if key == nil {
		return nil, nil
	}
	boxed := toAny(*key)
	if boxed == nil {
		return nil, errors.New("a key of the range is null, but no table has a null key; leave the field unset")
	}
	return store.EncodeKey(nil, boxed)
}

// selection is the encoded form of a range.
type selection struct {
	spans []task.Span
	// key, if not nil, selects one partition.
	key []byte
}

// scan yields the rows of the optional range of type O, as results of type R.
func scan[K, V, O, R any](
	ctx context.Context, in Queryable, store *task.Store,
	ranges []O, encode func(O) (selection, error), newResult func(K, V, task.Entry) R,
) iter.Seq2[R, error] {
	run := func(yield func(R, error) bool) error {
		stores, err := openStores(in, store)
		if err != nil {
			return err
		}
		var r O
		if len(ranges) > 1 {
			return fmt.Errorf("query store %s: Scan has %d ranges; call it once for each", store.Name, len(ranges))
		} else if len(ranges) == 1 {
			r = ranges[0]
		}
		selected, err := encode(r)
		if err != nil {
			return fmt.Errorf("query store %s: %w", store.Name, err)
		}
		return selected.read(ctx, stores, store, func(key, value any, e task.Entry) bool {
			return yield(newResult(fromAny[K](key), fromAny[V](value), e), nil)
		})
	}
	return func(yield func(R, error) bool) {
		if err := run(yield); err != nil {
			var zero R
			yield(zero, err)
		}
	}
}

// read calls visit with each decoded row until it returns false.
func (s selection) read(
	ctx context.Context, stores bridge.Stores, store *task.Store, visit func(key, value any, e task.Entry) bool,
) error {
	count, err := stores.Partitions(ctx, store.Name)
	if err != nil {
		return err
	}
	var partitions []int32
	for partition := range count {
		if s.key == nil || partition == task.PartitionOf(s.key, count) {
			partitions = append(partitions, partition)
		}
	}
	readPage := func(partition int32, request task.PageRequest) (task.Page, error) {
		if err := ctx.Err(); err != nil { // The read of a local store ignores the context.
			return task.Page{}, fmt.Errorf("query store %s: %w", store.Name, err)
		}
		return stores.ReadPage(ctx, store.Name, partition, request)
	}
	for _, span := range s.spans {
		for row, err := range task.MergePages(span, partitions, readPage) {
			if err != nil {
				return err
			}
			key, keyErr := store.DecodeKey(row.Key)
			value, valueErr := store.DecodeValue(row.Value)
			if err := errors.Join(keyErr, valueErr); err != nil {
				return fmt.Errorf("query store %s: %w", store.Name, err)
			}
			if !visit(key, value, row.Entry) {
				return nil
			}
		}
	}
	return nil
}
