package controller

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// decommissionInterval is how often Tick advances the decommissions while any is in progress.
const decommissionInterval = 250 * time.Millisecond

// decommissionState is the active controller's soft state for decommissions.
type decommissionState struct {
	// nextStep is when Tick next advances the decommissions. It is zero if none is in progress.
	nextStep time.Time
	// drainedAt holds, for each leaving node without replicas, a metadata offset at which it had none.
	drainedAt map[kafka.NodeID]kafka.Offset
	// metadataDirs holds the result of the last call of SetMetadataDirectories.
	metadataDirs map[kafka.NodeID]kafka.UUID
}

// HasDecommissionStep reports whether a Tick at the given time advances decommissions. If so, call
// SetMetadataDirectories before that Tick and VoterToRemove after it.
func (c *Core) HasDecommissionStep(now time.Time) bool {
	return !c.decommissions.nextStep.IsZero() && !now.Before(c.decommissions.nextStep)
}

// SetMetadataDirectories sets the ID of each controller's metadata log directory, which only the quorum knows.
func (c *Core) SetMetadataDirectories(dirs map[kafka.NodeID]kafka.UUID) {
	c.decommissions.metadataDirs = dirs
}

// advanceDecommissions returns the records for the next step of one decommission, or nil if all of them must wait.
func (c *Core) advanceDecommissions(now time.Time) []metadata.Record {
	if !c.HasDecommissionStep(now) {
		return nil
	}
	state := &c.decommissions
	state.nextStep = time.Time{}
	all := c.image.Decommissions()
	if len(all) == 0 {
		state.drainedAt = nil
		return nil
	}
	drainedAt := map[kafka.NodeID]kafka.Offset{}
	var records []metadata.Record
	for _, d := range all {
		if d.IsComplete() && !c.hasRejoined(d.NodeID) {
			continue
		}
		state.nextStep = now.Add(decommissionInterval)
		if !c.hasRole(d.NodeID, roleReplica) {
			drainedAt[d.NodeID] = cmp.Or(state.drainedAt[d.NodeID], c.nextOffset-1)
		}
		if records == nil {
			records = c.decommissionStep(now, d, drainedAt)
		}
	}
	state.drainedAt = drainedAt
	return records
}

// hasRejoined reports whether a node with a complete decommission is a member of the cluster nevertheless. That happens
// if it starts while a controller is active that does not know decommissions.
func (c *Core) hasRejoined(id kafka.NodeID) bool {
	return c.image.Broker(id) != nil || slices.Contains(c.voters, id)
}

func (c *Core) decommissionStep(
	now time.Time, d *metadata.Decommission, drainedAt map[kafka.NodeID]kafka.Offset,
) []metadata.Record {
	if d.IsComplete() {
		c.log.Info("Forgetting the decommission of a node that has joined the cluster again", "node", d.NodeID)
		return []metadata.Record{metadata.RemoveDecommissionRecord(d.NodeID)}
	}
	// Store the node's directories first, because they are unknown once it has lost its vote or its registration.
	if c.addDirectories(d) {
		return []metadata.Record{d.Record()}
	}
	offset, drained := drainedAt[d.NodeID]
	if !drained || slices.Contains(c.voters, d.NodeID) {
		return nil
	}
	var records []metadata.Record
	if b := c.image.Broker(d.NodeID); b != nil {
		// Wait until a running broker has applied the metadata that takes its last replica. It then redirects all
		// clients, and knows why it loses its registration.
		if !b.Fenced && c.brokerState(b).metadataOffset < offset {
			return nil
		}
		records = c.unregisterBroker(b)
	}
	if c.image.Controller(d.NodeID) != nil && c.metadataVersion().ControllerUnregistrationSupported() {
		records = append(records, &metadata.UnregisterControllerRecord{ControllerID: d.NodeID})
	}
	d.Completed = now.UTC()
	c.log.Info("The decommission of a node is complete", "node", d.NodeID,
		"took", now.Sub(d.Started).Round(time.Second).String())
	return append(records, d.Record())
}

// maxDecommissionDirectories limits the directory IDs that a decommission stores. A node that keeps returning with new
// disks would otherwise make it grow without bound.
const maxDecommissionDirectories = 256

// addDirectories adds the node's current directories to its decommission, and reports whether any was new.
func (c *Core) addDirectories(d *metadata.Decommission) (added bool) {
	var current []kafka.UUID
	if dir := c.decommissions.metadataDirs[d.NodeID]; !dir.IsZero() {
		current = append(current, dir)
	}
	if b := c.image.Broker(d.NodeID); b != nil {
		current = append(current, b.Directories...)
	}
	for _, dir := range current {
		if !slices.Contains(d.Directories, dir) && len(d.Directories) < maxDecommissionDirectories {
			d.Directories = append(d.Directories, dir)
			added = true
		}
	}
	return added
}

// VoterToRemove returns a voter whose decommission waits for the removal of its vote, if that is safe now. The active
// controller comes last, so that the leadership is transferred only once.
func (c *Core) VoterToRemove(now time.Time) (id kafka.NodeID, ok bool) {
	for _, voter := range c.voters {
		_, drained := c.decommissions.drainedAt[voter]
		d := c.image.Decommission(voter)
		if !drained || d == nil || c.addDirectories(d) {
			continue
		}
		if _, stalled := c.voteStall(now, voter); !stalled && (!ok || id == c.options.NodeID) {
			id = voter
			ok = true
		}
	}
	return id, ok
}

// voteStall explains why the vote of a node cannot be removed. It returns false if nothing prevents that.
func (c *Core) voteStall(now time.Time, id kafka.NodeID) (stall operations.DecommissionStall, ok bool) {
	remaining := without(c.voters, id)
	// A voter that has been admitted to stop still looks healthy, but cannot be relied on.
	admitted := c.image.StopAdmission()
	unavailable := filter(remaining, func(voter kafka.NodeID) bool {
		isAdmittedToStop := admitted != nil && admitted.NodeID == voter
		return !c.isVoterCaughtUp(now, voter) || isAdmittedToStop
	})
	switch {
	case len(remaining) == 0:
		stall.Reason = fmt.Sprintf("node %d is the last voter of the metadata quorum", id)
		stall.Hint = "start another controller, and add it with 'moldau quorum add'"
	case c.kraftVersion == 0:
		stall.Reason = fmt.Sprintf("node %d is a voter of a static quorum, whose voters cannot change", id)
		stall.Hint = "make the quorum dynamic with 'moldau cluster features upgrade kraft.version=1'"
	case 2*len(unavailable) >= len(remaining):
		stall.Reason = fmt.Sprintf("the metadata quorum would lose its majority (down, stopping or not caught up: %s)",
			describeNodeList("voter", unavailable))
		stall.Hint = "start these controllers, or decommission them too if they are lost"
	default:
		return stall, false
	}
	return stall, true
}
