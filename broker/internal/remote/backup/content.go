package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// The old cluster may have run long after the restore point, and its clients may reach the new one. A restore leaves
// these gaps, so that the IDs and epochs that those clients know are not used again.
const (
	producerIDGap  = 1 << 32
	leaderEpochGap = kafka.RestoreEpochGap
)

// content is the decoded content of a restore point. Its part is the union of the brokers' parts.
type content struct {
	*restorepoint.Manifest
	part
	// image is the metadata of the old cluster.
	image *metadata.Image
	// plan caches the result of planJournal. restoreState.reading guards it.
	plan *journalPlan
}

// readContent downloads and verifies all objects of a point.
func readContent(ctx context.Context, catalog *restorepoint.Catalog, m *restorepoint.Manifest) (*content, error) {
	c := &content{Manifest: m}
	data, err := catalog.Read(ctx, m.ID, m.Metadata)
	if err != nil {
		return nil, err
	}
	if c.image, err = decodeMetadata(data); err != nil {
		return nil, undecodable(m.Metadata, err)
	}
	for _, object := range m.Parts {
		p, err := readPart(ctx, catalog, m.ID, object)
		if err != nil {
			return nil, err
		}
		c.partitions = append(c.partitions, p.partitions...)
		c.groups = append(c.groups, p.groups...)
		c.schemas = append(c.schemas, p.schemas...)
		c.prepared = append(c.prepared, p.prepared...)
	}
	c.dropUncovered()
	return c, nil
}

// dropUncovered removes the partitions and the offsets of the topics that the point does not cover. The parts can have
// them, because the brokers write their parts before the coverage is final.
func (c *content) dropUncovered() {
	covered := map[kafka.UUID]bool{}
	for _, name := range c.Covered {
		if t := c.image.Topic(name); t != nil && name != kafka.SchemasTopic {
			covered[t.ID] = true
		}
	}
	c.partitions = slices.DeleteFunc(c.partitions, func(cut tiering.CutPartition) bool {
		p := c.image.Partition(kafka.TopicPartition{Topic: cut.Topic, Partition: cut.Partition.Partition})
		return !covered[cut.TopicID] || p == nil || p.LeaderEpoch != cut.LeaderEpoch
	})
	isUncovered := func(o group.SavedOffset) bool { return !covered[o.TopicID] }
	for i, g := range c.groups {
		c.groups[i].Offsets = slices.DeleteFunc(g.Offsets, isUncovered)
	}
	c.groups = slices.DeleteFunc(c.groups, func(g group.Saved) bool { return len(g.Offsets) == 0 })
}

// missingPartitions returns the partitions of the topics that the point does not have.
func (c *content) missingPartitions(topics []*metadata.Topic) (missing []kafka.TopicPartition) {
	cuts := indexPartitions(c.partitions)
	for _, t := range topics {
		for index := range t.Partitions() {
			if _, ok := cuts[partitionID{t.ID, index}]; !ok {
				missing = append(missing, kafka.TopicPartition{Topic: t.Name, Partition: index})
			}
		}
	}
	return missing
}

func indexPartitions(partitions []tiering.CutPartition) map[partitionID]tiering.CutPartition {
	byID := make(map[partitionID]tiering.CutPartition, len(partitions))
	for _, p := range partitions {
		byID[partitionID{p.TopicID, p.Partition.Partition}] = p
	}
	return byID
}

func readPart(ctx context.Context, catalog *restorepoint.Catalog, id string, o restorepoint.Object) (part, error) {
	data, err := catalog.Read(ctx, id, o)
	if err != nil {
		return part{}, err
	}
	p, err := decodePart(data)
	if err != nil {
		return part{}, undecodable(o, err)
	}
	return p, nil
}

func undecodable(o restorepoint.Object, cause error) error {
	return fmt.Errorf("%w: the object %s cannot be decoded: %w", restorepoint.ErrDamaged, o.Name, cause)
}

func decodeMetadata(data []byte) (*metadata.Image, error) {
	records, err := metadata.DecodeAll(data)
	if err != nil {
		return nil, err
	}
	delta := metadata.NewDelta(metadata.EmptyImage())
	for _, r := range records {
		if err := delta.Replay(r); err != nil {
			return nil, err
		}
	}
	return delta.Apply(0, 0), nil
}

// topicRecords returns the records that import the topics, the configs and the producer IDs into a cluster with the
// given settings and number of brokers. The controller replaces the replicas.
func (c *content) topicRecords(
	settings *config.Broker, brokers int, former predecessors, plan *journalPlan,
) []metadata.Record {
	records := []metadata.Record{&metadata.ProducerIDsRecord{
		BrokerID: kafka.NoNode, BrokerEpoch: -1,
		NextProducerID: former.firstProducerID(max(c.image.NextProducerID(), plan.nextProducerID)),
	}}
	cuts := indexPartitions(c.partitions)
	var stayTiered []metadata.Record
	for t := range c.image.Topics() {
		if isRebuilt(t.Name) {
			continue
		}
		records = append(records, &metadata.TopicRecord{Name: t.Name, TopicID: t.ID})
		for index, p := range t.Partitions() {
			tail := plan.tails[partitionID{t.ID, index}]
			r := &metadata.PartitionRecord{
				TopicID: t.ID, PartitionID: index,
				LeaderEpoch: former.firstLeaderEpoch(max(p.LeaderEpoch, tail.LeaderEpoch)),
				Replicas:    p.Replicas[:max(p.ReplicationFactor(), 0)],
			}
			if cuts[partitionID{t.ID, index}].End > 0 || tail.End > 0 {
				r.LeaderRecoveryState = metadata.LeaderRecovering // The leader then starts its log from the store.
			}
			records = append(records, r)
		}
		_, isTiered := cuts[partitionID{t.ID, 0}]
		if isTiered && !settings.ResolveTopic(c.image.TopicConfig(t.Name)).Tier.Enabled {
			stayTiered = append(stayTiered, &metadata.ConfigRecord{
				ResourceType: metadata.ResourceTopic, ResourceName: t.Name, Name: "remote.storage.enable",
				Value: new("true"),
			})
		}
	}
	records = append(records, c.schemasTopicRecords(brokers, former)...)
	records = append(records, c.defaultRetentionRecords(settings)...)
	for record := range c.image.Records() {
		if r, ok := record.(*metadata.ConfigRecord); ok && isImported(r) {
			records = append(records, r)
		}
	}
	return slices.Concat(records, stayTiered, plan.settings)
}

// isImported reports whether a config applies to the new cluster. Throttles belong to reassignments of the old one.
func isImported(r *metadata.ConfigRecord) bool {
	isThrottle := strings.Contains(r.Name, ".replication.throttled.")
	return !isThrottle && !r.IsMirroredTopic() &&
		(r.ResourceType != metadata.ResourceTopic || !isRebuilt(r.ResourceName))
}

// accessRecords returns the records of the users, ACLs and quotas.
func (c *content) accessRecords() (records []metadata.Record) {
	for r := range c.image.Records() {
		switch r.(type) {
		case *metadata.UserScramCredentialRecord, *metadata.AccessControlEntryRecord, *metadata.ClientQuotaRecord:
			records = append(records, r)
		}
	}
	return records
}

func (c *content) hasACLs() bool {
	for range c.image.ACLs() {
		return true
	}
	return false
}

// replicationFactor returns the replication factor of a topic's first partition, or 0 if there is no such topic.
func replicationFactor(image *metadata.Image, topic string) int {
	if p := image.Partition(kafka.TopicPartition{Topic: topic}); p != nil {
		return p.ReplicationFactor()
	}
	return 0
}

// report describes the restore of the point into a cluster with the given metadata.
func (c *content) report(restored *metadata.Image) *restorepoint.Report {
	r := &restorepoint.Report{Point: c.RestorePoint}
	for _, t := range c.prepared {
		r.AbortedPrepared = append(r.AbortedPrepared, t.String())
	}
	for t := range c.image.Topics() {
		if c.image.MirroredTopic(t.Name).State.IsReadOnly() {
			r.Mirrored = append(r.Mirrored, t.Name)
		}
		r.HasQueries = r.HasQueries || strings.HasPrefix(t.Name, kafka.SQLPrefix)
		if !isRebuilt(t.Name) && replicationFactor(restored, t.Name) < replicationFactor(c.image, t.Name) {
			r.FewerReplicas = append(r.FewerReplicas, t.Name)
		}
	}
	return r
}

// Kept returns the predicate of tiering.Options.Kept. The predicate keeps all segments if the store cannot be listed.
//
// If the cached list of restore points needs a segment, the predicate keeps it without accessing the store. Before it
// allows a deletion, it lists the points again, because that listing must begin after the segment entered the state
// DeleteStarted. The listing may lack a new point, but the catalog still knows that point: a backup announces its point
// to all brokers before it chooses any offsets.
func Kept(ctx context.Context, catalog *restorepoint.Catalog) func(remotemeta.Partition, *remotemeta.Segment) bool {
	refresh := sync.OnceValue(func() error { return catalog.Refresh(ctx) })
	return func(_ remotemeta.Partition, s *remotemeta.Segment) bool {
		created, deleted := time.UnixMilli(s.CreatedMs), time.UnixMilli(s.UpdatedMs)
		return catalog.Needs(created, deleted) || refresh() != nil || catalog.Needs(created, deleted)
	}
}

// Referenced implements tiering.Options.Referenced. It fails if a point is damaged, because the segments of that point
// would otherwise count as orphans.
func Referenced(
	ctx context.Context, catalog *restorepoint.Catalog, each func(remotemeta.Partition, *remotemeta.Segment),
) error {
	if err := catalog.Reload(ctx); err != nil {
		return err
	}
	for _, point := range catalog.Points() {
		if point.Damage != nil {
			return point.Damage
		}
		if point.Manifest == nil {
			continue
		}
		c, err := readContent(ctx, catalog, point.Manifest)
		if errors.Is(err, restorepoint.ErrDamaged) && wasDeleted(ctx, catalog, point.ID) {
			continue
		} else if err != nil {
			return err
		}
		for _, p := range c.partitions {
			for _, segment := range p.Segments {
				each(p.Partition, segment)
			}
		}
	}
	return nil
}

// wasDeleted reports whether the deletion of a point is known to have begun.
func wasDeleted(ctx context.Context, catalog *restorepoint.Catalog, id string) bool {
	return catalog.Refresh(ctx) == nil && !slices.ContainsFunc(catalog.Points(), func(p restorepoint.Point) bool {
		return p.ID == id && (p.Manifest != nil || p.Damage != nil)
	})
}
