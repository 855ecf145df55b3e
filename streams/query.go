package streams

import (
	"context"
	"errors"
	"fmt"

	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/task"
)

// A Queryable is a running topology whose tables can be read with [Table.Get] and [Table.Scan]. It is an [*Instance],
// or a *streamstest.Driver in a test. A handler that takes a Queryable therefore works with both.
type Queryable interface{ storesOwner }

// These aliases hide the names of embedded types.
type (
	storesOwner  = bridge.StoresOwner
	storesHandle = bridge.StoresHandle
)

// Get returns the committed value of a key, and reports whether the table has the key. This is an interactive query. It
// reads from whichever instance runs the key's task, which needs [Config.Queries] if there are several instances.
//
// While the task is starting, moving or restoring, Get waits until ctx ends, or for a minute if ctx has no deadline. An
// instance that is cut off from the cluster can return an outdated value until it learns that it has lost the task.
//
// The table must have a store. The result of a filter, a map or a join has one only after [Table.Materialize].
//
// In Apache Kafka: ReadOnlyKeyValueStore.get and KafkaStreams.queryMetadataForKey.
func (t *Table[K, V]) Get(ctx context.Context, in Queryable, key K) (V, bool, error) {
	return getValue[V](ctx, in, t.store(), toAny(key))
}

// Get returns the value of a key in this instance's copy of the table, and reports whether the table has the key. It
// waits like [Table.Get] until the table is loaded.
func (t *GlobalTable[K, V]) Get(ctx context.Context, in Queryable, key K) (V, bool, error) {
	return getValue[V](ctx, in, t.store(), toAny(key))
}

// A WindowValue is the aggregate of one window.
type WindowValue[V any] struct {
	Window Window `json:"window"`
	Value  V      `json:"value"`
}

// Get returns the aggregates of all windows of a key, the oldest first. These are the open windows, and the closed ones
// that [Windows.Retention] keeps. To select a period, use [WindowedTable.Scan]. Get finds the key's instance like
// [Table.Get].
//
// In Apache Kafka: ReadOnlyWindowStore.fetch and ReadOnlySessionStore.fetch.
func (t *WindowedTable[K, V]) Get(ctx context.Context, in Queryable, key K) ([]WindowValue[V], error) {
	return query[V](ctx, in, t.store(), toAny(key))
}

func getValue[V any](ctx context.Context, in Queryable, store *task.Store, key any) (value V, found bool, err error) {
	values, err := query[V](ctx, in, store, key)
	if len(values) == 0 {
		return value, false, err
	}
	return values[0].Value, true, nil
}

// openStores returns the stores of in, after it has checked that the given one is among them.
func openStores(in Queryable, store *task.Store) (bridge.Stores, error) {
	if store == nil {
		return nil, errors.New("the table has no store that could be queried; query the result of Materialize")
	}
	topology, stores := bridge.OpenStores(in)
	if running, _ := topology.FindStore(store.Name); running == nil || running.Store != store.Store {
		return nil, fmt.Errorf("the instance does not run the topology that has store %s", store.Name)
	}
	return stores, nil
}

func query[V any](ctx context.Context, in Queryable, store *task.Store, key any) ([]WindowValue[V], error) {
	stores, err := openStores(in, store)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, nil // No table has a null key.
	}
	encoded, err := store.EncodeKey(nil, key)
	if err != nil {
		return nil, fmt.Errorf("query store %s: %w", store.Name, err)
	}
	entries, err := stores.Query(ctx, store.Name, encoded)
	if err != nil {
		return nil, err
	}
	var values []WindowValue[V]
	for _, entry := range entries {
		value, err := store.DecodeValue(entry.Value)
		if err != nil {
			return nil, fmt.Errorf("query store %s: %w", store.Name, err)
		}
		values = append(values, WindowValue[V]{Window{timeOf(entry.Start), timeOf(entry.End)}, fromAny[V](value)})
	}
	return values, nil
}
