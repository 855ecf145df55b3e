package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// retryBackoff is the first pause after a failed request; it doubles up to
// maxRetryBackoff.
const (
	retryBackoff    = 50 * time.Millisecond
	maxRetryBackoff = time.Second
)

// Metadata is the broker's own copy of the cluster's metadata.
type Metadata interface {
	// PublishedOffset returns the last offset that every part of the broker has
	// seen; -1 at first.
	PublishedOffset() kafka.Offset
	// WaitOffset returns when that has reached offset, or with ctx's error.
	WaitOffset(ctx context.Context, offset kafka.Offset) error
	// Image gives what is committed, which may be further than what is published.
	Image() *metadata.Image
}

// Listener is where clients and other brokers reach this broker.
type Listener struct {
	Name string
	Host string
	Port uint16
	// SecurityProtocol is Kafka's id: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
	SecurityProtocol int16
}

// Options says who the broker is.
type Options struct {
	NodeID    kafka.NodeID
	ClusterID string
	Rack      *string
	Listeners []Listener
	// LogDirs are the ids of the usable log directories.
	LogDirs []kafka.UUID
	// PreviousBrokerEpoch is the epoch of the last clean shutdown, -1 after an
	// unclean one: only then do replicas count as complete (KIP-966).
	PreviousBrokerEpoch kafka.BrokerEpoch
	Controller          channel.Controller
	Metadata            Metadata
	// Stalled, if not nil, says why the cluster's metadata go on without this broker, if they do.
	Stalled func() error
	// HeartbeatInterval is broker.heartbeat.interval.ms, SessionTimeout
	// broker.session.timeout.ms, RegistrationTimeout
	// initial.broker.registration.timeout.ms.
	HeartbeatInterval, SessionTimeout, RegistrationTimeout time.Duration
	Logger                                                 *slog.Logger
}

// Lifecycle is the broker's standing with the controller. Its methods may be
// called from any goroutine.
type Lifecycle struct {
	o            Options
	incarnation  kafka.UUID
	epoch        atomic.Int64
	stale        atomic.Bool
	stalledSince time.Time // Zero while the metadata are followed. It belongs to Run.

	mu      sync.Mutex // Guards the fields below.
	ready   bool       // The broker wants to serve.
	leaving bool       // The broker wants to stop.
	fenced  bool       // As the controller said last.
	lost    error      // The refusal by which the registration was lost.
	refusal error      // What the last attempt to register came to.
	offline []kafka.UUID
	// logReports returns the reports for the next heartbeat; nil until the logs are open.
	logReports func() []logreport.Report

	wake chan struct{} // Capacity 1: heartbeat now.
	// beating holds a token while a heartbeat is under way. One at a time, or one
	// from before the broker was ready could arrive after the one that says so, and
	// fence it again until the next interval.
	beating chan struct{}
}

// New returns the lifecycle of a broker that is not registered yet.
func New(o Options) *Lifecycle {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	l := &Lifecycle{o: o, incarnation: kafka.NewUUID(), fenced: true, wake: make(chan struct{}, 1), beating: make(chan struct{}, 1)}
	l.epoch.Store(-1)
	return l
}

// BrokerEpoch returns the epoch of this incarnation; -1 before Register.
func (l *Lifecycle) BrokerEpoch() kafka.BrokerEpoch { return kafka.BrokerEpoch(l.epoch.Load()) }

// IncarnationID identifies this process.
func (l *Lifecycle) IncarnationID() kafka.UUID { return l.incarnation }

// Fenced reports whether the controller keeps clients away from this broker.
func (l *Lifecycle) Fenced() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fenced
}

// Lost returns the refusal by which this incarnation has learnt that the controller
// does not know it any more, nil while it does: it was unregistered, or another
// incarnation has its id. Only a restart brings the broker back.
func (l *Lifecycle) Lost() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost
}

// Register registers this incarnation, fenced, and returns once the broker's own
// metadata has the registration. It tries until RegistrationTimeout; refusals that
// waiting does not hint are returned at once.
func (l *Lifecycle) Register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.o.RegistrationTimeout)
	defer cancel()
	backoff := retryBackoff
	for again := false; ; {
		resp, err := l.o.Controller.RegisterBroker(ctx, l.registration())
		l.noteRefusal(err)
		switch {
		case err == nil:
			l.epoch.Store(resp.BrokerEpoch)
			l.o.Logger.Info("Registered broker", "brokerId", int32(l.o.NodeID), "brokerEpoch", resp.BrokerEpoch, "incarnationId", l.incarnation.String())
			// The epoch is at most the offset of the registration.
			return l.o.Metadata.WaitOffset(ctx, kafka.Offset(resp.BrokerEpoch))
		case !retriable(err):
			return fmt.Errorf("register broker %d: %w", l.o.NodeID, err)
		}
		duplicate := errors.Is(err, kerr.DuplicateBrokerRegistration)
		if duplicate {
			l.retirePredecessor(ctx)
		}
		switch {
		case !duplicate:
			l.o.Logger.Warn("Registering the broker failed, trying again", "err", err)
		case !again:
			// To come back as the last incarnation is no way out: Apache Kafka's controller lets it in at
			// once, but leaves it in its controlled shutdown, without new partitions.
			l.o.Logger.Info("Waiting for the session of the last broker with this id to end", "brokerId", int32(l.o.NodeID), "err", err,
				"cause", "this node was stopped less than broker.session.timeout.ms ago, or another one has the same node.id")
			again = true
		}
		if !backOff(ctx, &backoff) {
			return l.giveUp(ctx, err)
		}
	}
}

// giveUp says why Register has ended with ctx, after that refusal.
func (l *Lifecycle) giveUp(ctx context.Context, refusal error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return fmt.Errorf("register broker %d: %w: %w", l.o.NodeID, ctx.Err(), refusal)
	}
	if b := l.o.Metadata.Image().Broker(l.o.NodeID); b != nil && len(b.Endpoints) > 0 && errors.Is(refusal, kerr.DuplicateBrokerRegistration) {
		refusal = fmt.Errorf("%w The broker at %s, port %d, has it: give this one another node.id, and empty log.dirs", refusal, b.Endpoints[0].Host, b.Endpoints[0].Port)
	}
	return fmt.Errorf("register broker %d: no success within %v: %w", l.o.NodeID, l.o.RegistrationTimeout, refusal)
}

func (l *Lifecycle) noteRefusal(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refusal = err
}

// Refusal gives why Register has not succeeded yet; nil if it is under way or has.
func (l *Lifecycle) Refusal() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refusal
}

func (l *Lifecycle) registration() *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = req.MaxVersion()
	req.BrokerID, req.ClusterID, req.IncarnationID, req.Rack = int32(l.o.NodeID), l.o.ClusterID, l.incarnation, l.o.Rack
	req.PreviousBrokerEpoch = int64(l.o.PreviousBrokerEpoch)
	for _, listener := range l.o.Listeners {
		to := kmsg.NewBrokerRegistrationRequestListener()
		to.Name, to.Host, to.Port, to.SecurityProtocol = listener.Name, listener.Host, listener.Port, listener.SecurityProtocol
		req.Listeners = append(req.Listeners, to)
	}
	for _, f := range metadata.SupportedFeatures() {
		feature := kmsg.NewBrokerRegistrationRequestFeature()
		feature.Name, feature.MinSupportedVersion, feature.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, feature)
	}
	for _, dir := range l.o.LogDirs {
		req.LogDirs = append(req.LogDirs, dir)
	}
	return req
}

// retriable reports whether a registration may succeed later.
func retriable(err error) bool {
	for _, final := range []error{
		kerr.InconsistentClusterID, kerr.InvalidRegistration, kerr.UnsupportedVersion, kerr.BrokerIDNotRegistered,
		kerr.ClusterAuthorizationFailed, kerr.InvalidRequest,
	} {
		if errors.Is(err, final) {
			return false
		}
	}
	return !errors.Is(err, context.Canceled)
}

// backOff waits for the backoff and doubles it; false means that ctx has ended.
func backOff(ctx context.Context, backoff *time.Duration) bool {
	d := *backoff
	*backoff = min(2*d, maxRetryBackoff)
	return pause.For(ctx, d) == nil
}

// Unfence says that the broker is ready to serve, and returns when the controller
// has unfenced it. Run need not have begun.
func (l *Lifecycle) Unfence(ctx context.Context) error {
	l.mu.Lock()
	l.ready = true
	l.mu.Unlock()
	backoff := retryBackoff
	for {
		seen := l.o.Metadata.PublishedOffset()
		resp, err := l.heartbeat(ctx)
		switch {
		case err == nil && !resp.IsFenced:
			l.o.Logger.Info("The broker has been unfenced", "brokerId", int32(l.o.NodeID), "brokerEpoch", l.epoch.Load())
			return l.waitUnfenced(ctx)
		case err == nil && !resp.IsCaughtUp:
			if err := l.o.Metadata.WaitOffset(ctx, seen+1); err != nil {
				return fmt.Errorf("unfence broker %d: %w", l.o.NodeID, err)
			}
			continue
		case errors.Is(err, kerr.StaleBrokerEpoch):
			return fmt.Errorf("unfence broker %d: %w", l.o.NodeID, err)
		}
		if !backOff(ctx, &backoff) {
			return fmt.Errorf("unfence broker %d: %w", l.o.NodeID, errors.Join(ctx.Err(), err))
		}
	}
}

// waitUnfenced returns when the broker's own metadata says that it is unfenced: the first
// client is to find what that has changed.
func (l *Lifecycle) waitUnfenced(ctx context.Context) error {
	for {
		image := l.o.Metadata.Image()
		wanted := image.Offset()
		b := image.Broker(l.o.NodeID)
		unfenced := b != nil && !b.Fenced
		if !unfenced {
			wanted++
		}
		if err := l.o.Metadata.WaitOffset(ctx, wanted); err != nil {
			return fmt.Errorf("follow the metadata of broker %d: %w", l.o.NodeID, err)
		}
		if unfenced {
			return nil
		}
	}
}

// Run keeps the session until ctx ends. Failures are logged and tried again at
// the next interval, or earlier if the session is at stake.
//
// Differs from Kafka: after STALE_BROKER_EPOCH there are no more heartbeats, since no
// later one can have another answer: broker epochs do not come back.
func (l *Lifecycle) Run(ctx context.Context) error {
	timer := time.NewTimer(l.o.HeartbeatInterval)
	defer timer.Stop()
	backoff := retryBackoff
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-l.wake:
		}
		l.checkMetadata()
		wait := l.o.HeartbeatInterval
		_, err := l.heartbeat(ctx)
		switch {
		case err == nil:
			backoff = retryBackoff
		case errors.Is(err, kerr.StaleBrokerEpoch):
			l.logLost(err)
			<-ctx.Done()
			return nil
		case ctx.Err() == nil:
			l.o.Logger.Warn("The heartbeat to the controller failed", "brokerId", int32(l.o.NodeID), "err", err)
			wait = min(backoff, wait)
			backoff = min(2*backoff, maxRetryBackoff)
		}
		timer.Reset(wait)
	}
}

func (l *Lifecycle) logLost(err error) {
	l.o.Logger.Error("The broker is not registered any more and gets no clients", "brokerId", int32(l.o.NodeID), "brokerEpoch", l.epoch.Load(), "err", err,
		"cause", "it was unregistered (UnregisterBroker) while it was running, or another process with the same node.id has registered",
		"hint", "restart this node and it registers anew, or stop it if it was to leave the cluster; of two nodes with one node.id give one another")
}

// SetOfflineDirs says which log directories have failed; the controller hears of
// it at once and leads their partitions elsewhere.
func (l *Lifecycle) SetOfflineDirs(dirs []kafka.UUID) {
	l.mu.Lock()
	l.offline = dirs
	l.mu.Unlock()
	l.Wake()
}

// ReportLogs makes every later heartbeat carry what reports returns. That function must not block.
func (l *Lifecycle) ReportLogs(reports func() []logreport.Report) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.logReports = reports
}

// Wake makes Run send a heartbeat now instead of at the next interval. It does not block.
func (l *Lifecycle) Wake() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// ControlledShutdown asks the controller to lead this broker's partitions
// elsewhere, and returns when it may stop. With ctx's error it may stop too, less
// cleanly for clients. From now on Run's heartbeats say the same, so that a broker
// that may stop is not led back.
func (l *Lifecycle) ControlledShutdown(ctx context.Context) error {
	if l.epoch.Load() < 0 {
		return nil // Never registered.
	}
	l.mu.Lock()
	l.leaving = true
	l.mu.Unlock()
	backoff := time.Millisecond
	for {
		seen := l.o.Metadata.PublishedOffset()
		resp, err := l.heartbeat(ctx)
		switch {
		case err == nil && resp.ShouldShutdown:
			return nil
		case errors.Is(err, kerr.StaleBrokerEpoch):
			return nil // Unregistered, or replaced: nothing of ours is left.
		case err == nil:
			// What the controller has just decided may be all there was to wait for.
			waitCtx, cancel := context.WithTimeout(ctx, backoff)
			_ = l.o.Metadata.WaitOffset(waitCtx, seen+1)
			cancel()
		}
		if !backOff(ctx, &backoff) {
			return fmt.Errorf("controlled shutdown of broker %d: %w", l.o.NodeID, errors.Join(ctx.Err(), err))
		}
	}
}

// heartbeat sends one heartbeat, after any that is under way, and notes what the
// controller says.
func (l *Lifecycle) heartbeat(ctx context.Context) (*kmsg.BrokerHeartbeatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, l.o.SessionTimeout)
	defer cancel()
	select {
	case l.beating <- struct{}{}:
		defer func() { <-l.beating }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = req.MaxVersion()
	req.BrokerID, req.BrokerEpoch = int32(l.o.NodeID), l.epoch.Load()
	req.CurrentMetadataOffset = int64(l.o.Metadata.PublishedOffset())
	l.mu.Lock()
	req.WantFence, req.WantShutdown = !l.ready || l.Stale(), l.leaving
	for _, dir := range l.offline {
		req.OfflineLogDirs = append(req.OfflineLogDirs, dir)
	}
	logReports := l.logReports
	l.mu.Unlock()
	if logReports != nil {
		logreport.Attach(req, logReports())
	}
	resp, err := l.o.Controller.BrokerHeartbeat(ctx, req)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err == nil:
		l.fenced = resp.IsFenced
	case errors.Is(err, kerr.StaleBrokerEpoch):
		l.fenced, l.lost = true, err
	}
	return resp, err
}
