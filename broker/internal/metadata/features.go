package metadata

import (
	"fmt"
	"strings"
)

// These are the names of the cluster's finalized features.
const (
	FeatureMetadataVersion        = "metadata.version"
	FeatureKRaftVersion           = "kraft.version"
	FeatureTransactionVersion     = "transaction.version"
	FeatureGroupVersion           = "group.version"
	FeatureEligibleLeaderReplicas = "eligible.leader.replicas.version"
	FeatureShareVersion           = "share.version"
	FeatureStreamsVersion         = "streams.version"
)

// MetadataVersion is a level of the metadata.version feature. It determines which records, record versions and requests
// every node of the cluster supports.
type MetadataVersion int16 //nolint:revive // The type is named after the Kafka feature.

// These are the metadata.version levels that affect Moldau's behavior.
const (
	MetadataVersion33IV3 MetadataVersion = 7
	MetadataVersion34IV0 MetadataVersion = 8
	MetadataVersion35IV2 MetadataVersion = 11
	MetadataVersion36IV0 MetadataVersion = 12
	MetadataVersion36IV1 MetadataVersion = 13
	MetadataVersion36IV2 MetadataVersion = 14
	MetadataVersion37IV0 MetadataVersion = 15
	MetadataVersion37IV2 MetadataVersion = 17
	MetadataVersion39IV0 MetadataVersion = 21
	MetadataVersion40IV0 MetadataVersion = 22
	MetadataVersion40IV1 MetadataVersion = 23
	MetadataVersion40IV2 MetadataVersion = 24
	MetadataVersion41IV0 MetadataVersion = 26
	MetadataVersion42IV0 MetadataVersion = 28
	MetadataVersion42IV1 MetadataVersion = 29
	MetadataVersion43IV0 MetadataVersion = 30
	MetadataVersion44IV0 MetadataVersion = 31
	MetadataVersion44IV1 MetadataVersion = 32
	MetadataVersion44IV2 MetadataVersion = 33

	// OldestMetadataVersion and NewestMetadataVersion are the bounds of the supported range.
	OldestMetadataVersion = MetadataVersion33IV3
	NewestMetadataVersion = MetadataVersion44IV2
)

// metadataVersionNames lists the names of the levels, starting at OldestMetadataVersion. An asterisk marks a level that
// changed the metadata format, so a cluster cannot safely be downgraded below it.
const metadataVersionNames = "3.3-IV3* 3.4-IV0* 3.5-IV0 3.5-IV1 3.5-IV2* 3.6-IV0 3.6-IV1* 3.6-IV2* 3.7-IV0* 3.7-IV1 " +
	"3.7-IV2* 3.7-IV3 3.7-IV4 3.8-IV0 3.9-IV0 4.0-IV0 4.0-IV1* 4.0-IV2 4.0-IV3 4.1-IV0 4.1-IV1 4.2-IV0 4.2-IV1 " +
	"4.3-IV0* 4.4-IV0 4.4-IV1* 4.4-IV2*"

// String returns the level's release name, such as 4.4-IV2.
func (v MetadataVersion) String() string {
	if !v.IsSupported() {
		return fmt.Sprintf("level %d", int16(v))
	}
	return strings.TrimSuffix(v.name(), "*")
}

// ParseMetadataVersion returns the level with a name such as 4.0-IV1. For a release such as 4.0 or 4.0.1 it returns
// the last level of that release, as Kafka's MetadataVersion.fromVersionString does.
func ParseMetadataVersion(name string) (MetadataVersion, bool) {
	if parts := strings.Split(name, "."); len(parts) > 2 {
		name = parts[0] + "." + parts[1]
	}
	for v := NewestMetadataVersion; v.IsSupported(); v-- {
		if v.String() == name || strings.HasPrefix(v.String(), name+"-IV") {
			return v, true
		}
	}
	return 0, false
}

// IsSupported reports whether v is between OldestMetadataVersion and NewestMetadataVersion.
func (v MetadataVersion) IsSupported() bool {
	return v >= OldestMetadataVersion && v <= NewestMetadataVersion
}

func (v MetadataVersion) name() string {
	return strings.Fields(metadataVersionNames)[v-OldestMetadataVersion]
}

// MetadataChangedSince reports whether any level in the range (from, v] changed the metadata format. If so, a downgrade
// from v to from would lose metadata.
func (v MetadataVersion) MetadataChangedSince(from MetadataVersion) bool {
	for level := v; level > from; level-- {
		if level.IsSupported() && strings.HasSuffix(level.name(), "*") {
			return true
		}
	}
	return false
}

// RegisterBrokerVersion returns the version of RegisterBrokerRecord to write.
func (v MetadataVersion) RegisterBrokerVersion() int16 {
	switch {
	case v >= MetadataVersion43IV0:
		return 4
	case v >= MetadataVersion37IV2:
		return 3
	case v >= MetadataVersion34IV0:
		return 2
	default:
		return 1
	}
}

// PartitionVersion returns the version of PartitionRecord and PartitionChangeRecord to write.
func (v MetadataVersion) PartitionVersion() int16 {
	switch {
	case v >= MetadataVersion40IV1:
		return 2
	case v >= MetadataVersion37IV2:
		return 1
	default:
		return 0
	}
}

// TransactionsSupported reports whether metadata transactions may be written.
func (v MetadataVersion) TransactionsSupported() bool { return v >= MetadataVersion36IV1 }

// DirectoriesSupported reports whether the metadata records the log directory of each replica (KIP-858).
func (v MetadataVersion) DirectoriesSupported() bool { return v >= MetadataVersion37IV2 }

// ELRSupported reports whether records can carry eligible leader replicas (KIP-966).
func (v MetadataVersion) ELRSupported() bool { return v >= MetadataVersion40IV1 }

// CordoningSupported reports whether brokers may cordon log directories.
func (v MetadataVersion) CordoningSupported() bool { return v >= MetadataVersion43IV0 }

// ControllerRegistrationSupported reports whether controllers register (KIP-919).
func (v MetadataVersion) ControllerRegistrationSupported() bool { return v >= MetadataVersion37IV0 }

// ControllerUnregistrationSupported reports whether controllers can be unregistered (KIP-1312).
func (v MetadataVersion) ControllerUnregistrationSupported() bool { return v >= MetadataVersion44IV2 }

// BumpsLeaderEpochOnISRShrink reports whether shrinking the ISR increments the leader epoch.
func (v MetadataVersion) BumpsLeaderEpochOnISRShrink() bool { return v < MetadataVersion36IV0 }

// Feature describes a supported feature and its range of levels.
type Feature struct {
	Name string
	// Min and Max are the lowest and highest supported levels. A Min of 0 means that the feature can be disabled.
	Min, Max int16
	// defaults[i] is the lowest metadata.version at which level i+1 is the default for a new cluster.
	defaults []MetadataVersion
	// requiredVersions[i] is the metadata.version that level i+1 requires.
	requiredVersions []MetadataVersion
}

// SupportedFeatures returns the supported features, sorted by name. ApiVersions responses and broker registrations
// include this list.
func SupportedFeatures() []Feature {
	const none = OldestMetadataVersion
	return []Feature{
		{
			FeatureEligibleLeaderReplicas, 0, 1,
			[]MetadataVersion{MetadataVersion41IV0},
			[]MetadataVersion{MetadataVersion40IV1},
		},
		{FeatureGroupVersion, 0, 1, []MetadataVersion{MetadataVersion40IV0}, []MetadataVersion{none}},
		{FeatureKRaftVersion, 0, 1, nil, nil},
		{FeatureMetadataVersion, int16(OldestMetadataVersion), int16(NewestMetadataVersion), nil, nil},
		{
			FeatureShareVersion, 0, 2,
			[]MetadataVersion{MetadataVersion42IV0, MetadataVersion44IV0},
			[]MetadataVersion{none, none},
		},
		{FeatureStreamsVersion, 0, 1, []MetadataVersion{MetadataVersion42IV1}, []MetadataVersion{none}},
		{
			FeatureTransactionVersion, 0, 2,
			[]MetadataVersion{MetadataVersion40IV2, MetadataVersion40IV2},
			[]MetadataVersion{none, none},
		},
	}
}

// DefaultLevel returns the feature's level in a new cluster with the metadata.version v.
func (f Feature) DefaultLevel(v MetadataVersion) int16 {
	level := int16(0)
	for i, from := range f.defaults {
		if v >= from {
			level = int16(i + 1)
		}
	}
	return level
}

// RequiredMetadataVersion returns the metadata.version that the level of the feature requires.
func (f Feature) RequiredMetadataVersion(level int16) MetadataVersion {
	if level < 1 || int(level) > len(f.requiredVersions) {
		return OldestMetadataVersion
	}
	return f.requiredVersions[level-1]
}

// LookupFeature finds a supported feature by name.
func LookupFeature(name string) (Feature, bool) {
	for _, f := range SupportedFeatures() {
		if f.Name == name {
			return f, true
		}
	}
	return Feature{}, false
}

// BootstrapRecords returns the initial records of a new cluster with the metadata.version v, as kafka-storage format
// writes them. They do not include kraft.version, which is stored in control records.
func BootstrapRecords(v MetadataVersion) []Record {
	records := []Record{&FeatureLevelRecord{Name: FeatureMetadataVersion, Level: int16(v)}}
	for _, f := range SupportedFeatures() {
		if level := f.DefaultLevel(v); level > 0 {
			records = append(records, &FeatureLevelRecord{Name: f.Name, Level: level})
		}
	}
	return records
}
