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
	// blockedClientTime is how long a client waits for a sick broker before its connection is closed. The client would
	// otherwise retry only after its request timeout, which is 30 s in Java.
	blockedClientTime = time.Second
	// dismissalTime is how long a broker closes the connections of waiting clients after its demotion. New requests no
	// longer wait, because other brokers lead its partitions and coordinators.
	dismissalTime = 5 * time.Second
	// hungStopGrace is how long the shutdown of a node may take if one of its disks already hangs.
	hungStopGrace = 5 * time.Second
	// hungStopTime is how long a disk must have hung if it began to do so during the shutdown. It is long, because the
	// shutdown's own syncs can stall a healthy disk.
	hungStopTime = time.Minute
)

// isolation keeps a broker's hung disks and unreachable listeners from blocking its other disks and its clients.
type isolation struct {
	broker *brokerServer
	server *network.Server
	// unreachable begins when the broker is demoted for a listener, and hung when it is demoted and a disk hangs.
	unreachable, hung dismissal
}

// dismissal is the first dismissalTime of a condition. The zero value is ready to use.
type dismissal struct{ began time.Time }

// update records whether the condition holds, and reports whether the dismissal is in progress.
func (d *dismissal) update(holds bool) bool {
	if !holds {
		d.began = time.Time{}
	} else if d.began.IsZero() {
		d.began = time.Now()
	}
	return holds && time.Since(d.began) < dismissalTime
}

// update must be called with the symptoms of each sample. It does not block.
//
// It closes connections only if a retry can succeed, because a producer without idempotence may create a duplicate.
func (i *isolation) update(symptoms []liveness.Symptom) {
	b, server := i.broker, i.server
	var paths []string
	for _, s := range symptoms {
		if s.Cause == operations.CauseDisk {
			paths = append(paths, s.Subject)
		}
	}
	b.replicas.SetHungDirs(paths)
	hung, working := b.logs.CountHungDirs()
	demotion, isDemoted := b.meta.metadata.Image().Demotion(b.shared.nodeID())
	switch {
	case i.hung.update(hung > 0 && isDemoted), b.lifecycle.MissesDemotion():
		// This includes the requests for a coordinator whose event loop waits for the disk.
		server.AbortWaiting(blockedClientTime)
	case hung > 0 && (working > 0 || isDemoted):
		server.AbortBlocked(blockedClientTime)
	}
	if i.unreachable.update(demotion.Cause == operations.CauseListener) {
		server.AbortSilent(blockedClientTime) // Packets may still pass in that direction.
	}
}

// stopParts stops the parts of the node, unless a hung disk blocks that. It then closes the node's ports and returns an
// error. The shutdown continues in the background, so the log directories stay locked until no write is pending.
func (n *Node) stopParts(ctx context.Context) error {
	s := n.shared
	if n.sampler == nil {
		return s.tasks.Stop(ctx)
	}
	defer n.stopSampler()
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
