//go:build e2e

package platform

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/moldau"
)

// process is a node or an application. The test fails if it exits without being told to.
type process struct {
	*moldau.Process
	t          *testing.T
	name       string
	shouldExit bool
}

// run starts a command, and appends its output to the log with the given name.
func (p *platform) run(name string, cmd *exec.Cmd) *process {
	log := p.openLog(name + ".log")
	cmd.Stdout = log
	cmd.Env = append(cmd.Env, fmt.Sprint("GOGC=", p.gcPercent), "GOMAXPROCS="+os.Getenv("GOMAXPROCS"))
	started := &process{Process: must.Get(moldau.Run(cmd, log))(p.t), t: p.t, name: name}
	p.processes = append(p.processes, started)
	p.t.Cleanup(started.kill)
	return started
}

// checkProcesses ends the test if a process has exited by itself.
func (p *platform) checkProcesses() {
	for _, pr := range p.processes {
		if pr.hasExited() && !pr.shouldExit {
			log := pr.Output()
			p.t.Fatalf("%s has exited with the code %d:\n%s", pr.name, pr.ExitCode(), log[max(0, len(log)-2000):])
		}
	}
}

func (pr *process) hasExited() bool {
	select {
	case <-pr.Exited():
		return true
	default:
		return false
	}
}

// kill ends the process. Its children then exit by themselves.
func (pr *process) kill() {
	pr.shouldExit = true
	pr.Kill()
}

// stop shuts the process down cleanly.
func (pr *process) stop() error {
	pr.shouldExit = true
	ctx, cancel := context.WithTimeout(context.Background(), must.Timeout)
	defer cancel()
	return pr.Stop(ctx)
}

// signalChildren sends a signal to the tasks and the SQL process of a node.
func (pr *process) signalChildren(signal syscall.Signal) {
	for pid := range must.Get(moldau.Children(context.Background(), pr.PID()))(pr.t) {
		syscall.Kill(pid, signal) // The child may have exited already.
	}
}
