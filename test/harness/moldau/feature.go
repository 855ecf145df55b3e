package moldau

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These constants are the upgrade types of an UpdateFeatures request.
const (
	Upgrade       int8 = 1
	SafeDowngrade int8 = 2
)

// SetFeature sets a feature level through a broker. It returns an error until that broker advertises the new level in
// ApiVersions, so the caller should retry.
func SetFeature(ctx context.Context, broker kmsg.Requestor, name string, level int16, upgradeType int8) error {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{
		Feature:         name,
		MaxVersionLevel: level,
		UpgradeType:     upgradeType,
	}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	versions, err := (&kmsg.ApiVersionsRequest{
		ClientSoftwareName:    "test",
		ClientSoftwareVersion: "1",
		NodeID:                -1,
	}).RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	advertised := int16(0)
	for _, f := range versions.FinalizedFeatures {
		if f.Name == name {
			advertised = f.MaxVersionLevel
		}
	}
	if advertised != level || resp.ErrorCode != 0 || versions.ErrorCode != 0 {
		return fmt.Errorf("%s is at level %d, want %d; error codes %d (UpdateFeatures) and %d (ApiVersions)",
			name, advertised, level, resp.ErrorCode, versions.ErrorCode)
	}
	return nil
}
