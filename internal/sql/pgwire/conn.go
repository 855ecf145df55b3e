package pgwire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	// maxLoginMessageSize is PostgreSQL's limit for a startup message. It also applies to the password.
	maxLoginMessageSize = 10_000
	maxMessageSize      = 1 << 20
	// flushSize is the amount of output that is sent without waiting for the end of the response.
	flushSize = 32 << 10
	// writeTimeout is how long a client may stop reading before its connection is closed and its query ends.
	writeTimeout = 5 * time.Minute
)

// conn frames messages. It replaces pgproto3.Backend, which allocates the length that a client claims, and which hides
// whether a client has sent data ahead of the TLS handshake.
type conn struct {
	socket net.Conn
	reader *bufio.Reader
	output []byte
	// err is the first error of the socket or of encoding. Nothing is sent after it.
	err error
}

func newConn(socket net.Conn) *conn { return &conn{socket: socket, reader: bufio.NewReader(socket)} }

// readBody reads a length and the bytes that follow it.
func (c *conn) readBody(maxSize int64) ([]byte, error) {
	var header [4]byte
	if _, err := io.ReadFull(c.reader, header[:]); err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(header[:])) - int64(len(header))
	if size < 0 || size > maxSize {
		return nil, errorf(protocolViolation, "the message has %d bytes, but the limit is %d", size, maxSize)
	}
	body, err := io.ReadAll(io.LimitReader(c.reader, size))
	if err == nil && int64(len(body)) < size {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}

// receive returns the next message after the startup message. The caller owns it.
func (c *conn) receive(maxSize int64) (pgproto3.FrontendMessage, error) {
	tag, err := c.reader.ReadByte()
	if err != nil {
		return nil, err
	}
	message := newMessage(tag)
	if message == nil {
		return nil, errorf(protocolViolation, "the message type %q is not supported", tag)
	}
	body, err := c.readBody(maxSize)
	if err != nil {
		return nil, err
	}
	return message, decode(message, body)
}

func decode(message pgproto3.FrontendMessage, body []byte) error {
	if err := message.Decode(body); err != nil {
		return errorf(protocolViolation, "the message is malformed: %v", err)
	}
	return nil
}

func newMessage(tag byte) pgproto3.FrontendMessage {
	switch tag {
	case 'B':
		return new(pgproto3.Bind)
	case 'C':
		return new(pgproto3.Close)
	case 'D':
		return new(pgproto3.Describe)
	case 'E':
		return new(pgproto3.Execute)
	case 'H':
		return new(pgproto3.Flush)
	case 'P':
		return new(pgproto3.Parse)
	case 'p':
		return new(pgproto3.PasswordMessage)
	case 'Q':
		return new(pgproto3.Query)
	case 'S':
		return new(pgproto3.Sync)
	case 'X':
		return new(pgproto3.Terminate)
	}
	return nil
}

func (c *conn) send(message pgproto3.BackendMessage) {
	if c.err == nil {
		c.output, c.err = message.Encode(c.output)
	}
	if len(c.output) >= flushSize {
		c.flush()
	}
}

func (c *conn) flush() {
	if c.err == nil && len(c.output) > 0 {
		_ = c.socket.SetWriteDeadline(time.Now().Add(writeTimeout)) // If it fails, so does Write.
		_, c.err = c.socket.Write(c.output)
	}
	c.output = c.output[:0]
	if cap(c.output) > 2*flushSize {
		c.output = nil
	}
}

// probe sets err if the client has disconnected. It consumes no input.
func (c *conn) probe() {
	_ = c.socket.SetReadDeadline(time.Now().Add(time.Millisecond)) // If it fails, so does Peek.
	_, err := c.reader.Peek(c.reader.Size())
	_ = c.socket.SetReadDeadline(time.Time{})
	if err == nil {
		// Pipelined messages fill the buffer, so only a write can find out. This message is allowed at any time.
		c.send(&pgproto3.ParameterStatus{Name: "server_encoding", Value: "UTF8"})
	} else if !errors.Is(err, os.ErrDeadlineExceeded) {
		c.err = err
	}
	c.flush()
}
