package tiering

import (
	"context"
	"errors"
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// claimByBroker2 lets another broker claim a store for this cluster.
func (f *fixture) claimByBroker2(id string) {
	view := metadata.StoreView{Owner: thisCluster.String(), ID: id, URL: "file:///elsewhere"}
	f.Apply(metadata.StoreClaim{StoreView: view, Brokers: []kafka.NodeID{2}}.Record())
}

func TestBrokerWritesOnlyToTheClaimedStore(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		f.claimByBroker2("theirs")
		f.wantError(f.m.ConfirmOwner(f.t.Context()), ownerKey(1)+" is missing")
		f.putOwner(1, ownerObject{owner: thisCluster})
		f.wantError(f.m.ConfirmOwner(f.t.Context()), "has claimed a different one at file:///elsewhere")
		f.claimByBroker2(legacyClaimID)
		f.ok(f.m.ConfirmOwner(f.t.Context()))
		f.want("brokers", f.Replicas.Image().StoreClaim().Brokers, "[2 1]")
	})
}

func TestClaimIsOptionalOnlyIfTheControllerIsTooOld(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		result := errInjected
		f.m.opts.ReportView = func(context.Context, metadata.StoreView) error { return result }
		f.wantIs(f.m.ConfirmOwner(f.t.Context()), errInjected)
		f.wantIs(f.m.CheckWritable(), errUnchecked)
		result = errors.ErrUnsupported
		f.ok(f.m.ConfirmOwner(f.t.Context()))
		result = errInjected
		f.ok(f.m.ConfirmOwner(f.t.Context()))
		f.m.claim.unsupportedAtMs.Add(-reportRetryDelay.Milliseconds())
		f.wantIs(f.m.ConfirmOwner(f.t.Context()), errInjected)
	})
}

func TestOnlyAChangedClaimStartsACheckOfTheOwner(t *testing.T) {
	withTopic(t, func(f *fixture) {
		claim := f.Replicas.Image().StoreClaim()
		for want, id := range []string{claim.ID, "new"} {
			claim.ID = id
			delta := metadata.NewDelta(f.Replicas.Image())
			f.ok(delta.Replay(claim.Record()))
			f.m.Follow(delta, delta.Apply(100, 1))
			f.want("signals", len(f.m.claim.appeared), want)
		}
	})
}

func TestCheckSharedNeedsAReportOfEachBrokerThatCanSendOne(t *testing.T) {
	withNewCluster(t, func(f *fixture) {
		f.followMetadata()
		features := []metadata.FeatureRange{{Name: extension.StoreViewFeature}}
		f.Apply(&metadata.RegisterBrokerRecord{BrokerID: 2, Features: features},
			&metadata.RegisterBrokerRecord{BrokerID: 3, Features: features, Fenced: true})
		f.ok(CheckShared(f.Replicas.Image()))
		f.claimByBroker2("theirs")
		f.ok(CheckShared(f.Replicas.Image()))
		f.Apply(&metadata.RegisterBrokerRecord{BrokerID: 4, Features: features})
		f.wantError(CheckShared(f.Replicas.Image()), "broker 4 has not confirmed")
	})
}
