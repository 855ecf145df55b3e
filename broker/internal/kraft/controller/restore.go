package controller

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
)

// restore advances a restore by one stage. The first record of step is the new metadata.Restore, and the others are
// imported atomically with it. A step that has already been taken changes nothing, so brokers can repeat it.
//
// Only a cluster without topics of its own can begin a restore, and a complete restore accepts no more records.
func (c *Core) restore(step []byte) Result {
	records, err := metadata.DecodeAll(step)
	if err != nil || len(records) == 0 {
		return reject(kerr.InvalidRequest, "The step of the restore is malformed: %v.", err)
	}
	current, next := c.image.Restore(), c.withRecords(records[0]).image.Restore()
	switch {
	case current.Stage != 0 && next.Point != current.Point:
		return reject(kerr.InvalidRequest, "The cluster is restored from the point %s.", current.Point)
	case current.Stage != 0 && next.Stage <= current.Stage:
		return Result{}
	case next.Stage != current.Stage+1 || next.Stage > metadata.RestoreComplete:
		return reject(kerr.InvalidRequest, "Stage %d of a restore cannot follow stage %d.", next.Stage, current.Stage)
	case len(c.image.UnfencedBrokers()) == 0:
		return reject(kerr.BrokerNotAvailable, "All brokers are fenced. The restore continues when one is back.")
	case next.Stage == metadata.RestoreStarted:
		if topic := c.image.TopicThatPreventsRestore(c.options.Config.Broker.AuditTopic); topic != nil {
			return reject(kerr.InvalidRequest, "A restore needs a new cluster, but the topic %s exists.", topic.Name)
		}
	}
	imported, err := c.importRecords(records[1:])
	if err != nil {
		return reject(kerr.InvalidRequest, "The metadata cannot be restored: %v.", err)
	}
	c.log.Info("The restore has advanced", "point", next.Point, "stage", int(next.Stage), "records", len(imported))
	return Result{Records: append(c.withMinISRChanges(imported), next.Record()), Atomic: true}
}

// importRecords adapts the records of another cluster to this one, and checks that they can be replayed.
func (c *Core) importRecords(records []metadata.Record) (imported []metadata.Record, _ error) {
	placer := newPlacer(c.options.Rand, c.image)
	acls := map[acl.Binding]bool{}
	for r := range c.image.ACLs() {
		acls[r.Binding()] = true
	}
	for _, record := range records {
		switch r := record.(type) {
		case *metadata.TopicRecord:
			if err := kafka.ValidateTopicName(r.Name); err != nil {
				return nil, err
			}
			// A node that stops during the restore may have created its audit topic.
			if existing := c.image.Topic(r.Name); existing != nil && r.Name == c.options.Config.Broker.AuditTopic {
				imported = append(imported, &metadata.RemoveTopicRecord{TopicID: existing.ID})
			}
		case *metadata.PartitionRecord:
			var err error
			if record, err = c.placeRestored(placer, r); err != nil {
				return nil, err
			}
		case *metadata.ConfigRecord:
			if r.ResourceType == metadata.ResourceBroker && r.ResourceName != "" {
				return nil, fmt.Errorf("the config %s belongs to the node %s", r.Name, r.ResourceName)
			}
		case *metadata.ProducerIDsRecord:
			r.NextProducerID = max(r.NextProducerID, c.image.NextProducerID())
		case *metadata.AccessControlEntryRecord:
			if acls[r.Binding()] {
				continue
			}
		case *metadata.UserScramCredentialRecord:
			// The nodes may log in with the credentials that they were formatted with.
			if c.image.ScramCredential(r.Mechanism, r.Name) != nil {
				continue
			}
		case *metadata.ClientQuotaRecord:
		default:
			return nil, fmt.Errorf("a restore does not import records of the type %T", r)
		}
		imported = append(imported, record)
	}
	trial := metadata.NewDelta(c.image)
	for _, record := range imported {
		if err := trial.Replay(record); err != nil {
			return nil, err
		}
	}
	return imported, nil
}

// placeRestored returns the record of a partition with new replicas. It keeps the replication factor as far as there
// are enough brokers, and also the leader epoch and the recovery state.
func (c *Core) placeRestored(placer *placer, old *metadata.PartitionRecord) (*metadata.PartitionRecord, error) {
	placed, err := placer.place(1, min(len(old.Replicas), cmp.Or(placer.total, 1)))
	if err != nil {
		return nil, err
	}
	a := newAssignment{replicas: placed[0], isr: c.activeReplicas(placed[0])}
	if old.LeaderRecoveryState == metadata.LeaderRecovering {
		// Only the leader starts its log from the store. The followers are in sync once they have done so too.
		a.isr = a.replicas[:1]
	}
	r := c.newPartitionRecord(old.TopicID, old.PartitionID, a)
	r.LeaderEpoch = old.LeaderEpoch
	r.LeaderRecoveryState = old.LeaderRecoveryState
	return r, nil
}

// copyClockStart is the time from which separateCopy counts.
var copyClockStart = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// separateCopy returns the records that make a copy of another cluster's directories a restored cluster, or nil if it
// is one already. The last record marks that, so the next active controller repeats an interrupted attempt.
//
// The original may have run long after the copy was taken, and so may an earlier cluster from the same copy. Nothing
// but the clock is shared with them, so the leader epochs and the producer IDs continue from the current time.
func (c *Core) separateCopy(now time.Time) (records []metadata.Record) {
	state := metadata.RestoreOfCopy(c.options.ClusterID, now.UnixMilli())
	former := c.image.Restore()
	if isRestoring := former.Stage != 0 && former.Stage != state.Stage; isRestoring || former.Point == state.Point {
		return nil
	}
	seconds, gap := now.Unix()-copyClockStart.Unix(), int64(kafka.RestoreEpochGap)
	if former.StartedMs > 0 {
		// A restore may have put the epochs ahead of the clock. A later copy must still get higher ones.
		gap += max(state.StartedMs-former.StartedMs, 0) / 1000
	}
	for t := range c.image.Topics() {
		for index, p := range t.Partitions() {
			r := p.Record(t.ID, index, c.metadataVersion())
			epoch := min(max(int64(r.LeaderEpoch)+gap, seconds), math.MaxInt32-100*kafka.RestoreEpochGap)
			r.LeaderEpoch = max(r.LeaderEpoch+kafka.RestoreEpochGap, kafka.LeaderEpoch(epoch))
			r.PartitionEpoch++
			records = append(records, r)
		}
	}
	c.log.Info("This cluster is a copy, so it gets new leader epochs and producer IDs", "partitions", len(records))
	return append(records, &metadata.ProducerIDsRecord{
		BrokerID: kafka.NoNode, BrokerEpoch: -1,
		NextProducerID: max(c.image.NextProducerID()+1<<32, kafka.ProducerID(now.UnixMicro())),
	}, state.Record())
}
