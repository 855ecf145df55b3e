package process

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/task"
)

// These are the methods of the link. Arguments and results are JSON.
const (
	// The parent calls callJob once. Its items are itemReport and itemLog.
	callJob subprocess.Method = iota

	// The child calls these methods of task.Supervisor and access.Authority.
	callConfirm
	callAuthorize
	callLogin
	callRegistry
	callSnapshotRequests
)

// These are the tags of items.
const (
	itemReport byte = iota
	itemLog
)

// method names a method of task.Runner.
type method string

const (
	methodRun         method = "run"
	methodCheck       method = "check"
	methodTry         method = "try"
	methodOffsets     method = "offsets"
	methodEditOffsets method = "edit-offsets"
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

type authorizeArgs struct {
	Subject access.Subject
	// An empty permission is omitted, because kmsg cannot decode its unknown operation.
	Permission connect.Permission `json:",omitzero"`
}

type loginArgs struct {
	// User and Password are bytes, because JSON would change a string that is not valid UTF-8.
	User, Password []byte
	From           netip.Addr
}

type registryArgs struct {
	Method, Target string
	Body           []byte
}

type none = subprocess.None

// sentinels returns the errors that can be matched in the other process.
func sentinels() []error {
	return []error{
		connect.ErrDenied, task.ErrInvalidOffsets, access.ErrStaleLogin, context.Canceled, context.DeadlineExceeded,
	}
}

var errTooLarge = fmt.Errorf("the message has more than %d bytes", subprocess.MaxFrameBytes)

func encodeError(err error) []byte {
	data, _ := json.Marshal(subprocess.EncodeError(err, sentinels())) // Strings and integers cannot fail.
	return data
}

func decodeError(data []byte) error {
	var e subprocess.Error
	if err := json.Unmarshal(data, &e); err != nil {
		return err
	}
	return e.Decode(sentinels())
}

const (
	// maxCalls limits the concurrent calls of a child.
	maxCalls = 64
	// maxLogins limits the calls that are logins. Any client can cause them, and a wrong password takes long. They must
	// leave room for the authorizations, without which no record is written.
	maxLogins = maxCalls / 4
)
