package diskless

import (
	"context"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
)

// Each replica rolls its segments by itself. A follower's segment with references can therefore end with markers or
// ordinary batches that the leader has in a new segment without references. The follower keeps its segment, and thereby
// the objects, until the tier has these batches too. On an idle partition that would never happen, so the follower asks
// the leader to roll.

// rollArgs asks a leader to close the segments with the offsets below end.
type rollArgs struct {
	target
	end kafka.Offset
}

// requestRolls tells the leaders where the closed segments with references end on this broker.
func (s *Service) requestRolls(ctx context.Context) {
	byLeader := map[kafka.NodeID][]rollArgs{}
	for _, r := range s.opts.Replicas.Replicas() {
		leader, epoch, isLeader := r.Leadership()
		if end := closedReferencesEnd(r); end > 0 && !isLeader && leader != kafka.NoNode {
			byLeader[leader] = append(byLeader[leader], rollArgs{targetOf(r, epoch), end})
		}
	}
	for leader, rolls := range byLeader {
		call := &message{method: methodRoll, rolls: rolls}
		_, _ = s.peers[cleanupPeer].Do(ctx, leader, call.request()) // The next round asks again.
	}
}

// closedReferencesEnd returns the end of a replica's last closed segment with references, or 0 if there is none.
func closedReferencesEnd(r *replica.Replica) (end kafka.Offset) {
	log := r.Log()
	active := log.ActiveBaseOffset()
	if first, ok := log.FirstReference(); !ok || first >= active {
		return 0
	}
	_ = log.EachSegment(func(e storage.SegmentExtent) { // After an error, the next round tries again.
		if e.References.Count > 0 && e.Start < active {
			end = e.End
		}
	})
	return end
}

// handleRolls rolls the active segments that a follower waits for. It skips a segment with references, because
// moldau.diskless.segment.ms rolls that segment.
func (s *Service) handleRolls(all []rollArgs) {
	for _, args := range all {
		r, err := s.replicaOf(args.target)
		if err != nil {
			continue
		}
		if active := r.Log().ActiveBaseOffset(); active < args.end && !r.Log().IsReferenced(active) {
			_ = r.ChangeLog((*storage.Log).Roll) // The log reports a failure of its disk.
		}
	}
}
