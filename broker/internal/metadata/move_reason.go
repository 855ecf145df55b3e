package metadata

// MoveReason tells why the controller started a reassignment by itself. The values are stored in the metadata log and
// must never change. Apache Kafka has no such field.
type MoveReason int8

// These are the reasons for a reassignment.
const (
	// NoMoveReason means that the partition is not being reassigned, or that the balancer did not start the
	// reassignment.
	NoMoveReason MoveReason = iota
	// MoveDecommission moves a replica off a broker that is being decommissioned.
	MoveDecommission
	// MoveMissingBroker replaces a replica on a broker that has been offline for too long.
	MoveMissingBroker
	// MoveRack moves a replica out of a rack that has another replica of the partition.
	MoveRack
	// MoveFullDisk moves a replica off a disk that is filling up.
	MoveFullDisk
	// MoveNewBroker fills a new broker with its share of the replicas.
	MoveNewBroker
	// MoveReplicaCount evens out the number of replicas per broker.
	MoveReplicaCount
	// MoveSize evens out the bytes per broker.
	MoveSize
	// MoveLeaderCount evens out the number of preferred leaderships per broker. It copies no data.
	MoveLeaderCount
	// MoveTraffic evens out the traffic of the partition leaders. It copies no data.
	MoveTraffic

	// NumMoveReasons is the number of values that this version knows.
	NumMoveReasons
)

var moveReasonNames = [NumMoveReasons]string{
	NoMoveReason:      "none",
	MoveDecommission:  "decommission",
	MoveMissingBroker: "missing-broker",
	MoveRack:          "rack",
	MoveFullDisk:      "full-disk",
	MoveNewBroker:     "new-broker",
	MoveReplicaCount:  "replica-count",
	MoveSize:          "size",
	MoveLeaderCount:   "leader-count",
	MoveTraffic:       "traffic",
}

// String returns the name of the reason in commands, logs and metrics.
func (r MoveReason) String() string {
	if r < 0 || r >= NumMoveReasons {
		return "unknown"
	}
	return moveReasonNames[r]
}

// SpareReplicas returns the number of replicas that the partition has beyond its replication factor because the
// controller is moving it.
func (p *Partition) SpareReplicas() int {
	if p.MoveReason == NoMoveReason {
		return 0
	}
	return min(len(p.AddingReplicas), len(p.RemovingReplicas))
}
