package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
)

// dirAssignments collects the replicas whose log directory differs from the metadata, so that they can be reported to
// the controller. The controller needs the assignments to know which replicas a failed directory affects (KIP-858). A
// broker with a single log directory needs no assignments.
//
// Differs from Kafka: a full disk does not take its log directory offline. Instead, the partitions that cannot be
// written are reported as being in a lost directory, so that the other in-sync replicas take over and commit without
// them. The assignment is restored when space is available again.
type dirAssignments struct {
	queue *workQueue[struct{}]

	mu sync.Mutex // mu guards the fields below.
	// lost holds the replicas whose disk is full. They are reported to the controller as being in a lost log directory,
	// so that their partitions continue without them.
	lost map[*Replica]struct{}
	// futures holds the future log of each replica whose move to another log directory is about to complete. A future
	// log is the copy in the destination directory.
	futures map[*Replica]*storage.Future
}

func newDirAssignments() *dirAssignments {
	return &dirAssignments{
		queue:   newWorkQueue[struct{}](),
		lost:    map[*Replica]struct{}{},
		futures: map[*Replica]*storage.Future{},
	}
}

// markLost tells the controller that the replica's log directory is lost, so that the other replicas lead the partition
// and commit records without this one.
func (a *dirAssignments) markLost(r *Replica) {
	a.mu.Lock()
	_, already := a.lost[r]
	a.lost[r] = struct{}{}
	a.mu.Unlock()
	if !already {
		a.add(r)
	}
}

// restoreLost reverses markLost, which reports a replica on a full disk to the controller as being in a lost log
// directory. restoreLost reports the real directory again in these cases:
//   - The replica has become writable.
//   - The partition has no leader, which can mean that the disks of all replicas are full.
//
// It returns true if any replicas are still reported as lost.
func (a *dirAssignments) restoreLost() (remaining bool) {
	var restored []*Replica
	a.mu.Lock()
	for r := range a.lost {
		p := r.manager.Image().Partition(r.TopicPartition())
		if !r.Log().IsDiskFull() || r.isRetired() || p == nil || p.Leader == kafka.NoNode {
			delete(a.lost, r)
			restored = append(restored, r)
		}
	}
	remaining = len(a.lost) > 0
	a.mu.Unlock()
	if len(restored) > 0 {
		a.add(restored...)
	}
	return remaining
}

// announceMove reports to the controller the log directory to which a replica is being moved.
func (a *dirAssignments) announceMove(mv move) {
	a.mu.Lock()
	a.futures[mv.replica] = mv.future
	a.mu.Unlock()
	a.add(mv.replica)
}

// withdrawMove is called when a replica's move between log directories has succeeded or failed. It queues the replica,
// so that its current directory is reported to the controller.
func (a *dirAssignments) withdrawMove(mv move) {
	a.mu.Lock()
	if a.futures[mv.replica] == mv.future {
		delete(a.futures, mv.replica)
	}
	if !mv.replica.Log().IsDiskFull() {
		delete(a.lost, mv.replica)
	}
	a.mu.Unlock()
	a.add(mv.replica)
}

// directory returns the ID of the log directory that the controller should record for the replica. This is the
// destination of a move that is about to finish, kafka.LostDirectory if the replica is marked as lost, and otherwise
// its current directory.
func (a *dirAssignments) directory(r *Replica) kafka.UUID {
	a.mu.Lock()
	defer a.mu.Unlock()
	if future := a.futures[r]; future != nil {
		return future.Log().DirectoryID()
	}
	if _, lost := a.lost[r]; lost {
		return kafka.LostDirectory
	}
	return r.Log().DirectoryID()
}

// add queues the replicas, so that their directories are reported to the controller.
func (a *dirAssignments) add(replicas ...*Replica) { putWork(a.queue, struct{}{}, replicas...) }

// take dequeues at most maxAssignments replicas whose log directory must be reported to the controller, and returns
// those that this node still hosts.
func (a *dirAssignments) take() (taken []*Replica) {
	for r := range takeSomeWork(a.queue, maxAssignments) {
		if !r.isRetired() {
			taken = append(taken, r)
		}
	}
	return taken
}

// maxAssignments is the maximum number of partitions in one AssignReplicasToDirs request, as in Kafka.
const maxAssignments = 2250

// runAssignments sends directory assignments to the controller until ctx is done.
func (m *Manager) runAssignments(ctx context.Context) error {
	var retries backoff.Counter
	for {
		var recheck <-chan time.Time
		if m.assignments.restoreLost() {
			recheck = time.After(offlineRetryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-recheck:
			continue
		case <-m.assignments.queue.wake:
		}
		replicas := m.assignments.take()
		if len(replicas) == 0 || m.sendAssignments(ctx, replicas) {
			retries.Reset()
			continue
		}
		m.assignments.add(replicas...)
		if retries.Wait(ctx, controllerBackoff) != nil {
			return nil
		}
	}
}

// sendAssignments sends one AssignReplicasToDirs request and reports whether the controller accepted it. It ignores
// errors for individual partitions, which have been deleted or reassigned in the meantime.
func (m *Manager) sendAssignments(ctx context.Context, replicas []*Replica) (ok bool) {
	resp, err := m.options.Controller.AssignReplicasToDirs(ctx, m.newAssignRequest(replicas))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil && ctx.Err() == nil {
		m.options.Logger.Warn("AssignReplicasToDirs request failed, retrying",
			"partitions", len(replicas), "error", err)
	}
	return err == nil
}

func (m *Manager) newAssignRequest(replicas []*Replica) *kmsg.AssignReplicasToDirsRequest {
	type location struct{ dir, topic kafka.UUID }
	partitions := map[location][]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{}
	for _, r := range replicas {
		p := kmsg.NewAssignReplicasToDirsRequestDirectoryTopicPartition()
		p.Partition = r.TopicPartition().Partition
		at := location{m.assignments.directory(r), r.topicID}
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
		topic.TopicID = at.topic
		topic.Partitions = list
		dir.Topics = append(dir.Topics, topic)
	}
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID = int32(m.options.NodeID)
	req.BrokerEpoch = int64(m.options.BrokerEpoch())
	for _, dir := range byDir {
		req.Directories = append(req.Directories, *dir)
	}
	return req
}

// onAppendError handles a failed append. If the disk is full and the ISR has other members, it reports this replica's
// log directory to the controller as lost. The partition then continues without this replica.
func (r *Replica) onAppendError() {
	if !r.Log().IsDiskFull() {
		return
	}
	r.mu.RLock()
	isr := r.core.Registration().ISR
	r.mu.RUnlock()
	if len(isr) > 1 && slices.Contains(isr, r.manager.options.NodeID) {
		r.manager.assignments.markLost(r)
	}
}
