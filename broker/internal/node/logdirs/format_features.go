package logdirs

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
)

// bootstrapRecords returns the first records of a new cluster, which are its feature levels followed by its SCRAM
// users. It returns an error if an option requires a newer metadata.version than the chosen one.
func (o *FormatOptions) bootstrapRecords(dynamicQuorum bool) ([]metadata.Record, error) {
	levels, err := parseFeatureLevels(o.Features)
	if err != nil {
		return nil, err
	}
	version, err := o.metadataVersion(levels)
	if err != nil {
		return nil, err
	}
	users, err := o.scramRecords()
	if err != nil {
		return nil, err
	}
	tooOld := func(option string, needed metadata.MetadataVersion) error {
		return fmt.Errorf("%s needs metadata.version %v or later, not %v: choose a later --release-version",
			option, needed, version)
	}
	switch level, given := levels[metadata.FeatureKRaftVersion]; {
	case given && (level > 0) != dynamicQuorum:
		return nil, errors.New("kraft.version must be 0 with controller.quorum.voters and 1 without it: " +
			"omit --feature kraft.version")
	case (o.Standalone || len(o.InitialControllers) > 0) && version < metadata.MetadataVersion39IV0:
		return nil, tooOld("a dynamic quorum", metadata.MetadataVersion39IV0)
	case len(users) > 0 && version < metadata.MetadataVersion35IV2:
		return nil, tooOld("--add-scram", metadata.MetadataVersion35IV2)
	}
	records := []metadata.Record{
		&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, Level: int16(version)},
	}
	for _, f := range metadata.SupportedFeatures() {
		level, given := levels[f.Name]
		if !given {
			level = f.DefaultLevel(version)
		}
		switch {
		case level == 0, f.Name == metadata.FeatureMetadataVersion:
		case f.Name == metadata.FeatureKRaftVersion:
			// Write no FeatureLevelRecord for kraft.version, because it is stored in the control records of the log.
		case version < f.RequiredMetadataVersion(level):
			return nil, tooOld(fmt.Sprintf("%s=%d", f.Name, level), f.RequiredMetadataVersion(level))
		default:
			records = append(records, &metadata.FeatureLevelRecord{Name: f.Name, Level: level})
		}
	}
	return slices.Concat(records, users), nil
}

// metadataVersion returns the version that ReleaseVersion or the feature metadata.version selects, or the newest
// version if neither is set.
func (o *FormatOptions) metadataVersion(levels map[string]int16) (metadata.MetadataVersion, error) {
	level, given := levels[metadata.FeatureMetadataVersion]
	switch {
	case given && o.ReleaseVersion != "":
		return 0, errors.New("--release-version and --feature metadata.version exclude each other")
	case given:
		return metadata.MetadataVersion(level), nil
	case o.ReleaseVersion == "":
		return metadata.NewestMetadataVersion, nil
	}
	version, ok := metadata.ParseMetadataVersion(o.ReleaseVersion)
	if !ok {
		return 0, fmt.Errorf("--release-version %s is unknown: want a release from %v to %v",
			o.ReleaseVersion, metadata.OldestMetadataVersion, metadata.NewestMetadataVersion)
	}
	return version, nil
}

// parseFeatureLevels parses name=level pairs and checks them against the supported features.
func parseFeatureLevels(pairs []string) (map[string]int16, error) {
	levels := map[string]int16{}
	for _, pair := range pairs {
		name, text, _ := strings.Cut(pair, "=")
		name = strings.TrimSpace(name)
		f, known := metadata.LookupFeature(name)
		level, err := strconv.ParseInt(strings.TrimSpace(text), 10, 16)
		switch _, twice := levels[name]; {
		case !known:
			var names []string
			for _, f := range metadata.SupportedFeatures() {
				names = append(names, f.Name)
			}
			return nil, fmt.Errorf("--feature %s is unknown: the features are %s", name, strings.Join(names, ", "))
		case twice:
			return nil, fmt.Errorf("--feature %s is given twice", name)
		case err != nil || int16(level) < f.Min || int16(level) > f.Max:
			return nil, fmt.Errorf("--feature %s: want %s=LEVEL with a level from %d to %d", pair, name, f.Min, f.Max)
		}
		levels[name] = int16(level)
	}
	return levels, nil
}
