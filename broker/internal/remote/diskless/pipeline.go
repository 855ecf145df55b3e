package diskless

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// writeOverhead is the memory in bytes that a waiting batch uses in addition to its own size.
	writeOverhead = 512
	// maxPause is the time for which a connection is not read after it has met a full buffer.
	maxPause = 500 * time.Millisecond
	// maxObjectBytes is the size at which an object is uploaded regardless of the rate of uploads.
	maxObjectBytes = 4 << 20
	// uploadBurst is the number of uploads that a quiet broker may start without waiting.
	uploadBurst = 8
)

// pipeline collects writes in objects, and passes them on in order after the uploads. It gets its I/O as two functions,
// and knows nothing about replicas or the store.
//
// An object has three states. It is open while it receives batches, and at most one object is. It is closed while it is
// uploaded and waits for the previous object. It is dispatched when all writes that have waited for it are delivered.
// Uploads run concurrently, but objects are dispatched in the order in which they were closed.
//
// A write that is not uploaded waits for the last object of its stream, which is its connection and partition. The
// writes of a stream are therefore delivered in the order of their arrival.
type pipeline struct {
	settings func() *config.DisklessSettings
	// upload stores the batches of an object. It replaces each batch with its reference, or sets the write's error.
	upload func([]*Write)
	// deliver appends writes or queues them for their leaders, without waiting for the network. It must lead to one
	// call of complete for each write.
	deliver func([]*Write)

	// ctx ends with stop. tasks counts the goroutines that stop must wait for.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	// mu guards the fields below, the objects, and all Sessions. It is never held during I/O or a copy of records.
	mu sync.Mutex
	// open is the open object, or nil. previous is the last closed one, or nil.
	open, previous *object
	pacer          pacer
	// buffered is the memory of all writes in bytes, and shares divides it by Write.User.
	buffered int64
	shares   map[string]int64
	// rejected counts the batches that have met a full buffer or a failed upload.
	rejected int64
}

// init must be called before any other method.
func (p *pipeline) init(settings func() *config.DisklessSettings, upload, deliver func([]*Write)) {
	p.settings = settings
	p.upload = upload
	p.deliver = deliver
	p.shares = map[string]int64{}
	p.ctx, p.cancel = context.WithCancel(context.Background())
}

// stop rejects further writes, and returns when those that were waiting have been delivered.
func (p *pipeline) stop() {
	p.mu.Lock()
	p.cancel()
	p.closeObjectLocked()
	p.mu.Unlock()
	p.tasks.Wait()
}

// Session makes the writes of one client connection reach each leader in the order of their arrival. Package order
// deals with the writes that fail. The zero value is ready to use.
type Session struct {
	streams map[kafka.TopicPartition]*stream
}

// stream describes the writes of a Session to one partition.
type stream struct {
	// pending counts the writes between Submit and Settle.
	pending int
	// last is the object that the latest write has had to wait for, or nil.
	last *object
	// forwards is true if the latest write was for another broker.
	forwards bool
}

// reserve charges the buffer for a write, and reports whether there was room. isDiskless describes the write's topic.
func (p *pipeline) reserve(w *Write, isDiskless bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	hasRoom := p.pressureLocked(w.User) < 1
	if !isDiskless {
		// Accept the batches of a topic that was switched back, even if a store outage has filled the buffer.
		hasRoom = p.buffered < 2*p.settings().BufferBytes
	}
	if hasRoom {
		p.chargeLocked(w, int64(len(w.Batch))+writeOverhead)
	} else {
		p.rejected++
	}
	return hasRoom
}

// pressureLocked returns the back-pressure on a user, from 0 to 1. It is 0 while the user's bytes are at most the free
// bytes, and 1 when they are three times the free bytes. One user can therefore fill at most three quarters of the
// buffer.
func (p *pipeline) pressureLocked(user string) float64 {
	free := p.settings().BufferBytes - p.buffered
	if free <= 0 {
		return 1
	}
	return min(max(float64(p.shares[user]-free)/float64(2*free), 0), 1)
}

// chargeLocked sets the part of the buffer that a write uses.
func (p *pipeline) chargeLocked(w *Write, size int64) {
	p.buffered += size - w.buffered
	p.shares[w.User] += size - w.buffered
	w.buffered = size
	if p.shares[w.User] == 0 {
		delete(p.shares, w.User)
	}
}

// enqueue takes the writes of one request, which all have the same user, and delivers those that need not wait. It
// returns the time for which the connection should not be read.
func (p *pipeline) enqueue(session *Session, writes []*Write) (pause time.Duration) {
	var ready []*Write
	p.mu.Lock()
	for _, w := range writes {
		if !p.enqueueLocked(session.trackLocked(w), w) {
			ready = append(ready, w)
		}
	}
	p.scheduleLocked()
	pressure := p.pressureLocked(writes[0].User)
	p.mu.Unlock()

	p.deliver(ready)
	return time.Duration(pressure * float64(maxPause))
}

// trackLocked adds a write to the stream of its partition, and returns that stream.
func (session *Session) trackLocked(w *Write) *stream {
	if session.streams == nil {
		session.streams = map[kafka.TopicPartition]*stream{}
	}
	if session.streams[w.tp] == nil {
		session.streams[w.tp] = new(stream)
	}
	st := session.streams[w.tp]
	st.pending++
	st.forwards = w.isForwarded
	return st
}

// enqueueLocked makes a write wait for an object. It returns false if the write has failed or need not wait.
func (p *pipeline) enqueueLocked(st *stream, w *Write) bool {
	switch {
	case w.Err != nil:
		return false
	case p.ctx.Err() != nil:
		w.Err = kerr.NotLeaderForPartition
		return false
	case w.isUploaded:
		st.last = p.addToObjectLocked(w)
	case st.last == nil || st.last.isDispatched:
		return false
	}
	st.last.waiting = append(st.last.waiting, w)
	return true
}

// hasStream reports whether a session, which may be nil, has writes to a partition that later ones must follow.
func (p *pipeline) hasStream(session *Session, tp kafka.TopicPartition) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return session != nil && session.streams[tp] != nil
}

// object collects the batches of one upload. Its fields are guarded by pipeline.mu.
type object struct {
	// content holds the writes whose batches are in the object, and size is their size in bytes.
	content []*Write
	size    int64
	// timer, if not nil, closes the object.
	timer *time.Timer
	// waiting holds the writes that are dispatched after the upload, in the order of their arrival. Besides content,
	// these are ordinary batches that follow them.
	waiting []*Write
	// isDispatched is true once all those writes have been appended or sent. dispatched is closed at that time.
	isDispatched bool
	dispatched   chan struct{}
}

// pacer is a token bucket for uploads. It stores the time at which the bucket is full again.
type pacer struct{ fullAt time.Time }

// wait returns the time until the bucket has a token. The result is not positive if it has one.
func (p *pacer) wait(now time.Time, interval time.Duration) time.Duration {
	return min(max(p.fullAt.Sub(now), 0)-(uploadBurst-1)*interval, interval)
}

// take takes a token, or empties the bucket if it has none.
func (p *pacer) take(now time.Time, interval time.Duration) {
	p.fullAt = now.Add(min(max(p.fullAt.Sub(now), 0)+interval, uploadBurst*interval))
}

// addToObjectLocked adds a batch to the open object, and returns that object.
func (p *pipeline) addToObjectLocked(w *Write) *object {
	if p.open == nil {
		p.open = &object{dispatched: make(chan struct{})}
	}
	o := p.open
	o.content = append(o.content, w)
	o.size += w.buffered
	if o.size >= min(maxObjectBytes, p.settings().BufferBytes/4) {
		p.closeObjectLocked()
	}
	return o
}

// scheduleLocked closes the open object as soon as the rate of uploads allows.
func (p *pipeline) scheduleLocked() {
	o := p.open
	if o == nil || o.timer != nil {
		return
	}
	wait := p.pacer.wait(time.Now(), p.settings().UploadInterval)
	if wait <= 0 {
		p.closeObjectLocked()
		return
	}
	o.timer = time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.open == o {
			p.closeObjectLocked()
		}
	})
}

// closeObjectLocked starts the upload of the open object, if there is one.
func (p *pipeline) closeObjectLocked() {
	o, previous := p.open, p.previous
	if o == nil {
		return
	}
	if o.timer != nil {
		o.timer.Stop()
	}
	content := o.content
	o.content = nil
	p.open = nil
	p.previous = o
	p.pacer.take(time.Now(), p.settings().UploadInterval)
	p.tasks.Go(func() {
		p.upload(content)
		if previous != nil {
			<-previous.dispatched // Uploads can finish in any order, but references must not.
		}
		for writes := p.takeWaiting(o); len(writes) > 0; writes = p.takeWaiting(o) {
			p.deliver(writes)
		}
		close(o.dispatched)
	})
}

// takeWaiting returns the writes that wait for an uploaded object. If there are none, later writes need not wait.
func (p *pipeline) takeWaiting(o *object) (writes []*Write) {
	p.mu.Lock()
	defer p.mu.Unlock()
	writes = o.waiting
	o.waiting = nil
	o.isDispatched = len(writes) == 0
	return writes
}

// complete frees the memory of writes that have their results, and reports those.
func (p *pipeline) complete(writes []*Write) {
	p.mu.Lock()
	for _, w := range writes {
		p.chargeLocked(w, 0)
	}
	p.mu.Unlock()
	for _, w := range writes {
		w.Batch = nil
		w.done()
	}
}

// Settle records that the producer's request for a write has ended.
func (p *pipeline) Settle(session *Session, w *Write) {
	p.mu.Lock()
	defer p.mu.Unlock()
	st := session.streams[w.tp]
	st.pending--
	if st.pending == 0 && !st.forwards {
		delete(session.streams, w.tp)
	}
}
