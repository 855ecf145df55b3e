package metadata

import (
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Broker is the registration of a broker in an Image. It never changes.
type Broker struct {
	ID                   kafka.NodeID
	Epoch                kafka.BrokerEpoch
	IncarnationID        kafka.UUID
	Endpoints            []Endpoint
	Features             []FeatureRange
	Rack                 *string
	Fenced               bool
	InControlledShutdown bool
	IsMigratingZkBroker  bool
	// Directories holds the online log directories, sorted.
	Directories []kafka.UUID
	// CordonedDirectories is nil until the broker has reported its cordoned directories.
	CordonedDirectories []kafka.UUID
}

func brokerOf(r *RegisterBrokerRecord) *Broker {
	return &Broker{
		ID:                   r.BrokerID,
		Epoch:                r.BrokerEpoch,
		IncarnationID:        r.IncarnationID,
		Endpoints:            r.Endpoints,
		Features:             r.Features,
		Rack:                 r.Rack,
		Fenced:               r.Fenced,
		InControlledShutdown: r.InControlledShutdown,
		IsMigratingZkBroker:  r.IsMigratingZkBroker,
		Directories:          sortedUUIDs(r.LogDirs),
		CordonedDirectories:  r.CordonedLogDirs,
	}
}

func sortedUUIDs(ids []kafka.UUID) []kafka.UUID {
	ids = slices.Clone(ids)
	sorts.SortFunc(ids, compareUUID)
	return ids
}

// Endpoint returns the broker's endpoint for a listener, and reports whether the broker has that listener.
func (b *Broker) Endpoint(listener string) (Endpoint, bool) {
	i := slices.IndexFunc(b.Endpoints, func(e Endpoint) bool { return e.Name == listener })
	if i < 0 {
		return Endpoint{}, false
	}
	return b.Endpoints[i], true
}

// IsActive reports whether the broker may lead partitions and join ISRs.
func (b *Broker) IsActive() bool { return !b.Fenced && !b.InControlledShutdown }

// HasOnlineDirectory reports whether the log directory dir is online on the broker. kafka.LostDirectory is never
// online. kafka.UnassignedDirectory and kafka.MigratingDirectory always are. If the broker has registered no
// directories, every other ID counts as online too.
func (b *Broker) HasOnlineDirectory(dir kafka.UUID) bool {
	switch {
	case dir == kafka.LostDirectory:
		return false
	case dir == kafka.UnassignedDirectory || dir == kafka.MigratingDirectory || len(b.Directories) == 0:
		return true
	default:
		return slices.Contains(b.Directories, dir)
	}
}

// HasUncordonedDirectory reports whether the broker has a log directory that accepts new replicas.
func (b *Broker) HasUncordonedDirectory() bool {
	return len(b.Directories) == 0 || b.CordonedDirectories == nil ||
		slices.ContainsFunc(b.Directories, func(d kafka.UUID) bool {
			return !slices.Contains(b.CordonedDirectories, d)
		})
}

// Record returns the metadata record that holds the broker's complete registration.
func (b *Broker) Record(v MetadataVersion) *RegisterBrokerRecord {
	r := &RegisterBrokerRecord{
		Version:              v.RegisterBrokerVersion(),
		BrokerID:             b.ID,
		IsMigratingZkBroker:  b.IsMigratingZkBroker,
		IncarnationID:        b.IncarnationID,
		BrokerEpoch:          b.Epoch,
		Endpoints:            b.Endpoints,
		Features:             b.Features,
		Rack:                 b.Rack,
		Fenced:               b.Fenced,
		InControlledShutdown: b.InControlledShutdown,
	}
	if v.DirectoriesSupported() {
		r.LogDirs = b.Directories
	}
	if v.CordoningSupported() {
		r.CordonedLogDirs = b.CordonedDirectories
	}
	return r
}

// merge returns the broker with the change applied.
func (b *Broker) merge(r *BrokerRegistrationChangeRecord) *Broker {
	next := *b
	switch r.Fenced {
	case Fence:
		next.Fenced = true
	case Unfence:
		next.Fenced = false
	}
	if r.InControlledShutdown {
		next.InControlledShutdown = true
	}
	if len(r.LogDirs) > 0 {
		next.Directories = sortedUUIDs(r.LogDirs)
	}
	if r.CordonedLogDirs != nil {
		next.CordonedDirectories = r.CordonedLogDirs
	}
	return &next
}

// Controller is the registration of a controller in an Image. It never changes.
type Controller struct {
	ID               kafka.NodeID
	IncarnationID    kafka.UUID
	ZkMigrationReady bool
	Endpoints        []Endpoint
	Features         []FeatureRange
}

// Record returns the metadata record that holds the controller's registration.
func (c *Controller) Record() *RegisterControllerRecord {
	return &RegisterControllerRecord{
		ControllerID:     c.ID,
		IncarnationID:    c.IncarnationID,
		ZkMigrationReady: c.ZkMigrationReady,
		Endpoints:        c.Endpoints,
		Features:         c.Features,
	}
}
