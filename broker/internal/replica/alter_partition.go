package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
)

// Controller sends a broker's partition-related requests to the active controller.
type Controller interface {
	AlterPartition(ctx context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error)
	AssignReplicasToDirs(
		ctx context.Context, req *kmsg.AssignReplicasToDirsRequest,
	) (*kmsg.AssignReplicasToDirsResponse, error)
}

// controllerBackoff is the delay before a failed controller request is retried.
var controllerBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}

// isrChanges collects the ISR changes that the leaders on this node propose, so that one AlterPartition request can
// carry the changes of many partitions (KIP-497).
type isrChanges struct {
	*workQueue[*partition.ISRChange]
}

// add queues an ISR change for the controller, unless the change is nil. A partition has at most one change in flight.
// The caller must hold the replica's lock, so that changes are queued in the order in which they were proposed.
func (c isrChanges) add(r *Replica, change *partition.ISRChange) {
	if change != nil {
		putWork(c.workQueue, change, r)
	}
}

// runISRUpdates sends ISR changes to the controller and periodically checks for lagging followers, until ctx is done.
func (m *Manager) runISRUpdates(ctx context.Context) error {
	// Check for lagging followers twice as often as Kafka does. Incremental fetches skip idle partitions, so a
	// follower's lag in such a partition is measured only from the first check that finds the follower behind. The
	// shorter interval ensures that no follower stays in the ISR longer than it would in Kafka.
	shrink := time.NewTicker(max(m.options.ReplicaLagTimeMax/4, time.Second))
	defer shrink.Stop()
	var retries backoff.Counter
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-shrink.C:
			m.runCheck(isrCheck, (*Replica).checkISR)
			continue
		case <-m.isr.wake:
		}
		if m.sendAlterPartition(ctx, takeWork(m.isr.workQueue)) {
			retries.Reset()
			continue
		}
		if retries.Wait(ctx, controllerBackoff) != nil {
			return nil
		}
	}
}

// checkISR proposes to remove lagging followers from the ISR, and resends an ISR change that the controller has not
// confirmed. It reports whether the replica must be checked again even if it does not change.
func (r *Replica) checkISR() (again bool) {
	now := r.manager.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	end := r.Log().LogEndOffset()
	r.manager.isr.add(r, r.core.Pending())
	r.manager.isr.add(r, r.core.ProposeShrink(end, r.limits(), now))
	r.manager.isr.add(r, r.core.ProposeRecovered())
	return !r.core.IsSettled(end, r.limits())
}

// removeDemoted proposes at once to remove the demoted followers that the ISR does not need.
func (r *Replica) removeDemoted() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.ContainsFunc(r.core.Registration().ISR, r.manager.Image().IsDemoted) {
		r.manager.isr.add(r, r.core.ProposeShrink(r.Log().LogEndOffset(), r.limits(), r.manager.now()))
		r.schedule(isrCheck)
	}
}

// sendAlterPartition sends all changes in one request and applies the response. If the whole request fails, it queues
// the changes again and returns false.
func (m *Manager) sendAlterPartition(ctx context.Context, changes map[*Replica]*partition.ISRChange) (ok bool) {
	for r, change := range changes {
		if !r.isPending(change) {
			delete(changes, r) // Newer metadata has superseded this ISR change.
		}
	}
	if len(changes) == 0 {
		return true
	}
	resp, err := m.options.Controller.AlterPartition(ctx, m.newAlterPartitionRequest(changes))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err == nil || errors.Is(err, kerr.StaleBrokerEpoch) {
		m.applyAlterResponse(changes, resp)
		return true
	}
	if ctx.Err() == nil {
		m.options.Logger.Warn("AlterPartition request failed, retrying", "partitions", len(changes), "error", err)
	}
	putWorkBack(m.isr.workQueue, changes)
	return false
}

func (r *Replica) isPending(change *partition.ISRChange) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.core.Pending() == change
}

func (m *Manager) newAlterPartitionRequest(changes map[*Replica]*partition.ISRChange) *kmsg.AlterPartitionRequest {
	req := kmsg.NewPtrAlterPartitionRequest()
	req.Version = req.MaxVersion()
	req.BrokerID = int32(m.options.NodeID)
	req.BrokerEpoch = int64(m.options.BrokerEpoch())
	topics := map[kafka.UUID]int{}
	for r, change := range changes {
		i, ok := topics[r.topicID]
		if !ok {
			i = len(req.Topics)
			topics[r.topicID] = i
			topic := kmsg.NewAlterPartitionRequestTopic()
			topic.TopicID = r.topicID
			req.Topics = append(req.Topics, topic)
		}
		p := kmsg.NewAlterPartitionRequestTopicPartition()
		p.Partition = r.TopicPartition().Partition
		p.LeaderEpoch = int32(change.LeaderEpoch)
		p.PartitionEpoch = int32(change.PartitionEpoch)
		for _, member := range change.Members {
			isr := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
			isr.BrokerID = int32(member.ID)
			isr.BrokerEpoch = int64(member.BrokerEpoch)
			p.NewEpochISR = append(p.NewEpochISR, isr)
		}
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	return req
}

// applyAlterResponse passes each partition's result to its replica. resp may be nil.
func (m *Manager) applyAlterResponse(changes map[*Replica]*partition.ISRChange, resp *kmsg.AlterPartitionResponse) {
	results := map[partitionKey]*kmsg.AlterPartitionResponseTopicPartition{}
	if resp != nil {
		for i := range resp.Topics {
			for j := range resp.Topics[i].Partitions {
				p := &resp.Topics[i].Partitions[j]
				results[partitionKey{resp.Topics[i].TopidID, p.Partition}] = p
			}
		}
	}
	var wakeups fetchWakeups
	defer wakeups.flush(nil)
	for r, change := range changes {
		result := results[partitionKey{r.topicID, r.TopicPartition().Partition}]
		if result == nil || result.ErrorCode != 0 {
			m.failedISRUpdates.Add(1)
		}
		r.completeISRChange(change, result, &wakeups)
	}
}

// FailedISRUpdates returns the number of ISR changes that the controller has rejected since the node started.
func (m *Manager) FailedISRUpdates() int64 { return m.failedISRUpdates.Load() }

type partitionKey struct {
	topicID   kafka.UUID
	partition int32
}

func (r *Replica) completeISRChange(
	change *partition.ISRChange, result *kmsg.AlterPartitionResponseTopicPartition, wakeups *fetchWakeups,
) {
	r.mu.Lock()
	switch {
	case result == nil:
	case result.ErrorCode == 0:
		isr := make([]kafka.NodeID, len(result.ISR))
		for i, id := range result.ISR {
			isr[i] = kafka.NodeID(id)
		}
		epoch := kafka.PartitionEpoch(result.PartitionEpoch)
		r.core.CompleteISRChange(change, slices.Clip(isr), &epoch)
	case result.ErrorCode == kerr.IneligibleReplica.Code:
		r.core.CompleteISRChange(change, nil, nil)
	default:
		// The controller may have applied the ISR change although its response was lost. It then rejects the retry
		// because the partition epoch is stale. Keep the change pending until new metadata shows the outcome. Until
		// then, checkISR resends it.
	}
	completed := r.core.Pending() != change
	r.mu.Unlock()
	// Followers outside the ISR may have skipped the partition while the change was pending.
	if moved, _ := r.moveHighWatermark(); moved || completed {
		wakeups.add(r)
	}
}
