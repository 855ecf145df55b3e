//go:build e2e

package pipeline

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/moldau"
)

const (
	// freezeTime is long enough for the group to give the tasks of a frozen worker to another one.
	freezeTime = 2 * sessionTimeout
	// maxTakeover is generous for a busy machine, but below the timeouts of Kafka's clients and of the databases.
	maxTakeover = 40 * time.Second
)

// fault is a kind of failure. When inject returns, all servers are running again.
type fault struct {
	name   string
	inject func(*pipeline)
}

func faults() []fault {
	return []fault{
		{"kill a task", func(p *pipeline) { p.killTaskOf(pick(connectors())) }},
		{"kill a node", (*pipeline).killNode},
		{"freeze a task", (*pipeline).freezeTask},
		{"freeze a node while its tasks run", (*pipeline).freezeNode},
		{"freeze a node and its tasks", func(p *pipeline) { p.freezeMachine(p.busyNode(), sessionTimeout) }},
		// A worker that does not find the new coordinator stops its tasks after three session timeouts.
		{"freeze the coordinator", func(p *pipeline) { p.freezeMachine(p.coordinator(), 4*sessionTimeout) }},
		{"kill the source database", func(p *pipeline) { p.source.Restart() }},
		{"kill a target database", func(p *pipeline) { pick([]func(){p.mirror.Restart, p.history.Restart})() }},
		{"cut connections", (*pipeline).cutConnections},
	}
}

func pick[T any](choices []T) T { return choices[rand.IntN(len(choices))] }

// findTask returns the process of a task of a connector, and its node.
func (p *pipeline) findTask(connector string) (host *node, pid int) {
	p.await("a task of "+connector, func() error {
		for _, i := range rand.Perm(nodeCount) {
			for child, command := range must.Get(moldau.Children(p.t.Context(), p.nodes[i].PID()))(p.t) {
				if strings.Contains(command, strconv.Quote(connector)) {
					host, pid = p.nodes[i], child
					return nil
				}
			}
		}
		return errors.New("no node runs one")
	})
	return host, pid
}

// busyNode returns a random node that runs a task.
func (p *pipeline) busyNode() *node {
	n, _ := p.findTask(pick(connectors()))
	return n
}

// coordinator returns the node that coordinates the group of the workers.
func (p *pipeline) coordinator() (n *node) {
	cl := must.Get(kgo.NewClient(kgo.SeedBrokers(p.nodes[0].Addr())))(p.t)
	defer cl.Close()
	p.await("the coordinator", func() error {
		found := kadm.NewClient(cl).FindGroupCoordinators(p.t.Context(), "moldau-connect")["moldau-connect"]
		if found.Err == nil {
			n = p.nodes[found.NodeID-1]
		}
		return found.Err
	})
	return n
}

// signal ignores the error that a task has already exited.
func signal(pid int, s syscall.Signal) { _ = syscall.Kill(pid, s) }

func (p *pipeline) killTaskOf(connector string) {
	_, pid := p.findTask(connector)
	signal(pid, syscall.SIGKILL)
}

// killNode restarts the node either before or after its session has expired.
func (p *pipeline) killNode() {
	n := p.busyNode()
	n.Kill()
	time.Sleep(rand.N(freezeTime))
	n.Start()
}

func (p *pipeline) freezeTask() {
	_, pid := p.findTask(pick(connectors()))
	signal(pid, syscall.SIGSTOP)
	time.Sleep(freezeTime)
	signal(pid, syscall.SIGCONT)
}

func (p *pipeline) freezeNode() {
	n := p.busyNode()
	n.Signal(syscall.SIGSTOP)
	time.Sleep(freezeTime)
	n.Signal(syscall.SIGCONT)
}

// freezeMachine keeps a node and its tasks frozen until their successors have written records. It wakes the tasks
// before their node, so that nothing tells them that they have been replaced.
func (p *pipeline) freezeMachine(n *node, atLeast time.Duration) {
	began := time.Now()
	n.Signal(syscall.SIGSTOP)
	tasks := must.Get(moldau.Children(p.t.Context(), n.PID()))(p.t)
	for pid := range tasks {
		signal(pid, syscall.SIGSTOP)
		p.t.Cleanup(func() { signal(pid, syscall.SIGCONT) }) // A frozen task would outlive a failed test.
	}
	time.Sleep(atLeast)
	p.awaitProgress(p.positions())
	if took := time.Since(began); took > maxTakeover {
		p.t.Errorf("the other nodes needed %v to take over", took)
	}
	for pid := range tasks {
		signal(pid, syscall.SIGCONT)
	}
	time.Sleep(500 * time.Millisecond)
	n.Signal(syscall.SIGCONT)
}

// cutConnections interrupts the connections to the brokers and the databases for a second. A lost response leaves the
// client in doubt whether its commit has taken effect.
func (p *pipeline) cutConnections() {
	for range 20 {
		if proxy := pick(p.proxies); rand.IntN(3) == 0 {
			proxy.Cut()
		} else {
			proxy.LoseNextResponse()
		}
		time.Sleep(50 * time.Millisecond)
	}
}
