package controller

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// recovery chooses a leader for a partition that has no live replica in its ISR or ELR. It compares the logs that
// the live replicas have reported (the unclean recovery of KIP-966).
//
// The metadata says which replicas may hold acknowledged records:
//
//   - The ELR has every committed record.
//   - The last known ELR had every committed record, but has crashed since and may have lost the end of its log.
//   - The former ISR acknowledged records that no leader has synced since. It may lack later records.
//
// This file calls the first two groups members. Every other replica has only acknowledged records that a leader has
// synced since, and that leader or a later one is in one of the three groups. So no acknowledged record that
// survives on a disk is lost if the controller waits for all three groups and elects the most complete log. It need
// not wait if a member reports that it has lost nothing.
//
// Differs from Kafka: Kafka elects the last known leader without looking at any log, and an unclean election takes
// the first live replica. The other replicas are then truncated to that log, even if they have more records.
type recovery struct {
	replicas, members, formerISR []kafka.NodeID
	// live reports whether a broker is active, and acceptable whether its replica may also lead.
	live, acceptable func(kafka.NodeID) bool
	core             *Core
	key              logreport.Key
	partitionEpoch   kafka.PartitionEpoch
}

// Reasons for which a recovery waits for a broker. They are written to the log.
const (
	waitForReport = "the broker has not reported its log yet"
	waitForBroker = "the broker is down or fenced, and may have acknowledged records that the other replicas lack"
	waitForLog    = "the broker's log is offline, and may have acknowledged records that the other replicas lack"
	waitForDisk   = "the broker has lost its log, and no other replica is known to have had all acknowledged records"
)

// wait names a broker that a recovery waits for, and one of the reasons above.
type wait struct {
	broker kafka.NodeID
	reason string
}

func (p *partitionChange) newRecovery() *recovery {
	return &recovery{
		replicas: p.replicas, members: union(p.lastKnownELR, p.elr), formerISR: p.formerISR,
		live: p.live, acceptable: p.acceptable, core: p.core,
		key: logreport.Key{TopicID: p.topicID, Partition: p.id}, partitionEpoch: p.partition.PartitionEpoch,
	}
}

// report returns the current report of a live broker, or nil.
func (r *recovery) report(id kafka.NodeID) *logreport.Report {
	state := r.core.brokers[id]
	if state == nil || !r.live(id) {
		return nil
	}
	if report := state.reports[r.key]; report != nil && report.PartitionEpoch == r.partitionEpoch {
		return report
	}
	return nil
}

func (r *recovery) isOpen(id kafka.NodeID) bool {
	report := r.report(id)
	return report != nil && report.IsOpen()
}

// cannotReport reports whether the replica may lead although nothing will be known about its log.
func (r *recovery) cannotReport(id kafka.NodeID) bool {
	return r.acceptable(id) && (len(r.replicas) == 1 || r.core.lacksLogReports(id))
}

// isPending reports whether a report of the replica is about to arrive.
func (r *recovery) isPending(id kafka.NodeID) bool {
	return r.acceptable(id) && !r.cannotReport(id) && r.report(id) == nil
}

// safeLeader returns a leader whose election loses no acknowledged record that another replica may have. Otherwise
// it returns kafka.NoNode and what it waits for.
func (r *recovery) safeLeader() (kafka.NodeID, []wait) {
	complete := slices.ContainsFunc(r.members, func(id kafka.NodeID) bool {
		return r.isOpen(id) && r.report(id).State == logreport.Lossless
	})
	members := r.members
	if len(members) == 0 {
		members = r.replicas // A controller of Apache Kafka has cleared the ELR.
	}
	var waits []wait
	for _, id := range r.replicas {
		needed := !complete && (slices.Contains(members, id) || slices.Contains(r.formerISR, id))
		switch report := r.report(id); {
		case r.isPending(id):
			waits = append(waits, wait{id, waitForReport})
		case !needed, r.isOpen(id), r.cannotReport(id), r.core.image.Broker(id) == nil:
		case !r.live(id):
			waits = append(waits, wait{id, waitForBroker})
		case report == nil || report.State != logreport.Lost:
			waits = append(waits, wait{id, waitForLog})
		}
	}
	if len(waits) > 0 {
		return kafka.NoNode, waits
	}
	hasLog := func(id kafka.NodeID) bool { return r.isOpen(id) || r.cannotReport(id) }
	if !slices.ContainsFunc(union(members, r.formerISR), hasLog) {
		for _, id := range members {
			waits = append(waits, wait{id, waitForDisk})
		}
		return kafka.NoNode, waits
	}
	leader := r.mostComplete(r.replicas)
	if !r.acceptable(leader) {
		return kafka.NoNode, []wait{{leader, waitForLog}}
	}
	return leader, nil
}

// uncleanLeader returns the most complete replica that may lead now, without waiting for a broker that is down. It
// returns kafka.NoNode if there is none, or if the report of a live replica is still to come.
func (r *recovery) uncleanLeader() kafka.NodeID {
	if slices.ContainsFunc(r.replicas, r.isPending) {
		return kafka.NoNode
	}
	return r.mostComplete(filter(r.replicas, r.acceptable))
}

// mostComplete returns the candidate with the most complete log, or kafka.NoNode if none has a log.
//
// The highest epoch alone is not enough. A leader also commits records of earlier epochs, so a replica that has led
// in between may end in a higher epoch and still lack them (figure 8 of the Raft paper). A member never keeps records
// that conflict with committed ones. So the best member is the baseline, and another replica is only preferred if its
// log contains that member's log.
func (r *recovery) mostComplete(candidates []kafka.NodeID) kafka.NodeID {
	members := filter(r.members, func(id kafka.NodeID) bool { return slices.Contains(candidates, id) })
	if slices.ContainsFunc(members, r.cannotReport) {
		candidates = members // The unknown log may be more complete than that of any replica that fell behind.
	}
	if baseline := r.longest(members); baseline != kafka.NoNode {
		candidates = filter(candidates, func(id kafka.NodeID) bool {
			return !r.isOpen(id) || r.report(id).Contains(r.report(baseline))
		})
	}
	best := r.longest(candidates)
	unknown := slices.IndexFunc(candidates, r.cannotReport)
	if unknown >= 0 && (best == kafka.NoNode || r.report(best).LogEndOffset == 0) {
		return candidates[unknown]
	}
	return best
}

// longest returns the candidate with the highest last epoch and log end offset, or kafka.NoNode if no log is open.
// Among equal logs it returns the first that may lead.
func (r *recovery) longest(candidates []kafka.NodeID) kafka.NodeID {
	best := kafka.NoNode
	for _, id := range filter(candidates, r.isOpen) {
		if best == kafka.NoNode {
			best = id
		} else if order := r.report(id).Compare(r.report(best)); order > 0 || order == 0 && !r.acceptable(best) {
			best = id
		}
	}
	return best
}

// String lists the logs, for the log line of an election.
func (r *recovery) String() string {
	var logs []string
	for _, id := range filter(r.replicas, r.isOpen) {
		report := r.report(id)
		logs = append(logs, fmt.Sprintf("{broker=%d epoch=%d end=%d}", id, report.LastEpoch(), report.LogEndOffset))
	}
	return fmt.Sprint(logs)
}

// lacksLogReports reports whether the broker's heartbeats show that it cannot describe its logs.
func (c *Core) lacksLogReports(id kafka.NodeID) bool {
	state := c.brokers[id]
	return state != nil && state.lacksLogReports
}

// applyLogReports returns the records that follow from the reports in a broker's heartbeat. It elects leaders, and it
// forgets the former ISR of partitions whose leader has synced its log.
func (c *Core) applyLogReports(id kafka.NodeID, reports []logreport.Report) []metadata.Record {
	var records []metadata.Record
	for i := range reports {
		report := &reports[i]
		topic, partition := c.reportedPartition(report)
		if partition == nil || c.brokers[id].reports[report.Key] != report { // The second skips duplicates.
			continue
		}
		p := c.newPartitionChange(topic, report.Partition, partition)
		if partition.Leader == id && report.State == logreport.Synced {
			p.formerISR = nil
		}
		if r := p.record(); r != nil {
			records = append(records, r)
		}
	}
	return records
}

// reportedPartition returns the partition that a report describes. Both results are nil if the report is out of date.
func (c *Core) reportedPartition(report *logreport.Report) (*metadata.Topic, *metadata.Partition) {
	if topic := c.image.TopicByID(report.TopicID); topic != nil {
		if p := topic.Partition(report.Partition); p != nil && p.PartitionEpoch == report.PartitionEpoch {
			return topic, p
		}
	}
	return nil, nil
}

// A recovery is logged when it has waited for recoveryLogDelay, and then once in every recoveryLogInterval.
const (
	recoveryLogDelay    = time.Second
	recoveryLogInterval = time.Minute
)

// logWaitingRecoveries writes a line for each broker that partitions with a live replica are waiting for.
func (c *Core) logWaitingRecoveries(now time.Time) {
	waiting := c.waitingRecoveries()
	maps.DeleteFunc(c.nextRecoveryLog, func(w wait, _ time.Time) bool { return waiting[w] == nil })
	for w, partitions := range waiting {
		switch next, known := c.nextRecoveryLog[w]; {
		case !known:
			c.nextRecoveryLog[w] = now.Add(recoveryLogDelay)
		case !now.Before(next):
			c.nextRecoveryLog[w] = now.Add(recoveryLogInterval)
			c.log.Warn("Partitions have no leader and are waiting for a broker", "broker", w.broker, "reason", w.reason,
				"partitions", len(partitions), "first", slices.Min(partitions),
				"hint", "bring the broker or its disk back; if that is impossible, accept the loss of the records "+
					"that only it has with 'moldau partitions elect --unclean'")
		}
	}
}

// waitingRecoveries returns the names of the reported partitions that have no leader, by what they wait for.
func (c *Core) waitingRecoveries() map[wait][]string {
	waiting, seen := map[wait][]string{}, map[logreport.Key]bool{}
	for _, state := range c.brokers {
		for key, report := range state.reports {
			topic, partition := c.reportedPartition(report)
			if partition == nil || partition.Leader != kafka.NoNode || seen[key] {
				continue
			}
			seen[key] = true
			_, waits := c.newPartitionChange(topic, key.Partition, partition).newRecovery().safeLeader()
			for _, w := range waits {
				waiting[w] = append(waiting[w], describe(topic.Name, key.Partition))
			}
		}
	}
	return waiting
}
