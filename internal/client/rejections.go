package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Rejections stores the error messages with which brokers recently rejected record batches (KIP-467). franz-go exposes
// only the error code, so Rejections reads the messages from the client's connections. The zero value is ready to use,
// and it is safe for concurrent use.
type Rejections struct {
	mu       sync.Mutex // mu guards messages.
	messages map[rejectionKey]string
}

// rejectionKey identifies the error message of a rejected record batch. Depending on the Produce version, either topic
// or topicID is set.
type rejectionKey struct {
	topic     string
	topicID   [16]byte
	partition int32
	code      int16
}

// maxRejections is the maximum number of Produce error messages that are stored. When it is reached, all stored
// messages are dropped.
const maxRejections = 1024

// Dial is the function type that kgo.Dialer takes. With TLS, the function also performs the handshake.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Intercept returns a franz-go option that opens connections with dial and stores in r the error messages of the
// Produce responses received on them.
func (r *Rejections) Intercept(dial Dial) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &interceptedConn{Conn: conn, rejections: r}, nil
	})
}

// Message returns the latest message that a broker sent with the error code of err for the record's partition. It
// returns "" if there is none.
func (r *Rejections) Message(record *kgo.Record, topicID [16]byte, err error) string {
	code, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.messages[rejectionKey{"", topicID, record.Partition, code.Code}],
		r.messages[rejectionKey{record.Topic, [16]byte{}, record.Partition, code.Code}])
}

// recordResponse stores the error messages of a Produce response. frame is the response without its size prefix.
func (r *Rejections) recordResponse(frame []byte, version int16) {
	resp, header := kmsg.ProduceResponse{Version: version}, kbin.Reader{Src: frame}
	header.Int32()
	if resp.IsFlexible() {
		kmsg.SkipTags(&header)
	}
	if resp.ReadFrom(header.Src) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			message := p.ErrorMessage
			if len(p.ErrorRecords) > 0 {
				message = cmp.Or(p.ErrorRecords[0].ErrorMessage, message)
			}
			if message == nil {
				continue
			}
			if r.messages == nil || len(r.messages) >= maxRejections {
				r.messages = map[rejectionKey]string{}
			}
			r.messages[rejectionKey{t.Topic, t.TopicID, p.Partition, p.ErrorCode}] = *message
		}
	}
}

// interceptedConn wraps a network connection of franz-go to capture the error messages in Produce responses. It relies
// on these properties of franz-go:
//
//   - Each request is written with one Write call.
//   - Produce requests use dedicated connections.
//   - No other request type is sent on such a connection while a Produce response is outstanding.
type interceptedConn struct {
	net.Conn
	rejections *Rejections
	// version is the API version of the last request sent on the connection if that was a Produce request, and 0
	// otherwise.
	version atomic.Int32
	// frame holds the bytes of the next response that have arrived so far.
	frame []byte
}

func (c *interceptedConn) Write(p []byte) (int, error) {
	var version int16
	if header := (kbin.Reader{Src: p}); header.Int32() > 0 && header.Int16() == kmsg.Produce.Int16() {
		version = header.Int16()
	}
	c.version.Store(int32(version))
	return c.Conn.Write(p)
}

func (c *interceptedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if version := c.version.Load(); version > 0 {
		for c.frame = append(c.frame, p[:n]...); len(c.frame) >= 4; {
			end := 4 + int64(binary.BigEndian.Uint32(c.frame))
			if end > int64(len(c.frame)) {
				break
			}
			c.rejections.recordResponse(c.frame[4:end], int16(version))
			c.frame = c.frame[end:]
		}
	}
	return n, err
}
