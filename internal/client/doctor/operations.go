package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

const (
	balancerCommand = "moldau cluster balancer status"
	movesCommand    = "moldau partitions status"
)

// reasonDecommission is the reason that the balancer reports for the moves of a decommission.
const reasonDecommission = "decommission"

func checkHealth(e *examination) {
	e.omitHiddenTopics()
	if e.Quorum == nil {
		e.omitUnknownControllers()
	}
	h := e.Health
	for _, gap := range h.Unchecked {
		e.omitAll(gap)
	}
	if err := h.Err(); err != nil && h.HasFault() {
		hint, _ := client.Hint(err)
		f := Finding{
			Severity: Warning,
			Summary:  strings.TrimSuffix(sentence(err.Error()), "."),
			Risk:     "The cluster has less redundancy than it should, so another failure can stop writes.",
			Affected: slices.Concat(h.Offline, h.UnderReplicated),
			Hint:     sentence(hint),
			Command:  "moldau cluster status",
		}
		if len(h.Offline)+len(h.UnderMinISR)+len(h.FullLogDirs) > 0 || e.Quorum != nil && e.Quorum.LeaderID < 0 {
			f.Severity, f.Risk = Critical, "Some requests fail until the cluster has recovered."
		}
		e.report(f)
	}
	for _, b := range e.brokers {
		if b.Unreachable {
			e.omitNode(b.NodeID, "the broker is not fenced, but does not respond at "+b.Address())
		}
		if b.Report != nil && len(b.Report.ListenerErrors) > 0 {
			failed := b.Report.ListenerErrors
			e.report(Finding{
				Severity: Critical,
				Summary:  fmt.Sprintf("Broker %d cannot open %s", b.NodeID, human.Count(len(failed), "listener")),
				Risk:     "The clients of such a listener cannot reach the partitions that this broker leads.",
				Affected: failed,
				Hint:     "Fix the cause, or remove the listener. See docs/operations/listeners.md.",
				Command:  describeNodeCommand(&b),
			})
		}
		if b.Report != nil && len(b.Report.HeldBack) > 0 {
			e.report(Finding{
				Severity: Info,
				Summary:  fmt.Sprintf("Broker %d holds back background work to protect its producers", b.NodeID),
				Risk:     "This work has had only about its minimum CPU time for minutes, and may fall behind.",
				Affected: b.Report.HeldBack,
				Hint: "If it does, add CPUs or raise moldau.background.min.cpu.percent. " +
					"See docs/operations/background-work.md.",
				Command: describeNodeCommand(&b),
			})
		}
		for _, dir := range b.Dirs {
			if dir.Err != nil {
				e.report(Finding{
					Severity: Critical,
					Summary:  fmt.Sprintf("The log directory %s on broker %d is offline", dir.Dir, b.NodeID),
					Risk:     "Its replicas are offline, and the disk may have failed.",
					Hint:     "Look for the error in the log of the broker. See docs/operations/replace-disk.md.",
					Command:  "moldau cluster log-dirs",
				})
			}
		}
	}
}

func checkDamage(e *examination) {
	if e.Damaged.Err != nil {
		e.omitAll(explain(e.Damaged.Err, describeCluster))
	}
	// A broker without a scrub reports no damage, which proves nothing.
	for i := range e.brokers {
		if b := &e.brokers[i]; b.Report == nil {
			e.omitUnreported(b)
		}
	}
	type cause struct {
		state scrubtag.State
		hint  string
	}
	var files groups[cause]
	for _, d := range e.Damaged.Value {
		files.add(cause{d.State, d.Hint},
			fmt.Sprintf("%s-%d on broker %d, offsets %s", d.Topic, d.Partition, d.Broker, d.OffsetsText()))
	}
	for _, c := range files.keys {
		f := Finding{
			Severity: Warning,
			Summary:  counted(len(files.items[c]), "segment", "is", "are") + " damaged and not repaired yet",
			Risk:     "The records have fewer intact copies than replicas, and the disk may be failing.",
			Affected: files.items[c],
			Hint:     sentence(c.hint),
			Command:  "moldau partitions damaged",
		}
		if c.state == scrubtag.Unrepairable {
			f.Severity = Critical
			f.Summary = counted(len(f.Affected), "segment", "is", "are") + " damaged and cannot be repaired"
			f.Risk = "No replica has an intact copy of these records, so consumers cannot read them."
		}
		e.report(f)
	}
}

func checkMoves(e *examination) {
	if e.Moves.Err != nil {
		e.omitAll(explain(e.Moves.Err, describeCluster))
	}
	checkReassignments(e)
	// A controller without a balancer has no moves of its own, so nothing remains unchecked.
	if err := e.Balancer.Err; err != nil {
		if !errors.Is(err, rpc.ErrUnsupported) {
			e.omitAll(explain(err, describeCluster))
		}
		return
	}
	for _, s := range e.Balancer.Value.Stalls {
		if s.Reason == reasonDecommission {
			continue // The decommission reports this stall.
		}
		e.report(Finding{
			Severity: Warning,
			Summary: fmt.Sprintf("The balancer cannot move %s off broker %d (reason: %s)",
				human.Count(s.Partitions, "partition"), s.Broker, s.Reason),
			Risk:     sentence(s.Obstacle),
			Affected: s.Examples,
			Hint:     sentence(s.Hint),
			Command:  balancerCommand,
		})
	}
}

// checkReassignments finds the moves that cannot make progress, because they have no source or no destination.
func checkReassignments(e *examination) {
	draining := map[string]bool{} // A decommission reports the stalls of its own moves.
	if status := e.Balancer.Value; status != nil {
		for _, move := range status.Moves {
			draining[fmt.Sprintf("%s-%d", move.Topic, move.Partition)] = move.Reason == reasonDecommission
		}
	}
	var stalled groups[string]
	for _, move := range e.Moves.Value {
		name := fmt.Sprintf("%s-%d", move.Topic, move.Partition)
		if draining[name] {
			continue
		}
		isDown := func(id int32) bool { return !slices.Contains(e.Health.Brokers, id) }
		if i := slices.IndexFunc(move.Adding, isDown); i >= 0 {
			stalled.add(fmt.Sprintf("broker %d is down", move.Adding[i]), name)
		} else if e.isLeaderless(move) {
			stalled.add("the partition has no leader", name)
		}
	}
	for _, cause := range stalled.keys {
		partitions := stalled.items[cause]
		e.report(Finding{
			Severity: Warning,
			Summary:  counted(len(partitions), "move", "is", "are") + " stalled, because " + cause,
			Risk:     "The partitions stay on their old brokers until the moves can continue.",
			Affected: partitions,
			Hint:     "Start the missing broker, or cancel the moves with 'moldau partitions cancel TOPIC'.",
			Command:  movesCommand,
		})
	}
}

func (c *cluster) isLeaderless(move admin.Reassignment) bool {
	t := c.topics[move.Topic]
	return t != nil && int(move.Partition) < len(t.Partitions) && t.Partitions[move.Partition].Leader < 0
}

func checkDecommissions(e *examination) {
	if err := e.Decommissions.Err; err != nil {
		e.omitAll(explain(err, describeCluster))
	}
	for _, d := range e.Decommissions.Value {
		for _, s := range d.Stalls {
			e.report(Finding{
				Severity: Warning,
				Summary:  fmt.Sprintf("The decommission of node %d is stalled", d.NodeID),
				Risk:     sentence(s.Reason) + " The node cannot be removed until this changes.",
				Hint:     sentence(s.Hint),
				Command:  "moldau cluster decommission",
			})
		}
	}
}
