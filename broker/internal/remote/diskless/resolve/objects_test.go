package resolve

// This file tests package objects, which has no test binary of its own.

import (
	"context"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const objectData = "0123456789"

// objectOptions returns the options of a broker that has the memory for two objects.
func objectOptions(store *memstore.Store) objects.Options {
	return objects.Options{
		Store: store, Image: metadata.EmptyImage,
		Config: func() *config.DisklessSettings {
			return &config.DisklessSettings{BufferBytes: int64(len(objectData))}
		},
	}
}

// putObject stores an object of the given age, and returns a query for its last four bytes.
func putObject(store *memstore.Store, writer kafka.NodeID, age time.Duration) objects.Query {
	id := record.ObjectID{Writer: record.WriterID{Broker: writer}, Sequence: time.Now().Add(-age).UnixMicro()}
	store.Put(objects.Key(id), []byte(objectData))
	return objects.Query{Location: record.Location{Object: id, Position: 6, Size: 4}}
}

// wantDownload reads the range of putObject, and checks how many bytes that downloads.
func wantDownload(t *testing.T, c *objects.Cache, q objects.Query, want int64) {
	t.Helper()
	before := c.Bytes.Load()
	wantEqual(t, "the range", string(must.Get(c.Read(t.Context(), q))(t)), "6789")
	wantEqual(t, "downloaded bytes", c.Bytes.Load()-before, want)
}

func TestParseKeyAcceptsOnlyTheKeysOfObjects(t *testing.T) {
	id := record.ObjectID{Writer: record.WriterID{Broker: 7, Process: 0xabc}, Sequence: 42}
	const key = "_moldau/diskless/objects/0000000000000abc-7-42"
	if got, ok := objects.ParseKey(key); !ok || got != id || objects.Key(id) != key {
		t.Errorf("got %v, %t", got, ok)
	}
	for _, other := range []string{"", key + ".tmp", objects.Prefix + "abc-7-42"} {
		if _, ok := objects.ParseKey(other); ok {
			t.Errorf("%q is accepted", other)
		}
	}
}

func TestOnlyRecentAndSharedObjectsAreKeptInMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		c := objects.New(objectOptions(store))
		old := putObject(store, 1, time.Minute)
		first := putObject(store, 1, 2*time.Second)
		second := putObject(store, 1, time.Second)
		third := putObject(store, 1, 0)
		wantDownload(t, c, old, 4)
		wantDownload(t, c, first, 10)
		c.Add(second.Object, []byte(objectData))
		wantDownload(t, c, first, 0)
		wantDownload(t, c, third, 10)
		// An evicted object is no longer recent, so it does not displace another one.
		wantDownload(t, c, first, 4)
		time.Sleep(time.Minute)
		c.Trim()
		wantDownload(t, c, second, 0)
		time.Sleep(time.Nanosecond)
		c.Trim()
		wantDownload(t, c, third, 4)
		old.IsShared = true
		wantDownload(t, c, old, 10)
		wantDownload(t, c, old, 0)
		wantEqual(t, "errors", c.Errors.Load(), 0)
	})
}

func TestFailedDownloadIsNotKept(t *testing.T) {
	store := memstore.New()
	c := objects.New(objectOptions(store))
	for _, age := range []time.Duration{0, time.Hour} {
		q := putObject(store, 1, age)
		before := c.Downloads.Load()
		store.Remove(objects.Key(q.Object))
		_, err := c.Read(t.Context(), q)
		wantError(t, err, fs.ErrNotExist)
		wantEqual(t, "downloads", c.Downloads.Load()-before, 1)
		store.Put(objects.Key(q.Object), []byte(objectData[:9]))
		_, err = c.Read(t.Context(), q)
		wantError(t, err, objects.ErrTruncated)
	}
	wantEqual(t, "errors", c.Errors.Load(), 2)
}

func TestReaderOutlastsTheOneThatBeganTheDownload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := memstore.New()
		store.SetFaults(memstore.Faults{Latency: latency})
		c := objects.New(objectOptions(store))
		for _, cancelAfter := range []time.Duration{latency / 4, latency} {
			q := putObject(store, 1, 0)
			ctx, cancel := context.WithTimeout(t.Context(), latency/2)
			time.AfterFunc(cancelAfter, cancel)
			go c.Read(ctx, q)
			synctest.Wait()
			wantDownload(t, c, q, 4)
		}
		wantEqual(t, "errors", c.Errors.Load(), 0)
	})
}

func TestBrokersOfARackShareOneDownload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		delta := metadata.NewDelta(metadata.EmptyImage())
		for _, b := range []*metadata.RegisterBrokerRecord{
			{BrokerID: 0},
			{BrokerID: 1, Rack: new("b")},
			{BrokerID: 2, Rack: new("a"), Fenced: true},
			{BrokerID: 3, Rack: new("a")},
			{BrokerID: 4, Rack: new("a")},
		} {
			must.OK(t, delta.Replay(b))
		}
		image := delta.Apply(5, 1)
		store := memstore.New()
		var respond func(kafka.NodeID, objects.Query) ([]byte, error)
		var brokers []*objects.Cache
		for id := range kafka.NodeID(6) {
			o := objectOptions(store)
			o.NodeID = id
			o.Image = func() *metadata.Image { return image }
			o.Ask = func(_ context.Context, holder kafka.NodeID, q objects.Query) ([]byte, error) {
				if holder == id || holder < 3 {
					t.Errorf("broker %d asks broker %d", id, holder)
				}
				return respond(holder, q)
			}
			brokers = append(brokers, objects.New(o))
		}
		respond = func(holder kafka.NodeID, q objects.Query) ([]byte, error) {
			return brokers[holder].ReadHere(t.Context(), q)
		}
		const count = 20
		for i := range count {
			time.Sleep(time.Millisecond)
			q := putObject(store, kafka.NodeID(i%3), 0)
			for _, c := range brokers {
				wantEqual(t, "the range", string(must.Get(c.Read(t.Context(), q))(t)), "6789")
			}
		}
		three, four := brokers[3].Downloads.Load(), brokers[4].Downloads.Load()
		if three+four != count || min(three, four) == 0 {
			t.Errorf("the brokers of the rack have downloaded %d and %d of %d objects", three, four, count)
		}
		// The writer is the holder in its own rack.
		for range count {
			time.Sleep(time.Millisecond)
			wantDownload(t, brokers[3], putObject(store, 4, 0), 0)
		}
		old := putObject(store, 4, time.Hour)
		wantDownload(t, brokers[3], old, 4)
		old.IsShared = true
		wantDownload(t, brokers[3], old, 0)

		for text, err := range map[string]error{"xxxx": fs.ErrClosed, "678": nil} {
			time.Sleep(time.Millisecond)
			respond = func(kafka.NodeID, objects.Query) ([]byte, error) { return []byte(text), err }
			wantDownload(t, brokers[3], putObject(store, 4, 0), 10)
		}
	})
}
