package offline

import "moldau.dev/moldau/broker/internal/metadata"

// The broker's tables of features and releases, for commands that map a Kafka release to feature levels.
type (
	// Feature describes a supported feature and its levels.
	Feature = metadata.Feature
	// MetadataVersion is a level of the feature metadata.version.
	MetadataVersion = metadata.MetadataVersion
)

// OldestMetadataVersion and NewestMetadataVersion are the bounds of the supported range.
const (
	OldestMetadataVersion = metadata.OldestMetadataVersion
	NewestMetadataVersion = metadata.NewestMetadataVersion
)

// LookupFeature finds a supported feature by name.
func LookupFeature(name string) (Feature, bool) { return metadata.LookupFeature(name) }

// ParseMetadataVersion returns the level with a name such as 4.0-IV1, or the last level of a release such as 4.0.
func ParseMetadataVersion(name string) (MetadataVersion, bool) {
	return metadata.ParseMetadataVersion(name)
}

// ReleaseFeatures returns the features other than metadata.version, in the order of Kafka's class Feature.
func ReleaseFeatures() []Feature {
	var features []Feature
	for _, name := range []string{
		metadata.FeatureKRaftVersion, metadata.FeatureTransactionVersion, metadata.FeatureGroupVersion,
		metadata.FeatureEligibleLeaderReplicas, metadata.FeatureShareVersion, metadata.FeatureStreamsVersion,
	} {
		f, _ := metadata.LookupFeature(name)
		features = append(features, f)
	}
	return features
}

// ReleaseLevel returns the level that a feature has in the release with the metadata.version v.
func ReleaseLevel(f Feature, v MetadataVersion) int16 {
	// The level of kraft.version in a new cluster depends on the type of its quorum, so the feature has no defaults.
	if f.Name == metadata.FeatureKRaftVersion && v >= metadata.MetadataVersion39IV0 {
		return 1
	}
	return f.DefaultLevel(v)
}

// ReleaseLevels returns the level of every feature, including metadata.version, in the release with the
// metadata.version v.
func ReleaseLevels(v MetadataVersion) map[string]int16 {
	levels := map[string]int16{metadata.FeatureMetadataVersion: int16(v)}
	for _, f := range ReleaseFeatures() {
		levels[f.Name] = ReleaseLevel(f, v)
	}
	return levels
}
