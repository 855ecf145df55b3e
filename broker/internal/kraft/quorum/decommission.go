package quorum

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// metadataDirectories returns the directory ID of each voter and learner. If two of them have the same node ID, the
// voter takes precedence.
func (q *Quorum) metadataDirectories() map[kafka.NodeID]kafka.UUID {
	dirs := map[kafka.NodeID]kafka.UUID{}
	for _, id := range q.learners() {
		dirs[nodeOf(id)] = q.directories[id]
	}
	for _, v := range q.conf.voters {
		dirs[v.ID] = v.DirectoryID
	}
	return dirs
}

// removeDecommissionedVoter starts to remove a voter if the controller asks for that. If the voter is this node, it
// transfers the leadership instead, and the next leader removes the voter. The result is not awaited, because the
// controller asks again for as long as the voter remains.
func (q *Quorum) removeDecommissionedVoter(now time.Time) {
	id, ok := q.core().VoterToRemove(now)
	if !ok || q.checkVoterChange() != nil {
		return
	}
	if id == q.o.NodeID {
		// The controller runs no operations during a transfer, so leave time between attempts that fail.
		if now.Before(q.nextDecommissionTransfer) {
			return
		}
		q.nextDecommissionTransfer = now.Add(10 * q.o.ElectionTimeout)
		q.logger.Info("Transferring the leadership of the metadata quorum, because this node is being decommissioned")
	} else {
		q.logger.Info("Removing the vote of a node that is being decommissioned", "node", int32(id))
	}
	voter, _ := q.conf.byNode(id)
	q.removeVoter(&operation{done: make(chan struct{})}, id, voter.DirectoryID)
}
