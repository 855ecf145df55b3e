package quorum

import (
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
)

// members returns the state of the voters and learners for the controller's decisions about decommissions.
func (q *Quorum) members(now time.Time) []controller.QuorumMember {
	status := q.status()
	var members []controller.QuorumMember
	for _, v := range slices.Concat(status.Voters, status.Observers) {
		if voter, ok := q.conf.byNode(v.ID); ok && voter.DirectoryID != v.DirectoryID {
			continue // The observer has the ID of a voter but another disk, so it is another node.
		}
		members = append(members, controller.QuorumMember{
			ID:          v.ID,
			DirectoryID: v.DirectoryID,
			InSync:      now.Sub(v.LastCaughtUp) < q.o.ElectionTimeout,
		})
	}
	return members
}

// removeDecommissionedVoter starts to remove a voter if the controller asks for that. If the voter is this node, it
// transfers the leadership instead, and the next leader removes the voter. The result is not awaited, because the
// controller asks again for as long as the voter remains.
func (q *Quorum) removeDecommissionedVoter(now time.Time) {
	id, ok := q.core().VoterToRemove()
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
