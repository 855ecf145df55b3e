package replica

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/kafka"
)

// FetchOptions configures how this node replicates the partitions that it follows.
type FetchOptions struct {
	// Leaders configures the connections to other brokers. If its Address is nil, nothing is fetched.
	Leaders peer.Options
	// Fetchers is num.replica.fetchers, the number of connections to each leader.
	Fetchers int
	// MaxWait is replica.fetch.wait.max.ms, and MinBytes is replica.fetch.min.bytes.
	MaxWait  time.Duration
	MinBytes int
	// MaxBytes is replica.fetch.response.max.bytes, and PartitionMaxBytes is replica.fetch.max.bytes.
	MaxBytes, PartitionMaxBytes int
	// Backoff is replica.fetch.backoff.ms, the longest pause of a partition after an error.
	Backoff time.Duration
}

// fetchers manages this node's replica fetchers. There are up to num.replica.fetchers of them per leader, and one more
// for moves.
//
// The equivalent in Apache Kafka is ReplicaFetcherManager.
type fetchers struct {
	manager *Manager

	mu        sync.Mutex // mu guards the fields below. It is acquired before replicaFetcher.mu.
	perLeader int        // perLeader is the number of fetchers per leader (num.replica.fetchers).
	// clients holds the network clients of the replica fetchers. Fetcher number i of each leader uses clients[i]. Two
	// fetchers of the same leader cannot share a connection, because a connection carries one request at a time and a
	// fetch may wait for a long time.
	clients map[int]*peer.Client
	all     map[fetcherID]*replicaFetcher
	closed  bool
}

type fetcherID struct {
	leader kafka.NodeID
	number int
}

// moveFetcher is the number of the fetcher for the replicas that a move of the controller is adding. The lower numbers
// belong to spare fetchers.
const moveFetcher = -1

func newFetchers(m *Manager) *fetchers {
	return &fetchers{
		manager:   m,
		perLeader: max(m.options.Fetch.Fetchers, 1),
		clients:   map[int]*peer.Client{},
		all:       map[fetcherID]*replicaFetcher{},
	}
}

// fetcherFor returns the fetcher for a replica and creates it if necessary. It returns nil if fetching is disabled or
// has stopped.
//
// A fetcher that appends to a hung disk makes no progress with its other partitions. While disks hang, the replicas of
// the other disks therefore use a spare fetcher. Each combination of hung disks has its own spare, which has never
// appended to those disks. The replicas of a hung disk use their usual fetcher, so that an unfinished append or
// truncation is not overtaken.
func (f *fetchers) fetcherFor(leader kafka.NodeID, r *Replica) *replicaFetcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	options := f.manager.options.Fetch.Leaders
	if options.Address == nil || f.closed {
		return nil
	}
	tp := r.TopicPartition()
	id := fetcherID{leader: leader, number: int(uint32(31*jdk.HashCode(tp.Topic)+tp.Partition) % uint32(f.perLeader))}
	if r.ownCatchUp() != nil {
		id.number = moveFetcher
	}
	if hung := f.manager.options.Logs.HungDirSet(); hung > 0 && !r.Log().IsHung() {
		id.number = moveFetcher - hung
	}
	if f.clients[id.number] == nil {
		name := strconv.Itoa(id.number)
		if id.number == moveFetcher {
			name = "moves"
			options.IsBackground = true
		} else if id.number < moveFetcher {
			name = "spare-" + strconv.Itoa(moveFetcher-id.number)
		}
		options.ClientID = fmt.Sprintf("broker-%d-fetcher-%s", f.manager.options.NodeID, name)
		// Do not limit the response size, because the leader always sends the first batch whole, regardless of its
		// size.
		options.MaxResponseBytes = math.MaxInt32
		f.clients[id.number] = peer.New(options)
	}
	if f.all[id] == nil {
		f.all[id] = newReplicaFetcher(f.manager, leader, f.clients[id.number])
		f.all[id].copiesMoves = id.number == moveFetcher
	}
	return f.all[id]
}

// startFetches sends a Fetch request on every fetcher that has none in flight. It is called only after a whole metadata
// change has been applied. Otherwise a long poll could start with only the first partition, and the other partitions
// would have to wait for it to end.
func (f *fetchers) startFetches(image *metadata.Image) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.clients {
		// Disconnect from fenced or removed leaders, which may never respond to a pending fetch.
		c.Disconnect(func(leader kafka.NodeID) bool {
			b := image.Broker(leader)
			return b == nil || b.Fenced
		})
	}
	for _, each := range f.all {
		each.fetch()
	}
}

// close stops all fetchers and waits for the appends that are in progress.
func (f *fetchers) close() {
	f.mu.Lock()
	f.closed = true
	clients := f.clients
	for _, each := range f.all {
		each.close()
	}
	f.mu.Unlock()
	for _, c := range clients {
		c.Close()
	}
}

// SetFetchers applies a change of num.replica.fetchers. The number must be at least 1.
func (m *Manager) SetFetchers(number int) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	m.fetchers.mu.Lock()
	same := m.fetchers.perLeader == number
	m.fetchers.perLeader = number
	m.fetchers.mu.Unlock()
	if !same {
		m.reassignFetchersLocked()
	}
}

// runFetcherReassignments reassigns the replicas to the fetchers whenever a disk begins or ceases to hang, until ctx is
// done.
func (m *Manager) runFetcherReassignments(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.hangsChanged:
		}
		m.applyMu.Lock()
		m.reassignFetchersLocked()
		m.applyMu.Unlock()
	}
}

// reassignFetchersLocked moves each replica to the fetcher that fetcherFor now returns. The caller must hold m.applyMu.
func (m *Manager) reassignFetchersLocked() {
	for _, r := range m.Replicas() {
		if r.fetcher != nil {
			r.mu.RLock()
			registration := r.core.Registration()
			r.mu.RUnlock()
			r.follow(registration)
		}
	}
	m.fetchers.startFetches(m.Image())
}
