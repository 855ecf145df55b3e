// Package objects names the objects of diskless topics, and reads byte ranges from them (ADR 25).
//
// Many partitions need a recent object at about the same time. One broker of each rack therefore downloads all of it
// and keeps it in memory, and the other brokers of the rack ask that one. A reader that lags behind downloads only its
// own range, and does not use the memory.
package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/slots"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// Prefix begins the key of every object.
const Prefix = "_moldau/diskless/objects/"

// Key returns the key of an object in the store.
func Key(id record.ObjectID) string { return Prefix + id.String() }

// ParseKey is the inverse of Key. It returns false for any other key.
func ParseKey(key string) (id record.ObjectID, ok bool) {
	_, err := fmt.Sscanf(key, Prefix+"%x-%d-%d", &id.Writer.Process, &id.Writer.Broker, &id.Sequence)
	return id, err == nil && Key(id) == key
}

// ErrTruncated indicates that an object ends before the requested range does.
var ErrTruncated = errors.New("the object is shorter than its references say")

const (
	// maxAge is the time for which an object counts as recent, and the longest time that it stays in memory.
	maxAge = time.Minute
	// maxObjectDownloads and maxRangeDownloads limit the concurrent requests for whole objects and for ranges.
	maxObjectDownloads, maxRangeDownloads = 16, 64
)

// Query is a request for a byte range.
type Query struct {
	record.Location
	// IsShared is true if other partitions are about to read the object, even if it is not recent.
	IsShared bool
}

// Options configures a Cache. All fields are required.
type Options struct {
	NodeID kafka.NodeID
	Store  objstore.Store
	Image  func() *metadata.Image
	Config func() *config.DisklessSettings
	// Ask calls Cache.ReadHere on another broker.
	Ask func(context.Context, kafka.NodeID, Query) ([]byte, error)
}

// Cache reads from objects. It is safe for concurrent use.
type Cache struct {
	opts                            Options
	objectDownloads, rangeDownloads slots.Pool
	// Downloads, Errors and Bytes count the requests to the store.
	Downloads, Errors, Bytes atomic.Int64

	mu      sync.Mutex // mu guards the fields below.
	entries map[record.ObjectID]*entry
	// queue holds the loaded entries, beginning with the oldest, and size is their size in bytes.
	queue []*entry
	size  int64
	// evicted holds the highest sequence number of each writer that has left the memory.
	evicted map[record.WriterID]int64
}

// entry is an object in memory. Its data and err are set before loaded is closed.
type entry struct {
	id      record.ObjectID
	addedAt time.Time
	loaded  chan struct{}
	data    []byte
	err     error
}

// New returns an empty Cache.
func New(o Options) *Cache {
	return &Cache{
		opts: o, entries: map[record.ObjectID]*entry{}, evicted: map[record.WriterID]int64{},
		objectDownloads: slots.New(func() int { return maxObjectDownloads }),
		rangeDownloads:  slots.New(func() int { return maxRangeDownloads }),
	}
}

// Add keeps an object that this broker has uploaded. The caller must not modify data afterwards.
func (c *Cache) Add(id record.ObjectID, data []byte) {
	c.finish(&entry{id: id, loaded: make(chan struct{}), data: data})
}

func (c *Cache) finish(e *entry) {
	c.mu.Lock()
	delete(c.entries, e.id)
	if e.err == nil {
		e.addedAt = time.Now()
		c.entries[e.id] = e
		c.queue = append(c.queue, e)
		c.size += int64(len(e.data))
	}
	c.mu.Unlock()
	close(e.loaded)
	c.Trim()
}

// Trim removes the objects that exceed the size limit or are no longer recent. It must be called periodically.
func (c *Cache) Trim() {
	limit := 2 * c.opts.Config().BufferBytes
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 && (c.size > limit || time.Since(c.queue[0].addedAt) > maxAge) {
		e := c.queue[0]
		c.queue[0], c.queue, c.size = nil, c.queue[1:], c.size-int64(len(e.data))
		c.evicted[e.id.Writer] = max(c.evicted[e.id.Writer], e.id.Sequence)
		delete(c.entries, e.id)
	}
}

// IsRecent reports whether an object is new enough to be shared through memory. A wrong clock only costs requests.
func (c *Cache) IsRecent(id record.ObjectID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return id.Sequence > c.evicted[id.Writer] && time.Since(time.UnixMicro(id.Sequence)) < maxAge
}

// Read returns a range, which the caller must verify and must not modify.
func (c *Cache) Read(ctx context.Context, q Query) ([]byte, error) {
	holder := holderOf(c.opts.Image(), c.opts.NodeID, q.Object)
	if holder != c.opts.NodeID && (q.IsShared || c.IsRecent(q.Object)) {
		if data, err := c.opts.Ask(ctx, holder, q); err == nil && len(data) == int(q.Size) {
			return data, nil
		}
	}
	return c.ReadHere(ctx, q)
}

// ReadHere is like Read, but asks no other broker.
func (c *Cache) ReadHere(ctx context.Context, q Query) ([]byte, error) {
	isShared := q.IsShared || c.IsRecent(q.Object)
	c.mu.Lock()
	e, exists := c.entries[q.Object]
	if !exists && isShared {
		e = &entry{id: q.Object, loaded: make(chan struct{})}
		c.entries[q.Object] = e
	}
	c.mu.Unlock()
	if e == nil {
		return c.ReadFromStore(ctx, q.Location)
	}
	if !exists {
		e.data, e.err = c.download(ctx, c.objectDownloads, q.Object, 0, -1)
		c.finish(e)
	}
	select {
	case <-e.loaded:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	// If the reader that began the download has given up, this one continues on its own.
	if e.err != nil && !errors.Is(e.err, context.Canceled) && !errors.Is(e.err, context.DeadlineExceeded) {
		return nil, e.err
	}
	if end := int(q.Position) + int(q.Size); end <= len(e.data) {
		return e.data[q.Position:end], nil
	}
	return c.ReadFromStore(ctx, q.Location)
}

// ReadFromStore is like Read, but always downloads the range.
func (c *Cache) ReadFromStore(ctx context.Context, at record.Location) ([]byte, error) {
	data, err := c.download(ctx, c.rangeDownloads, at.Object, int64(at.Position), int64(at.Size))
	if err == nil && len(data) != int(at.Size) {
		return nil, ErrTruncated
	}
	return data, err
}

func (c *Cache) download(
	ctx context.Context, pool slots.Pool, id record.ObjectID, position, length int64,
) (data []byte, err error) {
	err = pool.Do(ctx, func() error {
		c.Downloads.Add(1)
		body, err := c.opts.Store.Open(ctx, Key(id), position, length)
		if err != nil {
			return err
		}
		defer body.Close()
		data, err = io.ReadAll(io.LimitReader(body, math.MaxInt32))
		return err
	})
	c.Bytes.Add(int64(len(data)))
	if err != nil && ctx.Err() == nil {
		c.Errors.Add(1)
	}
	return data, err
}

// holderOf returns the broker that keeps an object in memory for the rack of the broker self. That is the writer if it
// is in this rack, and otherwise the result of rendezvous hashing. A broker without a rack asks no other one.
func holderOf(image *metadata.Image, self kafka.NodeID, id record.ObjectID) kafka.NodeID {
	holder, own := self, image.Broker(self)
	if own == nil || own.Rack == nil {
		return self
	}
	var highest uint64
	for b := range image.Brokers() {
		if !b.IsActive() || b.Rack == nil || *b.Rack != *own.Rack || image.IsDemoted(b.ID) {
			continue
		}
		if b.ID == id.Writer.Broker {
			return b.ID
		}
		if score := rand.NewPCG(uint64(b.ID), uint64(id.Sequence)).Uint64(); score >= highest {
			holder = b.ID
			highest = score
		}
	}
	return holder
}
