// Package subprocess runs a part of the program in a child process, so that its crashes and its use of memory and CPU
// time cannot stop the parent. The child is the same executable, and has one socket to its parent. It must exit when
// that socket closes, which also happens if the parent is killed.
package subprocess

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime/metrics"
	"strings"
	"syscall"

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
}

// Child is the parent's handle of a child process. The parent must call Kill and then Wait.
type Child struct {
	Socket io.ReadWriteCloser

	cmd    *exec.Cmd
	output io.ReadCloser
}

// Start starts a child whose threads have the given nice value. The arguments only label the process. The first one
// should look like a flag, so that a program that does not check IsChild fails.
func (k Kind) Start(niceness int, args ...string) (*Child, error) {
	path, err := executable()
	if err != nil {
		return nil, err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close() //nolint:errcheck // The child has its own descriptor.
	c := &Child{Socket: ours, cmd: &exec.Cmd{
		Path:        path,
		Args:        append([]string{k.Name}, args...),
		Env:         k.environment(),
		ExtraFiles:  []*os.File{theirs},
		SysProcAttr: ownProcessGroup(),
	}}
	if c.output, err = c.cmd.StdoutPipe(); err == nil {
		c.cmd.Stderr = c.cmd.Stdout
		err = c.cmd.Start()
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

// ResidentBytes returns the memory of the child. If it reports false, the child must report its RuntimeMemory instead.
func (c *Child) ResidentBytes() (int64, bool) { return residentBytes(c.PID()) }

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

// CloseFiles ends the reads of Socket and ReadOutput. It may be called more than once.
func (c *Child) CloseFiles() {
	_ = c.Socket.Close()
	_ = c.output.Close()
}

// Wait closes the files, and waits until the child has exited.
func (c *Child) Wait() *os.ProcessState {
	c.CloseFiles()
	_ = c.cmd.Wait() // ProcessState has the exit status.
	return c.cmd.ProcessState
}

// IsChild reports whether Start has started this process.
func (k Kind) IsChild() bool { return os.Getenv(k.Variable) != "" }

// Attach prepares this process to be a child, and returns the socket to its parent.
func (k Kind) Attach() (io.ReadWriteCloser, error) {
	// A service manager may signal all processes of a service. The parent then stops its children in order.
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	if os.Getenv(k.Variable) != buildID() {
		return nil, errors.New("the executable has been replaced by another version. Restart the node or the worker")
	}
	nameProcess(k.Name)
	return inheritedSocket(), nil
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
