package node

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/test/faults/hostile"
)

var givenSeed = flag.Uint64("seed", 1, "the `seed` of randomized tests")

// seedOf returns the seed of a randomized test. It prints the seed to standard error, because the test log is lost
// when a panic in the node ends the process.
func seedOf(t *testing.T) uint64 {
	seed := *givenSeed
	fmt.Fprintf(os.Stderr, "%s: repeat with -seed %d\n", t.Name(), seed)
	return seed
}

// frameOf encodes a request with its size prefix.
func frameOf(req kmsg.Request, correlation int32) []byte { return hostile.Frame(req, correlation) }

func (n *testNode) dial(listener string) net.Conn {
	n.t.Helper()
	conn, err := (&net.Dialer{}).DialContext(n.t.Context(), "tcp", n.Addr(listener).String())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// readFrame reads one response.
func readFrame(conn net.Conn) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(conn, body)
	return body, err
}

// heapInUse returns the heap and stack bytes in use after a garbage collection.
func heapInUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// peakHeap samples the heap size until stop is called. stop returns the peak in bytes.
func peakHeap() (stop func() int64) {
	var peak atomic.Int64
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			peak.Store(max(peak.Load(), int64(m.HeapInuse+m.StackInuse)))
			select {
			case <-done:
				return
			case <-tick.C:
			}
		}
	}()
	return func() int64 {
		close(done)
		<-ended
		return peak.Load()
	}
}

const mib = 1 << 20

// attackWith sends malformed requests to addr until ctx is canceled, reconnecting as needed. It adds the number of
// requests to sent.
func attackWith(ctx context.Context, f *hostile.Frames, addr string, sent *atomic.Int64) {
	for ctx.Err() == nil {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		if err != nil {
			return
		}
		for range 20 {
			if _, err := conn.Write(f.Next()); err != nil {
				break
			}
			sent.Add(1)
			_ = conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
			if _, err := readFrame(conn); err != nil {
				break // The node has closed the connection, or has not responded within the read deadline.
			}
		}
		_ = conn.Close()
	}
}

// TestMalformedRequestsDoNotAffectOtherClients sends random requests of every API, both intact and corrupted, to both
// listeners while a well-behaved client produces and fetches. The node must not panic, the client must see no errors,
// and memory must stay bounded.
func TestMalformedRequestsDoNotAffectOtherClients(t *testing.T) {
	seed := seedOf(t)
	n := startNodeOn(t, memfs.New(), "group.initial.rebalance.delay.ms=0")
	n.createTopic("good", 2, nil)
	n.createTopic("victim", 2, nil)
	before, peak := heapInUse(), peakHeap()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var sent atomic.Int64
	var wg sync.WaitGroup
	for i, listener := range []string{"PLAINTEXT", "PLAINTEXT", "PLAINTEXT", "CONTROLLER"} {
		f := hostile.NewFrames(seed + uint64(i))
		wg.Go(func() { attackWith(ctx, f, n.Addr(listener).String(), &sent) })
	}
	began := time.Now()
	good := n.runWellBehavedClient(func(records int) bool {
		// A slow machine needs more time for enough frames and records.
		isEnough := sent.Load() >= 100 && records >= 10
		elapsed := time.Since(began)
		return isEnough && elapsed > testtier.Pick(time.Second, 3*time.Second) || elapsed > must.Timeout
	})
	cancel()
	wg.Wait()
	top := peak()
	t.Logf("%d hostile frames, %d records of the good client; heap %d MiB before, %d at its peak, %d after",
		sent.Load(), good, before/mib, top/mib, heapInUse()/mib)
	if sent.Load() < 100 || good < 10 {
		t.Error("too few frames or records for a meaningful test")
	}
	if top > before+300*mib {
		t.Errorf("the heap grew from %d to %d MiB", before/mib, top/mib)
	}
	n.produce("good", 1_000_000, 10)
}

// runWellBehavedClient produces and fetches until isDone returns true, and fails the test if a round trip fails or
// times out. It returns the number of round trips.
func (n *testNode) runWellBehavedClient(isDone func(records int) bool) (records int) {
	n.t.Helper()
	cl := n.client(kgo.DefaultProduceTopic("good"), kgo.ConsumeTopics("good"), kgo.ProducerLinger(0),
		kgo.FetchMaxWait(100*time.Millisecond))
	defer cl.Close()
	for ; !isDone(records); records++ {
		round, cancel := context.WithTimeout(n.t.Context(), must.Timeout)
		err := cl.ProduceSync(round, kgo.StringRecord("x")).FirstErr()
		if err == nil {
			err = cl.PollFetches(round).Err()
		}
		cancel()
		if err != nil {
			n.t.Errorf("the good client after %d records: %v", records, err)
			return records
		}
	}
	return records
}

// TestRequestSizePrefixDoesNotPreallocateMemory sends size prefixes without the frames. An excessive size closes the
// connection. A permitted size uses no memory until the bytes arrive.
func TestRequestSizePrefixDoesNotPreallocateMemory(t *testing.T) {
	n := startNodeOn(t, memfs.New())
	for _, size := range []uint32{math.MaxInt32, 1 << 31, math.MaxUint32, 100*mib + 1, 0} {
		conn := n.dial("PLAINTEXT")
		_, _ = conn.Write(binary.BigEndian.AppendUint32(nil, size))
		_ = conn.SetReadDeadline(time.Now().Add(must.Timeout))
		if _, err := readFrame(conn); !errors.Is(err, io.EOF) && !isReset(err) {
			t.Errorf("size %d: %v, want the connection closed", size, err)
		}
	}
	before, peak := heapInUse(), peakHeap()
	conns := make([]net.Conn, 50)
	for i := range conns {
		conns[i] = n.dial("PLAINTEXT")
		_, _ = conns[i].Write(append(binary.BigEndian.AppendUint32(nil, 100*mib),
			frameOf(kmsg.NewPtrMetadataRequest(), 1)[4:]...))
	}
	// Creating a topic gives the node time to read the frame size prefixes that were just sent.
	n.createTopic("good", 1, nil)
	n.produce("good", 0, 100)
	if top := peak(); top > before+50*mib {
		t.Errorf("50 announcements of 100 MiB: the heap grew from %d to %d MiB", before/mib, top/mib)
	}
}

func isReset(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && !op.Timeout()
}

// TestNodeStopsReadingFromClientsThatIgnoreResponses has clients send many requests without reading the responses. The
// node must stop reading from them instead of buffering responses.
func TestNodeStopsReadingFromClientsThatIgnoreResponses(t *testing.T) {
	n := startNodeOn(t, memfs.New())
	n.createTopic("good", 1, nil)
	c := n.raw()
	id := c.topicID("good")
	for range 200 {
		if err := c.produceBig("good", 0); err != nil {
			t.Fatal(err)
		}
	}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 16
	fetch.MaxBytes = 50 * mib
	fetch.SessionEpoch = -1
	fetch.Topics = []kmsg.FetchRequestTopic{{
		Topic:      "good",
		TopicID:    id,
		Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 50 * mib, CurrentLeaderEpoch: -1}},
	}}
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version = 12
	before, peak := heapInUse(), peakHeap()
	for i := range testtier.Pick(8, 40) {
		frame := frameOf(fetch, 1)
		if i%2 == 0 {
			frame = frameOf(metadata, 1)
		}
		conn := n.dial("PLAINTEXT")
		_ = conn.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		for range 20_000 {
			if _, err := conn.Write(frame); err != nil {
				break // The write timed out, because the node has stopped reading from this connection.
			}
		}
	}
	began := time.Now()
	n.runWellBehavedClient(func(records int) bool { return records > 0 && time.Since(began) > 300*time.Millisecond })
	if top := peak(); top > before+200*mib {
		t.Errorf("clients that do not read: the heap grew from %d to %d MiB", before/mib, top/mib)
	}
}

// TestIdleConnectionsUseLittleMemory measures the memory of connections that are idle after one request.
func TestIdleConnectionsUseLittleMemory(t *testing.T) {
	const connections = 2000
	n := startNodeOn(t, memfs.New())
	before := heapInUse()
	frame := frameOf(kmsg.NewPtrMetadataRequest(), 1)
	for range connections {
		conn := n.dial("PLAINTEXT")
		if _, err := conn.Write(frame); err != nil {
			t.Fatal(err)
		}
		if _, err := readFrame(conn); err != nil {
			t.Fatal(err)
		}
	}
	each := (heapInUse() - before) / connections
	t.Logf("%d bytes for each connection and its client", each)
	if each > 40<<10 {
		t.Errorf("an idle connection costs %d bytes", each)
	}
}
