package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// UpgradeType is the direction in which a FeatureUpdate may change levels (KIP-778).
type UpgradeType int8

// These constants are the values of UpgradeType in an UpdateFeatures request.
const (
	Upgrade         UpgradeType = 1
	SafeDowngrade   UpgradeType = 2
	UnsafeDowngrade UpgradeType = 3
)

// FeatureUpdate is a request to change the finalized levels of features.
type FeatureUpdate struct {
	// Levels maps the name of each feature to its new level. The level 0 disables a feature.
	Levels map[string]int16
	Type   UpgradeType
	// DryRun makes the controller only validate the update.
	DryRun bool
}

// Send sends the update to a broker or a controller, and returns the error of each feature, which is nil on success.
func (u FeatureUpdate) Send(ctx context.Context, to kmsg.Requestor, timeoutMillis int32) (map[string]error, error) {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.TimeoutMillis = timeoutMillis
	req.ValidateOnly = u.DryRun
	for _, name := range sorts.SortedKeys(u.Levels) {
		req.FeatureUpdates = append(req.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{
			Feature:         name,
			MaxVersionLevel: u.Levels[name],
			UpgradeType:     int8(u.Type),
		})
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	errs := map[string]error{}
	for name := range u.Levels {
		errs[name] = client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
	}
	for _, result := range resp.Results {
		errs[result.Feature] = cmp.Or(errs[result.Feature], client.ExplainCode(result.ErrorCode, result.ErrorMessage))
	}
	return errs, nil
}

// FeatureChange is the change of one feature's level. The level 0 means that the feature is disabled.
type FeatureChange struct {
	Feature string `json:"feature"`
	From    int16  `json:"from"`
	To      int16  `json:"to"`
}

// UpdateFeatures changes feature levels, and waits until the brokers use them. It returns the changes sorted by
// feature, without the features that already have their level. A controller of Moldau, or of Apache Kafka 4.0 or later,
// makes all changes or none.
func (cl *Client) UpdateFeatures(ctx context.Context, u FeatureUpdate) (_ []FeatureChange, err error) {
	defer convertError(&err)
	features, err := cl.ListFeatures(ctx)
	if err != nil {
		return nil, err
	}
	changes, err := featureChanges(features, u)
	if err != nil || len(changes) == 0 {
		return changes, err
	}
	u.Levels = map[string]int16{}
	for _, change := range changes {
		u.Levels[change.Feature] = change.To
	}
	errs, err := u.Send(ctx, cl.kgo, cl.timeoutMillis())
	for _, change := range changes {
		err = cmp.Or(err, errs[change.Feature])
	}
	if err != nil {
		return nil, fmt.Errorf("update the features: %w", err)
	}
	if !u.DryRun {
		cl.AwaitMetadata(ctx)
	}
	return changes, nil
}

// featureChanges compares the update with the current features, and rejects unknown names and the wrong direction.
func featureChanges(features []Feature, u FeatureUpdate) ([]FeatureChange, error) {
	changes := []FeatureChange{}
	for _, name := range sorts.SortedKeys(u.Levels) {
		i := slices.IndexFunc(features, func(f Feature) bool { return f.Feature == name })
		if i < 0 {
			return nil, withHint(notFoundf("there is no feature %q", name), "'moldau cluster features' lists them")
		}
		switch from, to := features[i].FinalizedLevel(), u.Levels[name]; {
		case to < from && u.Type == Upgrade:
			return nil, withHint(invalidf("%s is at level %d, so level %d is not an upgrade", name, from, to),
				"use 'moldau cluster features downgrade'")
		case to > from && u.Type != Upgrade:
			return nil, withHint(invalidf("%s is at level %d, so level %d is not a downgrade", name, from, to),
				"use 'moldau cluster features upgrade'")
		case to != from:
			changes = append(changes, FeatureChange{Feature: name, From: from, To: to})
		}
	}
	return changes, nil
}

// FinalizedLevel returns the level that the cluster uses, or 0 if the feature is disabled.
func (f *Feature) FinalizedLevel() int16 { return *cmp.Or(f.Level, new(int16)) }
