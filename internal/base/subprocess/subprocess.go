// Package subprocess runs a part of the program in a child process, so that its crashes and its use of memory and CPU
// time cannot stop the parent. The child is the same executable, and has one socket to its parent. It must exit when
// that socket closes, which also happens if the parent is killed. A Link carries calls over the socket, and
// Child.Supervise enforces the child's limits.
//
// Both ends of a Link run the same version, so its format may change freely. On Linux, the child runs the parent's own
// file even after an upgrade has replaced it. On other systems, Kind.Attach rejects another version before it reads
// a frame.
package subprocess

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"syscall"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/version"
)

const (
	// socketFD is the child's file descriptor of the socket.
	socketFD = 3
	// maxCrashBytes limits the part of a crash report that ReadOutput returns.
	maxCrashBytes = 4 << 10
	// fatalPrefix starts a crash report of the Go runtime that is not a panic.
	fatalPrefix = "fatal error: "
)

// Kind describes one use of child processes.
type Kind struct {
	// Name is the name of a child in the output of ps.
	Name string
	// Variable is the environment variable that marks a child. Its value is the version of the parent.
	Variable string
	Errors   ErrorCodec
}

// Child is the parent's handle of a child process. The parent must call Supervise, or Kill and then Wait.
type Child struct {
	Link *Link

	cmd    *exec.Cmd
	output io.ReadCloser
	// reportedBytes is the memory in the child's latest response to methodPing.
	reportedBytes atomic.Int64
	// silence counts the checks since that response. A clock would also advance while the machine is suspended.
	silence atomic.Int64
	// admission and work are the fields of the Supervision. They are set before the link runs.
	admission *admission.Controller
	work      admission.Kind
}

// Start starts a child whose threads have the given nice value, and whose calls go to handle. The arguments only label
// the process. The first one should look like a flag, so that a program that does not check IsChild fails.
func (k Kind) Start(handle Handler, niceness int, args ...string) (*Child, error) {
	path, err := executable()
	if err != nil {
		return nil, err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close() //nolint:errcheck // The child has its own descriptor.
	c := &Child{cmd: &exec.Cmd{
		Path:        path,
		Args:        append([]string{k.Name}, args...),
		Env:         k.environment(),
		ExtraFiles:  []*os.File{theirs},
		SysProcAttr: ownProcessGroup(),
	}}
	c.Link = NewLink(ours, k.Errors, c.withCharges(handle))
	c.Link.maxHeld = maxHeldByParent
	if c.output, err = c.cmd.StdoutPipe(); err == nil {
		c.cmd.Stderr = c.cmd.Stdout
		if niceness > 0 {
			err = admission.StartBackgroundProcess(c.cmd.Start)
		} else {
			err = c.cmd.Start()
		}
	}
	if err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	c.Deprioritize(niceness)
	return c, nil
}

// buildID identifies the protocol. Parent and child may differ if the executable has been replaced on disk.
func buildID() string { return version.Number + "+" + version.Commit() }

// environment returns the variables that configure the Go runtime and its libraries, and that hold no secrets.
func (k Kind) environment() []string {
	env := []string{k.Variable + "=" + buildID()}
	for _, name := range []string{
		"PATH", "TZ", "TMPDIR", "ZONEINFO", "SSL_CERT_FILE", "SSL_CERT_DIR", "GODEBUG", "GOCOVERDIR",
	} {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// PID returns the ID of the process.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Deprioritize sets the nice value of all threads. Start can miss a thread that the child is just creating.
func (c *Child) Deprioritize(niceness int) { deprioritize(c.PID(), niceness) }

// ReadOutput passes the lines of the child's standard output and standard error to onLine until both close. If the
// child has crashed, ReadOutput returns the start of the crash report instead of passing it on.
func (c *Child) ReadOutput(onLine func(string)) string {
	var crash strings.Builder
	lines := bufio.NewReaderSize(c.output, 2*maxLogTextBytes)
	for isContinued := false; ; {
		data, isPrefix, err := lines.ReadLine()
		if err != nil {
			return strings.TrimSpace(crash.String())
		}
		switch line := string(data); {
		case isContinued, crash.Len() >= maxCrashBytes:
		case crash.Len() > 0, strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, fatalPrefix):
			crash.WriteString(line + "\n")
		default:
			onLine(line)
		}
		isContinued = isPrefix
	}
}

// Kill kills the child and its descendants. It must not be called after Wait.
func (c *Child) Kill() { killGroup(c.cmd.Process) }

// closeFiles ends the reads of Link and ReadOutput. It may be called more than once.
func (c *Child) closeFiles() {
	_ = c.Link.Close()
	_ = c.output.Close()
}

// Wait closes the files, and waits until the child has exited.
func (c *Child) Wait() *os.ProcessState {
	c.closeFiles()
	_ = c.cmd.Wait() // ProcessState has the exit status.
	return c.cmd.ProcessState
}

// IsChild reports whether Start has started this process.
func (k Kind) IsChild() bool { return os.Getenv(k.Variable) != "" }

// Parent is the child's handle of its parent.
type Parent struct {
	Link *Link
	// Stopping ends when the parent asks the child to stop.
	Stopping context.Context
	// LogLevel follows the level of the parent's logger, with a delay of pingInterval.
	LogLevel slog.LevelVar

	debt debt
}

// Attach prepares this process to be a child. The calls of the parent go to handle while the caller runs the link.
func (k Kind) Attach(handle Handler) (*Parent, error) {
	// A service manager may signal all processes of a service. The parent then stops its children in order.
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	if os.Getenv(k.Variable) != buildID() {
		return nil, errors.New("the executable has been replaced by another version. Restart the node or the worker")
	}
	nameProcess(k.Name)
	stopping, stop := context.WithCancel(context.Background())
	p := &Parent{Stopping: stopping}
	p.Link = NewLink(inheritedSocket(), k.Errors, func(ctx context.Context, r *Request) ([]byte, error) {
		switch r.Method {
		case methodPing:
			return Apply(r, func(level slog.Level) (int64, error) {
				p.LogLevel.Set(level)
				return RuntimeMemory(), nil
			})
		case methodStop:
			stop()
			return json.Marshal(None{})
		}
		return handle(ctx, r)
	})
	return p, nil
}

// Fail writes err as a crash report for the parent, and returns the exit code for the child.
func Fail(err error) int {
	fmt.Fprintln(os.Stderr, fatalPrefix+err.Error())
	return 1
}

// RuntimeMemory returns the bytes that the Go runtime of this process has not returned to the operating system.
func RuntimeMemory() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}
