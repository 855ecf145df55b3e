package metadata

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// Endpoint is one listener of a broker or controller.
type Endpoint struct {
	// Name is the listener's name, such as PLAINTEXT or CONTROLLER.
	Name string
	Host string
	Port uint16
	// SecurityProtocol is Kafka's protocol ID: 0 is PLAINTEXT, 1 is SSL, 2 is SASL_PLAINTEXT and 3 is SASL_SSL.
	SecurityProtocol int16
}

func (e *Endpoint) code(c *codec) {
	c.String(&e.Name)
	c.String(&e.Host)
	c.Uint16(&e.Port)
	c.Int16(&e.SecurityProtocol)
	c.Tags()
}

// FeatureRange is the inclusive range of levels of a feature that a node supports.
type FeatureRange struct {
	Name     string
	Min, Max int16
}

func (f *FeatureRange) code(c *codec) {
	c.String(&f.Name)
	c.Int16(&f.Min)
	c.Int16(&f.Max)
	c.Tags()
}

// RegisterBrokerRecord registers a broker, or a new incarnation of a broker.
type RegisterBrokerRecord struct {
	// Version is the minimum version to encode the record in, from 0 to 4.
	Version              int16
	BrokerID             kafka.NodeID
	IsMigratingZkBroker  bool // IsMigratingZkBroker was added in version 2 of the record.
	IncarnationID        kafka.UUID
	BrokerEpoch          kafka.BrokerEpoch
	Endpoints            []Endpoint
	Features             []FeatureRange
	Rack                 *string
	Fenced               bool
	InControlledShutdown bool         // InControlledShutdown was added in version 1 of the record.
	LogDirs              []kafka.UUID // LogDirs was added in version 3 of the record.
	// CordonedLogDirs was added in version 4 of the record. It is nil until the broker has reported which log
	// directories accept no new replicas.
	CordonedLogDirs []kafka.UUID
}

// Key returns KeyRegisterBroker.
func (*RegisterBrokerRecord) Key() int16 { return KeyRegisterBroker }

// WireVersion returns Version, or a newer version if the fields of the record require it.
func (r *RegisterBrokerRecord) WireVersion() int16 {
	switch {
	case r.CordonedLogDirs != nil:
		return max(r.Version, 4)
	case len(r.LogDirs) > 0:
		return max(r.Version, 3)
	case r.IsMigratingZkBroker:
		return max(r.Version, 2)
	case r.InControlledShutdown:
		return max(r.Version, 1)
	default:
		return r.Version
	}
}

func (r *RegisterBrokerRecord) code(c *codec) {
	c.node(&r.BrokerID)
	if c.version >= 2 {
		c.Bool(&r.IsMigratingZkBroker)
	}
	c.UUID(&r.IncarnationID)
	c.brokerEpoch(&r.BrokerEpoch)
	flex.Array(&c.Codec, &r.Endpoints, 7, func(e *Endpoint) { e.code(c) })
	flex.Array(&c.Codec, &r.Features, 6, func(f *FeatureRange) { f.code(c) })
	c.NullableString(&r.Rack)
	c.Bool(&r.Fenced)
	if c.version >= 1 {
		c.Bool(&r.InControlledShutdown)
	}
	var known []flex.Tag
	if c.version >= 3 {
		known = append(known, flex.Tagged(0, len(r.LogDirs) > 0, func() { c.uuids(&r.LogDirs) }))
	}
	if c.version >= 4 {
		known = append(known, flex.Tagged(1, r.CordonedLogDirs != nil, func() { c.nullableUUIDs(&r.CordonedLogDirs) }))
	}
	c.Tags(known...)
}

// UnregisterBrokerRecord removes a broker.
type UnregisterBrokerRecord struct {
	BrokerID    kafka.NodeID
	BrokerEpoch kafka.BrokerEpoch
}

// Key returns KeyUnregisterBroker.
func (*UnregisterBrokerRecord) Key() int16 { return KeyUnregisterBroker }

// WireVersion returns 0, the only version of this record.
func (*UnregisterBrokerRecord) WireVersion() int16 { return 0 }

func (r *UnregisterBrokerRecord) code(c *codec) {
	c.node(&r.BrokerID)
	c.brokerEpoch(&r.BrokerEpoch)
	c.Tags()
}

// FenceBrokerRecord fences a broker. It is superseded by BrokerRegistrationChangeRecord, and is read but never written.
type FenceBrokerRecord struct {
	BrokerID    kafka.NodeID
	BrokerEpoch kafka.BrokerEpoch
}

// Key returns KeyFenceBroker.
func (*FenceBrokerRecord) Key() int16 { return KeyFenceBroker }

// WireVersion returns 0, the only version of this record.
func (*FenceBrokerRecord) WireVersion() int16 { return 0 }

func (r *FenceBrokerRecord) code(c *codec) {
	c.node(&r.BrokerID)
	c.brokerEpoch(&r.BrokerEpoch)
	c.Tags()
}

// UnfenceBrokerRecord unfences a broker. It is superseded by BrokerRegistrationChangeRecord, and is read but never
// written.
type UnfenceBrokerRecord struct {
	BrokerID    kafka.NodeID
	BrokerEpoch kafka.BrokerEpoch
}

// Key returns KeyUnfenceBroker.
func (*UnfenceBrokerRecord) Key() int16 { return KeyUnfenceBroker }

// WireVersion returns 0, the only version of this record.
func (*UnfenceBrokerRecord) WireVersion() int16 { return 0 }

func (r *UnfenceBrokerRecord) code(c *codec) {
	c.node(&r.BrokerID)
	c.brokerEpoch(&r.BrokerEpoch)
	c.Tags()
}

// FencingChange specifies whether a registration change fences or unfences a broker.
type FencingChange int8

// These are the possible changes to a broker's fenced state.
const (
	Unfence          FencingChange = -1
	FencingUnchanged FencingChange = 0
	Fence            FencingChange = 1
)

// BrokerRegistrationChangeRecord changes parts of a broker's registration.
type BrokerRegistrationChangeRecord struct {
	// Version is the minimum version to encode the record in, from 0 to 3.
	Version     int16
	BrokerID    kafka.NodeID
	BrokerEpoch kafka.BrokerEpoch
	Fenced      FencingChange
	// InControlledShutdown indicates that the broker has begun a controlled shutdown. False means no change. It was
	// added in version 1.
	InControlledShutdown bool
	// LogDirs replaces the broker's online log directories unless it is empty. It was added in version 2.
	LogDirs []kafka.UUID
	// CordonedLogDirs replaces the broker's cordoned log directories unless it is nil. It was added in version 3.
	CordonedLogDirs []kafka.UUID
}

// Key returns KeyBrokerRegistrationChange.
func (*BrokerRegistrationChangeRecord) Key() int16 { return KeyBrokerRegistrationChange }

// WireVersion returns Version, or a newer version if the fields of the record require it.
func (r *BrokerRegistrationChangeRecord) WireVersion() int16 {
	switch {
	case r.CordonedLogDirs != nil:
		return max(r.Version, 3)
	case len(r.LogDirs) > 0:
		return max(r.Version, 2)
	case r.InControlledShutdown:
		return max(r.Version, 1)
	default:
		return r.Version
	}
}

func (r *BrokerRegistrationChangeRecord) code(c *codec) {
	c.node(&r.BrokerID)
	c.brokerEpoch(&r.BrokerEpoch)
	known := []flex.Tag{flex.Tagged(0, r.Fenced != FencingUnchanged, func() { c.Int8((*int8)(&r.Fenced)) })}
	if c.version >= 1 {
		known = append(known, flex.Tagged(1, r.InControlledShutdown, func() {
			stop := int8(1)
			c.Int8(&stop)
			r.InControlledShutdown = stop != 0
		}))
	}
	if c.version >= 2 {
		known = append(known, flex.Tagged(2, len(r.LogDirs) > 0, func() { c.uuids(&r.LogDirs) }))
	}
	if c.version >= 3 {
		known = append(known, flex.Tagged(3, r.CordonedLogDirs != nil, func() { c.nullableUUIDs(&r.CordonedLogDirs) }))
	}
	c.Tags(known...)
}

// RegisterControllerRecord registers a controller (KIP-919).
type RegisterControllerRecord struct {
	ControllerID     kafka.NodeID
	IncarnationID    kafka.UUID
	ZkMigrationReady bool
	Endpoints        []Endpoint
	Features         []FeatureRange
}

// Key returns KeyRegisterController.
func (*RegisterControllerRecord) Key() int16 { return KeyRegisterController }

// WireVersion returns 0, the only version of this record.
func (*RegisterControllerRecord) WireVersion() int16 { return 0 }

func (r *RegisterControllerRecord) code(c *codec) {
	c.node(&r.ControllerID)
	c.UUID(&r.IncarnationID)
	c.Bool(&r.ZkMigrationReady)
	flex.Array(&c.Codec, &r.Endpoints, 7, func(e *Endpoint) { e.code(c) })
	flex.Array(&c.Codec, &r.Features, 6, func(f *FeatureRange) { f.code(c) })
	c.Tags()
}

// UnregisterControllerRecord removes a controller.
type UnregisterControllerRecord struct {
	ControllerID kafka.NodeID
}

// Key returns KeyUnregisterController.
func (*UnregisterControllerRecord) Key() int16 { return KeyUnregisterController }

// WireVersion returns 0, the only version of this record.
func (*UnregisterControllerRecord) WireVersion() int16 { return 0 }

func (r *UnregisterControllerRecord) code(c *codec) {
	c.node(&r.ControllerID)
	c.Tags()
}
