package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/extension"
)

// The owner objects show that a store has one cluster, but not that the cluster has one store. Brokers with different
// stores would each create an owner object in their own. Such an object therefore has a random ID, and each broker
// reports the ID that it sees to the controller. The first report becomes the cluster's metadata.StoreClaim. A broker
// writes only to the store of that claim.

const (
	// legacyClaimID stands for the ID in an owner object of Moldau 0.3, which has none.
	legacyClaimID = "0.3"
	// reportTimeout limits the wait for the controller. reportRetryDelay is the time between two reports to a
	// controller that does not support them.
	reportTimeout, reportRetryDelay = 10 * time.Second, time.Minute
)

var errWrongStore = errors.New("is not the store that this cluster uses")

// claimState is what a broker knows about the cluster's claim.
type claimState struct {
	// isConfirmed is true once the broker's store has matched the claim, or if the controller cannot record a claim.
	isConfirmed atomic.Bool
	// unsupportedAtMs is the Unix time at which a controller has last ignored a report.
	unsupportedAtMs atomic.Int64
	// appeared signals that another store has been claimed. It has capacity 1.
	appeared chan struct{}
}

func (o owner) String() string { return o.ClusterID + "/" + o.MetadataTopicID }

// followClaim makes the broker look for a store as soon as it is claimed, because diskless topics wait for that.
func (m *Manager) followClaim(delta *metadata.Delta, image *metadata.Image) {
	if len(delta.Configs()) > 0 && image.StoreClaim().ID != delta.Base().StoreClaim().ID {
		select {
		case m.claim.appeared <- struct{}{}:
		default:
		}
	}
}

// confirmClaim reports the store to the controller, unless the claim already reflects it. id is empty if the store has
// no owner object of this cluster. If id is set and differs from the claimed store, it returns an error.
func (m *Manager) confirmClaim(ctx context.Context, self owner, id string) error {
	view := metadata.StoreView{Owner: self.String(), ID: id, URL: m.opts.Store.String()}
	if _, isNew := m.opts.Image().StoreClaim().With(m.opts.NodeID, view); isNew {
		if err := m.reportView(ctx, view); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return fmt.Errorf("compare the store with that of the other brokers: %w", err)
		}
	}
	switch claim := m.opts.Image().StoreClaim(); {
	case id == "":
	case claim.Owner == view.Owner && !claim.Matches(view):
		m.claim.isConfirmed.Store(false)
		return fmt.Errorf("%v %w, because another broker has claimed a different one at %s: restart this broker with "+
			"that store; a directory must be a file system that all brokers share", m.opts.Store, errWrongStore,
			claim.URL)
	default:
		m.claim.isConfirmed.Store(true)
	}
	return nil
}

func (m *Manager) reportView(ctx context.Context, view metadata.StoreView) error {
	if time.Since(time.UnixMilli(m.claim.unsupportedAtMs.Load())) < reportRetryDelay {
		return errors.ErrUnsupported
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	err := m.opts.ReportView(ctx, view)
	if errors.Is(err, errors.ErrUnsupported) {
		m.claim.unsupportedAtMs.Store(time.Now().UnixMilli())
	}
	return err
}

// CheckShared returns an error if an unfenced broker is not known to reach the claimed store. A record that is only in
// the store could then be unreadable on an in-sync replica. CheckShared returns nil until a store is claimed.
func CheckShared(image *metadata.Image) error {
	claim := image.StoreClaim()
	for b := range image.Brokers() {
		if claim.ID != "" && !b.Fenced && b.Supports(extension.StoreViewFeature) &&
			!slices.Contains(claim.Brokers, b.ID) {
			return fmt.Errorf("broker %d has not confirmed that it uses the store %s: give all brokers the same store",
				b.ID, claim.URL)
		}
	}
	return nil
}
