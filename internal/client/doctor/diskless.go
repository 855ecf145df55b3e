package doctor

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// minRackSampleBytes is the produced size from which the doctor judges whether producers state their racks.
const minRackSampleBytes = 64 << 20

func checkDiskless(e *examination) {
	if !errors.Is(e.Store.Err, rpc.ErrUnsupported) {
		e.omitUnknownStore()
	}
	topics := map[string]bool{}
	for _, t := range e.Store.Value.Topics {
		if t.DisklessPartitions > 0 {
			topics[t.Topic] = true
		}
	}
	checkDisklessDefault(e)
	checkDisklessObjects(e)
	if len(topics) > 0 {
		checkDisklessWrites(e)
		checkDisklessRestorePoints(e)
		checkDisklessRacks(e, topics)
	}
}

func checkDisklessDefault(e *examination) {
	var brokers []string
	for _, b := range e.brokers {
		if b.Report != nil && b.Report.IgnoresDisklessDefault {
			brokers = append(brokers, fmt.Sprint("broker ", b.NodeID))
		}
	}
	if len(brokers) > 0 {
		e.report(Finding{
			Severity: Warning,
			Summary:  "log.diskless.enable=true has no effect on " + human.Count(len(brokers), "broker"),
			Risk:     "Without an object store, the records need disk space and are replicated between zones.",
			Affected: brokers,
			Hint:     "Start all nodes with --store (moldau.store.url), or remove log.diskless.enable.",
			Command:  "moldau store status",
		})
	}
}

// reportDisklessBrokers reports f for the brokers that have a problem, and adds their number to its summary.
func (e *examination) reportDisklessBrokers(problem func(*storetag.DisklessStatus) string, f Finding) {
	for _, b := range e.Store.Value.Brokers {
		if b.Diskless != nil && problem(b.Diskless) != "" {
			f.Affected = append(f.Affected, fmt.Sprintf("broker %d: %s", b.Broker, problem(b.Diskless)))
		}
	}
	if len(f.Affected) > 0 {
		f.Summary += " on " + human.Count(len(f.Affected), "broker")
		f.Command = "moldau store status"
		e.report(f)
	}
}

func checkDisklessWrites(e *examination) {
	e.reportDisklessBrokers(func(d *storetag.DisklessStatus) string { return d.UploadError }, Finding{
		Severity: Critical,
		Summary:  "The last upload for diskless topics has failed",
		Risk:     "Producers of diskless topics retry, and fail when their delivery timeout ends.",
		Hint:     "Restore the access to the store. Until then, diskless.enable=false makes a topic write to disk.",
	})
	e.reportDisklessBrokers(func(d *storetag.DisklessStatus) string { return d.Suspended }, Finding{
		Severity: Warning,
		Summary:  "Diskless topics write to disk",
		Risk:     "Their records need disk space and are replicated between zones, like those of other topics.",
		Hint:     "Remove the cause that the brokers name. The topics then become diskless again.",
	})
}

// checkDisklessObjects finds the problems that can remain after the last topic has stopped being diskless.
func checkDisklessObjects(e *examination) {
	e.reportDisklessBrokers(func(d *storetag.DisklessStatus) string { return d.ReadError }, Finding{
		Severity: Critical,
		Summary:  "Reads of diskless records fail",
		Risk:     "Consumers cannot get past these records, and the records cannot become tiered segments.",
		Hint:     "Restore the access to the store, or put the named objects back from a copy or an older version.",
	})
	e.reportDisklessBrokers(func(d *storetag.DisklessStatus) string {
		if d.Cleanup == nil || !e.Store.Value.UsesDiskless() {
			return ""
		}
		return d.Cleanup.Error
	}, Finding{
		Severity: Warning,
		Summary:  "The deletion of unused diskless objects fails",
		Risk:     "The store grows, and keeps records that retention or compaction has removed.",
		Hint:     "Remove the cause that the error names. The deletion needs a response from every registered broker.",
	})
	var stuck []string
	for _, t := range e.Store.Value.Topics {
		if t.CopyDisabled && t.DisklessBytes > 0 {
			stuck = append(stuck, t.Topic+": "+human.Bytes(t.DisklessBytes))
		}
	}
	if len(stuck) > 0 {
		e.report(Finding{
			Severity: Warning,
			Summary:  counted(len(stuck), "topic", "has", "have") + " diskless records, but no uploads of segments",
			Risk: "These records are not compacted or backed up, and Apache Kafka cannot read them. Their objects " +
				"stay in the store, including the records of other topics.",
			Affected: stuck,
			Hint:     "Set remote.storage.enable=true and remote.log.copy.disable=false until DISKLESS shows 0 B.",
			Command:  "moldau store status",
		})
	}
}

// checkDisklessRestorePoints reports disabled backups or a failing journal. checkBackups reports a missing point.
func checkDisklessRestorePoints(e *examination) {
	b := &e.Store.Value.Backups
	if b.Error != "" || b.IntervalMs > 0 {
		e.reportDisklessBrokers(func(d *storetag.DisklessStatus) string { return d.JournalError }, Finding{
			Severity: Warning,
			Summary:  "The journal of diskless topics cannot be written",
			Risk:     "If all disks are lost, a restore can lack the records since the failure began.",
			Hint:     "Remove the cause that the errors name.",
		})
		return
	}
	f := Finding{
		Severity: e.unlessLocal(Warning),
		Summary:  "The cluster has diskless topics, but no periodic backups",
		Risk:     "The brokers write no journal, so a restore would lose all records since the newest restore point.",
		Hint:     "Enable periodic backups.",
		Command:  "moldau configs set broker default moldau.backup.interval.ms=3600000",
	}
	if b.Newest == nil {
		f.Risk = "The store has no restore point. If all disks are lost, the records in the store cannot be restored."
	}
	e.report(f)
}

func checkDisklessRacks(e *examination, topics map[string]bool) {
	rackOf := map[int32]string{}
	for _, b := range e.brokers {
		if b.Rack != nil {
			rackOf[b.NodeID] = *b.Rack
		}
	}
	// checkRacks reports a cluster in which only some brokers have a rack.
	switch racks := len(slices.Compact(sorts.Sorted(maps.Values(rackOf)))); {
	case racks == 0 && len(e.brokers) > 1:
		e.report(Finding{
			Severity: Info,
			Summary:  "The cluster has diskless topics, but its brokers have no racks",
			Risk:     "If the cluster spans zones, the records cross them between the clients and the leaders.",
			Hint:     "Set broker.rack to the zone of each broker, and restart the brokers one at a time.",
			Command:  "moldau cluster nodes",
		})
	case racks > 1 && len(rackOf) == len(e.brokers):
		checkDisklessReplicas(e, topics, rackOf, racks)
		checkDisklessProducers(e)
	}
}

// checkDisklessReplicas finds the diskless topics with a partition that has no replica in one of the racks.
func checkDisklessReplicas(e *examination, diskless map[string]bool, rackOf map[int32]string, racks int) {
	var topics []string
	for i := range e.Topics {
		t := &e.Topics[i]
		if !diskless[t.Name] {
			continue
		}
		for _, replicas := range e.targetReplicas(t) {
			if countRacks(replicas, rackOf) < racks {
				topics = append(topics, t.Name)
				break
			}
		}
	}
	if len(topics) > 0 {
		e.report(Finding{
			Severity: e.unlessLocal(Warning),
			Summary:  counted(len(topics), "diskless topic", "lacks", "lack") + " replicas in some racks",
			Risk:     "The clients in these racks write to and read from another zone.",
			Affected: topics,
			Hint:     "Give each partition a replica in every rack. The replicas of diskless topics need little space.",
			Command: fmt.Sprintf("moldau partitions move %s --replicas %d",
				arguments(topics), max(racks, min(len(rackOf), 3))),
		})
	}
}

func checkDisklessProducers(e *examination) {
	var produced, sameRack int64
	for _, b := range e.Store.Value.Brokers {
		if b.Diskless != nil {
			produced += b.Diskless.ProducedBytes
			sameRack += b.Diskless.SameRackBytes
		}
	}
	if produced >= minRackSampleBytes && sameRack < produced/2 {
		e.report(Finding{
			Severity: Info,
			Summary: fmt.Sprintf("%d%% of the diskless bytes came from producers that did not state the broker's rack",
				100*(produced-sameRack)/produced),
			Risk:    "These records may cross zones. The figure covers the time since the brokers started.",
			Hint:    "Add the zone to the client.id of each client, as in client.id=shop,diskless_az=us-east-1a.",
			Command: "moldau store status",
		})
	}
}
