package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// dirAssignments gathers which replicas lie in which log directory where the
// metadata does not say so yet, so that the controller knows what a failed
// directory takes with it (KIP-858). A broker with one directory needs none: the
// controller knows where its replicas are.
//
// Differs from Kafka: a full disk does not take its log directory out of service, but the
// partitions that cannot be written to are said to be in a lost directory, so that other replicas
// in sync lead and commit without them. When there is space they are back.
type dirAssignments struct {
	mu      sync.Mutex // Guards the fields below; leaf lock.
	waiting map[*Replica]struct{}
	// lost are the replicas that the controller is to take for lost.
	lost map[*Replica]struct{}
	// arriving are the logs that are about to replace those of replicas.
	arriving map[*Replica]*storage.Future
	wake     chan struct{} // Capacity 1: something waits.
}

func newDirAssignments() *dirAssignments {
	return &dirAssignments{
		waiting: map[*Replica]struct{}{}, lost: map[*Replica]struct{}{}, arriving: map[*Replica]*storage.Future{},
		wake: make(chan struct{}, 1),
	}
}

// lose has others lead the replica's partition, and commit without it.
func (a *dirAssignments) lose(r *Replica) {
	a.mu.Lock()
	_, already := a.lost[r]
	a.lost[r] = struct{}{}
	a.mu.Unlock()
	if !already {
		a.add(r)
	}
}

// find takes back what lose said of replicas that can be written to again, and of those that nobody
// leads instead: all disks may be full at once. It reports whether any are left.
func (a *dirAssignments) find() (left bool) {
	var found []*Replica
	a.mu.Lock()
	for r := range a.lost {
		if p := r.manager.Image().Partition(r.TopicPartition()); !r.Log().Full() || r.isRetired() || p == nil || p.Leader == kafka.NoNode {
			delete(a.lost, r)
			found = append(found, r)
		}
	}
	left = len(a.lost) > 0
	a.mu.Unlock()
	if len(found) > 0 {
		a.add(found...)
	}
	return left
}

// announce has the controller told that a replica is where it is about to be.
func (a *dirAssignments) announce(mv move) {
	a.mu.Lock()
	a.arriving[mv.replica] = mv.future
	a.mu.Unlock()
	a.add(mv.replica)
}

// withdraw has the controller told where the replica is after announce, arrived or not.
func (a *dirAssignments) withdraw(mv move) {
	a.mu.Lock()
	if a.arriving[mv.replica] == mv.future {
		delete(a.arriving, mv.replica)
	}
	if !mv.replica.Log().Full() {
		delete(a.lost, mv.replica)
	}
	a.mu.Unlock()
	a.add(mv.replica)
}

// directory is where the controller is told that the replica is.
func (a *dirAssignments) directory(r *Replica) kafka.UUID {
	a.mu.Lock()
	defer a.mu.Unlock()
	if future := a.arriving[r]; future != nil {
		return future.Log().DirectoryID()
	}
	if _, lost := a.lost[r]; lost {
		return kafka.LostDirectory
	}
	return r.Log().DirectoryID()
}

func (a *dirAssignments) add(replicas ...*Replica) {
	a.mu.Lock()
	for _, r := range replicas {
		a.waiting[r] = struct{}{}
	}
	a.mu.Unlock()
	a.wakeUp()
}

// take gives at most maxAssignments of those that wait and are still hosted; the
// rest comes next.
func (a *dirAssignments) take() (taken []*Replica) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for r := range a.waiting {
		if len(taken) == maxAssignments {
			a.wakeUp()
			break
		}
		delete(a.waiting, r)
		if !r.isRetired() {
			taken = append(taken, r)
		}
	}
	return taken
}

func (a *dirAssignments) wakeUp() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// maxAssignments bounds the partitions of one request, as in Kafka.
const maxAssignments = 2250

// runAssignments tells the controller of assignments until ctx ends.
func (m *Manager) runAssignments(ctx context.Context) error {
	var wait backoff
	for {
		var space <-chan time.Time
		if m.assignments.find() {
			space = time.After(offlineRetry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-space:
			continue
		case <-m.assignments.wake:
		}
		replicas := m.assignments.take()
		if len(replicas) == 0 || m.assign(ctx, replicas) {
			wait = 0
			continue
		}
		m.assignments.add(replicas...)
		if wait.failed(); pause.For(ctx, time.Duration(wait)) != nil {
			return nil
		}
	}
}

// assign sends one request and reports whether the controller took it. What it
// refuses for single partitions is left: they have been deleted or moved meanwhile.
func (m *Manager) assign(ctx context.Context, replicas []*Replica) (ok bool) {
	resp, err := m.options.Controller.AssignReplicasToDirs(ctx, m.assignRequest(replicas))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil && ctx.Err() == nil {
		m.options.Logger.Warn("Telling the controller of log directories failed, trying again", "partitions", len(replicas), "error", err)
	}
	return err == nil
}

func (m *Manager) assignRequest(replicas []*Replica) *kmsg.AssignReplicasToDirsRequest {
	type place struct{ dir, topic kafka.UUID }
	partitions := map[place][]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{}
	for _, r := range replicas {
		p := kmsg.NewAssignReplicasToDirsRequestDirectoryTopicPartition()
		p.Partition = r.TopicPartition().Partition
		at := place{m.assignments.directory(r), r.topicID}
		partitions[at] = append(partitions[at], p)
	}
	byDir := map[kafka.UUID]*kmsg.AssignReplicasToDirsRequestDirectory{}
	for at, list := range partitions {
		dir := byDir[at.dir]
		if dir == nil {
			created := kmsg.NewAssignReplicasToDirsRequestDirectory()
			created.ID = at.dir
			dir = &created
			byDir[at.dir] = dir
		}
		topic := kmsg.NewAssignReplicasToDirsRequestDirectoryTopic()
		topic.TopicID, topic.Partitions = at.topic, list
		dir.Topics = append(dir.Topics, topic)
	}
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = int32(m.options.NodeID), int64(m.options.BrokerEpoch())
	for _, dir := range byDir {
		req.Directories = append(req.Directories, *dir)
	}
	return req
}

// refused takes note that the log has refused an append. If that is for want of space, and there
// are others in sync, they go on without this replica.
func (r *Replica) refused() {
	if !r.Log().Full() {
		return
	}
	r.mu.RLock()
	isr := r.core.Registration().ISR
	r.mu.RUnlock()
	if len(isr) > 1 && slices.Contains(isr, r.manager.options.NodeID) {
		r.manager.assignments.lose(r)
	}
}
