package metadata

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// codec encodes or decodes the fields of a metadata record in one version.
type codec struct {
	flex.Codec
	version int16
	// reusedChange, if not nil, is overwritten by each PartitionChangeRecord that is decoded.
	reusedChange *PartitionChangeRecord
}

func (c *codec) node(v *kafka.NodeID) { c.Int32((*int32)(v)) }

func (c *codec) brokerEpoch(v *kafka.BrokerEpoch) { c.Int64((*int64)(v)) }

func (c *codec) nodes(v *[]kafka.NodeID) { flex.Array(&c.Codec, v, 4, c.node) }

func (c *codec) nullableNodes(v *[]kafka.NodeID) { flex.NullableArray(&c.Codec, v, 4, c.node) }

func (c *codec) uuids(v *[]kafka.UUID) { flex.Array(&c.Codec, v, 16, c.UUID) }

func (c *codec) nullableUUIDs(v *[]kafka.UUID) { flex.NullableArray(&c.Codec, v, 16, c.UUID) }
