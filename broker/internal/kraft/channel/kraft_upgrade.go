package channel

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// upgradesKRaftVersion reports whether req converts the static quorum to a dynamic one.
func (l *Local) upgradesKRaftVersion(req *kmsg.UpdateFeaturesRequest) bool {
	return l.quorum.KRaftVersion() == 0 &&
		slices.ContainsFunc(req.FeatureUpdates, func(u kmsg.UpdateFeaturesRequestFeatureUpdate) bool {
			return u.Feature == metadata.FeatureKRaftVersion && u.MaxVersionLevel > 0
		})
}

// upgradeKRaftVersion handles an UpdateFeatures request that includes the upgrade of kraft.version (KIP-853). It makes
// all checks before it changes anything. The other features are committed first, because the quorum stores
// kraft.version in a control batch of its own.
func (l *Local) upgradeKRaftVersion(ctx context.Context, req *kmsg.UpdateFeaturesRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, changeVotersTimeout)
	defer cancel()
	update := func(validateOnly bool) (*kmsg.UpdateFeaturesResponse, error) {
		changed := *req
		changed.ValidateOnly = validateOnly
		op := bind((*controller.Core).UpdateFeatures, &changed)
		return runOperation[*kmsg.UpdateFeaturesResponse](ctx, l.quorum, 0, op)
	}
	resp, err := update(true)
	if err != nil || resp.ErrorCode != 0 {
		return resp, err
	}
	if l.DescribeVoters == nil {
		return nil, kafka.Errorf(kerr.InvalidUpdateVersion, "This controller cannot upgrade kraft.version.")
	}
	voters, err := l.DescribeVoters(ctx)
	if err != nil {
		resp.Results = nil
		err = kafka.Errorf(kerr.InvalidUpdateVersion, "Cannot upgrade kraft.version: %v.", err)
		resp.ErrorCode = protocol.Code(err)
		resp.ErrorMessage = protocol.Message(err)
		return resp, nil
	}
	if req.ValidateOnly {
		return resp, nil
	}
	if resp, err = update(false); err != nil || resp.ErrorCode != 0 {
		return resp, err
	}
	if err := l.quorum.UpgradeKRaftVersion(ctx, voters); err != nil {
		return nil, err
	}
	return resp, nil
}
