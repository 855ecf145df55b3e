//go:build e2e

package soak

import (
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/moldau"
)

// node is a broker that keeps its address across restarts.
type node struct {
	options    moldau.Options
	addr, http string

	mu         sync.Mutex // mu guards the fields below. It is not held while the node stops or starts.
	process    *moldau.Process
	generation int
	killed     bool // killed indicates that the node's previous process was killed rather than shut down cleanly.
}

// startNode starts a node with the given data directory.
func startNode(t *testing.T, dir string) (*node, error) {
	n := &node{addr: testport.Address(t), http: testport.Address(t)}
	n.options = moldau.Options{Binary: binary, Dir: dir, Log: io.Discard, Overrides: []string{
		"listeners=PLAINTEXT://" + n.addr + ",CONTROLLER://127.0.0.1:0", "moldau.http.listener=" + n.http,
		"offsets.topic.num.partitions=4", "group.initial.rebalance.delay.ms=300", "group.min.session.timeout.ms=1000",
		"log.retention.check.interval.ms=2000", "log.segment.delete.delay.ms=1000",
		"log.flush.offset.checkpoint.interval.ms=5000",
		"log.flush.start.offset.checkpoint.interval.ms=5000", "producer.id.expiration.ms=300000",
		"producer.id.expiration.check.interval.ms=30000",
	}}
	return n, n.start()
}

func (n *node) start() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	p, err := moldau.Start(ctx, n.options)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.process = p
	n.generation++
	return nil
}

func (n *node) current() (p *moldau.Process, generation int, afterKill bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process, n.generation, n.killed
}

// restart stops the node cleanly or kills it. It then starts the node again if again is true.
func (n *node) restart(clean, again bool) error {
	p, generation, _ := n.current()
	select {
	case <-p.Exited():
		return fmt.Errorf("generation %d of the node exited unexpectedly:\n%s", generation, p.Output())
	default:
	}
	n.mu.Lock()
	n.killed = !clean
	n.mu.Unlock()
	if clean {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		if err := p.Stop(ctx); err != nil {
			return fmt.Errorf("clean shutdown failed: %w\n%s", err, p.Output())
		}
	} else {
		p.Kill()
	}
	if !again {
		return nil
	}
	return n.start()
}

// kill kills the node's process, if any, at the end of a test.
func (n *node) kill() {
	if p, _, _ := n.current(); p != nil {
		p.Kill()
	}
}
