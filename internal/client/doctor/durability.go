package doctor

import (
	"fmt"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

// safeReplicas is the smallest number of replicas or voters that keeps two copies while one node is down.
const safeReplicas = 3

func checkReplication(e *examination) {
	e.omitHiddenTopics()
	var single []string
	for i := range e.Topics {
		if t := &e.Topics[i]; e.replicationFactor(t) == 1 {
			single = append(single, t.Name)
		}
	}
	if len(single) == 0 {
		return
	}
	f := Finding{
		Severity: e.unlessLocal(Warning),
		Summary:  counted(len(single), "topic", "has", "have") + " a single replica",
		Risk:     "The records are unavailable while their broker restarts, and are lost with its disk.",
		Affected: single,
		Hint:     "Add replicas. Set default.replication.factor on the controllers for new topics.",
		Command:  fmt.Sprintf("moldau partitions move %s --replicas %d", arguments(single), safeReplicas),
	}
	if len(e.brokers) < safeReplicas {
		f.Hint = "Run three brokers for data that you cannot recreate, and then add replicas. " +
			"See docs/operations/cluster.md."
	}
	e.report(f)
}

func checkMinISR(e *examination) {
	var twoReplicas, tooHigh, tooLow []string
	for _, t := range e.topicsWithSettings() {
		switch replicas := e.replicationFactor(t); {
		case replicas < 2: // The check of the replication reports these topics.
		case replicas < safeReplicas:
			twoReplicas = append(twoReplicas, t.Name)
		case t.Settings.MinISR >= replicas:
			tooHigh = append(tooHigh, t.Name)
		case t.Settings.MinISR < 2:
			tooLow = append(tooLow, t.Name)
		}
	}
	if len(tooHigh) > 0 {
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  counted(len(tooHigh), "topic", "needs", "need") + " all replicas for a write",
			Risk:     "Writes with acks=all fail whenever one of the brokers restarts.",
			Affected: tooHigh,
			Hint:     "Set min.insync.replicas below the replication factor.",
			Command:  fmt.Sprintf("moldau topics alter %s -c min.insync.replicas=2", arguments(tooHigh)),
		})
	}
	if len(tooLow) > 0 {
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  counted(len(tooLow), "replicated topic", "has", "have") + " min.insync.replicas=1",
			Risk:     "While the followers lag, a write with acks=all is acknowledged although only one disk has it.",
			Affected: tooLow,
			Hint:     "Require two replicas. For new topics, set min.insync.replicas=2 as the default of all brokers.",
			Command:  fmt.Sprintf("moldau topics alter %s -c min.insync.replicas=2", arguments(tooLow)),
		})
	}
	if len(twoReplicas) > 0 {
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  counted(len(twoReplicas), "topic", "has", "have") + " only two replicas",
			Risk: "While a broker restarts, writes with acks=all either fail (min.insync.replicas=2) or reach only " +
				"one disk (min.insync.replicas=1).",
			Affected: twoReplicas,
			Hint:     "Use three replicas on three brokers, and min.insync.replicas=2.",
			Command:  fmt.Sprintf("moldau partitions move %s --replicas %d", arguments(twoReplicas), safeReplicas),
		})
	}
}

func checkUncleanElection(e *examination) {
	var topics []string
	for _, t := range e.topicsWithSettings() {
		if t.Settings.UncleanElection && e.replicationFactor(t) > 1 {
			topics = append(topics, t.Name)
		}
	}
	if len(topics) > 0 {
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  counted(len(topics), "topic", "allows", "allow") + " unclean leader elections",
			Risk:     "If the in-sync replicas fail, another replica takes over and acknowledged records are lost.",
			Affected: topics,
			Hint:     "Disable these elections, unless availability matters more than the records.",
			Command:  fmt.Sprintf("moldau topics alter %s -c unclean.leader.election.enable=false", arguments(topics)),
		})
	}
}

func checkQuorum(e *examination) {
	e.omitUnknownControllers()
	if len(e.gaps) > 0 {
		return
	}
	voters, down := len(e.Quorum.Voters()), e.Health.UnresponsiveVoters
	const risk = "If one controller fails, no leader is elected and no topic or setting can change."
	switch {
	case voters < safeReplicas:
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  fmt.Sprintf("The quorum has %s and tolerates no failure", human.Count(voters, "voter")),
			Risk:     risk,
			Hint:     "Run three or five controllers. See docs/operations/cluster.md.",
			Command:  "moldau quorum describe",
		})
	case voters-len(down) <= majority(voters):
		e.report(Finding{
			Severity: Warning,
			Summary: fmt.Sprintf("The quorum tolerates no further failure without %s",
				named("controller", down)),
			Risk:    risk,
			Hint:    "Start or replace the missing controllers before you restart another one.",
			Command: "moldau quorum describe",
		})
	}
}

func majority(voters int) int { return voters/2 + 1 }

func checkRacks(e *examination) {
	rackOf := map[int32]string{}
	racks := map[string]bool{}
	var rackless []int32
	for _, b := range e.brokers {
		if b.Rack == nil {
			rackless = append(rackless, b.NodeID)
		} else {
			rackOf[b.NodeID] = *b.Rack
			racks[*b.Rack] = true
		}
	}
	if len(racks) > 0 && len(rackless) > 0 {
		e.report(Finding{
			Severity: Warning,
			Summary:  "broker.rack is set on some brokers, but not on " + named("broker", rackless),
			Risk:     "New replicas may be placed so that one rack has all copies of a partition.",
			Hint:     "Set broker.rack on every broker, and restart those that lacked it.",
			Command:  "moldau cluster nodes",
		})
	} else if len(racks) > 1 {
		checkReplicaRacks(e, rackOf, len(racks))
		checkVoterRacks(e, rackOf)
	}
}

func countRacks(replicas []int32, rackOf map[int32]string) int {
	used := map[string]bool{}
	for _, id := range replicas {
		used[rackOf[id]] = true
	}
	return len(used)
}

// checkReplicaRacks finds the partitions that use fewer racks than they could.
func checkReplicaRacks(e *examination, rackOf map[int32]string, racks int) {
	e.omitHiddenTopics()
	var partitions []string
	for i := range e.Topics {
		t := &e.Topics[i]
		for index, replicas := range e.targetReplicas(t) {
			if countRacks(replicas, rackOf) < min(len(replicas), racks) {
				partitions = append(partitions, fmt.Sprintf("%s-%d", t.Name, index))
			}
		}
	}
	if len(partitions) > 0 {
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  counted(len(partitions), "partition", "uses", "use") + " fewer racks than possible",
			Risk:     "The failure of one rack takes several replicas of a partition offline.",
			Affected: partitions,
			Hint:     "The balancer repairs this unless it is off or paused. Check what it is doing.",
			Command:  balancerCommand,
		})
	}
}

// checkVoterRacks finds a rack without which the quorum has no majority. Only voters that are also brokers have a rack.
func checkVoterRacks(e *examination, rackOf map[int32]string) {
	e.omitUnknownControllers()
	if e.Quorum == nil || len(e.Quorum.Voters()) < safeReplicas {
		return
	}
	voters := e.Quorum.Voters()
	inRack := map[string][]int32{}
	for _, id := range voters {
		if rack, ok := rackOf[id]; ok {
			inRack[rack] = append(inRack[rack], id)
		}
	}
	for _, rack := range sorts.SortedKeys(inRack) {
		if len(voters)-len(inRack[rack]) < majority(len(voters)) {
			e.report(Finding{
				Severity: e.unlessLocal(Warning),
				Summary:  fmt.Sprintf("Rack %s has %d of the %d voters", rack, len(inRack[rack]), len(voters)),
				Risk:     "If this rack fails, the quorum has no majority and no partition gets a new leader.",
				Hint:     "Spread the controllers over three racks.",
				Command:  "moldau quorum describe",
			})
		}
	}
}

func checkTemporaryData(e *examination) {
	e.omitUnknownControllers()
	var dirs groups[nodetag.Volatility]
	add := func(n *node, path string, why nodetag.Volatility) {
		dirs.add(why, fmt.Sprintf("%s on node %d", path, n.NodeID))
	}
	for i := range e.nodes {
		n := &e.nodes[i]
		if n.Report != nil {
			for _, d := range n.Report.Dirs {
				if d.Volatile != "" {
					add(n, d.Path, d.Volatile)
				}
			}
			continue
		}
		// Without a report only the paths are known, and not the kind of storage behind them.
		e.omitUnreported(n)
		for _, d := range n.Dirs {
			if nodetag.TempRoot(d.Dir) != "" {
				add(n, d.Dir, nodetag.TempDir)
			}
		}
	}
	for _, why := range dirs.keys {
		place, risk := describeVolatility(why)
		e.report(Finding{
			Severity: e.unlessLocal(Critical),
			Summary:  "Data is stored in " + place,
			Risk:     risk,
			Affected: dirs.items[why],
			Hint: "Stop one node at a time, move its directory to a persistent disk or volume, and set log.dirs and " +
				"metadata.log.dir to the new place.",
			Command: "moldau cluster log-dirs",
		})
	}
}

func describeVolatility(why nodetag.Volatility) (place, risk string) {
	switch why {
	case nodetag.TempDir:
		return "a temporary directory", "The operating system deletes the files at a reboot or when they are old."
	case nodetag.Memory:
		return "memory (tmpfs)", "The records are lost when the machine or the container restarts."
	case nodetag.ContainerLayer:
		return "the container's own file system", "The records are lost when the container is replaced."
	case nodetag.EmptyDir:
		return "an emptyDir volume", "The records are lost when the pod is deleted or evicted."
	default:
		return fmt.Sprintf("volatile storage (%s)", why), "The records may be lost."
	}
}
