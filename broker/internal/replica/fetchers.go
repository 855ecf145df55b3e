package replica

import (
	"fmt"
	"math"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
)

// FetchOptions say how a node fetches the partitions that it follows.
type FetchOptions struct {
	// Leaders says how other brokers are reached. Without an Address nothing is fetched.
	Leaders peer.Options
	// Fetchers is num.replica.fetchers: the connections to each leader.
	Fetchers int
	// MaxWait is replica.fetch.wait.max.ms, MinBytes replica.fetch.min.bytes.
	MaxWait  time.Duration
	MinBytes int
	// MaxBytes is replica.fetch.response.max.bytes, PartitionMaxBytes replica.fetch.max.bytes.
	MaxBytes, PartitionMaxBytes int
	// Backoff is replica.fetch.backoff.ms: the longest pause of a partition that fails.
	Backoff time.Duration
}

// fetchers are all by which this node follows leaders, some for each of them.
//
// In Apache Kafka: ReplicaFetcherManager.
type fetchers struct {
	manager *Manager

	mu     sync.Mutex // Guards the fields below; above replicaFetcher.mu.
	number int        // num.replica.fetchers
	// clients has one for each number of a fetcher: a connection carries one request at a
	// time, and a fetch may wait for long.
	clients []*peer.Client
	all     map[fetcherID]*replicaFetcher
	closed  bool
}

type fetcherID struct {
	leader kafka.NodeID
	number int
}

func newFetchers(m *Manager) *fetchers {
	return &fetchers{manager: m, number: max(m.options.Fetch.Fetchers, 1), all: map[fetcherID]*replicaFetcher{}}
}

// of returns the fetcher of a partition, nil if this node fetches nothing.
func (f *fetchers) of(leader kafka.NodeID, tp kafka.TopicPartition) *replicaFetcher {
	f.mu.Lock()
	defer f.mu.Unlock()
	options := f.manager.options.Fetch.Leaders
	if options.Address == nil || f.closed {
		return nil
	}
	id := fetcherID{leader: leader, number: int(uint32(31*kafka.HashCode(tp.Topic)+tp.Partition) % uint32(f.number))}
	if f.all[id] == nil {
		for len(f.clients) <= id.number {
			options.ClientID = fmt.Sprintf("broker-%d-fetcher-%d", f.manager.options.NodeID, len(f.clients))
			options.MaxResponseBytes = math.MaxInt32 // The first batch comes whole, however large max.message.bytes is.
			f.clients = append(f.clients, peer.New(options))
		}
		f.all[id] = newReplicaFetcher(f.manager, leader, f.clients[id.number])
	}
	return f.all[id]
}

// fetch has all go on that do not wait for an answer. It is called when a change of the
// metadata has been followed as a whole: a first request for one partition would hold up
// the others.
func (f *fetchers) fetch(image *metadata.Image) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.clients {
		c.Disconnect(func(leader kafka.NodeID) bool { // It may be a machine that answers nothing any more.
			b := image.Broker(leader)
			return b == nil || b.Fenced
		})
	}
	for _, each := range f.all {
		each.fetch()
	}
}

// close ends all fetches and waits for what is being appended.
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

// SetFetchers follows a change of num.replica.fetchers, which is at least 1.
func (m *Manager) SetFetchers(number int) {
	m.applying.Lock()
	defer m.applying.Unlock()
	m.fetchers.mu.Lock()
	same := m.fetchers.number == number
	m.fetchers.number = number
	m.fetchers.mu.Unlock()
	if same {
		return
	}
	for _, r := range m.All() {
		if r.fetcher != nil {
			r.mu.RLock()
			registration := r.core.Registration()
			r.mu.RUnlock()
			r.follow(registration)
		}
	}
	m.fetchers.fetch(m.image.Load())
}
