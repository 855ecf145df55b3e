package metadata

import (
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// Mirror is the durable definition of a mirror (ADR 24). Its Spec has the secrets.
type Mirror struct {
	Spec            mirrortag.Spec `json:"spec"`
	SourceClusterID string         `json:"sourceClusterId"`
	// IsStopped is true if the mirror no longer adds topics or copies ACLs.
	IsStopped bool `json:"stopped,omitempty"`
	// SourceChangedMs is the Unix time at which SourceClusterID last changed, or 0. The controller sets it so that it
	// is at least the SinceMs of each earlier state of a topic, and below that of each later one.
	SourceChangedMs int64 `json:"sourceChangedMs,omitempty"`
}

// FollowsFormerSource reports whether a topic is a copy from a cluster that is no longer the mirror's source.
func (m *Mirror) FollowsFormerSource(t MirroredTopic) bool {
	return t.State == mirrortag.Mirroring && t.SinceMs <= m.SourceChangedMs
}

// MirroredTopic is the durable state of a topic that a mirror copies or has copied. It outlives the topic, so that the
// topic's ID is not used again.
type MirroredTopic struct {
	// Mirror is empty if the mirror has been deleted.
	Mirror string `json:"mirror,omitempty"`
	// TopicID and SourceID are the IDs of the topic here and in the source. Kafka before 2.8 has the zero ID.
	TopicID  string          `json:"topicId"`
	SourceID string          `json:"sourceId"`
	State    mirrortag.State `json:"state"`
	// SinceMs is the Unix time of the last change of State. Each change increases it.
	SinceMs int64 `json:"sinceMs"`
	// EmptyAtMs is the Unix time at which mirroring began, if the topic had no records then.
	EmptyAtMs int64 `json:"emptyAtMs,omitempty"`
	// OwnEpoch is the first leader epoch of all partitions in the state Stopped. Mirrored batches have lower epochs.
	OwnEpoch kafka.LeaderEpoch `json:"ownEpoch,omitempty"`
	// IsUntouched is true if the topic was writable before it was frozen, and has not been truncated since. Its open
	// transactions are then local ones. If the failback is given up, OwnEpoch stays as it was, and may be 0.
	IsUntouched bool `json:"untouched,omitempty"`
	// RewindsGroups is true if the last failback has discarded records that local applications wrote to some topic.
	// Their groups must then go back to the source's offsets, so that they write those records again.
	RewindsGroups bool `json:"rewindsGroups,omitempty"`
}

// AppendsLocally reports whether the topic's leaders append batches of their own, instead of those of a source.
func (t *MirroredTopic) AppendsLocally() bool {
	return !t.State.IsReadOnly() || t.EndsLocalTransactions()
}

// EndsLocalTransactions reports whether the topic accepts the markers of local transactions although it is read-only.
// A failback compares the logs only after these transactions have ended.
func (t *MirroredTopic) EndsLocalTransactions() bool {
	return t.State == mirrortag.Frozen && t.IsUntouched
}

// CheckWritable returns POLICY_VIOLATION if the state is read-only.
func (t *MirroredTopic) CheckWritable(topic string) error {
	if !t.State.IsReadOnly() {
		return nil
	} else if t.State == mirrortag.Unreadable {
		return kafka.Errorf(kerr.PolicyViolation, "The topic %s is read-only because its mirror state is unreadable. "+
			"Run the version of Moldau that stored it, or 'moldau mirrors resync NAME --topic %[1]s'.", topic)
	}
	return kafka.Errorf(kerr.PolicyViolation, "The topic %s is read-only because the mirror %s copies it from another "+
		"cluster. Use that cluster, or run 'moldau mirrors promote %[2]s --topic %[1]s'.", topic, t.Mirror)
}

// MirrorDetails is the part of a MirroredTopic that grows with the number of partitions.
type MirrorDetails struct {
	// TruncateTo holds the new end of each partition in the state Truncating.
	TruncateTo []kafka.Offset `json:"truncateTo,omitempty"`
	// OffsetLimits holds the highest offset that a group may keep in each partition. If it is nil, TruncateTo applies.
	OffsetLimits []kafka.Offset `json:"offsetLimits,omitempty"`
	// Emptied lists the partitions that had no records when the state Truncating ended.
	Emptied []int32 `json:"emptied,omitempty"`
	// LocalConfigs holds the configs that a mirror does not copy, while the topic waits to be copied again.
	LocalConfigs map[string]string `json:"localConfigs,omitempty"`
	// KeptOffsets holds the offsets of the local groups, from the deletion of a topic that is copied again until the
	// groups have them in the new topic.
	KeptOffsets []KeptOffsets `json:"keptOffsets,omitempty"`
	// Skipped holds the offsets that the source has deleted before they were copied, by partition.
	Skipped map[int32]Skipped `json:"skipped,omitempty"`
	// Partitions holds the entries that are not zero, by partition. A truncation clears it.
	Partitions map[int32]MirroredPartition `json:"partitions,omitempty"`
	// Outcome is set in the state Stopped.
	Outcome *mirrortag.Outcome `json:"outcome,omitempty"`
}

// MirroredPartition is what the next leader of a mirrored partition must know, and cannot learn from the log.
type MirroredPartition struct {
	// HasBegun is true if the partition has no records yet, but has followed the source from offset 0.
	HasBegun bool `json:"begun,omitempty"`
	// Halt and Error are as in mirrortag.Partition.
	Halt  mirrortag.Halt `json:"halt,omitempty"`
	Error string         `json:"error,omitempty"`
	// HasDiverged is true if Halt is Diverged, or has replaced that reason.
	HasDiverged bool `json:"diverged,omitempty"`
}

// MirroredPartitionChange replaces a MirroredPartition, unless the partition has another leader epoch by then.
type MirroredPartitionChange struct {
	MirroredPartition
	Partition   int32             `json:"partition"`
	LeaderEpoch kafka.LeaderEpoch `json:"leaderEpoch"`
}

// KeptOffsets holds the offsets of one group in one topic.
type KeptOffsets struct {
	Group   string       `json:"group"`
	IsShare bool         `json:"share,omitempty"`
	Offsets []KeptOffset `json:"offsets"`
}

// KeptOffset is a committed offset, or the start offset of a share group.
type KeptOffset struct {
	Partition int32        `json:"partition"`
	Offset    kafka.Offset `json:"offset"`
	Metadata  string       `json:"metadata,omitempty"`
}

// Skipped counts offsets of a partition that were never copied. End is the end of the last gap, and AtMs is the Unix
// time at which that gap was found.
type Skipped struct {
	Offsets int64        `json:"offsets"`
	End     kafka.Offset `json:"end"`
	AtMs    int64        `json:"atMs"`
}

// Gap is a range of offsets that the source has deleted before they were copied.
type Gap struct {
	Partition int32        `json:"partition"`
	Start     kafka.Offset `json:"start"`
	End       kafka.Offset `json:"end"`
}

// A document is like a mark, but has a config resource of its own and can have any size. Its JSON text is split among
// the configs "0", "1" and so on. These are the prefixes of the resource names.
const (
	mirrorDocuments  = documents("-1:mirror:")
	topicDocuments   = documents("-1:mirrored-topic:")
	detailsDocuments = documents("-1:mirror-details:")
)

type documents string

// maxDocumentPart is below the maximum size of a config value.
const maxDocumentPart = 32_000

func (d documents) resource(name string) ConfigResource {
	return ConfigResource{ResourceBroker, string(d) + name}
}

func (d documents) read(im *Image, name string, value any) bool {
	parts := im.Config(d.resource(name))
	if len(parts) > 0 {
		_ = decodeDocument(parts, value) // See readMark.
	}
	return len(parts) > 0
}

func decodeDocument(parts map[string]string, value any) error {
	var text []byte
	for i := range len(parts) {
		text = append(text, parts[strconv.Itoa(i)]...)
	}
	return json.Unmarshal(text, value)
}

// replayMirroredTopic decodes the state of a mirrored topic, if the resource stores one. parts holds its new configs.
func (d *Delta) replayMirroredTopic(resource ConfigResource, parts map[string]string) {
	name, ok := resource.MirroredTopic()
	if !ok {
		return
	} else if len(parts) == 0 {
		d.next.mirrored = treeRemove(d.next.mirrored, name)
		return
	}
	t := new(MirroredTopic)
	if err := decodeDocument(parts, t); err != nil || t.State == "" || t.TopicID == "" {
		t.State = mirrortag.Unreadable
	}
	d.next.mirrored = treePut(d.next.mirrored, name, t)
}

// MirroredTopic returns the name of the topic whose mirror state the resource stores, if it does that.
func (r ConfigResource) MirroredTopic() (name string, ok bool) {
	name, ok = strings.CutPrefix(r.Name, string(topicDocuments))
	return name, ok && r.Type == ResourceBroker
}

func (d documents) names(im *Image) iter.Seq[string] {
	return func(yield func(string) bool) {
		for resource := range treeFrom(im.configs, d.resource("")) {
			name, ok := strings.CutPrefix(resource.Name, string(d))
			if !ok || resource.Type != ResourceBroker || !yield(name) {
				return
			}
		}
	}
}

// documentRecords returns the records that replace a document, or delete it if value is nil. They must be committed
// atomically.
func documentRecords[T any](im *Image, d documents, name string, value *T) (records []Record) {
	var text []byte
	if value != nil {
		text, _ = json.Marshal(value) // The types of the documents can always be encoded.
	}
	resource := d.resource(name)
	for i := 0; len(text) > 0 || i < len(im.Config(resource)); i++ {
		r := &ConfigRecord{ResourceType: resource.Type, ResourceName: resource.Name, Name: strconv.Itoa(i)}
		if n := min(len(text), maxDocumentPart); n > 0 {
			for n < len(text) && !utf8.RuneStart(text[n]) {
				n--
			}
			r.Value = new(string(text[:n]))
			text = text[n:]
		}
		records = append(records, r)
	}
	return records
}

// IsMirroredTopic reports whether the record stores a MirroredTopic. Unlike a Mirror, that has no secrets.
func (r *ConfigRecord) IsMirroredTopic() bool {
	return r.ResourceType == ResourceBroker && strings.HasPrefix(r.ResourceName, string(topicDocuments))
}

// MirrorNames returns the sorted names of the mirrors.
func (im *Image) MirrorNames() []string { return slices.Collect(mirrorDocuments.names(im)) }

// Mirror returns a copy of a mirror's definition, or RESOURCE_NOT_FOUND.
func (im *Image) Mirror(name string) (*Mirror, error) {
	m := new(Mirror)
	if !mirrorDocuments.read(im, name, m) {
		return nil, kafka.Errorf(kerr.ResourceNotFound, "The mirror %.100q does not exist in this cluster.", name)
	}
	return m, nil
}

// MirroredTopic returns the state of a topic. It is zero if the topic does not exist or has never been mirrored.
func (im *Image) MirroredTopic(name string) MirroredTopic {
	if t := im.LastMirroredTopic(name); t.State != "" {
		if topic := im.Topic(name); topic != nil && (t.TopicID == "" || topic.ID.String() == t.TopicID) {
			return t
		}
	}
	return MirroredTopic{}
}

// LastMirroredTopic is like MirroredTopic, but also returns the state of a deleted topic with that name.
func (im *Image) LastMirroredTopic(name string) MirroredTopic {
	if t, ok := treeGet(im.mirrored, name); ok {
		return *t
	}
	return MirroredTopic{}
}

// StateAtDeletion returns the last state of a mirror's topic that has been deleted, or "".
func (im *Image) StateAtDeletion(mirror, topic string) mirrortag.State {
	if last := im.LastMirroredTopic(topic); last.Mirror == mirror && im.MirroredTopic(topic).State == "" {
		return last.State
	}
	return ""
}

// AwaitsRecopy reports whether a failback has deleted a mirror's topic, and the mirror has not yet created it again.
func (im *Image) AwaitsRecopy(mirror, topic string) bool {
	return im.StateAtDeletion(mirror, topic) == mirrortag.Frozen
}

// TopicsAwaitingRecopy returns the names for which AwaitsRecopy is true, in order.
func (im *Image) TopicsAwaitingRecopy(mirror string) (names []string) {
	for name := range im.MirroredTopicNames() {
		if im.AwaitsRecopy(mirror, name) {
			names = append(names, name)
		}
	}
	return names
}

// MirroredTopicNames yields the names for which LastMirroredTopic is not zero, in order.
func (im *Image) MirroredTopicNames() iter.Seq[string] { return topicDocuments.names(im) }

// TopicsOfMirror yields the existing topics of a mirror in the order of their names.
func (im *Image) TopicsOfMirror(mirror string) iter.Seq2[*Topic, MirroredTopic] {
	return func(yield func(*Topic, MirroredTopic) bool) {
		for name := range im.MirroredTopicNames() {
			if t := im.MirroredTopic(name); t.State != "" && t.Mirror == mirror && !yield(im.Topic(name), t) {
				return
			}
		}
	}
}

// MirrorDetails returns the details that belong to the result of MirroredTopic.
func (im *Image) MirrorDetails(topic string) (d MirrorDetails) {
	detailsDocuments.read(im, topic, &d)
	return d
}

// MirrorRecords returns the records that store a mirror, or delete it if m is nil.
func (im *Image) MirrorRecords(name string, m *Mirror) []Record {
	return documentRecords(im, mirrorDocuments, name, m)
}

// MirroredTopicRecords returns the records that store the state and the details of a topic. A nil value is deleted.
func (im *Image) MirroredTopicRecords(name string, t *MirroredTopic, d *MirrorDetails) []Record {
	return append(documentRecords(im, topicDocuments, name, t), documentRecords(im, detailsDocuments, name, d)...)
}

// AmbiguousProducerIDs returns the end of the producer IDs that the cluster had allocated before its first mirror.
// Another cluster may have used the same IDs. It returns false if there has never been a mirror.
func (im *Image) AmbiguousProducerIDs() (end kafka.ProducerID, ok bool) {
	ok = im.readMark(ambiguousProducersMark, &end)
	return end, ok
}

// AmbiguousProducerIDsRecord returns the record that stores the result of AmbiguousProducerIDs.
func AmbiguousProducerIDsRecord(end kafka.ProducerID) Record {
	return markRecord(ambiguousProducersMark, end)
}

// MirrorEpochMargin is the number of elections in the source that a mirrored partition must be able to follow. If its
// leader epoch is not that far above the source's, the controller raises it.
const MirrorEpochMargin = 10

// MirrorChange is the argument of ChangeMirror.
type MirrorChange struct {
	Mirror string `json:"mirror"`
	// Put replaces the definition. Create and Restart are as in mirrortag.PutArgs.
	Put     *Mirror `json:"put,omitempty"`
	Create  bool    `json:"create,omitempty"`
	Restart bool    `json:"restart,omitempty"`
	Stop    bool    `json:"stop,omitempty"`
	Delete  bool    `json:"delete,omitempty"`
	// ACLs, if not nil, replaces the ACLs that the mirror has created.
	ACLs []acl.Binding `json:"acls,omitzero"`
	// Group, if not empty, names a group whose settings GroupConfigs replaces.
	Group        string                `json:"group,omitempty"`
	GroupConfigs map[string]string     `json:"groupConfigs,omitempty"`
	Topics       []MirroredTopicChange `json:"topics,omitempty"`
}

// MirroredTopicChange creates or changes one topic. It fails unless the topic is still as the sender has seen it.
type MirroredTopicChange struct {
	Name string `json:"name"`
	// SeenID is zero if the topic did not exist.
	SeenID      kafka.UUID `json:"seenId,omitzero"`
	SeenSinceMs int64      `json:"seenSinceMs,omitempty"`
	// State is the new state. If it is empty, the topic is deleted, or forgotten if it was deleted before.
	State   mirrortag.State `json:"state,omitempty"`
	Details *MirrorDetails  `json:"details,omitempty"`
	// SourceID, if not empty, replaces that of the topic. A new topic also takes it as its own ID if possible.
	// NeedsNewID prevents that.
	SourceID   string `json:"sourceId,omitempty"`
	NeedsNewID bool   `json:"needsNewId,omitempty"`
	// SourceEpochs holds the source's leader epoch for each partition. Missing partitions are added.
	SourceEpochs      []kafka.LeaderEpoch `json:"sourceEpochs,omitempty"`
	ReplicationFactor int16               `json:"replicationFactor,omitempty"`
	// Configs, if not nil, holds the configs of a new topic, or else those that mirrortag.IsMirroredConfig selects.
	Configs map[string]string `json:"configs,omitzero"`
	// RewindsGroups is as in MirroredTopic. It applies to the changes that end the state Frozen.
	RewindsGroups bool `json:"rewindsGroups,omitempty"`
	// Gaps and HasRestoredOffsets apply if the state stays the same. They add to MirrorDetails.Skipped, and clear
	// MirrorDetails.KeptOffsets. A repeated gap counts once.
	Gaps               []Gap `json:"gaps,omitempty"`
	HasRestoredOffsets bool  `json:"restoredOffsets,omitempty"`
	// Partitions applies if the state stays Mirroring.
	Partitions []MirroredPartitionChange `json:"partitions,omitempty"`
}

// NewMirroredTopicChange returns a change of a topic to a state, on the condition that the topic is as in the image.
func (im *Image) NewMirroredTopicChange(name string, state mirrortag.State) MirroredTopicChange {
	c := MirroredTopicChange{Name: name, State: state, SeenSinceMs: im.MirroredTopic(name).SinceMs}
	if topic := im.Topic(name); topic != nil {
		c.SeenID = topic.ID
	}
	return c
}

// MirrorResult is the response to a MirrorChange.
type MirrorResult struct {
	// Offset is an offset of the metadata log within the change, or the last one before it if nothing has changed.
	Offset kafka.Offset `json:"offset"`
	// Errors holds the error of each topic that was not changed. The error of the whole change has the empty name.
	Errors map[string]MirrorError `json:"errors,omitempty"`
	// ACLChanges describes each ACL that was added or removed.
	ACLChanges []string `json:"aclChanges,omitempty"`
}

// MirrorError is a Kafka error code and its optional message.
type MirrorError struct {
	Code    int16   `json:"code"`
	Message *string `json:"message,omitempty"`
}
