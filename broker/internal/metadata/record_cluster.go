package metadata

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// ConfigRecord sets one config of a resource, or deletes it when Value is nil.
type ConfigRecord struct {
	ResourceType ResourceType
	// ResourceName is the topic name, broker ID, group ID or subscription name. It is empty for the defaults of all
	// brokers.
	ResourceName string
	Name         string
	Value        *string
}

// Key returns KeyConfig.
func (*ConfigRecord) Key() int16 { return KeyConfig }

// WireVersion returns 0, the only version of this record.
func (*ConfigRecord) WireVersion() int16 { return 0 }

func (r *ConfigRecord) code(c *codec) {
	c.Int8((*int8)(&r.ResourceType))
	stored := documentToMark(*r)
	c.String(&stored.ResourceName)
	c.String(&stored.Name)
	c.NullableString(&stored.Value)
	if c.Decoding() {
		*r = markToDocument(stored)
	}
	c.Tags()
}

// FeatureLevelRecord finalizes the level of a feature. Level 0 disables the feature.
type FeatureLevelRecord struct {
	Name  string
	Level int16
}

// Key returns KeyFeatureLevel.
func (*FeatureLevelRecord) Key() int16 { return KeyFeatureLevel }

// WireVersion returns 0, the only version of this record.
func (*FeatureLevelRecord) WireVersion() int16 { return 0 }

func (r *FeatureLevelRecord) code(c *codec) {
	c.String(&r.Name)
	c.Int16(&r.Level)
	c.Tags()
}

// ProducerIDsRecord records that a block of producer IDs, ending before NextProducerID, was allocated to a broker.
type ProducerIDsRecord struct {
	BrokerID       kafka.NodeID
	BrokerEpoch    kafka.BrokerEpoch
	NextProducerID kafka.ProducerID
}

// Key returns KeyProducerIDs.
func (*ProducerIDsRecord) Key() int16 { return KeyProducerIDs }

// WireVersion returns 0, the only version of this record.
func (*ProducerIDsRecord) WireVersion() int16 { return 0 }

func (r *ProducerIDsRecord) code(c *codec) {
	c.node(&r.BrokerID)
	c.brokerEpoch(&r.BrokerEpoch)
	c.Int64((*int64)(&r.NextProducerID))
	c.Tags()
}

// QuotaEntity is one component of the entity that a quota applies to. Its type is user, client-id or ip.
type QuotaEntity struct {
	Type string
	// Name is nil for the default entity of the type.
	Name *string
}

// ClientQuotaRecord sets or removes one quota of a client.
type ClientQuotaRecord struct {
	Entity []QuotaEntity
	Name   string // Name is the quota's config key, such as producer_byte_rate.
	Value  float64
	Remove bool
}

// Key returns KeyClientQuota.
func (*ClientQuotaRecord) Key() int16 { return KeyClientQuota }

// WireVersion returns 0, the only version of this record.
func (*ClientQuotaRecord) WireVersion() int16 { return 0 }

func (r *ClientQuotaRecord) code(c *codec) {
	flex.Array(&c.Codec, &r.Entity, 3, func(e *QuotaEntity) {
		c.String(&e.Type)
		c.NullableString(&e.Name)
		c.Tags()
	})
	c.String(&r.Name)
	c.Float64(&r.Value)
	c.Bool(&r.Remove)
	c.Tags()
}

// NoOpRecord changes no metadata. It only advances the log.
type NoOpRecord struct{}

// Key returns KeyNoOp.
func (*NoOpRecord) Key() int16 { return KeyNoOp }

// WireVersion returns 0, the only version of this record.
func (*NoOpRecord) WireVersion() int16 { return 0 }

func (*NoOpRecord) code(c *codec) { c.Tags() }

// ZkMigrationStateRecord is left over from clusters that once used ZooKeeper.
type ZkMigrationStateRecord struct {
	State int8
}

// Key returns KeyZkMigrationState.
func (*ZkMigrationStateRecord) Key() int16 { return KeyZkMigrationState }

// WireVersion returns 0, the only version of this record.
func (*ZkMigrationStateRecord) WireVersion() int16 { return 0 }

func (r *ZkMigrationStateRecord) code(c *codec) {
	c.Int8(&r.State)
	c.Tags()
}

// BeginTransactionRecord starts a metadata transaction. The following records take effect only if the transaction
// commits (KIP-868).
type BeginTransactionRecord struct {
	Name *string
}

// Key returns KeyBeginTransaction.
func (*BeginTransactionRecord) Key() int16 { return KeyBeginTransaction }

// WireVersion returns 0, the only version of this record.
func (*BeginTransactionRecord) WireVersion() int16 { return 0 }

func (r *BeginTransactionRecord) code(c *codec) {
	c.Tags(flex.Tagged(0, r.Name != nil, func() { c.NullableString(&r.Name) }))
}

// EndTransactionRecord commits a metadata transaction, so that its records take effect.
type EndTransactionRecord struct{}

// Key returns KeyEndTransaction.
func (*EndTransactionRecord) Key() int16 { return KeyEndTransaction }

// WireVersion returns 0, the only version of this record.
func (*EndTransactionRecord) WireVersion() int16 { return 0 }

func (*EndTransactionRecord) code(c *codec) { c.Tags() }

// AbortTransactionRecord aborts a metadata transaction and discards its records.
type AbortTransactionRecord struct {
	Reason *string
}

// Key returns KeyAbortTransaction.
func (*AbortTransactionRecord) Key() int16 { return KeyAbortTransaction }

// WireVersion returns 0, the only version of this record.
func (*AbortTransactionRecord) WireVersion() int16 { return 0 }

func (r *AbortTransactionRecord) code(c *codec) {
	c.Tags(flex.Tagged(0, r.Reason != nil, func() { c.NullableString(&r.Reason) }))
}
