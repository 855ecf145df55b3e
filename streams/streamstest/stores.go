package streamstest

import (
	"context"
	"sync"

	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/task"
)

// storesHandle hides the name of the embedded field.
type storesHandle = bridge.StoresHandle

// stores implements bridge.Stores. A handler may call it on any goroutine, so it returns errors instead of failing the
// test. Package streams has already checked that the topology has the store.
type stores struct {
	// mu serializes the queries, because they can advance the clock.
	mu     sync.Mutex
	driver *Driver
}

// Query implements bridge.Stores.
func (s *stores) Query(_ context.Context, name string, key []byte) (entries []task.Entry, err error) {
	err = s.read(name, func(store *task.Store) error {
		entries = s.driver.driver.Query(store, key)
		return nil
	})
	return entries, err
}

// Partitions implements bridge.Stores.
func (s *stores) Partitions(_ context.Context, name string) (count int32, err error) {
	err = s.read(name, func(store *task.Store) error {
		count = int32(len(s.driver.driver.StorePartitions(store)))
		return nil
	})
	return count, err
}

// ReadPage implements bridge.Stores.
func (s *stores) ReadPage(
	_ context.Context, name string, partition int32, request task.PageRequest,
) (page task.Page, err error) {
	err = s.read(name, func(store *task.Store) (err error) {
		page, err = store.ReadPage(s.driver.driver.StorePartitions(store)[partition], request)
		return err
	})
	return page, err
}

func (s *stores) read(name string, read func(*task.Store) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.driver.tryFollowBubble(); err != nil {
		return err
	}
	store, _ := s.driver.topology.FindStore(name)
	return read(store)
}
