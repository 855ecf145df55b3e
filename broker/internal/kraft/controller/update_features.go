package controller

import (
	"cmp"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These are the upgrade types of the UpdateFeatures API (KIP-778).
const (
	upgradeOnly     int8 = 1
	safeDowngrade   int8 = 2
	unsafeDowngrade int8 = 3
)

// UpdateFeatures atomically finalizes the feature levels of a request. The response has INVALID_UPDATE_VERSION if a
// node does not support a level, or if a downgrade was not requested explicitly or would lose metadata.
func (c *Core) UpdateFeatures(_ time.Time, req *kmsg.UpdateFeaturesRequest) Result {
	resp := kmsg.NewPtrUpdateFeaturesResponse()
	resp.Version = req.Version
	records, err := c.updateFeatures(req)
	if err != nil {
		resp.ErrorCode = protocol.Code(err)
		resp.ErrorMessage = protocol.Message(kafka.Errorf(kerr.TypedErrorForCode(resp.ErrorCode),
			"The update failed for all features since the following feature had an error: %s",
			*cmp.Or(protocol.Message(err), new(err.Error()))))
		return Result{Response: resp}
	}
	if req.Version <= 1 {
		for _, update := range req.FeatureUpdates {
			r := kmsg.NewUpdateFeaturesResponseResult()
			r.Feature = update.Feature
			resp.Results = append(resp.Results, r)
		}
	}
	if req.ValidateOnly {
		records = nil
	}
	return Result{Records: records, Response: resp, Atomic: true}
}

func (c *Core) updateFeatures(req *kmsg.UpdateFeaturesRequest) ([]metadata.Record, error) {
	proposedVersion := c.metadataVersion()
	for _, update := range req.FeatureUpdates {
		if update.Feature == metadata.FeatureMetadataVersion {
			proposedVersion = metadata.MetadataVersion(update.MaxVersionLevel)
		}
	}
	var records []metadata.Record
	for i := range req.FeatureUpdates {
		update := req.FeatureUpdates[i]
		if req.Version < 1 {
			update.UpgradeType = upgradeOnly
			if update.AllowDowngrade {
				update.UpgradeType = safeDowngrade
			}
		}
		record, err := c.updateFeature(&update, proposedVersion)
		if err != nil {
			return nil, err
		}
		if record == nil {
			continue
		}
		if update.Feature == metadata.FeatureEligibleLeaderReplicas && update.MaxVersionLevel > 0 {
			records = append(c.elrSafetyRecords(), records...)
		}
		records = append(records, record)
	}
	return records, nil
}

func (c *Core) updateFeature(
	update *kmsg.UpdateFeaturesRequestFeatureUpdate, proposedVersion metadata.MetadataVersion,
) (metadata.Record, error) {
	level := update.MaxVersionLevel
	invalid := func(reason string) error {
		return kafka.Errorf(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %s. %s",
			level, update.Feature, reason)
	}
	if update.UpgradeType < upgradeOnly || update.UpgradeType > unsafeDowngrade {
		return nil, invalid("The controller does not support the given upgrade type.")
	}
	if level < 0 {
		return nil, invalid("A feature version cannot be less than 0.")
	}
	if reason := c.unsupportedReason(update.Feature, level); reason != "" {
		return nil, invalid(reason)
	}
	current := c.finalizedLevel(update.Feature)
	switch {
	case level < current && update.UpgradeType == upgradeOnly:
		return nil, invalid("Can't downgrade the version of this feature without setting the upgrade type to either " +
			"safe or unsafe downgrade.")
	case level > current && update.UpgradeType != upgradeOnly:
		return nil, invalid("Can't downgrade to a newer version.")
	case update.Feature == metadata.FeatureMetadataVersion:
		return c.updateMetadataVersion(metadata.MetadataVersion(level), update.UpgradeType == unsafeDowngrade)
	case update.Feature == metadata.FeatureKRaftVersion && level < current:
		return nil, invalid("Can't downgrade the version of this feature.")
	case update.Feature == metadata.FeatureKRaftVersion:
		return nil, nil // The quorum stores this feature in a control record.
	}
	feature, known := metadata.LookupFeature(update.Feature)
	if !known {
		return nil, invalid("Feature " + update.Feature + " not found.")
	}
	if needs := feature.RequiredMetadataVersion(level); level >= 1 && proposedVersion < needs {
		return nil, invalid(update.Feature + " could not be set to " + strconv.Itoa(int(level)) +
			" because it depends on " +
			metadata.FeatureMetadataVersion + " level " + strconv.Itoa(int(needs)))
	}
	return &metadata.FeatureLevelRecord{Name: update.Feature, Level: level}, nil
}

// finalizedLevel returns the current level of a feature. The level of kraft.version comes from the control records of
// the log.
func (c *Core) finalizedLevel(feature string) int16 {
	if feature == metadata.FeatureKRaftVersion {
		return c.kraftVersion
	}
	return c.image.Feature(feature)
}

// unsupportedReason returns a message that names a node which does not support the level, or "" if all nodes support
// it.
func (c *Core) unsupportedReason(feature string, level int16) string {
	local, _ := metadata.LookupFeature(feature)
	own := metadata.FeatureRange{Name: feature, Min: local.Min, Max: local.Max}
	if reason := checkRange(own, level, "Local controller "+strconv.Itoa(int(c.options.NodeID))); reason != "" {
		return reason
	}
	for b := range c.image.Brokers() {
		if reason := checkRange(rangeOf(b.Features, feature), level, "Broker "+strconv.Itoa(int(b.ID))); reason != "" {
			return reason
		}
	}
	if !c.metadataVersion().ControllerRegistrationSupported() {
		return ""
	}
	for controller := range c.image.Controllers() {
		if controller.ID == c.options.NodeID {
			continue
		}
		reason := checkRange(rangeOf(controller.Features, feature), level,
			"Controller "+strconv.Itoa(int(controller.ID)))
		if reason != "" {
			return reason
		}
	}
	for _, id := range c.voters {
		if id != c.options.NodeID && c.image.Controller(id) == nil {
			return "controller " + strconv.Itoa(int(id)) + " has not registered, and may not support this feature"
		}
	}
	return ""
}

// rangeOf returns the range of levels that a node supports for a feature. It is 0 to 0 if the node does not list the
// feature.
func rangeOf(features []metadata.FeatureRange, name string) metadata.FeatureRange {
	for _, f := range features {
		if f.Name == name {
			return f
		}
	}
	return metadata.FeatureRange{Name: name}
}

func checkRange(f metadata.FeatureRange, level int16, node string) string {
	switch {
	case level >= f.Min && level <= f.Max:
		return ""
	case f.Max == 0:
		return node + " does not support this feature."
	case f.Min == f.Max:
		return node + " only supports versions " + strconv.Itoa(int(f.Min))
	default:
		return node + " only supports versions " + strconv.Itoa(int(f.Min)) + "-" + strconv.Itoa(int(f.Max))
	}
}

func (c *Core) updateMetadataVersion(next metadata.MetadataVersion, unsafe bool) (metadata.Record, error) {
	current := c.metadataVersion()
	invalid := func(reason string) error {
		return kafka.Errorf(kerr.InvalidUpdateVersion, "Unsupported metadata.version downgrade from %d to %d. %s",
			current, next, reason)
	}
	switch {
	case next < current && current.MetadataChangedSince(next) && unsafe:
		return nil, invalid("Unsafe metadata downgrade is not supported in this version.")
	case next < current && current.MetadataChangedSince(next):
		return nil, invalid("Refusing to perform the requested downgrade because it might delete metadata information.")
	}
	c.log.Warn("Changing metadata.version", "from", current, "to", next)
	return &metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, Level: int16(next)}, nil
}

// elrSafetyRecords returns the records that make min.insync.replicas the same on all brokers before eligible leader
// replicas are enabled.
func (c *Core) elrSafetyRecords() []metadata.Record {
	var records []metadata.Record
	if _, ok := c.image.Config(clusterResource)[minInSyncReplicas]; !ok {
		records = append(records, clusterConfigRecord(minInSyncReplicas, c.staticMinInSyncReplicas()))
	}
	for resource, configs := range c.image.Configs() {
		if _, ok := configs[minInSyncReplicas]; ok && resource.Type == metadata.ResourceBroker && resource.Name != "" {
			records = append(records, &metadata.ConfigRecord{
				ResourceType: resource.Type,
				ResourceName: resource.Name,
				Name:         minInSyncReplicas,
			})
		}
	}
	return records
}
