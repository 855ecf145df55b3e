package lifecycle

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// ErrDecommissioned indicates that the node is not registered because it has been decommissioned.
var ErrDecommissioned = errors.New("this node has been decommissioned and can be stopped")

// isRefusedAsDecommissioned reports whether err is the controller's response to the registration of a decommissioned
// node.
func isRefusedAsDecommissioned(err error) bool { return errors.Is(err, kerr.PolicyViolation) }

func (o *Options) logDecommissioned() {
	o.Logger.Warn("This node has been decommissioned and can be stopped", "node.id", int32(o.NodeID),
		"hint", fmt.Sprintf("to use it again, run 'moldau cluster decommission --cancel %d'; "+
			"the node then rejoins without a restart", o.NodeID))
}

// RegisterAfterDecommission continues a Register that has returned ErrDecommissioned. It waits without a timeout until
// the decommission is canceled.
func (l *Lifecycle) RegisterAfterDecommission(ctx context.Context) error {
	l.o.logDecommissioned()
	for {
		if err := pause.For(ctx, retryBackoff.Max); err != nil {
			return fmt.Errorf("register broker %d: %w", l.o.NodeID, err)
		}
		if err := l.Register(ctx); !errors.Is(err, ErrDecommissioned) {
			return err
		}
	}
}

// awaitImage blocks until the local metadata meets the condition, or ctx is done.
func (o *Options) awaitImage(ctx context.Context, condition func(*metadata.Image) bool) error {
	for {
		image := o.Metadata.Image()
		if condition(image) {
			return nil
		}
		if err := o.Metadata.WaitOffset(ctx, image.Offset()+1); err != nil {
			return err
		}
	}
}

func (o *Options) isDecommissioning(image *metadata.Image) bool {
	return image.IsDecommissioning(o.NodeID)
}

// awaitCancellation blocks until the node has no decommission, or ctx is done.
func (o *Options) awaitCancellation(ctx context.Context) error {
	return o.awaitImage(ctx, func(image *metadata.Image) bool { return !o.isDecommissioning(image) })
}

// lostToDecommission reports whether a decommission is the reason why the controller no longer knows this broker's
// epoch. A broker that was disconnected learns of its decommission only from the metadata that follows, so
// lostToDecommission waits for that metadata for at most one session timeout.
func (l *Lifecycle) lostToDecommission(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, l.o.SessionTimeout)
	defer cancel()
	epoch := l.BrokerEpoch()
	// Ignore a timeout, and decide with the metadata that is available.
	_ = l.o.awaitImage(ctx, func(image *metadata.Image) bool {
		b := image.Broker(l.o.NodeID)
		return l.leaving.Load() || b == nil || b.Epoch != epoch
	})
	if l.o.isDecommissioning(l.o.Metadata.Image()) {
		l.leaving.Store(true)
	}
	return l.leaving.Load()
}

// rejoin handles the loss of the broker's registration, which the controller has reported with the error lost. If the
// broker was decommissioned, rejoin waits until that is canceled and registers the broker again. Otherwise it waits
// until ctx is done.
func (l *Lifecycle) rejoin(ctx context.Context, lost error) error {
	if !l.lostToDecommission(ctx) || l.isReplaced() {
		l.logLost(lost)
		<-ctx.Done()
		return ctx.Err()
	}
	l.setLostErr(ErrDecommissioned)
	l.o.logDecommissioned()
	if err := l.o.awaitCancellation(ctx); err != nil {
		return err
	}
	if l.isReplaced() {
		// The decommission has ended because a new node has taken the ID.
		l.setLostErr(lost)
		return l.rejoin(ctx, lost)
	}
	l.o.Logger.Info("The decommission of this node was canceled, so the broker registers again")
	err := l.Register(ctx)
	if errors.Is(err, ErrDecommissioned) {
		err = l.RegisterAfterDecommission(ctx)
	}
	if err != nil {
		return err
	}
	l.setLostErr(nil)
	l.TriggerHeartbeat()
	return nil
}

// isReplaced reports whether another process is registered with this broker's ID.
func (l *Lifecycle) isReplaced() bool {
	b := l.o.Metadata.Image().Broker(l.o.NodeID)
	return b != nil && b.IncarnationID != l.incarnation
}

func (l *Lifecycle) setLostErr(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lostErr = err
}

// MaintainController registers this node as a controller (see RegisterController), and registers it again whenever a
// decommission of the node is canceled. It returns when ctx is done or a registration fails for good.
func MaintainController(ctx context.Context, o Options, incarnation kafka.UUID) error {
	for {
		if err := RegisterController(ctx, o, incarnation); err != nil {
			return err
		}
		err := o.awaitImage(ctx, func(image *metadata.Image) bool {
			d := image.Decommission(o.NodeID)
			return d != nil && d.AppliesTo(o.Directories...)
		})
		if err != nil {
			return err
		}
		complete := false
		err = o.awaitImage(ctx, func(image *metadata.Image) bool {
			d := image.Decommission(o.NodeID)
			if d != nil && d.IsComplete() && !complete {
				complete = true
				o.logDecommissioned()
			}
			return d == nil
		})
		if err != nil {
			return err
		}
	}
}
