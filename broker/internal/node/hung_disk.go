package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

const (
	// blockedClientTime is how long a client waits for a broker with a hung disk before its connection is closed. The
	// client would otherwise retry only after its request timeout, which is 30 s in Java.
	blockedClientTime = time.Second
	// hungStopGrace is how long the shutdown of a node may take if one of its disks already hangs.
	hungStopGrace = 5 * time.Second
	// hungStopTime is how long a disk must have hung if it began to do so during the shutdown. It is long, because the
	// shutdown's own syncs can stall a healthy disk.
	hungStopTime = time.Minute
)

// isolateHungDisks keeps the disks among the symptoms from blocking the broker's other disks and its clients. It does
// not block.
func (b *brokerServer) isolateHungDisks(server *network.Server, symptoms []liveness.Symptom) {
	var paths []string
	for _, s := range symptoms {
		if s.Cause == operations.CauseDisk {
			paths = append(paths, s.Subject)
		}
	}
	b.replicas.SetHungDirs(paths)
	// Close connections only if a retry can succeed, because a producer without idempotence may create a duplicate.
	hung, working := b.logs.CountHungDirs()
	hasAlternative := working > 0 || b.meta.metadata.Image().IsDemoted(b.shared.nodeID())
	if b.lifecycle.MissesDemotion() {
		server.AbortWaiting(blockedClientTime)
	} else if hung > 0 && hasAlternative {
		server.AbortBlocked(blockedClientTime)
	}
}

// stopParts stops the parts of the node, unless a hung disk blocks that. It then closes the node's ports and returns an
// error. The shutdown continues in the background, so the log directories stay locked until no write is pending.
func (n *Node) stopParts(ctx context.Context) error {
	s := n.shared
	if n.sampler == nil {
		return s.tasks.Stop(ctx)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- s.tasks.Stop(ctx) }()
	for began := time.Now(); ; {
		select {
		case err := <-stopped:
			return err
		case <-time.After(time.Second):
		}
		elapsed := time.Since(began)
		for _, symptom := range n.sampler.Symptoms() {
			blocksStop := symptom.Cause == operations.CauseDisk && symptom.Age >= min(elapsed, hungStopTime)
			if blocksStop && elapsed >= hungStopGrace {
				err := fmt.Errorf("the shutdown is incomplete, because %s; the next start recovers the logs",
					symptom.Describe(s.nodeID()))
				s.closePorts()
				s.tasks.Fail(err)
				return err
			}
		}
	}
}

// closePorts closes the listeners and their connections without waiting for requests. The kernel would keep them open
// after the process has exited, for as long as one of its threads waits for a disk.
func (s *sharedServer) closePorts() {
	s.mu.Lock()
	servers := slices.Collect(maps.Values(s.servers))
	s.mu.Unlock()
	for _, server := range servers {
		server.Abort()
	}
}
