package metadata

import (
	"fmt"
	"maps"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// Replay applies one record. It returns an error if the record is inconsistent with the current metadata. The node's
// state then differs from the log, and the node must stop.
func (d *Delta) Replay(record Record) error {
	d.topics = nil
	switch r := record.(type) {
	case *TopicRecord:
		return d.replayTopic(r)
	case *PartitionRecord:
		return d.replayPartition(r)
	case *PartitionChangeRecord:
		return d.replayPartitionChange(r)
	case *RemoveTopicRecord:
		return d.replayRemoveTopic(r)
	case *ClearElrRecord:
		return d.replayClearElr(r)
	case *ConfigRecord:
		d.replayConfig(r)
	case *FeatureLevelRecord:
		return d.replayFeatureLevel(r)
	case *ProducerIDsRecord:
		d.next.nextProducerID = r.NextProducerID
	case *ClientQuotaRecord:
		d.replayClientQuota(r)
	case *NoOpRecord, *ZkMigrationStateRecord:
	case *BeginTransactionRecord:
		return d.begin()
	case *EndTransactionRecord:
		return d.end()
	case *AbortTransactionRecord:
		return d.abort()
	default:
		return d.replayOther(record)
	}
	return nil
}

// replayOther applies records about nodes and security.
func (d *Delta) replayOther(record Record) error {
	switch r := record.(type) {
	case *RegisterBrokerRecord, *UnregisterBrokerRecord, *FenceBrokerRecord, *UnfenceBrokerRecord,
		*BrokerRegistrationChangeRecord:
		return d.replayBroker(record)
	case *RegisterControllerRecord:
		d.next.controllers = treePut(d.next.controllers, r.ControllerID, &Controller{
			ID:               r.ControllerID,
			IncarnationID:    r.IncarnationID,
			ZkMigrationReady: r.ZkMigrationReady,
			Endpoints:        r.Endpoints,
			Features:         r.Features,
		})
	case *UnregisterControllerRecord:
		d.next.controllers = treeRemove(d.next.controllers, r.ControllerID)
	case *AccessControlEntryRecord:
		d.next.acls = treePut(d.next.acls, r.ID, r)
		d.changes.acls = true
	case *RemoveAccessControlEntryRecord:
		d.next.acls = treeRemove(d.next.acls, r.ID)
		d.changes.acls = true
	case *UserScramCredentialRecord:
		d.next.scram = treePut(d.next.scram, scramKey{r.Mechanism, r.Name}, r)
		d.changes.scram = true
	case *RemoveUserScramCredentialRecord:
		d.next.scram = treeRemove(d.next.scram, scramKey{r.Mechanism, r.Name})
		d.changes.removedScram = append(d.changes.removedScram, scramKey{r.Mechanism, r.Name})
		d.changes.scram = true
	case *DelegationTokenRecord:
		d.next.tokens = treePut(d.next.tokens, r.TokenID, r)
		d.changes.tokens = true
	case *RemoveDelegationTokenRecord:
		d.next.tokens = treeRemove(d.next.tokens, r.TokenID)
		d.changes.tokens = true
	default:
		return fmt.Errorf("replay %T: no such record", record)
	}
	return nil
}

func (d *Delta) replayTopic(r *TopicRecord) error {
	if _, ok := treeGet(d.next.topicsByName, r.Name); ok {
		return fmt.Errorf("replay TopicRecord: topic %q exists already", r.Name)
	}
	if _, ok := treeGet(d.next.topicsByID, r.TopicID); ok {
		return fmt.Errorf("replay TopicRecord: topic id %v exists already", r.TopicID)
	}
	d.putTopic(&Topic{Name: r.Name, ID: r.TopicID})
	d.changes.addPartitions(r.TopicID)
	d.changes.configs[ConfigResource{ResourceTopic, r.Name}] = struct{}{}
	return nil
}

func (d *Delta) putTopic(t *Topic) {
	d.next.topicsByName = treePut(d.next.topicsByName, t.Name, t)
	d.next.topicsByID = treePut(d.next.topicsByID, t.ID, t)
}

// draft returns this Delta's own copy of a topic, and reports whether the topic exists.
func (d *Delta) draft(id kafka.UUID) (topicDraft, bool) {
	if draft, ok := d.drafts[id]; ok {
		return draft, true
	}
	base, ok := treeGet(d.next.topicsByID, id)
	if !ok {
		return topicDraft{}, false
	}
	if d.drafts == nil {
		d.drafts = map[kafka.UUID]topicDraft{}
	}
	draft := topicDraft{topic: new(*base), base: base}
	draft.topic.blocks = slices.Clone(base.blocks)
	d.drafts[id] = draft
	d.putTopic(draft.topic)
	return draft, true
}

func (d *Delta) replayPartition(r *PartitionRecord) error {
	draft, ok := d.draft(r.TopicID)
	if !ok {
		return fmt.Errorf("replay PartitionRecord: topic id %v does not exist", r.TopicID)
	}
	var p Partition
	before := draft.topic.NumPartitions()
	err := p.set(r)
	if err == nil {
		err = draft.store(r.PartitionID, &p)
	}
	if err != nil {
		return fmt.Errorf("replay PartitionRecord of %s-%d: %w", draft.topic.Name, r.PartitionID, err)
	}
	d.next.partitions += draft.topic.NumPartitions() - before
	d.changes.addPartitions(r.TopicID, r.PartitionID)
	return nil
}

func (d *Delta) replayPartitionChange(r *PartitionChangeRecord) error {
	draft, ok := d.draft(r.TopicID)
	if !ok {
		return fmt.Errorf("replay PartitionChangeRecord: topic id %v does not exist", r.TopicID)
	}
	name, p := draft.topic.Name, draft.topic.Partition(r.PartitionID)
	if p == nil {
		return fmt.Errorf("replay PartitionChangeRecord: partition %s-%d does not exist", name, r.PartitionID)
	}
	if r.Replicas != nil && p.losesReplica(r.Replicas) {
		d.changes.addFormerReplicas(r.TopicID, r.PartitionID, p)
	}
	err := p.apply(r)
	if err == nil {
		err = draft.store(r.PartitionID, p)
	}
	if err != nil {
		return fmt.Errorf("replay PartitionChangeRecord of %s-%d: %w", name, r.PartitionID, err)
	}
	d.changes.addPartitions(r.TopicID, r.PartitionID)
	return nil
}

func (d *Delta) replayRemoveTopic(r *RemoveTopicRecord) error {
	t, ok := treeGet(d.next.topicsByID, r.TopicID)
	if !ok {
		return fmt.Errorf("replay RemoveTopicRecord: topic id %v does not exist", r.TopicID)
	}
	d.next.topicsByID = treeRemove(d.next.topicsByID, t.ID)
	d.next.topicsByName = treeRemove(d.next.topicsByName, t.Name)
	d.next.partitions -= t.NumPartitions()
	delete(d.drafts, t.ID)
	d.changes.addPartitions(t.ID)
	d.changes.removedTopics = append(d.changes.removedTopics, t)
	resource := ConfigResource{ResourceTopic, t.Name}
	d.next.configs = treeRemove(d.next.configs, resource)
	d.changes.configs[resource] = struct{}{}
	return nil
}

func (d *Delta) replayClearElr(r *ClearElrRecord) error {
	if r.TopicName == "" {
		for t := range values(treeAll(d.next.topicsByName)) {
			if err := d.clearElr(t); err != nil {
				return err
			}
		}
		return nil
	}
	t, ok := treeGet(d.next.topicsByName, r.TopicName)
	if !ok {
		return fmt.Errorf("replay ClearElrRecord: topic %q does not exist", r.TopicName)
	}
	return d.clearElr(t)
}

func (d *Delta) clearElr(t *Topic) error {
	delete(d.drafts, t.ID) // The loop reads t, so the changes must go to a new copy.
	for id, p := range t.Partitions() {
		if len(p.ELR) == 0 && len(p.LastKnownELR) == 0 {
			continue
		}
		change := NewPartitionChange(2, id, t.ID)
		change.ELR = []kafka.NodeID{}
		change.LastKnownELR = []kafka.NodeID{}
		if err := d.replayPartitionChange(change); err != nil {
			return err
		}
	}
	return nil
}

func (d *Delta) replayConfig(r *ConfigRecord) {
	resource := ConfigResource{r.ResourceType, r.ResourceName}
	d.changes.configs[resource] = struct{}{}
	old, _ := treeGet(d.next.configs, resource)
	configs := maps.Clone(old)
	if configs == nil {
		configs = map[string]string{}
	}
	if r.Value == nil {
		delete(configs, r.Name)
	} else {
		configs[r.Name] = *r.Value
	}
	d.replayMirroredTopic(resource, configs)
	if len(configs) == 0 {
		d.next.configs = treeRemove(d.next.configs, resource)
		return
	}
	d.next.configs = treePut(d.next.configs, resource, configs)
}

func (d *Delta) replayFeatureLevel(r *FeatureLevelRecord) error {
	switch {
	case r.Name == FeatureMetadataVersion:
		if v := MetadataVersion(r.Level); !v.IsSupported() {
			return fmt.Errorf("replay FeatureLevelRecord: metadata.version level %d is not supported; "+
				"this software works with %v (level %d) to %v (level %d)",
				r.Level, OldestMetadataVersion, OldestMetadataVersion, NewestMetadataVersion, NewestMetadataVersion)
		}
		d.next.metadataVersion = MetadataVersion(r.Level)
	case r.Name == FeatureKRaftVersion:
		// Ignore a FeatureLevelRecord for kraft.version, whose level is stored in the quorum's control records. Some
		// Kafka versions wrote such a record by mistake (KAFKA-18979).
		return nil
	case r.Level == 0:
		d.next.features = treeRemove(d.next.features, r.Name)
	default:
		d.next.features = treePut(d.next.features, r.Name, r.Level)
	}
	return nil
}

func (d *Delta) replayClientQuota(r *ClientQuotaRecord) {
	key := quotaKey(r.Entity)
	next := &ClientQuota{Entity: sortedEntity(r.Entity), Values: map[string]float64{}}
	if old, ok := treeGet(d.next.quotas, key); ok {
		maps.Copy(next.Values, old.Values)
	}
	if r.Remove {
		delete(next.Values, r.Name)
	} else {
		next.Values[r.Name] = r.Value
	}
	if len(next.Values) == 0 {
		d.next.quotas = treeRemove(d.next.quotas, key)
	} else {
		d.next.quotas = treePut(d.next.quotas, key, next)
	}
	d.changes.quotas = true
}

func (d *Delta) replayBroker(record Record) error {
	switch r := record.(type) {
	case *RegisterBrokerRecord:
		d.next.brokers = treePut(d.next.brokers, r.BrokerID, brokerOf(r))
		d.changes.brokers[r.BrokerID] = struct{}{}
	case *UnregisterBrokerRecord:
		d.next.brokers = treeRemove(d.next.brokers, r.BrokerID)
		d.changes.brokers[r.BrokerID] = struct{}{}
	case *FenceBrokerRecord:
		return d.changeBroker(&BrokerRegistrationChangeRecord{
			BrokerID:    r.BrokerID,
			BrokerEpoch: r.BrokerEpoch,
			Fenced:      Fence,
		})
	case *UnfenceBrokerRecord:
		return d.changeBroker(&BrokerRegistrationChangeRecord{
			BrokerID:    r.BrokerID,
			BrokerEpoch: r.BrokerEpoch,
			Fenced:      Unfence,
		})
	case *BrokerRegistrationChangeRecord:
		return d.changeBroker(r)
	}
	return nil
}

func (d *Delta) changeBroker(r *BrokerRegistrationChangeRecord) error {
	b, ok := treeGet(d.next.brokers, r.BrokerID)
	switch {
	case !ok:
		return fmt.Errorf("replay change of broker %d: it is not registered", r.BrokerID)
	case b.Epoch != r.BrokerEpoch:
		return fmt.Errorf("replay change of broker %d: broker epoch %d is not the current one, %d",
			r.BrokerID, r.BrokerEpoch, b.Epoch)
	case r.Fenced < Unfence || r.Fenced > Fence:
		return fmt.Errorf("replay change of broker %d: fencing change %d is unknown", r.BrokerID, r.Fenced)
	}
	d.next.brokers = treePut(d.next.brokers, b.ID, b.merge(r))
	d.changes.brokers[b.ID] = struct{}{}
	return nil
}
