package balancer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/placement"
)

// maxListedMoves limits the size of the result of DryRun.
const maxListedMoves = 10_000

// Stats holds the balancer's metrics.
type Stats struct {
	// Moves is the number of moves in progress, and QueuedMoves is the number of those that have not started yet.
	Moves, QueuedMoves int
	// BytesLeft is the amount of data that both kinds of moves still have to copy.
	BytesLeft int64
	// Stalls is the number of obstacles that prevent needed moves.
	Stalls int
	// Started counts the moves that this Balancer has started, by reason.
	Started [metadata.NumMoveReasons]int64
}

// Stats returns the metrics as of the last Step.
func (b *Balancer) Stats() Stats {
	if b.index == nil {
		return Stats{}
	}
	s := Stats{
		Moves:       len(b.index.moving),
		QueuedMoves: len(b.plan.queue),
		BytesLeft:   b.plan.queuedBytes,
		Stalls:      len(b.plan.stalls) + len(b.motionless),
		Started:     b.started,
	}
	for key := range b.index.moving {
		s.BytesLeft += b.loads.of(key).bytesLeft()
	}
	return s
}

// refresh is like update, but also replaces an outdated plan if that is due. The response to a client then reflects
// the client's own recent changes.
func (b *Balancer) refresh(now time.Time, image *metadata.Image) bool {
	if !b.update(now, image) {
		return false
	}
	if b.isPlanDue(now) {
		b.replan(now)
	}
	return true
}

// Status describes the moves in progress and what prevents further moves.
func (b *Balancer) Status(now time.Time, image *metadata.Image) operations.BalancerStatus {
	status := operations.BalancerStatus{Moves: []operations.BalancerMove{}, Stalls: b.Stalls(now, image)}
	if b.index == nil {
		settings := b.resolveSettings()
		status.State = stateOf(&status, settings, false)
		status.Mode = settings.Mode
		return status
	}
	for key, partition := range b.index.moving {
		change := placement.Change{To: convert[int32](targetOf(partition))}
		change.From = slices.DeleteFunc(convert[int32](partition.Replicas), func(id int32) bool {
			return slices.Contains(partition.AddingReplicas, kafka.NodeID(id))
		})
		status.Moves = append(status.Moves, b.describe(key, partition.MoveReason, change, b.loads.of(key).bytesLeft()))
	}
	sorts.SortFunc(status.Moves, func(a, b operations.BalancerMove) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	stats := b.Stats()
	status.Mode = b.settings.Mode
	status.Waiting = b.optionalWait
	status.QueuedMoves = stats.QueuedMoves
	status.BytesLeft = stats.BytesLeft
	// An outdated plan may miss work, and a broker that awaits its share is not done until its mark is removed.
	pending := stats.QueuedMoves > 0 || b.outdated ||
		slices.ContainsFunc(image.BrokersAwaitingShare(), func(id kafka.NodeID) bool { return b.broker(id).eligible })
	status.State = stateOf(&status, *b.settings, pending)
	if !pending {
		// The delay is of no interest if no move waits for it.
		status.Waiting = cmp.Or(b.repairsWait, b.disturbance(now))
	}
	status.StartedMoves = map[string]int64{}
	for reason, n := range stats.Started {
		if n > 0 {
			status.StartedMoves[metadata.MoveReason(reason).String()] = n
		}
	}
	return status
}

// stateOf summarizes a status. pending is true if the balancer has work that is not in progress.
func stateOf(status *operations.BalancerStatus, s config.BalancerSettings, pending bool) operations.BalancerState {
	switch {
	case s.Mode == config.BalancerOff:
		return operations.BalancerOff
	case s.Paused:
		return operations.BalancerPaused
	case len(status.Moves) > 0:
		return operations.BalancerMoving
	case len(status.Stalls) > 0:
		return operations.BalancerStalled
	case pending:
		return operations.BalancerWaiting
	default:
		return operations.BalancerIdle
	}
}

// Stalls returns the obstacles to the moves that the cluster needs. The result is never nil.
func (b *Balancer) Stalls(now time.Time, image *metadata.Image) []operations.BalancerStall {
	all := stalls{}
	if !b.refresh(now, image) {
		return all
	}
	all = append(all, b.plan.stalls...)
	all = append(all, b.motionless...)
	// Add the replicas of leaving brokers that wait for their target. Those stalls come and go without a new plan.
	addIfUnready := func(key partitionKey, reason metadata.MoveReason, source, target kafka.NodeID) {
		topic := image.TopicByID(key.topicID)
		if topic == nil || b.brokerState(target).unreadySince.IsZero() {
			return
		}
		all.add(reason, source, obstacle{
			fmt.Sprintf("the target, broker %d, is offline, restarting or out of sync", target),
			"the balancer looks for another target if this lasts for a minute",
		}, topic.Name, key.id)
	}
	for _, s := range b.plan.queue {
		if s.reason == metadata.MoveDecommission || s.reason == metadata.MoveMissingBroker {
			change := placement.Change{From: s.from, To: s.to}
			addIfUnready(s.key, s.reason, kafka.NodeID(change.Removed()[0]), s.target)
		}
	}
	for _, key := range b.index.movingKeys() {
		p := b.index.moving[key]
		if len(p.AddingReplicas) > 0 && len(p.RemovingReplicas) > 0 &&
			!b.brokerState(p.AddingReplicas[0]).offlineSince.IsZero() {
			addIfUnready(key, p.MoveReason, p.RemovingReplicas[0], p.AddingReplicas[0])
		}
	}
	return all
}

// DryRun returns the moves that the balancer would start in the given mode, and starts none of them. An empty mode
// stands for the configured one.
func (b *Balancer) DryRun(now time.Time, image *metadata.Image, mode string) operations.BalancerPlan {
	result := operations.BalancerPlan{Moves: []operations.BalancerMove{}, Stalls: []operations.BalancerStall{}}
	active := b.refresh(now, image)
	result.Mode = cmp.Or(mode, b.resolveSettings().Mode)
	if !active {
		return result
	}
	p := b.makePlan(now, result.Mode)
	result.Waiting = b.optionalWait
	result.TotalMoves = len(p.queue)
	result.Bytes = p.queuedBytes
	result.Stalls = append(result.Stalls, p.stalls...)
	for _, s := range p.queue[:min(len(p.queue), maxListedMoves)] {
		change := placement.Change{From: s.from, To: s.to}
		result.Moves = append(result.Moves, b.describe(s.key, s.reason, change, s.bytes))
	}
	return result
}

func (b *Balancer) describe(
	key partitionKey, reason metadata.MoveReason, change placement.Change, bytesLeft int64,
) operations.BalancerMove {
	move := operations.BalancerMove{
		Topic:     b.image.TopicByID(key.topicID).Name,
		Partition: key.id,
		Reason:    reason.String(),
		From:      change.Removed(),
		To:        change.Added(),
		Replicas:  change.To,
	}
	if len(move.To) == 0 {
		move.From = change.From[:1]
		move.To = change.To[:1]
	}
	if load := b.loads.of(key); load.known {
		move.SizeBytes = &load.size
		move.BytesLeft = &bytesLeft
	}
	return move
}
