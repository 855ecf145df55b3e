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
	return q.transport.serve(ctx, q.instance.logger, q.instance.QueryLocal, q.instance.readLocalPage)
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
func (in *Instance) QueryLocal(store state.ID, key []byte) (entries []task.Entry, err error) {
	err = in.queries.readLocal(store, func(definition *task.Store, reader *state.Reader) error {
		entries = definition.Layout.Query(reader, key)
		return nil
	})
	return entries, err
}

// readLocalPage is like QueryLocal for a page of a scan.
func (in *Instance) readLocalPage(store state.ID, request task.PageRequest) (page task.Page, err error) {
	err = in.queries.readLocal(store, func(definition *task.Store, reader *state.Reader) (err error) {
		page, err = definition.ReadPage(reader, request)
		return err
	})
	return page, err
}

// Query returns the committed entries of an encoded key in a store. It retries while the key's task is moving or
// restoring, until ctx ends or, if ctx has no deadline, for a minute.
func (in *Instance) Query(ctx context.Context, store string, key []byte) ([]task.Entry, error) {
	q := in.queries
	return retryQuery(ctx, in, store, func(ctx context.Context) ([]task.Entry, error) {
		partitions, err := q.countPartitions(ctx, store)
		if err != nil {
			return nil, err
		}
		id := in.storeID(store, task.PartitionOf(key, partitions))
		entries, err := in.QueryLocal(id, key)
		if !errors.Is(err, errNotHere) {
			return entries, err
		}
		owner, err := q.findOwner(id)
		if err != nil {
			return nil, err
		}
		return q.peers.Query(ctx, owner, id, key)
	})
}

// Partitions returns the number of partitions of a store. A global store has one. It retries like Query.
func (in *Instance) Partitions(ctx context.Context, store string) (int32, error) {
	return retryQuery(ctx, in, store, func(ctx context.Context) (int32, error) {
		return in.queries.countPartitions(ctx, store)
	})
}

// ReadPage returns committed rows of one partition of a store. It retries like Query. It reaches other instances only
// through Config.Queries.
func (in *Instance) ReadPage(
	ctx context.Context, store string, partition int32, request task.PageRequest,
) (task.Page, error) {
	q, id := in.queries, in.storeID(store, partition)
	return retryQuery(ctx, in, store, func(ctx context.Context) (task.Page, error) {
		page, err := in.readLocalPage(id, request)
		if !errors.Is(err, errNotHere) {
			return page, err
		}
		owner, err := q.findOwner(id)
		switch {
		case err != nil:
			return task.Page{}, err
		case q.transport == nil:
			return task.Page{}, fmt.Errorf("scan through Config.Peers: %w", errors.ErrUnsupported)
		}
		return q.transport.readPage(ctx, owner, id, request)
	})
}

// retryQuery calls attempt until it succeeds, fails for good, or the time of the query has passed.
func retryQuery[T any](
	ctx context.Context, in *Instance, store string, attempt func(context.Context) (T, error),
) (zero T, _ error) {
	if definition, _ := in.topology.FindStore(store); definition == nil {
		return zero, fmt.Errorf("application %s has no store %s", in.application(), store)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, queryTimeout)
		defer cancel()
	}
	for retry := 0; ; retry++ {
		result, err := attempt(ctx)
		if err == nil {
			return result, nil
		}
		if isFatal(err) || errors.Is(err, errors.ErrUnsupported) {
			return zero, withHintInText(fmt.Errorf("query store %s: %w", store, err))
		}
		if timeout := commitRetryPolicy.Wait(ctx, retry); timeout != nil {
			return zero, fmt.Errorf("query store %s: %w: %w", store, timeout, err)
		}
	}
}

// findOwner returns the other instance that has a partition of a store now.
func (q *queryService) findOwner(id state.ID) (string, error) {
	_, sub := q.instance.topology.FindStore(id.Name)
	if sub == nil {
		return "", errors.New("the global table is still loading")
	}
	q.mu.RLock()
	owner := q.owners[topicPartition{sub.InputOf(id.Name), id.Partition}]
	q.mu.RUnlock()
	if self := q.peers.Self; self != "" && (owner == "" || owner == self) {
		return "", fmt.Errorf("task %s is starting or moving", taskID{sub.ID, id.Partition})
	}
	if q.peers.Query == nil || owner == "" {
		return "", fmt.Errorf("no instance that serves queries is running task %s; wait until the task has started, "+
			"and set Queries.Listen on all instances if there are several", taskID{sub.ID, id.Partition})
	}
	return owner, nil
}

// countPartitions returns the number of input partitions through which the keys reach a store.
func (q *queryService) countPartitions(ctx context.Context, store string) (int32, error) {
	if q.isClosed() {
		return 0, fatal(ErrStopped)
	}
	_, sub := q.instance.topology.FindStore(store)
	if sub == nil {
		return 1, nil
	}
	topic := sub.InputOf(store)
	q.mu.RLock()
	partitions := q.partitions[topic]
	q.mu.RUnlock()
	if partitions == 0 {
		found, err := q.instance.cluster.metadata(ctx, []string{topic})
		partitions = int32(len(found[topic].Leaders))
		if partitions == 0 {
			return 0, cmp.Or(err, fmt.Errorf("topic %s does not exist yet", topic))
		}
		q.mu.Lock()
		q.partitions[topic] = partitions
		q.mu.Unlock()
	}
	return partitions, nil
}

func (q *queryService) isClosed() bool {
	q.mu.RLock()
	defer q.mu.RUnlock()
	return q.closed
}

// readLocal calls read with the entries of one commit in a store of this instance. It returns errNotHere if the store's
// task is not running. The partition of a global store is ignored.
func (q *queryService) readLocal(id state.ID, read func(*task.Store, *state.Reader) error) error {
	q.mu.RLock()
	defer q.mu.RUnlock()
	if q.closed {
		return fatal(ErrStopped)
	}
	in := q.instance
	definition, _ := in.topology.FindStore(id.Name)
	store := q.running[in.storeID(id.Name, id.Partition)]
	if global := in.globals.stores[definition]; global != nil && in.globals.isLoaded() {
		store = global.Store
	}
	if store == nil {
		return errNotHere
	}
	reader, release := store.NewSnapshot()
	defer release()
	if err := read(definition, reader); err != nil {
		return fatal(err)
	}
	if err := reader.Err(); err != nil {
		return in.shared.explainStateError(err)
	}
	return nil
}
