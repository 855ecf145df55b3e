package loadgen

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// readBuffer is the read buffer size, in bytes, of a connection that receives small responses.
const readBuffer = 16 << 10

// maxResponseSize is the maximum size, in bytes, of a response that is read into memory. The largest responses are the
// Fetch responses of an end-to-end run.
const maxResponseSize = 128 << 20

// Conn is a raw connection to a broker. At most one goroutine may write and one may read at a time. A call of the
// method Do counts as both a write and a read.
type Conn struct {
	net.Conn
	r *bufio.Reader
	// buf holds the most recent response, and out holds the most recent request written by send.
	buf, out []byte
	// versions maps each API key to the highest version that the broker supports.
	versions map[int16]int16
}

// Dial connects to a broker over plain TCP and requests its API versions. The connection is closed when ctx is done,
// which interrupts any blocked read or write.
func Dial(ctx context.Context, addr string) (*Conn, error) {
	c, err := dial(ctx, (&net.Dialer{}).DialContext, addr, readBuffer)
	if err != nil {
		return nil, err
	}
	c.closeWith(ctx)
	return c, nil
}

// dial connects to a broker and requests its API versions. ctx applies only to these two steps. The caller must close
// the connection.
func dial(ctx context.Context, d dialer, addr string, buffer int) (*Conn, error) {
	socket, err := d(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	conn := &Conn{Conn: socket, r: bufio.NewReaderSize(socket, buffer), versions: map[int16]int16{}}
	defer conn.closeWith(ctx)()
	// Every broker supports version 0 of ApiVersions.
	req, resp := kmsg.NewPtrApiVersionsRequest(), kmsg.NewPtrApiVersionsResponse()
	if err := conn.Do(req, resp); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("request the API versions of %s: %w", addr, err)
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("request the API versions of %s: %w", addr, err)
	}
	for _, k := range resp.ApiKeys {
		conn.versions[k.ApiKey] = k.MaxVersion
	}
	return conn, nil
}

// closeWith arranges for the connection to be closed when ctx is done, which interrupts blocked reads and writes.
// Calling stop cancels the arrangement.
func (c *Conn) closeWith(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = c.Conn.Close() })
}

// Version returns the highest version of req that both this client and the broker support.
func (c *Conn) Version(req kmsg.Request) int16 {
	return min(req.MaxVersion(), c.versions[req.Key()])
}

// Do sends req and decodes the response into resp. The caller must set the version of req.
func (c *Conn) Do(req kmsg.Request, resp kmsg.Response) error {
	if err := c.send(req); err != nil {
		return err
	}
	body, err := c.readResponse()
	if err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	return resp.ReadFrom(body[responseHeaderSize(req):])
}

// send writes req to the connection. The caller must set the version of req.
func (c *Conn) send(req kmsg.Request) error {
	c.out = appendFrame(c.out[:0], req)
	_, err := c.Write(c.out)
	return err
}

// readResponse returns the header and body of the next response. The slice is valid until the next call.
func (c *Conn) readResponse() ([]byte, error) {
	size, err := c.readResponseSize()
	if err != nil {
		return nil, err
	}
	if size > maxResponseSize {
		return nil, fmt.Errorf("a response of %d bytes exceeds the size limit", size)
	}
	if cap(c.buf) < size {
		c.buf = make([]byte, size)
	}
	c.buf = c.buf[:size]
	_, err = io.ReadFull(c.r, c.buf)
	return c.buf, err
}

// readResponseSize reads the size prefix of the next response.
func (c *Conn) readResponseSize() (int, error) {
	b, err := c.r.Peek(4)
	if err != nil {
		return 0, err
	}
	size := int(binary.BigEndian.Uint32(b))
	_, err = c.r.Discard(4)
	return size, err
}

// formatter encodes the headers of requests.
var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))

// frameOf encodes a request with its header and size.
func frameOf(req kmsg.Request) []byte { return appendFrame(nil, req) }

// appendFrame appends the encoded request, including its size and header, to b. The correlation ID is constant because
// a broker responds in the order of the requests.
func appendFrame(b []byte, req kmsg.Request) []byte { return formatter.AppendRequest(b, req, 1) }

// responseHeaderSize returns the size, in bytes, of the header of the response to req.
func responseHeaderSize(req kmsg.Request) int {
	if req.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
		return 4 + 1
	}
	return 4
}

// dial connects and authenticates to a broker with the dialer and the SASL mechanisms of the cluster's client.
func (c *Cluster) dial(ctx context.Context, addr string, buffer int) (*Conn, error) {
	conn, err := dial(ctx, c.dialer, addr, buffer)
	if err != nil {
		return nil, err
	}
	defer conn.closeWith(ctx)()
	if err := conn.authenticate(ctx, c.mechanisms, addr); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("authenticate with %s: %w", addr, err)
	}
	return conn, nil
}

// connect opens n connections, distributed round-robin over the leaders of a topic. The caller must call closeAll. If
// connect fails, it closes the connections that it has opened.
func (c *Cluster) connect(ctx context.Context, t *topic, n, buffer int) (conns []*Conn, closeAll func(), err error) {
	closeAll = func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
	for i := range n {
		conn, err := c.dial(ctx, t.leaders[i%len(t.leaders)].addr, buffer)
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		conns = append(conns, conn)
	}
	return conns, closeAll, nil
}

// drainTimeout limits the wait for outstanding responses at the end of a run.
const drainTimeout = 30 * time.Second
