package metadata

import (
	"cmp"
	"iter"
	"maps"
	"reflect"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/security/scram"
)

// Image is the metadata of the whole cluster at one offset of the metadata
// log. It never changes and may be shared between goroutines.
type Image struct {
	state
	offset kafka.Offset
	epoch  kafka.LeaderEpoch
	// txn holds the pending changes of a metadata transaction that is open at this offset. It is nil if no transaction
	// is open.
	txn *openTransaction
}

// state holds all metadata that records can change. Its maps are persistent, so copying the struct creates an
// independent snapshot.
type state struct {
	metadataVersion MetadataVersion // metadataVersion is 0 before the first FeatureLevelRecord.
	features        tree[string, int16]
	brokers         tree[kafka.NodeID, *Broker]
	controllers     tree[kafka.NodeID, *Controller]
	topicsByName    tree[string, *Topic]
	topicsByID      tree[kafka.UUID, *Topic]
	partitions      int // partitions is the total number of partitions of all topics.
	configs         tree[ConfigResource, map[string]string]
	mirrored        tree[string, *MirroredTopic] // mirrored is decoded from configs.
	quotas          tree[string, *ClientQuota]
	nextProducerID  kafka.ProducerID // nextProducerID is -1 until the first block is allocated.
	acls            tree[kafka.UUID, *AccessControlEntryRecord]
	scram           tree[scramKey, *UserScramCredentialRecord]
	tokens          tree[string, *DelegationTokenRecord]
}

type openTransaction struct {
	state   state
	changes changes
}

// EmptyImage returns the metadata before the first record, at offset -1.
func EmptyImage() *Image {
	return &Image{
		state: state{
			features:       tree[string, int16]{compare: cmp.Compare[string]},
			brokers:        tree[kafka.NodeID, *Broker]{compare: cmp.Compare[kafka.NodeID]},
			controllers:    tree[kafka.NodeID, *Controller]{compare: cmp.Compare[kafka.NodeID]},
			topicsByName:   tree[string, *Topic]{compare: cmp.Compare[string]},
			topicsByID:     tree[kafka.UUID, *Topic]{compare: compareUUID},
			configs:        tree[ConfigResource, map[string]string]{compare: ConfigResource.compare},
			mirrored:       tree[string, *MirroredTopic]{compare: cmp.Compare[string]},
			quotas:         tree[string, *ClientQuota]{compare: cmp.Compare[string]},
			nextProducerID: -1,
			acls:           tree[kafka.UUID, *AccessControlEntryRecord]{compare: compareUUID},
			scram:          tree[scramKey, *UserScramCredentialRecord]{compare: scramKey.compare},
			tokens:         tree[string, *DelegationTokenRecord]{compare: cmp.Compare[string]},
		},
		offset: -1,
		epoch:  -1,
	}
}

// Offset returns the offset of the last record the Image contains; -1 for the empty Image.
func (im *Image) Offset() kafka.Offset { return im.offset }

// Epoch returns the leader epoch of the last record that the Image contains.
func (im *Image) Epoch() kafka.LeaderEpoch { return im.epoch }

// InTransaction reports whether a metadata transaction is open at this offset. The changes of an open transaction are
// not visible in the Image.
func (im *Image) InTransaction() bool { return im.txn != nil }

// At returns the same metadata with a different offset and epoch. It is used after loading a snapshot, and for batches
// without metadata records.
func (im *Image) At(offset kafka.Offset, epoch kafka.LeaderEpoch) *Image {
	next := *im
	next.offset = offset
	next.epoch = epoch
	return &next
}

// MetadataVersion returns the finalized metadata.version, or 0 if it has not been set yet.
func (im *Image) MetadataVersion() MetadataVersion { return im.metadataVersion }

// Feature returns the finalized level of a feature, or 0 if the feature is disabled.
func (im *Image) Feature(name string) int16 {
	if name == FeatureMetadataVersion {
		return int16(im.metadataVersion)
	}
	level, _ := treeGet(im.features, name)
	return level
}

// Features yields the enabled features and their finalized levels, sorted by name.
func (im *Image) Features() iter.Seq2[string, int16] {
	return func(yield func(string, int16) bool) {
		pending := im.metadataVersion != 0
		for name, level := range treeAll(im.features) {
			if pending && name > FeatureMetadataVersion {
				pending = false
				if !yield(FeatureMetadataVersion, int16(im.metadataVersion)) {
					return
				}
			}
			if !yield(name, level) {
				return
			}
		}
		if pending {
			yield(FeatureMetadataVersion, int16(im.metadataVersion))
		}
	}
}

// ELREnabled reports whether eligible leader replicas are enabled.
func (im *Image) ELREnabled() bool { return im.Feature(FeatureEligibleLeaderReplicas) >= 1 }

// Broker returns a broker's registration, or nil.
func (im *Image) Broker(id kafka.NodeID) *Broker {
	b, _ := treeGet(im.brokers, id)
	return b
}

// NumBrokers returns the number of registered brokers, including fenced ones.
func (im *Image) NumBrokers() int { return im.brokers.size }

// Brokers yields the registered brokers, ordered by ID.
func (im *Image) Brokers() iter.Seq[*Broker] { return values(treeAll(im.brokers)) }

// Controller returns a controller's registration, or nil.
func (im *Image) Controller(id kafka.NodeID) *Controller {
	c, _ := treeGet(im.controllers, id)
	return c
}

// Controllers yields the registered controllers, ordered by ID.
func (im *Image) Controllers() iter.Seq[*Controller] { return values(treeAll(im.controllers)) }

// Topic returns a topic by name, or nil.
func (im *Image) Topic(name string) *Topic {
	t, _ := treeGet(im.topicsByName, name)
	return t
}

// TopicByID returns the topic with the given ID, or nil if it does not exist.
func (im *Image) TopicByID(id kafka.UUID) *Topic {
	t, _ := treeGet(im.topicsByID, id)
	return t
}

// Partition returns the state of a partition, or nil if it does not exist.
func (im *Image) Partition(tp kafka.TopicPartition) *Partition { return im.load(tp, new(Partition)) }

// load does the work of Partition, which must stay small enough to be inlined (see Topic.Partition).
func (im *Image) load(tp kafka.TopicPartition, p *Partition) *Partition {
	t := im.Topic(tp.Topic)
	if t == nil {
		return nil
	}
	return t.load(tp.Partition, p)
}

// NumTopics returns the number of topics.
func (im *Image) NumTopics() int { return im.topicsByName.size }

// NumPartitions returns the total number of partitions of all topics.
func (im *Image) NumPartitions() int { return im.partitions }

// Topics yields the topics in the order of their names.
func (im *Image) Topics() iter.Seq[*Topic] { return values(treeAll(im.topicsByName)) }

// TopicsFrom yields the topics whose names are not less than name, in order.
func (im *Image) TopicsFrom(name string) iter.Seq[*Topic] {
	return values(treeFrom(im.topicsByName, name))
}

// Config returns the explicitly set configs of a resource, or nil if it has none. The caller must not modify the map.
func (im *Image) Config(resource ConfigResource) map[string]string {
	configs, _ := treeGet(im.configs, resource)
	return configs
}

// TopicConfig returns the explicitly set configs of a topic. The caller must not modify the map.
func (im *Image) TopicConfig(topic string) map[string]string {
	return im.Config(ConfigResource{ResourceTopic, topic})
}

// GroupConfig returns the explicit configs of a group. The caller must not modify the map.
func (im *Image) GroupConfig(id string) map[string]string {
	return im.Config(ConfigResource{Type: ResourceGroup, Name: id})
}

// Configs yields all resources that have configs, ordered by type and name. The caller must not modify the maps.
func (im *Image) Configs() iter.Seq2[ConfigResource, map[string]string] { return treeAll(im.configs) }

// ClientQuotas yields all quotas.
func (im *Image) ClientQuotas() iter.Seq[*ClientQuota] { return values(treeAll(im.quotas)) }

// ClientQuota returns the quotas that are set for exactly the given entity, or nil if there are none.
func (im *Image) ClientQuota(entity []QuotaEntity) *ClientQuota {
	q, _ := treeGet(im.quotas, quotaKey(entity))
	return q
}

// NextProducerID returns the first producer ID that has not been allocated to a broker.
func (im *Image) NextProducerID() kafka.ProducerID { return max(im.nextProducerID, 0) }

// ACLs yields the ACLs, ordered by ID.
func (im *Image) ACLs() iter.Seq[*AccessControlEntryRecord] { return values(treeAll(im.acls)) }

// ScramCredential returns a user's credential for a mechanism, or nil.
func (im *Image) ScramCredential(mechanism int8, user string) *UserScramCredentialRecord {
	s, _ := treeGet(im.scram, scramKey{mechanism, user})
	return s
}

// UserCreatedMs returns UserScramCredentialRecord.UserCreatedMs of a user, and reports whether the user has a SCRAM
// credential for any mechanism.
func (im *Image) UserCreatedMs(user string) (createdMs int64, exists bool) {
	for _, m := range scram.Mechanisms() {
		if c := im.ScramCredential(int8(m), user); c != nil {
			return c.UserCreatedMs, true
		}
	}
	return 0, false
}

// FirstScramCredential returns the credential of the first user, in name order, who has one for mechanism. It returns
// nil if there is none.
func (im *Image) FirstScramCredential(mechanism int8) (first *UserScramCredentialRecord) {
	for _, s := range treeFrom(im.scram, scramKey{mechanism: mechanism}) {
		if s.Mechanism == mechanism {
			first = s
		}
		break
	}
	return first
}

// ScramCredentials yields all SCRAM credentials, ordered by mechanism and user.
func (im *Image) ScramCredentials() iter.Seq[*UserScramCredentialRecord] {
	return values(treeAll(im.scram))
}

// DelegationToken returns the delegation token with the given ID, or nil if it does not exist.
func (im *Image) DelegationToken(id string) *DelegationTokenRecord {
	t, _ := treeGet(im.tokens, id)
	return t
}

// DelegationTokens yields the delegation tokens, ordered by ID.
func (im *Image) DelegationTokens() iter.Seq[*DelegationTokenRecord] {
	return values(treeAll(im.tokens))
}

// Equal reports whether both Images contain the same metadata, ignoring their offsets.
func (im *Image) Equal(other *Image) bool {
	return im.metadataVersion == other.metadataVersion && im.NextProducerID() == other.NextProducerID() &&
		equalTrees(im.features, other.features, func(a, b int16) bool { return a == b }) &&
		equalTrees(im.brokers, other.brokers, equalDeep[*Broker]) &&
		equalTrees(im.controllers, other.controllers, equalDeep[*Controller]) &&
		equalTrees(im.topicsByID, other.topicsByID, (*Topic).Equal) &&
		equalTrees(im.topicsByName, other.topicsByName, (*Topic).Equal) &&
		equalTrees(im.configs, other.configs, maps.Equal[map[string]string, map[string]string]) &&
		equalTrees(im.quotas, other.quotas, equalDeep[*ClientQuota]) &&
		equalTrees(im.acls, other.acls, equalDeep[*AccessControlEntryRecord]) &&
		equalTrees(im.scram, other.scram, equalDeep[*UserScramCredentialRecord]) &&
		equalTrees(im.tokens, other.tokens, equalDeep[*DelegationTokenRecord])
}

func equalDeep[T any](a, b T) bool { return reflect.DeepEqual(a, b) }

func equalTrees[K, V any](a, b tree[K, V], equal func(V, V) bool) bool {
	if a.size != b.size {
		return false
	}
	for key, value := range treeAll(a) {
		if other, ok := treeGet(b, key); !ok || !equal(value, other) {
			return false
		}
	}
	return true
}

func values[K, V any](seq iter.Seq2[K, V]) iter.Seq[V] {
	return func(yield func(V) bool) {
		for _, v := range seq {
			if !yield(v) {
				return
			}
		}
	}
}

// JobBroker returns the broker that runs the jobs which one broker does for the whole cluster, such as the periodic
// backups, the coordination of mirrors and the cleanup of the object store. That is the unfenced broker with the lowest
// ID, or kafka.NoNode if all are fenced.
//
// Brokers with different images can choose differently, so each job must be safe if two brokers run it at once. The
// rule must not change, because the brokers of the previous release and the command line apply it too.
func (im *Image) JobBroker() kafka.NodeID {
	for b := range im.Brokers() {
		if !b.Fenced {
			return b.ID
		}
	}
	return kafka.NoNode
}

// UnfencedBrokers returns the sorted IDs of the brokers that can lead partitions.
func (im *Image) UnfencedBrokers() (ids []kafka.NodeID) {
	for b := range im.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
