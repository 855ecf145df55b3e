package apachekafka

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
)

// Process is a running node.
type Process struct {
	cmd    *exec.Cmd
	cancel context.CancelFunc
	exited chan struct{} // exited is closed after the process has exited and err is set.
	err    error

	mu  sync.Mutex // mu guards log.
	log strings.Builder
}

// readyMessage is part of the last line that a node logs during startup.
const readyMessage = "Kafka Server started"

// Start starts the node and waits until it is ready. ctx limits only the startup. The caller must end the process with
// Stop or Kill.
func (n *Node) Start(ctx context.Context) (*Process, error) {
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p := &Process{
		cmd: n.install.command(running, n.log4j, brokerClass, n.file), cancel: cancel, exited: make(chan struct{}),
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		cancel()
		return nil, err
	}
	p.cmd.Stderr = p.cmd.Stdout
	if err := p.cmd.Start(); err != nil {
		cancel()
		return nil, err
	}
	ready := make(chan struct{})
	go p.collectOutput(out, ready)
	select {
	case <-ready:
		return p, nil
	case <-p.exited:
		return nil, fmt.Errorf("the broker exited during startup: %w\n%s", p.err, tail(p.Output()))
	case <-ctx.Done():
		err := ctx.Err()
		return nil, fmt.Errorf("the broker did not become ready: %w\n%s", errors.Join(err, p.Kill()), tail(p.Output()))
	}
}

// collectOutput records the output of the process until the process exits. It closes ready when the node logs
// readyMessage.
func (p *Process) collectOutput(out io.Reader, ready chan struct{}) {
	markReady := sync.OnceFunc(func() { close(ready) })
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		p.mu.Lock()
		p.log.WriteString(line)
		p.mu.Unlock()
		if strings.Contains(line, readyMessage) {
			markReady()
		}
		if err != nil {
			break
		}
	}
	p.err = p.cmd.Wait()
	close(p.exited)
}

// Output returns everything that the process has logged so far.
func (p *Process) Output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.String()
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Stop sends SIGTERM and waits for a clean shutdown. If ctx ends first, Stop kills the process and returns an error.
func (p *Process) Stop(ctx context.Context) error {
	defer p.cancel()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("stop the broker: %w", err)
	}
	select {
	case <-p.exited:
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("the broker did not stop: %w\n%s", ctx.Err(), tail(p.Output())), p.Kill())
	}
	// After a clean shutdown on SIGTERM, the JVM exits with code 128 + 15.
	exit := (*exec.ExitError)(nil)
	if errors.As(p.err, &exit) && (exit.ExitCode() == 128+int(syscall.SIGTERM) || exit.ExitCode() == -1) {
		return nil
	}
	return p.err
}

// Kill sends SIGKILL and waits for the process to exit. It is idempotent.
func (p *Process) Kill() error {
	defer p.cancel()
	select {
	case <-p.exited:
		return nil
	default:
	}
	if err := p.cmd.Process.Kill(); err != nil {
		select {
		case <-p.exited: // The process exited on its own just before the signal.
			return nil
		default:
			return fmt.Errorf("kill the broker: %w", err)
		}
	}
	<-p.exited
	return nil
}
