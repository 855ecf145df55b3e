package process

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/task"
)

// message is one line on the socket. The parent sends a Job, and later only Stop and replies. The child sends
// heartbeats, log entries and calls, and finally the Result.
type message struct {
	Job  *job `json:",omitempty"`
	Stop bool `json:",omitempty"`
	// Level is the new log level of the worker.
	Level *slog.Level `json:",omitempty"`
	Reply *reply      `json:",omitempty"`

	Heartbeat *heartbeat           `json:",omitempty"`
	Log       *subprocess.LogEntry `json:",omitempty"`
	Call      *call                `json:",omitempty"`
	Result    *result              `json:",omitempty"`
}

// method names a method of task.Runner, task.Supervisor or access.Authority.
type method string

const (
	methodRun         method = "run"
	methodCheck       method = "check"
	methodTry         method = "try"
	methodOffsets     method = "offsets"
	methodEditOffsets method = "edit-offsets"

	methodConfirm   method = "confirm"
	methodAuthorize method = "authorize"
	methodLogin     method = "login"
	methodRegistry  method = "registry"
)

// job is a call of a method of task.Runner, with everything that the child needs for it.
type job struct {
	Method  method
	Spec    task.Spec
	Limit   int
	Wait    time.Duration
	Offsets []connect.Offset

	Clients     access.Clients
	HasRegistry bool
	Environment map[string]string
	MemoryBytes int64
	Level       slog.Level
}

type result struct {
	Verdict task.Verdict
	Samples []task.Sample
	Offsets []connect.Offset
	Error   *subprocess.Error
}

// heartbeat shows that the child is alive.
type heartbeat struct {
	// MemoryBytes is the memory of the child's Go runtime.
	MemoryBytes int64
	// Report is nil unless the task has reported since the previous heartbeat.
	Report *task.Report
}

// call is a request of the child. Method selects the fields that are used.
type call struct {
	ID     uint64
	Method method

	Subject    access.Subject     `json:",omitzero"`
	Permission connect.Permission `json:",omitzero"`

	// User and Password are bytes, because JSON would change a string that is not valid UTF-8.
	User, Password []byte     `json:",omitempty"`
	From           netip.Addr `json:",omitzero"`

	HTTPMethod, Target string `json:",omitempty"`
	Body               []byte `json:",omitempty"`
}

type reply struct {
	ID      uint64
	Subject access.Subject    `json:",omitzero"`
	Body    json.RawMessage   `json:",omitempty"`
	Error   *subprocess.Error `json:",omitempty"`
}

// sentinels returns the errors that can be matched in the other process.
func sentinels() []error {
	return []error{
		connect.ErrDenied, task.ErrInvalidOffsets, access.ErrStaleLogin, context.Canceled, context.DeadlineExceeded,
	}
}

func encodeError(err error) *subprocess.Error { return subprocess.EncodeError(err, sentinels()) }

const (
	// maxMessageBytes limits the memory that a child can make its parent allocate.
	maxMessageBytes = 32 << 20
	// maxCalls limits the concurrent calls of a child.
	maxCalls = 64
	// maxLogins limits the calls that are logins. Any client can cause them, and a wrong password takes long. They must
	// leave room for the authorizations, without which no record is written.
	maxLogins = maxCalls / 4
)

// channel is one end of the socket. Any goroutine may send, but only one may receive.
type channel struct {
	conn    io.ReadWriteCloser
	lines   *bufio.Scanner
	sending sync.Mutex
}

func newChannel(conn io.ReadWriteCloser) *channel {
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxMessageBytes)
	return &channel{conn: conn, lines: lines}
}

func (c *channel) send(m message) error {
	line, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if len(line) >= maxMessageBytes {
		return fmt.Errorf("the message has more than %d bytes", maxMessageBytes)
	}
	c.sending.Lock()
	defer c.sending.Unlock()
	_, err = c.conn.Write(append(line, '\n'))
	return err
}

func (c *channel) receive() (m message, _ error) {
	if !c.lines.Scan() {
		return m, io.EOF
	}
	err := json.Unmarshal(c.lines.Bytes(), &m)
	return m, err
}
