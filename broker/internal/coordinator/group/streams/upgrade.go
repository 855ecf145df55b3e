package streams

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// This file implements topology changes.
//
// A member is stale if its topology epoch is below the group's. Its task IDs refer to its own topology, so its task 0_1
// may use the same partitions as task 1_1 of an upgraded member. The log holds only the newest topology. The target
// assignment of a stale member therefore records which of its tasks are still valid:
//
//  1. When the topology is replaced, every target is reduced to the active tasks that the member already has in
//     subtopologies that did not change. These tasks use the same partitions in both topologies, so their claims keep
//     them exclusive.
//  2. The target of a stale member never grows, and the assignor does not move its tasks.
//  3. Any other active task of a stale member is obsolete, and its partitions are unknown. No member receives an active
//     task until all obsolete tasks are revoked.
//
// A member that rejoins runs no tasks. If it is or was stale, or if it replaces the topology, it is removed and then
// joins as a new member. A member therefore never holds tasks of two topologies.

func (g *Group) isStale(id string) bool { return g.Members[id].TopologyEpoch < g.topology.Epoch }

// checkTopology returns STREAMS_INVALID_TOPOLOGY_EPOCH if a member with topology t cannot join a group that has other
// members.
//
// Differs from Kafka: the topology of a streams group can change. A group without members accepts any topology and
// keeps its offsets. In a group with members, a member that joins with the next topology epoch replaces the topology.
// Members with an older topology epoch keep their active tasks in unchanged subtopologies, and receive no other tasks.
// Any other change is rejected with STREAMS_INVALID_TOPOLOGY_EPOCH. Kafka 4.4 rejects every change with
// INVALID_REQUEST, and assigns tasks to members with an older topology epoch.
func (g *Group) checkTopology(t *Topology) error {
	if epoch := g.topology.Epoch; t.Epoch >= epoch && t.Epoch-1 != epoch && !g.hasTopology(t) {
		return kafka.Errorf(kerr.StreamsInvalidTopologyEpoch,
			"Group %s runs another topology with epoch %d, so a new topology needs epoch %d, not %d. "+
				"If the client cannot set the epoch, as in Kafka Streams for Java, stop all instances and wait until "+
				"the group is empty before you start the new version.", g.ID, epoch, int64(epoch)+1, t.Epoch)
	}
	return nil
}

// hasTopology reports whether t is the group's topology, including its epoch.
func (g *Group) hasTopology(t *Topology) bool {
	return g.topology.stored && slices.Equal(encode(t), encode(&g.topology.Topology))
}

// adoptTopology stores the topology of a member that has just joined, unless it is the group's topology or the member
// is stale.
func (g *Group) adoptTopology(t *Topology) {
	isNotNewer := g.Size() > 1 && t.Epoch <= g.topology.Epoch
	if isNotNewer || g.hasTopology(t) {
		return
	}
	unchanged := unchangedSubtopologies(&g.topology.Topology, t)
	g.Write(topologyType, "", copyOf(t))
	g.nextDescriptionRequest = time.Time{}
	for _, id := range g.MemberIDs() {
		target, running := maps.Clone(g.Targets[id]), g.current(id).Assigned
		maps.DeleteFunc(target, func(t task, r role) bool {
			return r != active || running[t] != active || !unchanged[t.subtopology]
		})
		if len(target) < len(g.Targets[id]) {
			g.Write(targetType, id, target)
		}
	}
	g.skipAssignmentInterval()
}

// unchangedSubtopologies returns the IDs of the subtopologies that have the same topics in both topologies.
func unchangedSubtopologies(before, after *Topology) map[string]bool {
	topics := func(s *subtopology) [][]string {
		return [][]string{
			distinct(inputs(s)), distinct(s.RepartitionSinkTopics), distinct(names(s.StateChangelogTopics)),
		}
	}
	old, unchanged := map[string][][]string{}, map[string]bool{}
	for _, s := range before.Subtopologies {
		old[s.SubtopologyID] = topics(&s)
	}
	for _, s := range after.Subtopologies {
		unchanged[s.SubtopologyID] = slices.EqualFunc(old[s.SubtopologyID], topics(&s), slices.Equal)
	}
	return unchanged
}

// skipAssignmentInterval makes the current heartbeat compute a target assignment. Call it after taking tasks from a
// member outside of an assignment. The member is fenced only if it moves on to a new assignment epoch.
func (g *Group) skipAssignmentInterval() {
	if g.AssignmentTimestamp != 0 {
		g.Write(targetMetadataType, "", &common.TargetMetadata{AssignmentEpoch: g.AssignmentEpoch})
	}
}

// hasObsoleteTasks reports whether a stale member may still run an active task that is not in its target assignment.
func (g *Group) hasObsoleteTasks() bool {
	for id := range g.Members {
		if !g.isStale(id) {
			continue
		}
		for c := range g.claimsOf(id) {
			if c.running && g.Targets[id][c.task] != active {
				return true
			}
		}
	}
	return false
}

// taskReading returns the task that reads a partition in the topology of a member. It returns false if there is no such
// task, or if the task is obsolete and log compaction has removed the member's topology.
func (g *Group) taskReading(id, topic string, partition int32) (task, bool) {
	if readers := g.topology.readersAt(g.Members[id].TopologyEpoch); readers != nil {
		subtopology, read := readers[topic]
		return task{subtopology, partition}, read
	}
	subtopology, read := g.topology.readers[topic]
	t := task{subtopology, partition}
	return t, read && g.Targets[id][t] == active
}

// readersAt returns a map from each source topic to the ID of the subtopology that reads it, for the topology with the
// given epoch. It returns nil if that topology is not known.
func (t *topology) readersAt(topologyEpoch int32) map[string]string {
	if topologyEpoch == t.Epoch {
		return t.readers
	}
	return t.earlierReaders[topologyEpoch]
}
