package operations

import "moldau.dev/moldau/internal/kafka/extension/rpc"

// DescribeBalancer returns what the balancer is doing.
var DescribeBalancer = rpc.Method[struct{}, BalancerStatus]{Name: "DescribeBalancer"}

// PlanBalancer returns the moves that the balancer would start, and starts none of them. It requires the ALTER
// permission nevertheless, because the controller does nothing else while it plans the moves of all partitions.
var PlanBalancer = rpc.Method[BalancerPlanRequest, BalancerPlan]{Name: "PlanBalancer"}

// BalancerPlanRequest holds the arguments of PlanBalancer.
type BalancerPlanRequest struct {
	// Mode is the moldau.balancer.mode to plan for. If it is empty, the configured mode is used.
	Mode string `json:"mode,omitempty"`
}

// BalancerPlan describes the moves that the balancer would start. It does not include the moves in progress.
type BalancerPlan struct {
	Mode string `json:"mode"`
	// Waiting tells why optional moves are postponed. It is empty if they are not.
	Waiting string `json:"waiting,omitempty"`
	// Moves lists the first 10,000 moves in order of urgency. TotalMoves and Bytes include all moves.
	Moves      []BalancerMove  `json:"moves"`
	TotalMoves int             `json:"totalMoves"`
	Bytes      int64           `json:"bytes"`
	Stalls     []BalancerStall `json:"stalls"`
}

// BalancerState summarizes what the balancer is doing.
type BalancerState string

// These are the states of the balancer. Decommissions continue in every state.
const (
	// BalancerIdle means that no partition needs to move.
	BalancerIdle BalancerState = "idle"
	// BalancerMoving means that moves are in progress.
	BalancerMoving BalancerState = "moving"
	// BalancerWaiting means that no move is in progress, and that a temporary condition prevents new ones. An example
	// is a broker that is restarting.
	BalancerWaiting BalancerState = "waiting"
	// BalancerStalled means that no move is in progress, and that a needed move is impossible.
	BalancerStalled BalancerState = "stalled"
	// BalancerPaused means that an operator has paused the balancer.
	BalancerPaused BalancerState = "paused"
	// BalancerOff means that moldau.balancer.mode is off.
	BalancerOff BalancerState = "off"
)

// BalancerStatus describes the moves of the balancer and what prevents further moves.
type BalancerStatus struct {
	State BalancerState `json:"state"`
	// Mode is the value of moldau.balancer.mode.
	Mode string `json:"mode"`
	// Waiting tells why optional moves are postponed. It is empty if they are not.
	Waiting string `json:"waiting,omitempty"`
	// Moves lists the moves in progress.
	Moves []BalancerMove `json:"moves"`
	// QueuedMoves is the number of planned moves that have not started yet.
	QueuedMoves int `json:"queuedMoves"`
	// BytesLeft is the amount of data that the moves in progress and the queued moves still have to copy. It omits
	// partitions of unknown size.
	BytesLeft int64           `json:"bytesLeft"`
	Stalls    []BalancerStall `json:"stalls"`
	// StartedMoves counts, by reason, the moves that the balancer has started since the last controller failover.
	StartedMoves map[string]int64 `json:"startedMoves,omitempty"`
}

// BalancerMove is the reassignment of one partition.
type BalancerMove struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Reason is decommission, missing-broker, rack, full-disk, new-broker, replica-count, size, leader-count or
	// traffic.
	Reason string `json:"reason"`
	// From lists the brokers that lose a replica, and To lists those that gain one. If only the preferred leader
	// changes, they hold the old and the new preferred leader.
	From []int32 `json:"from"`
	To   []int32 `json:"to"`
	// Replicas is the assignment after the move.
	Replicas []int32 `json:"replicas"`
	// SizeBytes is the size of the partition, and BytesLeft is the amount of data that the move still has to copy. They
	// are nil if no broker has reported the size.
	SizeBytes *int64 `json:"sizeBytes"`
	BytesLeft *int64 `json:"bytesLeft"`
}

// BalancerStall describes replicas that should leave a broker but cannot, all for the same cause.
type BalancerStall struct {
	// Reason tells why the replicas should move, like BalancerMove.Reason.
	Reason string `json:"reason"`
	Broker int32  `json:"broker"`
	// Partitions is the number of affected partitions, and Examples names a few of them, such as "orders-3".
	Partitions int      `json:"partitions"`
	Examples   []string `json:"examples"`
	// Obstacle tells what prevents the moves, and Hint tells what an operator can do about it.
	Obstacle string `json:"obstacle"`
	Hint     string `json:"hint"`
}
