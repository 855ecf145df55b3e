// Package bridge lets package streamstest read the inside of a streams.Topology, and lets package streams query the
// stores of a streamstest.Driver. It exists so that the public API has no method that returns an internal type.
package bridge

import (
	"context"
	"reflect"

	"moldau.dev/moldau/internal/streams/task"
)

// Definition is the content of a streams.Topology.
type Definition struct {
	Builder *task.Builder
	Config  task.Config
	// Inputs and Outputs hold the codecs of the topics that the topology reads and writes, by topic name.
	Inputs, Outputs map[string]task.Codecs
	// Routed holds the codecs of each sink that chooses a topic for each record.
	Routed []task.Codecs
}

// Typed is implemented by the codecs of package streams.
type Typed interface {
	// Type returns the Go type that the codec encodes.
	Type() reflect.Type
}

// Handle holds a Definition. A public type that embeds it gains no exported field or method.
type Handle struct{ definition *Definition }

// NewHandle returns a Handle for d.
func NewHandle(d *Definition) Handle { return Handle{d} }

func (h Handle) open() *Definition { return h.definition }

// Open returns the Definition of a value that embeds a Handle.
func Open(owner interface{ open() *Definition }) *Definition { return owner.open() }

// Stores reads the committed entries of the stores of a running topology. The stores are identified by name.
type Stores interface {
	// Query returns the entries of an encoded key.
	Query(ctx context.Context, store string, key []byte) ([]task.Entry, error)
	// Partitions returns the number of partitions of a store. A global store has one.
	Partitions(ctx context.Context, store string) (int32, error)
	// ReadPage returns rows of one partition.
	ReadPage(ctx context.Context, store string, partition int32, request task.PageRequest) (task.Page, error)
}

// StoresHandle is like Handle for a running topology.
type StoresHandle struct {
	topology *task.Topology
	stores   Stores
}

// NewStoresHandle returns a StoresHandle for the stores of a topology.
func NewStoresHandle(topology *task.Topology, stores Stores) StoresHandle {
	return StoresHandle{topology, stores}
}

func (h StoresHandle) openStores() StoresHandle { return h }

// StoresOwner is implemented by the types that embed a StoresHandle.
type StoresOwner interface{ openStores() StoresHandle }

// OpenStores returns the content of the owner's StoresHandle.
func OpenStores(owner StoresOwner) (*task.Topology, Stores) {
	h := owner.openStores()
	return h.topology, h.stores
}
