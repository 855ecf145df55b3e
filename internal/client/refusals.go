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

// Refusals keeps the sentences with which brokers have lately refused batches (KIP-467). franz-go
// passes on only the code, so they are read off its connections. The zero value is ready, and safe
// for concurrent use.
type Refusals struct {
	mu   sync.Mutex // Guards said.
	said map[refused]string
}

// refused has the topic's name or its id, as the version of Produce has.
type refused struct {
	topic     string
	topicID   [16]byte
	partition int32
	code      int16
}

// maxRefusals bounds the sentences: then all are forgotten.
const maxRefusals = 1024

// Dial is what kgo.Dialer takes. With TLS, it does the handshake.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Overhear has a client dial that way, and its refusals noted.
func (r *Refusals) Overhear(dial Dial) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &overheard{Conn: conn, refusals: r}, nil
	})
}

// Sentence returns the last that came with a record's error for its partition; empty if none did.
func (r *Refusals) Sentence(record *kgo.Record, topicID [16]byte, err error) string {
	code, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.said[refused{"", topicID, record.Partition, code.Code}], r.said[refused{record.Topic, [16]byte{}, record.Partition, code.Code}])
}

// note takes a response after its size.
func (r *Refusals) note(frame []byte, version int16) {
	resp, header := kmsg.ProduceResponse{Version: version}, kbin.Reader{Src: frame}
	if header.Int32(); resp.IsFlexible() {
		kmsg.SkipTags(&header)
	}
	if resp.ReadFrom(header.Src) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			sentence := p.ErrorMessage
			if len(p.ErrorRecords) > 0 {
				sentence = cmp.Or(p.ErrorRecords[0].ErrorMessage, sentence)
			}
			if sentence == nil {
				continue
			}
			if r.said == nil || len(r.said) >= maxRefusals {
				r.said = map[refused]string{}
			}
			r.said[refused{t.Topic, t.TopicID, p.Partition, p.ErrorCode}] = *sentence
		}
	}
}

// overheard is a connection of franz-go, which writes each request at once, keeps connections for
// Produce alone, and sends nothing else on them while an answer is due.
type overheard struct {
	net.Conn
	refusals *Refusals
	// version is that of the last request if it was a Produce, else 0.
	version atomic.Int32
	// frame is what has come of the next response.
	frame []byte
}

func (c *overheard) Write(p []byte) (int, error) {
	var version int16
	if header := (kbin.Reader{Src: p}); header.Int32() > 0 && header.Int16() == kmsg.Produce.Int16() {
		version = header.Int16()
	}
	c.version.Store(int32(version))
	return c.Conn.Write(p)
}

func (c *overheard) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if version := c.version.Load(); version > 0 {
		for c.frame = append(c.frame, p[:n]...); len(c.frame) >= 4; {
			end := 4 + int64(binary.BigEndian.Uint32(c.frame))
			if end > int64(len(c.frame)) {
				break
			}
			c.refusals.note(c.frame[4:end], int16(version))
			c.frame = c.frame[end:]
		}
	}
	return n, err
}
