package controller

import (
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// recovery chooses a leader for a partition that has no live replica in its ISR or ELR. It compares the log end offsets
// and leader epochs that the live replicas have reported (the unclean recovery of KIP-966).
//
// Three lists in the partition's metadata show which replicas may hold acknowledged records:
//   - Replicas in the ELR have every committed record.
//   - Replicas in the last known ELR had every committed record, but have crashed since and may have lost the end of
//     their logs.
//   - Replicas in the former ISR left the ISR after acknowledging records that no leader has flushed to disk yet. They
//     may be missing later records.
//
// In this file, "members" are the replicas in the first two lists. A replica is dropped from all three lists only after
// a leader has flushed the records that the replica acknowledged. That leader then holds the records, and enters the
// lists itself when it leaves the ISR. If a reassignment removes it, or if its lost log reappears, the dropped replicas
// return to the former ISR. So if the controller waits for the replicas in all three lists and elects the most complete
// log, it keeps every acknowledged record that survives on the disk of a listed replica. It need not wait if a member
// reports that it has lost no records.
//
// A dropped replica is not awaited. If the only replica that has flushed a record is unregistered or loses its disk,
// the record may be lost although a dropped replica still has it. Conversely, a reassignment returns all replicas
// outside the ISR to the former ISR, even one that has long been down. Until the next flush, an election waits for it,
// and accepts its log if all members have lost their disks.
//
// Differs from Kafka: if no in-sync or eligible replica is live, the controller compares the replicas' logs and elects
// the most complete one (the unclean recovery of KIP-966). Kafka elects the last known leader without looking at any
// log, and an unclean election takes the first live replica. The other replicas are then truncated to that log, even if
// they have more records.
type recovery struct {
	replicas, members, formerISR []kafka.NodeID
	// isLive reports whether a broker is active. canLead reports whether the broker is active and its replica's log
	// directory is online.
	isLive, canLead func(kafka.NodeID) bool
	core            *Core
	key             logreport.Key
	partitionEpoch  kafka.PartitionEpoch
}

// These are the reasons for which the election for a leaderless partition waits for a broker. They appear in log
// messages.
const (
	waitForReport = "the broker has not reported its log yet"
	waitForBroker = "the broker is down or fenced, and may have acknowledged records that the other replicas do " +
		"not have"
	waitForLog  = "the broker's log is offline, and may have acknowledged records that the other replicas do not have"
	waitForDisk = "the broker has lost its log, and no other replica is known to have had all acknowledged records"

	waitForDecision = "the broker may have the most complete log, but on another disk than before"
)

// awaitedBroker holds a broker that the election for a leaderless partition is waiting for, and the reason.
type awaitedBroker struct {
	broker kafka.NodeID
	reason string
}

func (p *partitionChange) newRecovery() *recovery {
	return &recovery{
		replicas: p.replicas, members: union(p.lastKnownELR, p.elr), formerISR: p.formerISR,
		isLive: p.isLive, canLead: p.canLead, core: p.core,
		key: logreport.Key{TopicID: p.topicID, Partition: p.id}, partitionEpoch: p.partition.PartitionEpoch,
	}
}

// report returns the state of broker id's replica of this partition, as sent in the broker's heartbeat. It returns nil
// if the broker is not active or has sent no report for the current partition epoch.
func (r *recovery) report(id kafka.NodeID) *logreport.Report {
	state := r.core.brokers[id]
	if state == nil || !r.isLive(id) {
		return nil
	}
	if report := state.reports[r.key]; report != nil && report.PartitionEpoch == r.partitionEpoch {
		return &report.Report
	}
	return nil
}

func (r *recovery) isOpen(id kafka.NodeID) bool {
	report := r.report(id)
	return report != nil && report.IsOpen()
}

// isDisplaced reports whether a replica has lost its log, but has found one with records on another disk.
func (r *recovery) isDisplaced(id kafka.NodeID) bool {
	report := r.report(id)
	return report != nil && report.State == logreport.Lost && report.LogEndOffset > 0
}

// findOfflineLog returns a live replica that has reported that its log cannot be opened.
func (r *recovery) findOfflineLog() (kafka.NodeID, bool) {
	for _, id := range r.replicas {
		if report := r.report(id); report != nil && report.State == logreport.Offline {
			return id, true
		}
	}
	return kafka.NoNode, false
}

// cannotReport reports whether replica id is electable, but no report of its log end offset can be expected. That is
// the case if it is the only replica, or if its broker does not support such reports, like an Apache Kafka broker.
func (r *recovery) cannotReport(id kafka.NodeID) bool {
	return r.canLead(id) && (len(r.replicas) == 1 || r.core.omitsLogReports(id))
}

func (r *recovery) hasLog(id kafka.NodeID) bool { return r.isOpen(id) || r.cannotReport(id) }

// isPending reports whether the controller is still waiting for a live replica to report the state of its log.
func (r *recovery) isPending(id kafka.NodeID) bool {
	return r.canLead(id) && !r.cannotReport(id) && r.report(id) == nil
}

// safeLeader returns a leader whose election loses no acknowledged record that another replica may have. If there is
// none yet, it returns kafka.NoNode and the brokers that it is waiting for.
func (r *recovery) safeLeader() (kafka.NodeID, []awaitedBroker) {
	complete := slices.ContainsFunc(r.members, func(id kafka.NodeID) bool {
		return r.isOpen(id) && r.report(id).State == logreport.Lossless
	})
	// Do not trust a single replica's report that it has lost no records, because a replica restored from an old backup
	// would send the same report. Wait for a second replica's report, so that the two logs can be compared.
	complete = complete && len(filter(r.replicas, r.isOpen)) >= min(2, len(r.replicas)-1)
	members := r.members
	if len(members) == 0 {
		// The ELR and the last known ELR are empty because an Apache Kafka controller has cleared them. Any replica may
		// therefore hold committed records.
		members = r.replicas
	}
	var waits []awaitedBroker
	for _, id := range r.replicas {
		needed := !complete && (slices.Contains(members, id) || slices.Contains(r.formerISR, id))
		switch report := r.report(id); {
		case r.isPending(id):
			waits = append(waits, awaitedBroker{id, waitForReport})
		case !needed, r.isOpen(id), r.cannotReport(id), r.core.image.Broker(id) == nil:
		case !r.isLive(id):
			waits = append(waits, awaitedBroker{id, waitForBroker})
		case report == nil || report.State != logreport.Lost:
			waits = append(waits, awaitedBroker{id, waitForLog})
		}
	}
	if len(waits) > 0 {
		return kafka.NoNode, waits
	}
	if !slices.ContainsFunc(union(members, r.formerISR), r.hasLog) {
		for _, id := range members {
			reason := waitForDisk
			if r.isDisplaced(id) {
				reason = waitForDecision
			}
			waits = append(waits, awaitedBroker{id, reason})
		}
		return kafka.NoNode, waits
	}
	leader := r.mostComplete(r.replicas)
	if !r.canLead(leader) {
		return kafka.NoNode, []awaitedBroker{{leader, waitForLog}}
	}
	for _, id := range union(members, r.formerISR) {
		if !complete && r.isOpen(leader) && r.hasBetterDisplacedLog(id, leader) {
			return kafka.NoNode, []awaitedBroker{{id, waitForDecision}}
		}
	}
	return leader, nil
}

// uncleanLeader returns the live replica with the most complete log, without waiting for brokers that are down. It
// returns kafka.NoNode if there is none, or if a live replica has yet to report its log end offset.
func (r *recovery) uncleanLeader() kafka.NodeID {
	if slices.ContainsFunc(r.replicas, r.isPending) {
		return kafka.NoNode
	}
	return r.mostComplete(filter(r.replicas, r.canLead))
}

// distrustReappearedLog is called when a broker shows that it has a log, by a report or by assigning its directory. If
// the broker had lost that log, it may now have an old copy, so the election must compare it with all other logs.
func (p *partitionChange) distrustReappearedLog(id kafka.NodeID) {
	if p.partition.Leader == kafka.NoNode && p.directories[id] == kafka.LostDirectory &&
		slices.Contains(p.partition.RecoveryCandidates(), id) {
		p.recallDroppedReplicas()
	}
}

// giveUpLostLog lets an unclean election choose a replica whose broker has reported that its log is lost. The partition
// would otherwise stay offline after the replacement of a disk. The replica starts with a log that its broker has found
// on another disk, or else with an empty log. A clean election never does this, because a disk that seems lost may just
// be unmounted.
//
// Differs from Kafka: an unclean election can choose a replica whose broker no longer has its log directory. It starts
// the partition with an empty log only on request, or if it has several replicas that are all running without a log.
func (p *partitionChange) giveUpLostLog() {
	if p.partition.Leader != kafka.NoNode || p.election != electUnclean {
		return
	}
	r := p.newRecovery()
	chosen, isAllLost := r.bestLostLog()
	if chosen == kafka.NoNode {
		return
	}
	hasLostAllCopies := isAllLost && len(p.replicas) > 1
	mayStartEmpty := p.acceptsEmptyLog || hasLostAllCopies
	if r.isDisplaced(chosen) || mayStartEmpty {
		p.directories[chosen] = kafka.UnassignedDirectory
		p.lastResort = chosen
		// The election must count as unclean.
		p.isr = nil
		p.elr = nil
		p.uncleanShutdown = p.replicas
	}
}

// bestLostLog returns the live replica with the most complete of the logs that count as lost. It returns kafka.NoNode
// if a live replica has not reported yet, or if none of these logs is better than the best open log. isAllLost is true
// if every replica is live and has lost its log.
func (r *recovery) bestLostLog() (best kafka.NodeID, isAllLost bool) {
	open := r.mostComplete(filter(r.replicas, r.isOpen))
	best, lost := kafka.NoNode, 0
	for _, id := range filter(r.replicas, r.isLive) {
		report := r.report(id)
		if report == nil {
			return kafka.NoNode, false
		}
		if report.State != logreport.Lost {
			continue
		}
		lost++
		if open != kafka.NoNode && !r.hasBetterDisplacedLog(id, open) {
			continue
		}
		if best == kafka.NoNode || report.Compare(r.report(best)) > 0 {
			best = id
		}
	}
	return best, lost == len(r.replicas)
}

// hasBetterDisplacedLog reports whether replica id has found a log on another disk that is more complete than the log
// of the replica open. Unless id is a member, its log must also contain the baseline that mostComplete uses.
//
// A member's displaced log may be an old one, whose later epoch has only uncommitted records. The reports cannot show
// that, so only an unclean election chooses such a log.
func (r *recovery) hasBetterDisplacedLog(id, open kafka.NodeID) bool {
	found := r.report(id)
	if !r.isDisplaced(id) || found.Compare(r.report(open)) <= 0 {
		return false
	}
	baseline := r.longestLog(r.members)
	return slices.Contains(r.members, id) || baseline == kafka.NoNode || found.Contains(r.report(baseline))
}

// mostComplete returns the candidate replica with the most complete log, or kafka.NoNode if none has a log.
//
// The highest last leader epoch does not identify that replica. A leader can commit records that were written in an
// earlier epoch. A replica that was the leader between those two epochs may then have a higher last epoch and still
// lack the committed records (figure 8 of the Raft paper).
//
// A replica in the ELR or the last known ELR never keeps records that conflict with committed ones. So the longest log
// among those replicas is the baseline, and another replica is preferred only if its log contains the whole baseline.
func (r *recovery) mostComplete(candidates []kafka.NodeID) kafka.NodeID {
	isCandidate := func(id kafka.NodeID) bool { return slices.Contains(candidates, id) }
	members := filter(r.members, isCandidate)
	if slices.ContainsFunc(members, r.cannotReport) {
		// One of the replicas in the ELR or last known ELR cannot report its log end offset, so its log cannot be
		// compared with the other logs. That replica may have more records than any lagging replica. Therefore,
		// consider only replicas that were recently in the ISR.
		candidates = union(members, filter(r.formerISR, isCandidate))
	}
	if baseline := r.longestLog(members); baseline != kafka.NoNode {
		candidates = filter(candidates, func(id kafka.NodeID) bool {
			return !r.isOpen(id) || r.report(id).Contains(r.report(baseline))
		})
	}
	best := r.longestLog(candidates)
	unknown := slices.IndexFunc(candidates, r.cannotReport)
	if unknown >= 0 && (best == kafka.NoNode || r.report(best).LogEndOffset == 0) {
		return candidates[unknown]
	}
	return best
}

// longestLog returns the candidate replica with the highest last leader epoch, and among those the highest log end
// offset. On a tie, it prefers the first replica that is electable. It returns kafka.NoNode if no candidate has
// reported an open log.
func (r *recovery) longestLog(candidates []kafka.NodeID) kafka.NodeID {
	best := kafka.NoNode
	for _, id := range filter(candidates, r.isOpen) {
		if best == kafka.NoNode {
			best = id
			continue
		}
		switch order := r.report(id).Compare(r.report(best)); {
		case order > 0, order == 0 && !r.canLead(best):
			best = id
		}
	}
	return best
}

// String formats the state of each replica's log, for the message that is logged about a leader election.
func (r *recovery) String() string {
	var logs []string
	for _, id := range filter(r.replicas, r.isOpen) {
		report := r.report(id)
		logs = append(logs, fmt.Sprintf("{broker=%d epoch=%d end=%d}", id, report.LastEpoch(), report.LogEndOffset))
	}
	return fmt.Sprint(logs)
}

// omitsLogReports reports whether the broker sends heartbeats without the tagged field that describes the state of its
// partition logs. Apache Kafka brokers never send that field.
func (c *Core) omitsLogReports(id kafka.NodeID) bool {
	state := c.brokers[id]
	return state != nil && state.noLogReports
}

// storedReport is the state of one partition log, as a broker has reported it.
type storedReport struct {
	logreport.Report
	// settled is set if the controller has processed this log report without changing the partition. The controller
	// then skips identical reports in later heartbeats. That is safe because any other event that can enable a leader
	// election makes the controller check the partition again.
	settled bool
}

// applyLogReports stores the state of the partition logs that a broker reports in a heartbeat. It returns the resulting
// partition change records. These elect leaders, remove replicas that have lost their logs from the ELR, and clear
// Partition.FormerISR once the partition's leader has flushed its log to disk.
func (c *Core) applyLogReports(now time.Time, id kafka.NodeID, batch logreport.Batch) []metadata.Record {
	state := c.brokers[id]
	previous, added := state.reports, make(map[logreport.Key]*storedReport, len(batch.Reports))
	if batch.After == 0 || previous == nil {
		state.reports = map[logreport.Key]*storedReport{}
	}
	if batch.After <= state.lastReport {
		state.lastReport = batch.Last
	} else {
		state.lastReport = 0 // Earlier reports are missing, so the broker must send all of them again.
	}
	state.noLogReports = false
	var records []metadata.Record
	for _, report := range batch.Reports {
		if added[report.Key] != nil {
			continue // The partition occurs twice in the heartbeat.
		}
		old := previous[report.Key]
		if old != nil && old.settled && old.PartitionEpoch == report.PartitionEpoch && old.State == report.State {
			old.Report = report
			state.reports[report.Key] = old
			added[report.Key] = old
			continue
		}
		topic, partition := c.reportedPartition(&report)
		if partition == nil || !partition.HasReplica(id) {
			continue // The report is out of date.
		}
		stored := &storedReport{Report: report}
		state.reports[report.Key] = stored
		added[report.Key] = stored
		p := c.newPartitionChange(topic, report.Partition, partition)
		if report.State == logreport.Synced && partition.Leader == id {
			p.formerISR = nil
		} else if report.State == logreport.Lost {
			p.uncleanShutdown = []kafka.NodeID{id}
		} else if report.IsOpen() {
			p.distrustReappearedLog(id)
		}
		if r := p.record(); r != nil {
			records = append(records, r)
			continue
		}
		stored.settled = true
		if c.nextRecoveryLog.IsZero() {
			c.nextRecoveryLog = now.Add(recoveryLogDelay)
		}
	}
	return records
}

// dropOutdatedReports removes the log reports about the partitions whose epochs a change of a topic has ended.
func (c *Core) dropOutdatedReports(change metadata.TopicChange) {
	for _, id := range change.Partitions {
		before, after := partitionOrNil(change.Old, id), partitionOrNil(change.New, id)
		keepsEpoch := before != nil && after != nil && after.PartitionEpoch == before.PartitionEpoch
		if before == nil || keepsEpoch {
			continue
		}
		for _, broker := range before.Replicas {
			if state := c.brokers[broker]; state != nil {
				delete(state.reports, logreport.Key{TopicID: change.Old.ID, Partition: id})
				if len(state.reports) == 0 {
					state.reports = nil // A map never shrinks.
				}
			}
		}
	}
}

// applyMissingLogReports handles the heartbeat of a broker that cannot report the state of its partition logs, such as
// an Apache Kafka broker. Leader elections stop waiting for reports from this broker. It also clears
// Partition.FormerISR for the partitions that the broker leads. That normally happens when the leader reports that it
// has flushed its log, which this broker never does.
func (c *Core) applyMissingLogReports(id kafka.NodeID) []metadata.Record {
	state := c.brokers[id]
	state.reports = nil
	state.lastReport = 0
	state.noLogReports = true
	if !c.isActive(id) {
		return nil
	}
	var records []metadata.Record
	affected := slices.Concat(c.partitionsOf(roleLeaderless, id), c.partitionsOf(roleLeaderWithCandidates, id))
	for _, partition := range sortPartitions(affected) {
		p := c.newPartitionChange(partition.topic, partition.id, partition.Partition)
		if partition.Leader == id {
			if len(partition.FormerISR) == 0 {
				continue
			}
			p.formerISR = nil
		}
		if r := p.record(); r != nil {
			records = append(records, r)
		}
	}
	return records
}

// reportedPartition returns the topic and the partition that a broker's log report refers to. Both results are nil if
// the report is out of date.
func (c *Core) reportedPartition(report *logreport.Report) (*metadata.Topic, *metadata.Partition) {
	if topic := c.image.TopicByID(report.TopicID); topic != nil {
		if p := topic.Partition(report.Partition); p != nil && p.PartitionEpoch == report.PartitionEpoch {
			return topic, p
		}
	}
	return nil, nil
}

// A partition whose leader election is waiting for replicas is first logged after recoveryLogDelay, and then every
// recoveryLogInterval.
const (
	recoveryLogDelay    = 2 * time.Second
	recoveryLogInterval = 30 * time.Second
)

// maxExaminedReports limits the work for one round of these log messages. After an outage, a large cluster has a
// million reports, and the elections need the controller's time.
const maxExaminedReports = 10_000

// logWaitingRecoveries logs one warning for each broker that leader elections are waiting for. It covers only
// leaderless partitions that have a live replica.
func (c *Core) logWaitingRecoveries(now time.Time) {
	if c.nextRecoveryLog.IsZero() || now.Before(c.nextRecoveryLog) {
		return
	}
	c.nextRecoveryLog = time.Time{}
	waiting, isSample := c.waitingRecoveries()
	if len(waiting) > 0 || isSample {
		c.nextRecoveryLog = now.Add(recoveryLogInterval)
	}
	count := "partitions"
	if isSample {
		count = "partitionsAtLeast"
	}
	for w, partitions := range waiting {
		c.log.Warn("Partitions have no leader and are waiting for a broker", "broker", w.broker, "reason", w.reason,
			count, len(partitions), "first", slices.Min(partitions),
			"hint", "bring the broker or its disk back; if that is impossible, accept the loss of the records "+
				"that only it has with 'moldau partitions elect --unclean'")
	}
}

// waitingRecoveries returns the names of the leaderless partitions whose leader election is waiting for a broker. The
// names are grouped by that broker and by the reason for waiting. A partition is included only if at least one broker
// has reported the state of its replica. isSample is true if maxExaminedReports has cut the search short.
func (c *Core) waitingRecoveries() (waiting map[awaitedBroker][]string, isSample bool) {
	waiting = map[awaitedBroker][]string{}
	seen := map[logreport.Key]bool{}
	for _, state := range c.brokers {
		budget := maxExaminedReports / len(c.brokers)
		isSample = isSample || len(state.reports) > budget
		for key, report := range state.reports {
			if budget == 0 {
				break
			}
			budget--
			topic, partition := c.reportedPartition(&report.Report)
			if partition == nil || partition.Leader != kafka.NoNode || seen[key] {
				continue
			}
			seen[key] = true
			_, waits := c.newPartitionChange(topic, key.Partition, partition).newRecovery().safeLeader()
			for _, w := range waits {
				waiting[w] = append(waiting[w], partitionName(topic.Name, key.Partition))
			}
		}
	}
	return waiting, isSample
}
