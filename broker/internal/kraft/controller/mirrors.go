package controller

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// maxMirrors limits the mirrors of a cluster, because each has connections and buffers on every broker.
	maxMirrors = 100
	// mirrorEpochLead is how far a mirrored partition's leader epoch is set above the source's.
	mirrorEpochLead = 10 * metadata.MirrorEpochMargin
	// maxSourceEpoch leaves room for failovers and elections.
	maxSourceEpoch = math.MaxInt32 - 50*kafka.RestoreEpochGap
)

// changeMirror applies a broker's change of a mirror atomically (ADR 24). Each topic has its own error.
func (c *Core) changeMirror(now time.Time, change metadata.MirrorChange) Result {
	result := metadata.MirrorResult{Errors: map[string]metadata.MirrorError{}}
	var records []metadata.Record
	next := c
	collect := func(name string, more []metadata.Record, err error) {
		if err != nil {
			result.Errors[name] = metadata.MirrorError{Code: protocol.Code(err), Message: protocol.Message(err)}
		} else {
			records = append(records, more...)
			next = next.withRecords(more...)
		}
	}
	more, err := c.changeMirrorDefinition(now, &change)
	collect("", more, err)
	if change.ACLs != nil {
		result.ACLChanges = c.describeACLChanges(more)
	}
	if mirror, missing := next.image.Mirror(change.Mirror); err == nil && missing == nil {
		for i := range change.Topics {
			more, err := next.changeMirroredTopic(now, mirror, &change.Topics[i])
			collect(change.Topics[i].Name, more, err)
		}
	}
	result.Offset = c.nextOffset + kafka.Offset(len(records)) - 1
	return Result{Records: records, Response: result, Atomic: true}
}

// changeMirrorDefinition returns the records for all of a change except its topics.
func (c *Core) changeMirrorDefinition(now time.Time, change *metadata.MirrorChange) ([]metadata.Record, error) {
	name := change.Mirror
	mirror, err := c.image.Mirror(name)
	switch {
	case change.Create && err == nil:
		return nil, kafka.Errorf(kerr.DuplicateResource, "The mirror %s already exists.", name)
	case change.Create && len(c.image.MirrorNames()) >= maxMirrors:
		return nil, kafka.Errorf(kerr.PolicyViolation, "A cluster can have at most %d mirrors.", maxMirrors)
	case change.Create:
		return append(c.separateProducerIDs(), c.image.MirrorRecords(name, change.Put)...), nil
	case err != nil:
		return nil, err
	case change.Put != nil:
		return c.replaceMirror(now, mirror, change)
	case change.Stop && !mirror.IsStopped:
		mirror.IsStopped = true
		return c.image.MirrorRecords(name, mirror), nil
	case change.Delete:
		return c.deleteMirror(name)
	case change.Group != "" && len(change.Group) <= math.MaxInt16:
		return c.setConfigs(metadata.ConfigResource{Type: metadata.ResourceGroup, Name: change.Group},
			change.GroupConfigs, func(string) bool { return true })
	case change.ACLs != nil && mirror.Spec.ACLs && !mirror.IsStopped:
		return c.replaceMirroredACLs(name, change.ACLs)
	}
	return nil, nil
}

// replaceMirror returns the records for the Put of an existing mirror. If the source is another cluster, the topics
// that are being mirrored halt until they have been compared with it.
func (c *Core) replaceMirror(
	now time.Time, old *metadata.Mirror, change *metadata.MirrorChange,
) (records []metadata.Record, _ error) {
	next := *change.Put
	next.IsStopped = old.IsStopped && !change.Restart
	next.SourceChangedMs = old.SourceChangedMs
	if next.SourceClusterID != old.SourceClusterID {
		next.SourceChangedMs = max(now.UnixMilli(), old.SourceChangedMs)
		for topic, t := range c.image.TopicsOfMirror(change.Mirror) {
			if t.State == mirrortag.Truncating { // It would follow the new source without a comparison.
				return nil, kafka.Errorf(kerr.RequestTimedOut,
					"The source cannot change while the topic %s is truncating. Start all its replicas.", topic.Name)
			}
			next.SourceChangedMs = max(next.SourceChangedMs, t.SinceMs)
		}
	}
	if change.Restart {
		records = c.releaseDeletedTopics(change.Mirror)
	}
	return append(records, c.image.MirrorRecords(change.Mirror, &next)...), nil
}

// separateProducerIDs moves the cluster's producer IDs to a range that no source is likely to use, unless that has been
// done before. A local producer with the ID of a mirrored one could otherwise have its batch dropped as a duplicate.
func (c *Core) separateProducerIDs() []metadata.Record {
	if _, done := c.image.AmbiguousProducerIDs(); done {
		return nil
	}
	end := c.image.NextProducerID()
	return []metadata.Record{metadata.AmbiguousProducerIDsRecord(end), &metadata.ProducerIDsRecord{
		BrokerID: kafka.NoNode, BrokerEpoch: -1,
		NextProducerID: end + 1<<40 + kafka.ProducerID(c.options.Rand.Int64N(1<<50)),
	}}
}

// releaseDeletedTopics lets a mirror copy the topics again that were deleted after their failover.
func (c *Core) releaseDeletedTopics(mirror string) (records []metadata.Record) {
	for name := range c.image.MirroredTopicNames() {
		if c.image.StateAtDeletion(mirror, name) == mirrortag.Stopped {
			t := c.image.LastMirroredTopic(name)
			t.Mirror = ""
			records = append(records, c.image.MirroredTopicRecords(name, &t, nil)...)
		}
	}
	return records
}

func (c *Core) deleteMirror(name string) ([]metadata.Record, error) {
	records := append(c.releaseDeletedTopics(name), c.image.MirrorRecords(name, nil)...)
	for topic, t := range c.image.TopicsOfMirror(name) {
		if t.State.IsReadOnly() {
			return nil, kafka.Errorf(kerr.PolicyViolation, "The mirror still has the read-only topic %s. "+
				"First run 'moldau mirrors promote %s' or 'moldau mirrors failover %[2]s'.", topic.Name, name)
		}
		t.Mirror = ""
		records = append(records, c.image.MirroredTopicRecords(topic.Name, &t, nil)...)
	}
	return records, nil
}

// replaceMirroredACLs adds the missing ACLs, and removes those that the mirror has added and that are no longer wanted.
// It recognizes these by their IDs, which are derived from the mirror's name and the ACL.
func (c *Core) replaceMirroredACLs(mirror string, wanted []acl.Binding) (records []metadata.Record, _ error) {
	if !c.options.Config.Broker.HasAuthorizer {
		return nil, errNoAuthorizer
	}
	idOf := func(b acl.Binding) kafka.UUID {
		encoded := metadata.EncodeAll([]metadata.Record{metadata.ACLRecord(kafka.UUID{}, b)})
		sum := sha256.Sum256(append(encoded, mirror...))
		return kafka.UUID(sum[:16])
	}
	missing := map[acl.Binding]bool{}
	for _, b := range wanted {
		// Copy all ACLs or none, because an omitted one may deny what another one allows.
		if err := c.validateACL(b); err != nil {
			return nil, err
		}
		if len(b.Name)+len(b.Principal)+len(b.Host) > math.MaxInt16 {
			return nil, kafka.Errorf(kerr.InvalidRequest, "An ACL is too long.")
		}
		missing[b] = true
	}
	for r := range c.image.ACLs() {
		if b := r.Binding(); missing[b] {
			delete(missing, b)
		} else if r.ID == idOf(b) {
			records = append(records, &metadata.RemoveAccessControlEntryRecord{ID: r.ID})
		}
	}
	for _, b := range sorts.SortedKeysFunc(missing, acl.Binding.Compare) {
		records = append(records, metadata.ACLRecord(idOf(b), b))
	}
	return records, nil
}

func (c *Core) describeACLChanges(records []metadata.Record) (changes []string) {
	removed := map[kafka.UUID]bool{}
	for _, record := range records {
		switch r := record.(type) {
		case *metadata.AccessControlEntryRecord:
			changes = append(changes, "add "+r.Binding().String())
		case *metadata.RemoveAccessControlEntryRecord:
			removed[r.ID] = true
		}
	}
	for r := range c.image.ACLs() {
		if removed[r.ID] {
			changes = append(changes, "remove "+r.Binding().String())
		}
	}
	return changes
}

// mirrorTransitions lists the states that may follow each state. A topic of no mirror has the empty state.
var mirrorTransitions = map[mirrortag.State][]mirrortag.State{
	"":                   {mirrortag.Mirroring, mirrortag.Frozen},
	mirrortag.Mirroring:  {mirrortag.Mirroring, mirrortag.Stopping, mirrortag.Frozen},
	mirrortag.Stopping:   {mirrortag.Stopped},
	mirrortag.Stopped:    {mirrortag.Frozen},
	mirrortag.Frozen:     {mirrortag.Truncating, mirrortag.Stopping, ""},
	mirrortag.Truncating: {mirrortag.Mirroring, mirrortag.Stopping},
	mirrortag.Unreadable: {mirrortag.Frozen},
}

func (c *Core) changeMirroredTopic(
	now time.Time, mirror *metadata.Mirror, change *metadata.MirroredTopicChange,
) ([]metadata.Record, error) {
	name := change.Name
	topic, old := c.image.Topic(name), c.image.MirroredTopic(name)
	keepsRewinding := old.State == mirrortag.Truncating && old.RewindsGroups
	next := metadata.MirroredTopic{
		Mirror: mirror.Spec.Name, TopicID: change.SeenID.String(), SourceID: cmp.Or(change.SourceID, old.SourceID),
		State: change.State, SinceMs: max(now.UnixMilli(), old.SinceMs+1, mirror.SourceChangedMs+1),
		RewindsGroups: change.RewindsGroups || keepsRewinding,
	}
	isAdded := old.State == "" && next.State == mirrortag.Mirroring && !c.image.AwaitsRecopy(next.Mirror, name)
	switch current := c.image.NewMirroredTopicChange(name, ""); {
	case current.SeenID != change.SeenID || current.SeenSinceMs != change.SeenSinceMs,
		isAdded && mirror.IsStopped:
		return nil, kafka.Errorf(kerr.FencedLeaderEpoch, "The topic %s has changed in the meantime. Try again.", name)
	case topic == nil && next.State == "":
		return c.image.MirroredTopicRecords(name, nil, nil), nil
	case old.State.IsReadOnly() && old.State != mirrortag.Unreadable && old.Mirror != next.Mirror:
		return nil, kafka.Errorf(kerr.PolicyViolation, "The topic %s belongs to the mirror %s.", name, old.Mirror)
	case next.State == old.State && change.HasRestoredOffsets:
		return c.updateMirrorDetails(now, old, change), nil
	case !slices.Contains(mirrorTransitions[old.State], next.State):
		return nil, kafka.Errorf(kerr.InvalidRequest, "The topic %s cannot go from the state %q to %q.",
			name, old.State, next.State)
	case slices.ContainsFunc(change.SourceEpochs, func(e kafka.LeaderEpoch) bool { return e > maxSourceEpoch }),
		len(change.SourceEpochs) > maxPartitionsPerRequest:
		return nil, kafka.Errorf(kerr.PolicyViolation,
			"The source's topic has a leader epoch above %d or more than %d partitions.",
			maxSourceEpoch, maxPartitionsPerRequest)
	case topic == nil:
		return c.createMirroredTopic(next, change)
	case next.State == "":
		return c.deleteForRecopy(topic, old, change), nil
	case next.State == old.State:
		records, err := c.followSource(topic, change, func(e kafka.LeaderEpoch) kafka.LeaderEpoch { return e })
		return append(records, c.updateMirrorDetails(now, old, change)...), err
	case next.State == mirrortag.Frozen && !old.State.IsReadOnly(),
		old.IsUntouched && next.State != mirrortag.Truncating:
		next.IsUntouched = true
		next.OwnEpoch = old.OwnEpoch
	case next.State == mirrortag.Stopped:
		next.OwnEpoch = c.firstOwnEpoch(topic)
	case next.State == mirrortag.Mirroring && old.State == "":
		next.EmptyAtMs = next.SinceMs
	}
	c.log.Info("Changing the state of a mirrored topic", "mirror", next.Mirror, "topic", name, "state", next.State)
	records, err := c.followSource(topic, change,
		func(e kafka.LeaderEpoch) kafka.LeaderEpoch { return max(e+1, next.OwnEpoch) })
	details := cmp.Or(change.Details, c.lastingMirrorDetails(name))
	return append(records, c.image.MirroredTopicRecords(name, &next, details)...), err
}

// lastingMirrorDetails returns the details that outlast a change of a topic's state, or nil if there are none.
func (c *Core) lastingMirrorDetails(topic string) *metadata.MirrorDetails {
	d := c.image.MirrorDetails(topic)
	if len(d.KeptOffsets)+len(d.Skipped)+len(d.Partitions) == 0 || c.image.MirroredTopic(topic).State == "" {
		return nil
	}
	return &metadata.MirrorDetails{KeptOffsets: d.KeptOffsets, Skipped: d.Skipped, Partitions: d.Partitions}
}

// updateMirrorDetails returns the records for the Gaps, Partitions, HasRestoredOffsets and new partitions of a change.
func (c *Core) updateMirrorDetails(
	now time.Time, state metadata.MirroredTopic, change *metadata.MirroredTopicChange,
) []metadata.Record {
	topic := c.image.Topic(change.Name)
	hasDetails := len(change.Gaps)+len(change.Partitions) > 0 || change.HasRestoredOffsets
	switch {
	case topic == nil, !hasDetails && len(change.SourceEpochs) <= topic.NumPartitions():
		return nil
	}
	d := c.image.MirrorDetails(change.Name)
	if d.Partitions == nil {
		d.Partitions = map[int32]metadata.MirroredPartition{}
	}
	for _, p := range change.Partitions {
		if current := topic.Partition(p.Partition); current != nil && current.LeaderEpoch == p.LeaderEpoch {
			d.Partitions[p.Partition] = p.MirroredPartition
		}
	}
	// All records of a new partition were written while the topic was mirrored.
	for id := topic.NumPartitions(); id < len(change.SourceEpochs); id++ {
		d.Partitions[int32(id)] = metadata.MirroredPartition{HasBegun: true}
	}
	maps.DeleteFunc(d.Partitions, func(_ int32, p metadata.MirroredPartition) bool {
		return p == metadata.MirroredPartition{}
	})
	if change.HasRestoredOffsets {
		d.KeptOffsets = nil
	}
	if d.Skipped == nil {
		d.Skipped = map[int32]metadata.Skipped{}
	}
	for _, gap := range change.Gaps {
		if old := d.Skipped[gap.Partition]; gap.End > old.End {
			d.Skipped[gap.Partition] = metadata.Skipped{
				Offsets: old.Offsets + int64(gap.End-max(gap.Start, old.End)), End: gap.End, AtMs: now.UnixMilli(),
			}
		}
	}
	return c.image.MirroredTopicRecords(change.Name, &state, &d)
}

// deleteForRecopy returns the records that delete a frozen topic, and keep what the source cannot provide for its copy.
func (c *Core) deleteForRecopy(
	topic *metadata.Topic, state metadata.MirroredTopic, change *metadata.MirroredTopicChange,
) []metadata.Record {
	kept := cmp.Or(change.Details, new(metadata.MirrorDetails))
	kept.LocalConfigs = maps.Clone(c.image.TopicConfig(topic.Name))
	maps.DeleteFunc(kept.LocalConfigs, func(key, _ string) bool { return mirrortag.IsMirroredConfig(key) })
	state.RewindsGroups = change.RewindsGroups
	records := c.image.MirroredTopicRecords(topic.Name, &state, kept)
	return append(records, &metadata.RemoveTopicRecord{TopicID: topic.ID})
}

// checkNoPendingRecopy returns POLICY_VIOLATION if a failback has deleted a topic, and its mirror has not yet created
// the copy. A producer would otherwise create the topic automatically, and the local groups would lose the offsets
// that the failback has kept for the copy.
func (c *Core) checkNoPendingRecopy(topic string) error {
	mirror := c.image.LastMirroredTopic(topic).Mirror
	if c.image.Topic(topic) != nil || !c.image.AwaitsRecopy(mirror, topic) ||
		!slices.Contains(c.image.MirrorNames(), mirror) {
		return nil
	}
	return kafka.Errorf(kerr.PolicyViolation, "The mirror %s must copy the topic %s again. Wait for the copy. If the "+
		"source is lost, end the whole mirror with 'moldau mirrors failover %[1]s' and 'moldau mirrors delete %[1]s'.",
		mirror, topic)
}

// firstOwnEpoch returns the leader epoch in which a mirrored topic becomes writable. The source may go on with the next
// epochs. The random part separates this cluster from other mirrors and from restored copies of the same source.
func (c *Core) firstOwnEpoch(topic *metadata.Topic) (epoch kafka.LeaderEpoch) {
	for _, p := range topic.Partitions() {
		epoch = max(epoch, p.LeaderEpoch)
	}
	return epoch + kafka.RestoreEpochGap + kafka.LeaderEpoch(c.options.Rand.IntN(kafka.RestoreEpochGap))
}

func (c *Core) createMirroredTopic(
	state metadata.MirroredTopic, change *metadata.MirroredTopicChange,
) ([]metadata.Record, error) {
	req := kmsg.CreateTopicsRequestTopic{
		Topic: change.Name, NumPartitions: int32(len(change.SourceEpochs)), ReplicationFactor: change.ReplicationFactor,
	}
	for _, name := range sorts.SortedKeys(change.Configs) {
		req.Configs = append(req.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(change.Configs[name])})
	}
	// Do not reuse the ID of a deleted topic, because a broker that has missed the deletion would keep its log.
	id, err := kafka.ParseUUID(change.SourceID)
	last := c.image.LastMirroredTopic(change.Name)
	wasUsed := change.NeedsNewID || last.TopicID == change.SourceID || last.SourceID == change.SourceID
	isReserved := [15]byte(id[:]) == [15]byte{}
	if err != nil || isReserved || wasUsed || c.image.TopicByID(id) != nil {
		id = c.options.NewUUID()
	}
	creator := *c
	creator.options.NewUUID = func() kafka.UUID { return id }
	records, err := creator.createTopic(&req, false, new(kmsg.CreateTopicsResponseTopic))
	raiseAboveSource(records, change.SourceEpochs)
	state.TopicID = id.String()
	state.EmptyAtMs = state.SinceMs
	var details *metadata.MirrorDetails
	if c.image.AwaitsRecopy(state.Mirror, change.Name) {
		state.RewindsGroups = last.RewindsGroups
		details = &metadata.MirrorDetails{KeptOffsets: c.image.MirrorDetails(change.Name).KeptOffsets}
	}
	return append(records, c.image.MirroredTopicRecords(change.Name, &state, details)...), err
}

// followSource returns the records that give an existing topic the source's partitions and configs. The leader epoch of
// each partition becomes the result of raise, or more if the source's epoch requires it.
func (c *Core) followSource(
	topic *metadata.Topic, change *metadata.MirroredTopicChange, raise func(kafka.LeaderEpoch) kafka.LeaderEpoch,
) (records []metadata.Record, err error) {
	epochs := change.SourceEpochs
	if len(epochs) > topic.NumPartitions() {
		req := kmsg.CreatePartitionsRequestTopic{Topic: topic.Name, Count: int32(len(epochs))}
		if records, err = c.createPartitions(&req); err != nil {
			return nil, err
		}
	}
	for id, p := range topic.Partitions() {
		isNearSource := int(id) < len(epochs) && p.LeaderEpoch < epochs[id]+metadata.MirrorEpochMargin
		if epoch := raise(p.LeaderEpoch); epoch != p.LeaderEpoch || isNearSource {
			r := p.Record(topic.ID, id, c.metadataVersion())
			r.LeaderEpoch = epoch
			r.PartitionEpoch = p.PartitionEpoch + 1
			records = append(records, r)
		}
	}
	raiseAboveSource(records, epochs)
	if change.Configs == nil {
		return records, nil
	}
	configs, err := c.setConfigs(metadata.ConfigResource{Type: metadata.ResourceTopic, Name: topic.Name},
		change.Configs, mirrortag.IsMirroredConfig)
	return append(records, configs...), err
}

// setConfigs returns the records that set configs of a resource, and delete the others for which isReplaced is true.
func (c *Core) setConfigs(
	resource metadata.ConfigResource, values map[string]string, isReplaced func(name string) bool,
) ([]metadata.Record, error) {
	change := configChange{resource: resource, existing: c.image.Config(resource)}
	for _, name := range sorts.SortedKeys(change.existing) {
		if _, isKept := values[name]; !isKept && isReplaced(name) {
			change.set(name, nil)
		}
	}
	for _, name := range sorts.SortedKeys(values) {
		change.set(name, new(values[name]))
	}
	return change.records(), c.checkConfigChange(&change)
}

// raiseAboveSource raises the leader epochs in the partition records above those of the source.
func raiseAboveSource(records []metadata.Record, source []kafka.LeaderEpoch) {
	for _, record := range records {
		if r, ok := record.(*metadata.PartitionRecord); ok && int(r.PartitionID) < len(source) {
			r.LeaderEpoch = max(r.LeaderEpoch, max(source[r.PartitionID], 0)+mirrorEpochLead)
		}
	}
}

// checkNotMirrored returns POLICY_VIOLATION if a mirror would undo a client's change of configs.
func (c *Core) checkNotMirrored(change *configChange) error {
	isCopied := func(r *metadata.ConfigRecord) bool { return mirrortag.IsMirroredConfig(r.Name) }
	if change.resource.Type != metadata.ResourceTopic ||
		!slices.ContainsFunc(slices.Concat(change.altered, change.implied), isCopied) {
		return nil
	}
	return new(c.image.MirroredTopic(change.resource.Name)).CheckWritable(change.resource.Name)
}
