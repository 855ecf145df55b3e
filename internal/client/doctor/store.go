package doctor

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// backupGrace is added to two backup intervals to get the age from which a restore point is stale. It covers the
// duration of a backup and the delay before a retry.
const backupGrace = 15 * time.Minute

// omitUnknownStore records why the state of the store is incomplete. Apache Kafka does not report it, which is a gap
// only if a topic is tiered.
func (e *examination) omitUnknownStore() {
	isTiered := func(t admin.TopicInventory) bool { return t.Settings != nil && t.Settings.Tiered }
	switch err := e.Store.Err; {
	case err == nil:
	case !errors.Is(err, rpc.ErrUnsupported):
		e.omitAll(explain(err, describeCluster))
	case slices.ContainsFunc(e.Topics, isTiered):
		e.omitAll("this needs brokers that run Moldau with tiered storage")
	}
}

func checkStore(e *examination) {
	e.omitUnknownStore()
	store := &e.Store.Value
	var brokers, topics, damaged []string
	for _, b := range store.Brokers {
		if b.Error != "" {
			brokers = append(brokers, fmt.Sprintf("broker %d: %s", b.Broker, b.Error))
		}
	}
	for _, t := range store.Topics {
		if t.Error != "" {
			topics = append(topics, t.Topic+": "+t.Error)
		}
	}
	for _, d := range store.Damaged {
		damaged = append(damaged,
			fmt.Sprintf("%s-%d, offsets %d-%d", d.Topic, d.Partition, d.StartOffset, d.EndOffset-1))
	}
	if len(brokers) > 0 {
		e.report(Finding{
			Severity: Critical,
			Summary:  human.Count(len(brokers), "broker") + " cannot use the store " + store.URL,
			Risk:     "Segments stay on disk until it is full, backups fail, and old records may be unreadable.",
			Affected: brokers,
			Hint:     "Restore the access to the store. The errors say what is missing.",
			Command:  "moldau store status",
		})
	} else if len(topics) > 0 {
		e.report(Finding{
			Severity: Warning,
			Summary:  "Uploads, deletions or compactions in the store fail for " + human.Count(len(topics), "topic"),
			Risk:     "The brokers retry. Meanwhile these topics use more space on disk or in the store.",
			Affected: topics,
			Hint:     "Remove the cause that the errors name.",
			Command:  "moldau store status",
		})
	}
	if len(damaged) > 0 {
		e.report(Finding{
			Severity: Critical,
			Summary:  counted(len(damaged), "offset range", "is", "are") + " missing or corrupt in the store",
			Risk:     "Consumers cannot read the damaged records, and a restore cannot bring them back.",
			Affected: damaged,
			Hint:     "Restore the objects from a copy or an older version, or move consumers past these offsets.",
			Command:  "moldau store status",
		})
	}
	if len(store.Brokers) > 0 {
		e.reportLastCheck(store.Brokers[0]) // The first broker runs the checks.
	}
}

func (e *examination) reportLastCheck(b admin.BrokerStore) {
	if b.Check != nil && b.Check.Error != "" {
		e.omitAll("the last check of the objects is incomplete, so run 'moldau store check': " + b.Check.Error)
	}
	if b.Check == nil || b.Check.Orphans == b.Check.DeletedOrphans {
		return
	}
	e.report(Finding{
		Severity: Info,
		Summary:  "The store has " + human.Count(b.Check.Orphans-b.Check.DeletedOrphans, "orphan"),
		Risk:     "No topic or restore point uses these objects. They cost space, and may hold erased records.",
		Hint: "List them with 'moldau store check'. After a restore, they may be the only copy of the records that " +
			"the restore point lacks. Delete them when you no longer need those.",
		Command: "moldau store check --delete-orphans",
	})
}

func checkBackups(e *examination) {
	e.omitUnknownStore()
	b := &e.Store.Value.Backups
	if b.Error != "" {
		e.omitAll(b.Error)
		return
	}
	interval := time.Duration(b.IntervalMs) * time.Millisecond
	if interval == 0 || b.Newest != nil && e.Now.Sub(b.Newest.Time) <= 2*interval+backupGrace {
		return
	}
	f := Finding{
		Severity: e.unlessLocal(Warning),
		Summary:  "The store has no restore point",
		Risk:     "If all disks are lost, the cluster cannot be restored.",
		Hint:     "Create a restore point now. If that fails, the error names the cause.",
		Command:  "moldau backup create",
	}
	if b.Newest != nil {
		f.Summary = fmt.Sprintf("The newest restore point is %s old, although one is due every %s",
			human.Duration(e.Now.Sub(b.Newest.Time).Round(time.Minute)), human.Duration(interval))
		f.Risk = "A restore would lose all changes since then."
	}
	if b.LastFailure != nil {
		f.Risk += " " + sentence("the last backup has failed: "+b.LastFailure.Error)
	}
	e.report(f)
}
