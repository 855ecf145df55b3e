package dataserver

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testport"
)

// unprivileged is the user and group ID of the servers if the test runs as root, which several of them refuse to be.
const unprivileged = 65534

// TB is the part of testing.TB that a server needs. It lets the benchmarks, which are not tests, start servers too.
type TB interface {
	must.TB
	Cleanup(func())
	Context() context.Context
	TempDir() string
}

// Program returns the path of an installed program, for example Program(t, "postgresql/bin/initdb").
func Program(t TB, path string) string {
	t.Helper()
	program := filepath.Join(os.Getenv("CONNECT_SERVERS"), path)
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v; 'make connect-test' installs the servers and sets CONNECT_SERVERS", err)
	}
	return program
}

// FreeAddress returns a loopback address that is reserved until the test ends.
func FreeAddress(t TB) string { return testport.Address(t) }

// Dir returns a temporary directory that a server may write to.
func Dir(t TB) string {
	t.Helper()
	// The parent of t.TempDir is closed to other users, and its path is too long for a Unix socket.
	dir, err := os.MkdirTemp("", "dataserver")
	if err == nil && os.Getuid() == 0 {
		err = os.Chown(dir, unprivileged, unprivileged)
	}
	must.OK(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Command returns a command that runs in dir, in its own process group, and not as root.
func Command(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(context.Background(), program, args...)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
	if os.Getuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: unprivileged, Gid: unprivileged}
	}
	return cmd
}

// Process is a server that a test can kill and start again.
type Process struct {
	t       TB
	command func() *exec.Cmd
	ready   func(context.Context) error
	log     string
	cmd     *exec.Cmd
	exited  chan struct{}
}

// Start runs a server, and waits until ready returns nil. command must return a new result of Command for each call.
func Start(t TB, command func() *exec.Cmd, ready func(context.Context) error) *Process {
	t.Helper()
	p := &Process{t: t, command: command, ready: ready, log: filepath.Join(t.TempDir(), "log")}
	t.Cleanup(p.Kill)
	p.Restart()
	return p
}

// Restart kills the server if it is running, starts it with the same data, and waits until it is ready.
func (p *Process) Restart() {
	p.t.Helper()
	p.Kill()
	log, err := os.Create(p.log)
	must.OK(p.t, err)
	defer func() { _ = log.Close() }() // Only the server writes to the file.
	cmd, exited := p.command(), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	must.OK(p.t, cmd.Start())
	p.cmd, p.exited = cmd, exited
	ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Minute)
	defer cancel()
	go func() {
		_ = cmd.Wait() // The server ends only by being killed.
		close(exited)
		cancel()
	}()
	for err := p.ready(ctx); err != nil; err = p.ready(ctx) {
		if pause.For(ctx, 50*time.Millisecond) != nil {
			p.t.Fatalf("%s did not start: %v\n%s", cmd.Path, err, p.Output())
		}
	}
}

// Output returns what the server has logged since its latest start.
func (p *Process) Output() string {
	output, _ := os.ReadFile(p.log)
	return string(output)
}

// PID returns the ID of the running process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal to the server's process group. SIGSTOP and SIGCONT simulate a server that hangs.
func (p *Process) Signal(signal syscall.Signal) {
	if p.cmd != nil {
		_ = syscall.Kill(-p.PID(), signal) // The server may have exited already.
	}
}

// Kill ends the server as kill -9 does, and waits for it. It does nothing if the server is not running.
func (p *Process) Kill() {
	if p.cmd != nil {
		p.Signal(syscall.SIGKILL)
		<-p.exited
		p.cmd = nil
	}
}
