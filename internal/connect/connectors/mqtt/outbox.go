package mqtt

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"moldau.dev/moldau/internal/connect/connectors/listener"
)

const (
	// receiveMaximum is the number of a device's packets whose responses may be outstanding.
	receiveMaximum = 256
	// writeTimeout is how long a device may leave its responses unread.
	writeTimeout = 30 * time.Second
	// defaultCloseTimeout is how long the server tries to tell a device why it closes the connection.
	defaultCloseTimeout = 2 * time.Second
)

// outbox sends the responses to one device.
//
// The reader reserves a slot for each response before it handles a packet, and the slot is freed when the response has
// been written. A device that does not read therefore stops only its own reader, and holds a bounded amount of memory.
// The writing goroutine exists only while there is something to write, so an idle device needs one stack and not two.
type outbox struct {
	conn  *listener.Conn
	slots chan struct{}

	mu sync.Mutex
	// queued holds count responses.
	queued    []byte
	count     int
	isWriting bool
}

// reserve waits for a slot. It fails if the connection is closed.
func (o *outbox) reserve() error {
	select {
	case o.slots <- struct{}{}:
		return nil
	case <-o.conn.Context.Done():
		return o.conn.Context.Err()
	}
}

// send queues a response for which a slot has been reserved. It does not block.
func (o *outbox) send(packet []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queued, o.count = append(o.queued, packet...), o.count+1
	if !o.isWriting {
		o.isWriting = true
		go o.write()
	}
}

// reply sends a response that need not wait for Kafka.
func (o *outbox) reply(packet []byte) error {
	err := o.reserve()
	if err == nil {
		o.send(packet)
	}
	return err
}

func (o *outbox) write() {
	for packets, count := o.take(); count > 0; packets, count = o.take() {
		_ = o.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // If the connection is closed, Write fails.
		// Other errors mean that the device has left. The reader may not have seen its last packets yet.
		if _, err := o.conn.Write(packets); errors.Is(err, os.ErrDeadlineExceeded) {
			o.conn.Abort()
		}
		for range count {
			<-o.slots
		}
	}
}

// take empties the queue. If it was empty, the caller is no longer the writer.
func (o *outbox) take() (packets []byte, count int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	packets, count = o.queued, o.count
	o.queued, o.count, o.isWriting = nil, 0, count > 0
	return packets, count
}

// finish sends the outstanding responses and then a last packet, which may be nil. It stops after the timeout. Only
// the reader may call it.
func (o *outbox) finish(packet []byte, timeout time.Duration) {
	defer time.AfterFunc(timeout, o.conn.Abort).Stop()
	for range receiveMaximum {
		if o.reserve() != nil {
			return
		}
	}
	_ = o.conn.SetDeadline(time.Time{}) // If the connection is closed, Write fails.
	if _, err := o.conn.Write(packet); err == nil && o.conn.CloseWrite() == nil {
		// Closing a socket with unread data resets the connection, and the device could lose the last packet.
		_, _ = io.Copy(io.Discard, o.conn)
	}
}
