package balancer

import (
	"log/slog"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// restTime is how long optional moves leave a partition alone after a user has moved it, or after the balancer has
	// moved it because of its size or traffic.
	restTime = time.Hour
	// replanInterval is how often an unfinished plan is replaced by one that uses the current sizes.
	replanInterval = time.Minute
	// continuousInterval is how often the continuous mode checks the balance.
	continuousInterval = 5 * time.Minute
	// After a plan that read all partitions, the next one waits for minPlanGap, plus planGapPerPartition for each
	// partition. Planning then takes only a few percent of the controller's time, even if the metadata changes
	// constantly.
	minPlanGap          = 500 * time.Millisecond
	planGapPerPartition = 50 * time.Microsecond
)

// Options holds the inputs of a Balancer that are not part of the metadata.
type Options struct {
	// Config is the node's static configuration. The cluster-wide defaults in the metadata take precedence over it.
	Config *config.Static
	// IsPinned reports whether optional moves must leave a topic alone.
	IsPinned func(*metadata.Topic) bool
	Logger   *slog.Logger
}

// Balancer holds the soft state of the active controller's balancer. It is not safe for concurrent use.
type Balancer struct {
	options Options
	// image is the metadata as of the last call of update.
	image *metadata.Image
	// settings is nil if the configuration has changed since it was last resolved.
	settings *config.BalancerSettings
	// index is nil until the cluster has several brokers. The Balancer does nothing before that.
	index *index
	loads loads

	brokerStates map[kafka.NodeID]*brokerState
	// brokers lists the registered brokers and all others that have replicas, sorted by ID.
	brokers []broker
	// stopping is the node that the controller has admitted to stop, or kafka.NoNode.
	stopping kafka.NodeID
	// brokersChangedAt is when a broker last registered, was fenced, started to leave, or the like.
	brokersChangedAt time.Time
	// disturbedAt is when a broker last changed, was offline or lagged.
	disturbedAt time.Time
	// repairsWait tells why all moves except those of decommissions are postponed, and optionalWait tells why optional
	// moves are. They are empty if these moves may start.
	repairsWait, optionalWait string

	plan      plan
	plannedAt time.Time
	// outdated is set if something that affects the plan has changed since plannedAt.
	outdated bool
	// proposed holds the partitions that the last Step has changed, until Observe has seen the change.
	proposed map[partitionKey]struct{}
	// restingUntil holds the partitions that optional moves leave alone. A zero time is set by Observe, which has no
	// clock, and is replaced when the next plan is made.
	restingUntil map[partitionKey]time.Time
	started      [metadata.NumMoveReasons]int64
	// progress holds the moves that should be copying, and motionless describes those of them that are not.
	progress   map[partitionKey]progress
	motionless stalls
}

// partitionKey identifies a partition.
type partitionKey struct {
	topicID kafka.UUID
	id      int32
}

// Action is a change of one partition's replicas.
type Action struct {
	Topic     *metadata.Topic
	Partition int32
	// Replicas is the target of the reassignment. It is nil if the reassignment in progress must be canceled.
	Replicas []kafka.NodeID
	Reason   metadata.MoveReason
}

// New returns the Balancer for a controller that has just become active.
func New(options Options) *Balancer {
	return &Balancer{
		options:      options,
		loads:        loads{},
		brokerStates: map[kafka.NodeID]*brokerState{},
		proposed:     map[partitionKey]struct{}{},
		restingUntil: map[partitionKey]time.Time{},
	}
}

// Observe must be called with every change of the metadata. Its cost is proportional to the size of the change.
func (b *Balancer) Observe(delta *metadata.Delta) {
	if b.index == nil {
		return
	}
	for _, resource := range delta.Configs() {
		if resource == clusterResource {
			b.settings = nil
		}
		b.outdated = true
	}
	if len(delta.Brokers()) > 0 {
		b.index.brokersChanged = true
	}
	for _, change := range delta.Topics() {
		if change.New == nil {
			delete(b.loads, change.Old.ID)
			for id, partition := range change.Old.Partitions() {
				b.observePartition(partitionKey{change.Old.ID, id}, partition, nil)
			}
			continue
		}
		for _, id := range change.Partitions {
			var before *metadata.Partition
			if change.Old != nil {
				before = change.Old.Partition(id)
			}
			b.observePartition(partitionKey{change.New.ID, id}, before, change.New.Partition(id))
		}
	}
}

var clusterResource = metadata.ConfigResource{Type: metadata.ResourceBroker}

// observePartition handles the change of one partition. before is nil for a new partition, and after is nil for a
// deleted one. The start and the completion of the balancer's own moves leave the plan valid.
func (b *Balancer) observePartition(key partitionKey, before, after *metadata.Partition) {
	b.index.replace(key, before, after)
	_, proposed := b.proposed[key]
	delete(b.proposed, key)
	switch {
	case before == nil || after == nil:
		delete(b.restingUntil, key)
		b.outdated = true
	case (before.Leader == kafka.NoNode) != (after.Leader == kafka.NoNode):
		b.outdated = true
	case slices.Equal(before.Replicas, after.Replicas) && before.IsReassigning() == after.IsReassigning():
	case proposed, before.MoveReason != metadata.NoMoveReason && slices.Equal(after.Replicas, targetOf(before)):
		if !proposed {
			b.accountForMove(key, before)
		}
		// The next plan may have more to do, such as the leader changes that follow the last copy.
		isPlanDone := len(b.plan.queue) == 0 && len(b.index.moving) == 0
		b.outdated = b.outdated || isPlanDone
	default:
		b.restingUntil[key] = time.Time{}
		b.outdated = true
	}
}

// Step returns the reassignments to start or cancel now, and other records to write with them. The caller must pass
// the resulting change to Observe. It must call Step about once per second, and again after a result that is not empty.
func (b *Balancer) Step(now time.Time, image *metadata.Image) ([]Action, []metadata.Record) {
	if !b.update(now, image) {
		return nil, nil
	}
	if len(b.proposed) > 0 { // The records of the last Step could not be written.
		clear(b.proposed)
		b.outdated = true
	}
	if actions := b.cancelStuckMoves(now); len(actions) > 0 {
		b.outdated = true
		return actions, nil
	}
	if b.isPlanDue(now) {
		b.replan(now)
	}
	if b.outdated {
		return nil, nil
	}
	actions := b.startMoves(now)
	return actions, b.awaitShareRecords(actions)
}

// update brings the view of the cluster up to date. It returns false if there is nothing to balance.
func (b *Balancer) update(now time.Time, image *metadata.Image) bool {
	b.image = image
	if b.index == nil && image.NumBrokers() < 2 {
		return false
	}
	if b.settings == nil {
		b.settings = new(b.resolveSettings())
	}
	if b.index == nil || b.index.brokersChanged {
		if b.index == nil || !b.index.followBrokers(image) {
			b.index = newIndex(image)
		}
		b.brokersChangedAt = now
		b.disturbedAt = now
		b.outdated = true
	}
	b.updateBrokers(now)
	b.updateWaits(now)
	b.trackProgress(now)
	return true
}

func (b *Balancer) resolveSettings() config.BalancerSettings {
	return config.ResolveBroker(b.options.Config, b.image.Config(clusterResource), nil).Balancer
}

func (b *Balancer) isPlanDue(now time.Time) bool {
	age := now.Sub(b.plannedAt)
	switch {
	case b.outdated:
		return !b.plan.scanned || age >= minPlanGap+time.Duration(b.image.NumPartitions())*planGapPerPartition
	case len(b.plan.queue) > 0 || len(b.plan.stalls) > 0:
		return age >= replanInterval
	default:
		return age >= continuousInterval && (b.settings.Mode == config.BalancerContinuous || b.index.rackViolations > 0)
	}
}

func (b *Balancer) replan(now time.Time) {
	for key, until := range b.restingUntil {
		if until.IsZero() {
			b.restingUntil[key] = now.Add(restTime)
		} else if !now.Before(until) {
			delete(b.restingUntil, key)
		}
	}
	previous := b.plan
	b.plan = b.makePlan(now, b.settings.Mode)
	b.plannedAt = now
	b.outdated = false
	b.logNewStalls(previous.stalls, b.plan.stalls)
}

// awaitShareRecords returns the records that update which brokers await their share. A broker starts to await it when
// the balancer takes its replicas away, so that it is filled again if it stays after all.
func (b *Balancer) awaitShareRecords(actions []Action) []metadata.Record {
	var records []metadata.Record
	awaiting := b.image.BrokersAwaitingShare()
	for _, id := range awaiting {
		switch {
		case b.image.Broker(id) == nil:
			records = append(records, metadata.EndAwaitShareRecord(id))
		case slices.Contains(b.plan.filled, int32(id)) && b.mayStart(metadata.MoveNewBroker):
			b.options.Logger.Info("A new broker has received its share of the replicas",
				"broker", id, "replicas", b.index.replicas[id])
			records = append(records, metadata.EndAwaitShareRecord(id))
		}
	}
	for _, action := range actions {
		if action.Reason != metadata.MoveDecommission && action.Reason != metadata.MoveMissingBroker {
			continue
		}
		for _, id := range action.Topic.Partition(action.Partition).Replicas {
			if !slices.Contains(action.Replicas, id) && !slices.Contains(awaiting, id) && b.image.Broker(id) != nil {
				awaiting = append(awaiting, id)
				records = append(records, metadata.AwaitShareRecord(id))
			}
		}
	}
	return records
}

// targetOf returns the replicas that a partition has once its reassignment, if any, is complete.
func targetOf(p *metadata.Partition) []kafka.NodeID {
	if len(p.RemovingReplicas) == 0 {
		return p.Replicas
	}
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id kafka.NodeID) bool {
		return slices.Contains(p.RemovingReplicas, id)
	})
}

// convert converts broker IDs between the types of the metadata and of package placement.
func convert[To, From ~int32](ids []From) []To {
	converted := make([]To, len(ids))
	for i, id := range ids {
		converted[i] = To(id)
	}
	return converted
}
