package diskless

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	testInterval    = 100 * time.Millisecond
	testBufferBytes = 1 << 20
)

// testPipeline is a pipeline in virtual time whose uploads end when the test says so.
type testPipeline struct {
	pipeline
	t       *testing.T
	session Session

	eventsMu sync.Mutex // eventsMu guards the fields below.
	// uploads holds a channel for each upload that has begun. Closing it ends the upload.
	uploads   []chan struct{}
	delivered []*Write
}

func withPipeline(t *testing.T, test func(*testing.T, *testPipeline)) {
	bubble.Test(t, func(t *testing.T) {
		p := &testPipeline{t: t}
		settings := &config.DisklessSettings{UploadInterval: testInterval, BufferBytes: testBufferBytes}
		p.init(func() *config.DisklessSettings { return settings }, p.fakeUpload, p.fakeDeliver)
		defer p.stop()
		test(t, p)
	})
}

func (p *testPipeline) fakeUpload([]*Write) {
	done := make(chan struct{})
	p.eventsMu.Lock()
	p.uploads = append(p.uploads, done)
	p.eventsMu.Unlock()
	select {
	case <-done:
	case <-p.ctx.Done():
	}
}

func (p *testPipeline) fakeDeliver(writes []*Write) {
	p.eventsMu.Lock()
	p.delivered = append(p.delivered, writes...)
	p.eventsMu.Unlock()
	p.complete(writes)
}

func newTestWrite(user string, size int) *Write {
	return &Write{User: user, Batch: make([]byte, size), isUploaded: true, done: func() {}}
}

// send submits a write, which must fit into the buffer, and returns it with the pause for its connection.
func (p *testPipeline) send(w *Write) (*Write, time.Duration) {
	p.t.Helper()
	if !p.reserve(w, w.isUploaded) {
		p.t.Fatal("the buffer is full")
	}
	pause := p.enqueue(&p.session, []*Write{w})
	synctest.Wait()
	return w, pause
}

func (p *testPipeline) sendTo(partition int32, isUploaded bool) *Write {
	p.t.Helper()
	w := newTestWrite("alice", 100)
	w.tp.Partition = partition
	w.isUploaded = isUploaded
	p.send(w)
	return w
}

func (p *testPipeline) endUpload(n int) {
	p.eventsMu.Lock()
	close(p.uploads[n])
	p.eventsMu.Unlock()
	synctest.Wait()
}

func (p *testPipeline) wantDelivered(want ...*Write) {
	p.t.Helper()
	p.eventsMu.Lock()
	defer p.eventsMu.Unlock()
	if !slices.Equal(p.delivered, want) {
		p.t.Fatalf("delivered %v, want %v", p.delivered, want)
	}
}

func (p *testPipeline) wantUploads(want int) {
	p.t.Helper()
	synctest.Wait()
	p.eventsMu.Lock()
	defer p.eventsMu.Unlock()
	if len(p.uploads) != want {
		p.t.Fatalf("%d uploads have begun, want %d", len(p.uploads), want)
	}
}

func TestWritesAreDeliveredInOrderWhicheverUploadEndsFirst(t *testing.T) {
	withPipeline(t, func(_ *testing.T, p *testPipeline) {
		first, second, third := p.sendTo(0, true), p.sendTo(0, true), p.sendTo(0, true)
		p.endUpload(2)
		p.endUpload(1)
		p.wantDelivered()
		p.endUpload(0)
		p.wantDelivered(first, second, third)
	})
}

func TestOrdinaryBatchWaitsOnlyForTheUploadsOfItsPartition(t *testing.T) {
	withPipeline(t, func(_ *testing.T, p *testPipeline) {
		uploaded, follower, unrelated := p.sendTo(0, true), p.sendTo(0, false), p.sendTo(1, false)
		p.wantUploads(1)
		p.wantDelivered(unrelated)
		p.endUpload(0)
		later := p.sendTo(0, false)
		p.wantDelivered(unrelated, uploaded, follower, later)
	})
}

func TestStreamEndsWithItsLastWriteUnlessThatWasForwarded(t *testing.T) {
	withPipeline(t, func(t *testing.T, p *testPipeline) {
		check := func(want bool) {
			t.Helper()
			if got := p.hasStream(&p.session, kafka.TopicPartition{}); got != want {
				t.Errorf("the session has a stream: %t, want %t", got, want)
			}
		}
		first, second := p.sendTo(0, false), p.sendTo(0, false)
		p.Settle(&p.session, first)
		check(true)
		p.Settle(&p.session, second)
		check(false)
		forwarded := newTestWrite("alice", 1)
		forwarded.isForwarded = true
		p.send(forwarded)
		p.Settle(&p.session, forwarded)
		check(true)
	})
}

func TestUploadsArePacedAfterABurstUnlessTheObjectIsFull(t *testing.T) {
	withPipeline(t, func(_ *testing.T, p *testPipeline) {
		for range uploadBurst + 3 {
			p.sendTo(0, true)
		}
		p.wantUploads(uploadBurst)
		time.Sleep(testInterval - 1) // The time is virtual.
		p.wantUploads(uploadBurst)
		time.Sleep(time.Nanosecond)
		p.wantUploads(uploadBurst + 1)
		p.send(newTestWrite("alice", testBufferBytes/4))
		p.wantUploads(uploadBurst + 2)
	})
}

func TestOneUserCannotFillTheBuffer(t *testing.T) {
	withPipeline(t, func(t *testing.T, p *testPipeline) {
		const quarter = testBufferBytes/4 - writeOverhead
		for i, want := range []time.Duration{0, 0, maxPause} {
			if _, pause := p.send(newTestWrite("alice", quarter)); pause != want {
				t.Errorf("write %d pauses the connection for %v, want %v", i, pause, want)
			}
		}
		if p.reserve(newTestWrite("alice", 1), true) || p.rejected != 1 {
			t.Error("a user has got more than three quarters of the buffer")
		}
		p.send(newTestWrite("bob", quarter))
		p.sendTo(1, false) // A topic that was switched back does not depend on the store.
		for n := range p.uploads {
			p.endUpload(n)
		}
		if p.buffered != 0 || len(p.shares) != 0 {
			t.Errorf("%d bytes are left, with the shares %v", p.buffered, p.shares)
		}
	})
}

func TestPressureGrowsGraduallyAndOrdinaryBatchesMayUseTwiceTheBuffer(t *testing.T) {
	withPipeline(t, func(t *testing.T, p *testPipeline) {
		const free = testBufferBytes / 3
		_, pause := p.send(newTestWrite("alice", testBufferBytes-free-writeOverhead))
		wantEqual(t, "the pause at twice the free bytes", pause.Round(time.Millisecond), maxPause/2)
		p.send(newTestWrite("bob", free-writeOverhead))
		wantEqual(t, "the pressure of a full buffer", p.pressureLocked("carol"), 1)
		large := newTestWrite("bob", testBufferBytes-writeOverhead)
		wantEqual(t, "room in a full buffer", p.reserve(large, false), true)
		wantEqual(t, "room at twice the size", p.reserve(newTestWrite("bob", 1), false), false)
	})
}

func TestFailedAndLateWritesAreNotUploaded(t *testing.T) {
	withPipeline(t, func(t *testing.T, p *testPipeline) {
		failed := newTestWrite("alice", 1)
		failed.Err = errBufferFull
		p.send(failed)
		p.stop()
		late := p.sendTo(0, true)
		p.wantUploads(0)
		p.wantDelivered(failed, late)
		if !errors.Is(late.Err, kerr.NotLeaderForPartition) {
			t.Errorf("a write after the stop has the error %v", late.Err)
		}
	})
}
