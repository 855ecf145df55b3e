package replica

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// ErrOutsideFollowerLog replaces OFFSET_OUT_OF_RANGE for a consumer that takes this follower for the leader. That
// consumer would reset its offset, although the leader may have the records. The error matches NOT_LEADER_OR_FOLLOWER.
var ErrOutsideFollowerLog error = kafka.Errorf(kerr.NotLeaderForPartition, "the follower does not have the offset")

// actsAsLeaderLocked reports whether this replica is a follower that the consumer may take for the leader (ADR 25).
// That remains possible after the topic has stopped being diskless, until the consumer requests metadata.
func (r *Replica) actsAsLeaderLocked(params *FetchParams) bool {
	return params.IsRouted && !r.core.IsLeader() && (params.Rack == "" || r.Log().Mode().UploadsFirst)
}

// needsLeaderLocked reports whether only the leader may serve a fetch. A follower outside the ISR sends routed
// consumers away, because it may never get further records.
func (r *Replica) needsLeaderLocked(params *FetchParams) bool {
	if r.actsAsLeaderLocked(params) {
		return !r.core.InISR(r.manager.options.NodeID)
	}
	return params.LeaderOnly
}

// routedError returns the error that a consumer gets for a failed read.
func (r *Replica) routedError(params *FetchParams, err error) error {
	if !params.IsRouted || !errors.Is(err, kerr.OffsetOutOfRange) {
		return err
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.actsAsLeaderLocked(params) {
		return ErrOutsideFollowerLog
	}
	return err
}

// redirectLocked returns the replica from which a consumer with client.rack should fetch, if that is another one.
func (r *Replica) redirectLocked(params *FetchParams, offset kafka.Offset) (kafka.NodeID, bool) {
	isRouted := params.RoutedRack != "" && r.Log().Mode().UploadsFirst
	switch leader := r.core.Registration().Leader; {
	case r.core.IsLeader() && isRouted:
		return r.preferredReadReplica(params.RoutedRack, offset)
	case r.core.IsLeader() && params.Rack != "":
		return r.preferredReadReplica(params.Rack, offset)
	case isRouted && leader != kafka.NoNode && !r.core.InISR(r.manager.options.NodeID):
		return leader, true
	default:
		return kafka.NoNode, false
	}
}
