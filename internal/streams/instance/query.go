package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// queryTimeout limits a query whose context has no deadline. It is longer than the default session timeout, so a query
// outlasts the failover after a crash.
const queryTimeout = time.Minute

// errNotHere means that an instance is not running the task that has a key.
var errNotHere = errors.New("the task is not running there")

// ErrStopped is the error of a query after the instance has stopped.
var ErrStopped = errors.New("the instance has stopped")

// Peers connects the instances of an application through the caller. The zero value connects nothing.
type Peers struct {
	// Self is the name under which the other instances know this one.
	Self string
	// Query calls QueryLocal of the named instance. An error is retried, unless it matches errors.ErrUnsupported.
	Query func(ctx context.Context, peer string, store state.ID, key []byte) ([]task.Entry, error)
}

// queryService reads committed state from the instance that runs a key's task.
//
// Differs from Kafka: an interactive query of package streams goes to whichever instance has the key, and waits during
// a rebalance. Kafka Streams queries only local stores, and leaves the connection between instances to the user.
type queryService struct {
	instance *Instance
	// endpoint is the advertised address. It is nil if the instance serves no queries.
	endpoint *kmsg.StreamsGroupHeartbeatRequestUserEndpoint
	peers    Peers
	// transport is nil unless the instance has its own listener.
	transport *queryTransport

	// mu is also held while a store is read, so that the database is not closed during a query.
	mu sync.RWMutex
	// running holds the stores of the running tasks.
	running map[state.ID]*state.Store
	// owners has the address of the instance that reads each input partition.
	owners map[topicPartition]string
	// members has the addresses of all instances.
	members []string
	// partitions caches the partition counts of input topics. The count of a topic with state cannot change.
	partitions map[string]int32
	closed     bool
}

func newQueryService(ctx context.Context, in *Instance) (*queryService, error) {
	q := &queryService{instance: in, running: map[state.ID]*state.Store{}, partitions: map[string]int32{}}
	q.peers = in.config.Peers
	if q.peers.Self != "" {
		q.endpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: q.peers.Self}
	}
	if in.config.Queries.Listen == "" {
		return q, nil
	}
	var err error
	if q.transport, q.endpoint, err = listenForQueries(ctx, in.application(), in.config.Queries); err != nil {
		return nil, fmt.Errorf("listen for interactive queries: %w", err)
	}
	q.peers.Query = q.transport.query
	return q, nil
}

// serve responds to the queries of other instances until ctx ends.
func (q *queryService) serve(ctx context.Context) error {
	if q.transport == nil {
		return nil
	}
	return q.transport.serve(ctx, q.instance.logger, q.instance.QueryLocal)
}

func (q *queryService) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if q.transport != nil {
		q.transport.close()
	}
}

func (q *queryService) addStores(partition int32, stores []*localStore) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range stores {
		q.running[q.instance.storeID(s.definition.Name, partition)] = s.Store
	}
}

func (q *queryService) removeStores(partition int32, stores []*localStore) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range stores {
		delete(q.running, q.instance.storeID(s.definition.Name, partition))
	}
}

func (q *queryService) setOwners(endpoints []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint) {
	owners := map[topicPartition]string{}
	var members []string
	for _, e := range endpoints {
		address := e.UserEndpoint.Host
		if e.UserEndpoint.Port != 0 { // An endpoint without a port is the name of a peer.
			address = kafka.HostPort(address, e.UserEndpoint.Port)
		}
		members = append(members, address)
		for _, t := range e.ActivePartitions {
			for _, partition := range t.Partitions {
				owners[topicPartition{t.Topic, partition}] = address
			}
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.owners, q.members = owners, members
}

// Peers returns the names of the group's instances, including this one. The caller must not modify the slice.
func (in *Instance) Peers() []string {
	in.queries.mu.RLock()
	defer in.queries.mu.RUnlock()
	return in.queries.members
}

// QueryLocal responds to the query of another instance. It fails if this instance is not running the store's task.
func (in *Instance) QueryLocal(store state.ID, key []byte) ([]task.Entry, error) {
	return in.queries.readLocal(in.storeID(store.Name, store.Partition), key)
}

// Query returns the committed entries of an encoded key in a store. It retries while the key's task is moving or
// restoring, until ctx ends or, if ctx has no deadline, for a minute.
func (in *Instance) Query(ctx context.Context, store string, key []byte) ([]task.Entry, error) {
	definition, sub := in.topology.FindStore(store)
	if definition == nil {
		return nil, fmt.Errorf("application %s has no store %s", in.application(), store)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, queryTimeout)
		defer cancel()
	}
	for retry := 0; ; retry++ {
		entries, err := in.queries.attempt(ctx, store, sub, key)
		if err == nil {
			return entries, nil
		}
		if isFatal(err) || errors.Is(err, errors.ErrUnsupported) {
			return nil, withHintInText(fmt.Errorf("query store %s: %w", store, err))
		}
		if timeout := commitRetryPolicy.Wait(ctx, retry); timeout != nil {
			return nil, fmt.Errorf("query store %s: %w: %w", store, timeout, err)
		}
	}
}

// attempt queries the instance that has the key now. sub is nil for a global store.
func (q *queryService) attempt(
	ctx context.Context, store string, sub *task.Subtopology, key []byte,
) ([]task.Entry, error) {
	if sub == nil {
		return q.readLocal(q.instance.storeID(store, globalPartition), key)
	}
	input, err := q.locate(ctx, store, sub, key)
	if err != nil {
		return nil, err
	}
	id := q.instance.storeID(store, input.partition)
	entries, err := q.readLocal(id, key)
	if !errors.Is(err, errNotHere) {
		return entries, err
	}
	q.mu.RLock()
	owner := q.owners[input]
	q.mu.RUnlock()
	if self := q.peers.Self; self != "" && (owner == "" || owner == self) {
		return nil, fmt.Errorf("task %s is starting or moving", taskID{sub.ID, input.partition})
	}
	if q.peers.Query == nil || owner == "" {
		return nil, fmt.Errorf("no instance that serves queries is running task %s; wait until the task has started, "+
			"and set Queries.Listen on all instances if there are several", taskID{sub.ID, input.partition})
	}
	return q.peers.Query(ctx, owner, id, key)
}

// locate returns the input partition through which a key reaches a store.
func (q *queryService) locate(
	ctx context.Context, store string, sub *task.Subtopology, key []byte,
) (topicPartition, error) {
	if q.isClosed() {
		return topicPartition{}, fatal(ErrStopped)
	}
	topic := sub.InputOf(store)
	q.mu.RLock()
	partitions := q.partitions[topic]
	q.mu.RUnlock()
	if partitions == 0 {
		found, err := q.instance.cluster.metadata(ctx, []string{topic})
		partitions = int32(len(found[topic].Leaders))
		if partitions == 0 {
			return topicPartition{}, cmp.Or(err, fmt.Errorf("topic %s does not exist yet", topic))
		}
		q.mu.Lock()
		q.partitions[topic] = partitions
		q.mu.Unlock()
	}
	return topicPartition{topic, task.PartitionOf(key, partitions)}, nil
}

func (q *queryService) isClosed() bool {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return q.closed
}

// readLocal reads a store of this instance. It returns errNotHere if the store's task is not running.
func (q *queryService) readLocal(id state.ID, key []byte) ([]task.Entry, error) {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if q.closed {
		return nil, fatal(ErrStopped)
	}
	in := q.instance
	definition, _ := in.topology.FindStore(id.Name)
	store := q.running[id]
	if global := in.globals.stores[definition]; global != nil && in.globals.isLoaded() {
		store = global.Store
	}
	if store == nil {
		return nil, errNotHere
	}
	reader := store.NewReader()
	entries := definition.Layout.Query(reader, key)
	if err := reader.Err(); err != nil {
		return nil, in.shared.explainStateError(err)
	}
	return entries, nil
}
