package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// retryBackoff applies to failed requests. shutdownBackoff applies to the heartbeats of a controlled shutdown.
var (
	retryBackoff    = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}
	shutdownBackoff = backoff.Policy{Min: time.Millisecond, Max: time.Second}
)

// Metadata is the broker's local copy of the cluster metadata.
type Metadata interface {
	// PublishedOffset returns the last offset that all components of the broker have seen. It is -1 initially.
	PublishedOffset() kafka.Offset
	// WaitOffset blocks until PublishedOffset has reached offset or ctx is done.
	WaitOffset(ctx context.Context, offset kafka.Offset) error
	// Image returns the committed metadata, which may be ahead of PublishedOffset.
	Image() *metadata.Image
}

// Listener is an endpoint at which clients and other brokers reach this broker.
type Listener struct {
	Name string
	Host string
	Port uint16
	// SecurityProtocol is Kafka's ID of the protocol: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
	SecurityProtocol int16
}

// Options describes the broker and configures its Lifecycle.
type Options struct {
	// OwnFeatures are the features that depend on this broker's settings.
	OwnFeatures []metadata.Feature
	NodeID      kafka.NodeID
	ClusterID   string
	Rack        *string
	Listeners   []Listener
	// LogDirs holds the IDs of the usable log directories.
	LogDirs []kafka.UUID
	// Directories holds the IDs of all directories of the node, including that of the metadata log.
	Directories []kafka.UUID
	// PreviousBrokerEpoch is the broker epoch at the last shutdown if it was clean, and -1 otherwise. The controller
	// considers the broker's replicas complete only after a clean shutdown (KIP-966).
	PreviousBrokerEpoch kafka.BrokerEpoch
	Controller          channel.Controller
	Metadata            Metadata
	// StallError, if not nil, returns the error that keeps this broker from applying new metadata, or nil if there is
	// none.
	StallError func() error
	// HeartbeatInterval is broker.heartbeat.interval.ms, SessionTimeout is broker.session.timeout.ms, and
	// RegistrationTimeout is initial.broker.registration.timeout.ms. A RegistrationTimeout of 0 means no limit.
	HeartbeatInterval, SessionTimeout, RegistrationTimeout time.Duration
	Logger                                                 *slog.Logger
}

// Lifecycle tracks the broker's registration and session with the controller. It is safe for concurrent use.
type Lifecycle struct {
	o           Options
	incarnation kafka.UUID
	epoch       atomic.Int64
	stale       atomic.Bool
	// awaited is the metadata that shows this broker's demotion, until the broker has applied it.
	awaited atomicptr.Of[awaitedOffset]
	// leaving is set from when the broker sees its own decommission until a heartbeat succeeds without one. It
	// therefore outlasts a decommission that is canceled just after it has removed the registration.
	leaving atomic.Bool
	// stalledSince is the time at which the broker became unable to apply new metadata. It is zero while the broker can
	// apply metadata. Only Run uses it.
	stalledSince time.Time

	mu              sync.Mutex // Guards the fields below.
	ready           bool       // Whether the broker wants to be unfenced.
	shuttingDown    bool       // Whether the broker has requested a controlled shutdown.
	fenced          bool       // Whether the last heartbeat response reported the broker as fenced.
	lostErr         error      // The controller's error after the broker was unregistered or replaced, or nil.
	registrationErr error      // The error of the last registration attempt.
	offline         []kafka.UUID
	// dynamicListeners holds the endpoints in addition to o.Listeners. listenersChanged is true if the controller may
	// not have them yet.
	dynamicListeners []Listener
	listenersChanged bool
	// cordoned holds the IDs of the cordoned log directories. It is nil until a directory is cordoned for the first
	// time, so that a broker without cordons causes no metadata record.
	cordoned [][16]byte
	// logReports returns the state of the partition logs to send to the controller in the next heartbeat. It is nil
	// until the logs are open.
	logReports LogReporter
	// acknowledgedReport is the number of the last log report that the controller has acknowledged, or 0.
	acknowledgedReport int64
	// logReportsDue is the earliest time for a heartbeat that only carries new log reports.
	logReportsDue time.Time

	// newLogReports signals that there is a log report which no heartbeat has carried yet. Its capacity is 1.
	newLogReports chan struct{}

	// loadRequested signals that the controller wants a load report. Its capacity is 1. loadReport is the report for
	// the next heartbeat, or nil.
	loadRequested chan struct{}
	loadReport    atomic.Pointer[loadreport.Report]

	wake chan struct{} // Triggers an immediate heartbeat. Its capacity is 1.
	// heartbeatSem allows only one heartbeat in flight. Otherwise, a heartbeat sent before the broker was ready could
	// arrive after the one that unfences the broker, and fence it again until the next interval.
	heartbeatSem chan struct{}
}

// New returns the lifecycle of a broker that is not registered yet.
func New(o Options) *Lifecycle {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	l := &Lifecycle{
		o:             o,
		incarnation:   kafka.NewUUID(),
		fenced:        true,
		wake:          make(chan struct{}, 1),
		loadRequested: make(chan struct{}, 1),
		newLogReports: make(chan struct{}, 1),
		heartbeatSem:  make(chan struct{}, 1),
	}
	l.epoch.Store(-1)
	return l
}

// BrokerEpoch returns the epoch of this incarnation, or -1 before Register has succeeded.
func (l *Lifecycle) BrokerEpoch() kafka.BrokerEpoch { return kafka.BrokerEpoch(l.epoch.Load()) }

// IsFenced reports whether the broker is fenced, according to the last heartbeat response.
func (l *Lifecycle) IsFenced() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fenced
}

// LostError returns nil while the broker's registration is valid. After the broker was unregistered or another
// incarnation took its ID, it returns the controller's error. Only a restart registers the broker again, unless
// the error is ErrDecommissioned.
func (l *Lifecycle) LostError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lostErr
}

// Register registers this incarnation as a fenced broker, and waits until the local metadata contains the registration.
// It retries until RegistrationTimeout, but returns non-retriable errors immediately. It returns ErrDecommissioned if
// the controller refuses the broker for that reason.
func (l *Lifecycle) Register(parent context.Context) error {
	ctx := parent
	if l.o.RegistrationTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(parent, l.o.RegistrationTimeout)
		defer cancel()
	}
	var retries backoff.Counter
	began := time.Now()
	var warnOnce, informOnce sync.Once
	for {
		epoch, err := l.tryRegister(ctx)
		l.setRegistrationErr(err)
		switch {
		case err == nil:
			l.epoch.Store(epoch)
			l.o.Logger.Info("Registered broker",
				"brokerId", int32(l.o.NodeID), "brokerEpoch", epoch, "incarnationId", l.incarnation.String())
			// Wait until the local metadata contains the registration. A broker epoch is a metadata log offset at or
			// before the broker's registration record, so it can be used as the offset to wait for.
			return l.o.Metadata.WaitOffset(ctx, kafka.Offset(epoch))
		case isRefusedAsDecommissioned(err):
			l.setRegistrationErr(ErrDecommissioned)
			return ErrDecommissioned
		case !isRetriable(err):
			return fmt.Errorf("register broker %d: %w", l.o.NodeID, err)
		case errors.Is(err, kerr.DuplicateBrokerRegistration):
			// Wait for the old session to end instead of reusing the previous incarnation ID. Apache Kafka's controller
			// would accept the old ID immediately. But it would keep the broker in controlled shutdown, so the broker
			// would get no new partitions.
			l.endPreviousSession(ctx)
			if other := l.otherNodeAddress(); other != "" {
				warnOnce.Do(func() { l.logDuplicateID(other) })
			} else {
				informOnce.Do(func() { l.logPreviousSession(err) })
			}
		case errors.Is(err, kerr.NotController) && time.Since(began) < l.o.SessionTimeout:
			// This is normal while the controllers start or elect a leader.
			l.o.Logger.Debug("Waiting for an active controller to register the broker", "err", err)
		default:
			l.o.Logger.Warn("Registering the broker failed, trying again", "err", err)
		}
		if retries.Wait(ctx, retryBackoff) != nil {
			return l.registrationFailure(parent, err)
		}
	}
}

// tryRegister makes one attempt to register, and returns the new broker epoch. It sends no request if the metadata
// shows that an earlier attempt has succeeded, because an overloaded controller may respond to no attempt in time.
func (l *Lifecycle) tryRegister(ctx context.Context) (epoch int64, err error) {
	// The epoch must be newer, because a broker that rejoins after a decommission may still see its old registration.
	b := l.o.Metadata.Image().Broker(l.o.NodeID)
	if b != nil && b.IncarnationID == l.incarnation && b.Epoch > l.BrokerEpoch() {
		return int64(b.Epoch), nil
	}
	resp, err := l.o.Controller.RegisterBroker(ctx, l.registrationRequest())
	if err != nil {
		return 0, err
	}
	return resp.BrokerEpoch, nil
}

func (l *Lifecycle) logDuplicateID(address string) {
	l.o.Logger.Warn("Another broker is registered with this node.id, so this node cannot join the cluster",
		"brokerId", int32(l.o.NodeID), "address", address,
		"hint", "if this node replaces that broker or has moved from that address, make sure that the old process has "+
			"stopped, and this node joins within broker.session.timeout.ms; "+
			"an additional node needs another node.id and a new directory in log.dirs")
}

func (l *Lifecycle) logPreviousSession(err error) {
	l.o.Logger.Info("Waiting for the session of the previous broker with this ID to expire",
		"brokerId", int32(l.o.NodeID), "err", err,
		"cause", "this node was stopped less than broker.session.timeout.ms ago, or another node has the same node.id")
}

// registrationFailure returns the error for a Register call that ran out of time. parent is the caller's context,
// which does not include RegistrationTimeout. lastErr is the error of the last attempt.
func (l *Lifecycle) registrationFailure(parent context.Context, lastErr error) error {
	if err := parent.Err(); err != nil {
		return fmt.Errorf("register broker %d: %w: %w", l.o.NodeID, err, lastErr)
	}
	if other := l.otherNodeAddress(); other != "" && errors.Is(lastErr, kerr.DuplicateBrokerRegistration) {
		lastErr = fmt.Errorf("%w The broker at %s is registered with this ID", lastErr, other)
	}
	return fmt.Errorf("register broker %d: no success within %v (initial.broker.registration.timeout.ms): %w",
		l.o.NodeID, l.o.RegistrationTimeout, lastErr)
}

func (l *Lifecycle) setRegistrationErr(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.registrationErr = err
}

// RegistrationError returns the error of the last registration attempt. It returns nil during the first attempt and
// after success.
func (l *Lifecycle) RegistrationError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.registrationErr
}

func (l *Lifecycle) registrationRequest() *kmsg.BrokerRegistrationRequest {
	l.mu.Lock()
	listeners, offline := slices.Concat(l.o.Listeners, l.dynamicListeners), l.offline
	l.mu.Unlock()
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = req.MaxVersion()
	req.BrokerID = int32(l.o.NodeID)
	req.ClusterID = l.o.ClusterID
	req.IncarnationID = l.incarnation
	req.Rack = l.o.Rack
	req.PreviousBrokerEpoch = int64(l.o.PreviousBrokerEpoch)
	for _, listener := range listeners {
		to := kmsg.NewBrokerRegistrationRequestListener()
		to.Name = listener.Name
		to.Host = listener.Host
		to.Port = listener.Port
		to.SecurityProtocol = listener.SecurityProtocol
		req.Listeners = append(req.Listeners, to)
	}
	for _, f := range slices.Concat(metadata.SupportedFeatures(), l.o.OwnFeatures) {
		feature := kmsg.NewBrokerRegistrationRequestFeature()
		feature.Name = f.Name
		feature.MinSupportedVersion = f.Min
		feature.MaxSupportedVersion = f.Max
		req.Features = append(req.Features, feature)
	}
	for _, dir := range l.o.LogDirs {
		if !slices.Contains(offline, dir) {
			req.LogDirs = append(req.LogDirs, dir)
		}
	}
	extension.PutJSON(&req.UnknownTags, extension.NodeDirectoriesTag, l.o.Directories)
	return req
}

// isRetriable reports whether a registration that failed with err may succeed later.
func isRetriable(err error) bool {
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

// Unfence marks the broker as ready to serve, and waits until the controller has unfenced it. It may be called before
// Run.
func (l *Lifecycle) Unfence(ctx context.Context) error {
	l.mu.Lock()
	l.ready = true
	l.mu.Unlock()
	var retries backoff.Counter
	for {
		seen := l.o.Metadata.PublishedOffset()
		resp, err := l.heartbeat(ctx)
		switch {
		// An overloaded controller may unfence the broker and still respond to none of its heartbeats in time.
		case err == nil && !resp.IsFenced, err != nil && ctx.Err() == nil && l.adoptUnfencing():
			l.o.Logger.Info("The broker has been unfenced",
				"brokerId", int32(l.o.NodeID), "brokerEpoch", l.epoch.Load())
			return l.waitUnfenced(ctx)
		case err == nil && !resp.IsCaughtUp:
			if err := l.o.Metadata.WaitOffset(ctx, seen+1); err != nil {
				return fmt.Errorf("unfence broker %d: %w", l.o.NodeID, err)
			}
			continue
		case errors.Is(err, kerr.StaleBrokerEpoch) && (!l.lostToDecommission(ctx) || l.isReplaced()):
			return fmt.Errorf("unfence broker %d: %w", l.o.NodeID, err)
		}
		if retries.Wait(ctx, retryBackoff) != nil {
			return fmt.Errorf("unfence broker %d: %w", l.o.NodeID, errors.Join(ctx.Err(), err))
		}
	}
}

// adoptUnfencing reports whether the metadata shows this incarnation as unfenced. If so, IsFenced becomes false.
func (l *Lifecycle) adoptUnfencing() bool {
	b := l.o.Metadata.Image().Broker(l.o.NodeID)
	l.mu.Lock()
	defer l.mu.Unlock()
	if b == nil || b.Epoch != l.BrokerEpoch() || b.Fenced || l.lostErr != nil {
		return false
	}
	l.fenced = false
	return true
}

// waitUnfenced waits until the locally published metadata shows the broker as unfenced, so that the first client sees
// the resulting leader changes.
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

// Run sends heartbeats until ctx is done. A failed heartbeat is retried with back-off, at the latest after one
// heartbeat interval.
//
// Differs from Kafka: a broker stops sending heartbeats after STALE_BROKER_EPOCH. Later heartbeats would fail too,
// because a broker epoch never becomes valid again.
func (l *Lifecycle) Run(ctx context.Context) error {
	timer := time.NewTimer(l.o.HeartbeatInterval)
	defer timer.Stop()
	var retries backoff.Counter
	log := heartbeatLog{o: &l.o}
	newLogReports := l.newLogReports
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-l.wake:
		case <-newLogReports:
			if wait := l.untilLogReportsDue(); wait > 0 {
				timer.Reset(wait)
				continue
			}
		}
		l.checkMetadata()
		wait := l.o.HeartbeatInterval
		newLogReports = l.newLogReports
		sent := time.Now()
		_, err := l.heartbeat(ctx)
		switch {
		case err == nil:
			retries.Reset()
			log.succeeded()
			l.amendRegistration(ctx)
		case errors.Is(err, kerr.StaleBrokerEpoch):
			if err := l.rejoin(ctx, err); err != nil && ctx.Err() == nil {
				return err
			}
		case ctx.Err() == nil:
			log.failed(sent, err)
			wait = min(retries.Next(retryBackoff), wait)
			newLogReports = nil // The retry carries new reports, so they must neither advance nor postpone it.
		}
		timer.Reset(wait)
	}
}

func (l *Lifecycle) logLost(err error) {
	l.o.Logger.Error("The broker is no longer registered and does not serve clients",
		"brokerId", int32(l.o.NodeID), "brokerEpoch", l.epoch.Load(), "err", err,
		"cause", "it was unregistered (UnregisterBroker) while it was running, or another process with the same "+
			"node.id has registered",
		"hint", "restart this node to register it again, or stop it if it should leave the cluster; "+
			"if two nodes have the same node.id, change one of them")
}

// SetOfflineDirs sets the failed log directories and triggers a heartbeat, so that the controller moves the leadership
// of their partitions immediately.
//
// Differs from Kafka: a broker keeps running if it cannot report a failed log directory to the controller. Kafka's
// broker stops after log.dir.failure.timeout.ms, which takes its healthy partitions offline too. That does not speed up
// the failover, because a controller fences a broker that cannot reach it.
func (l *Lifecycle) SetOfflineDirs(dirs []kafka.UUID) {
	l.mu.Lock()
	l.offline = dirs
	l.mu.Unlock()
	l.TriggerHeartbeat()
}

// SetCordonedDirs sets the log directories that must receive no new replicas (KIP-1066). A change triggers a heartbeat.
func (l *Lifecycle) SetCordonedDirs(dirs []kafka.UUID) {
	cordoned := make([][16]byte, len(dirs))
	for i, dir := range dirs {
		cordoned[i] = dir
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(cordoned, l.cordoned) {
		l.cordoned = cordoned
		l.TriggerHeartbeat()
	}
}

// TriggerHeartbeat makes Run send a heartbeat now instead of at the next interval. It does not block.
func (l *Lifecycle) TriggerHeartbeat() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Follow triggers a heartbeat if image shows that the controller has fenced this running broker. A broker that was
// only paused or cut off thus returns at once instead of at its next heartbeat interval.
func (l *Lifecycle) Follow(image *metadata.Image) {
	if b := image.Broker(l.o.NodeID); b != nil && b.Fenced && !l.IsFenced() {
		l.TriggerHeartbeat()
	}
}

// ControlledShutdown requests that the controller move leadership away from this broker, and returns when the broker
// may stop. If it returns ctx's error, the broker may still stop, but clients will see more errors. All later
// heartbeats also request the shutdown, so that leadership does not move back.
func (l *Lifecycle) ControlledShutdown(ctx context.Context) error {
	if l.epoch.Load() < 0 {
		return nil // The broker never registered, so it needs no controlled shutdown.
	}
	l.mu.Lock()
	l.shuttingDown = true
	l.mu.Unlock()
	var retries backoff.Counter
	for {
		delay := retries.Next(shutdownBackoff)
		seen := l.o.Metadata.PublishedOffset()
		resp, err := l.heartbeat(ctx)
		switch {
		case err == nil && resp.ShouldShutdown:
			return nil
		case errors.Is(err, kerr.StaleBrokerEpoch):
			return nil // The broker was unregistered or replaced, so it leads no partitions.
		case err == nil:
			// The controller has not allowed the shutdown yet, possibly because this broker has not applied the leader
			// changes. Wait for new metadata before the next heartbeat.
			waitCtx, cancel := context.WithTimeout(ctx, delay)
			_ = l.o.Metadata.WaitOffset(waitCtx, seen+1)
			cancel()
		}
		if pause.For(ctx, delay) != nil {
			return fmt.Errorf("controlled shutdown of broker %d: %w", l.o.NodeID, errors.Join(ctx.Err(), err))
		}
	}
}

// heartbeat waits for any heartbeat in flight, sends a new one, and records the response.
func (l *Lifecycle) heartbeat(ctx context.Context) (*kmsg.BrokerHeartbeatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, l.o.SessionTimeout)
	defer cancel()
	select {
	case l.heartbeatSem <- struct{}{}:
		defer func() { <-l.heartbeatSem }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = req.MaxVersion()
	req.BrokerID = int32(l.o.NodeID)
	req.BrokerEpoch = l.epoch.Load()
	req.CurrentMetadataOffset = int64(l.o.Metadata.PublishedOffset())
	// Read the metadata after its offset. The controller unregisters a running broker only after it has reported an
	// offset that includes its decommission.
	leaving := l.o.isDecommissioning(l.o.Metadata.Image())
	l.mu.Lock()
	req.WantFence = !l.ready || l.RefusesClients()
	req.WantShutdown = l.shuttingDown
	for _, dir := range l.offline {
		req.OfflineLogDirs = append(req.OfflineLogDirs, dir)
	}
	req.CordonedLogDirs = l.cordoned
	logReports, acknowledged := l.logReports, l.acknowledgedReport
	l.mu.Unlock()
	var batch logreport.Batch
	var totalReports int
	if logReports != nil {
		batch, totalReports = logReports(acknowledged)
		logreport.Attach(req, batch)
	}
	loadreport.Attach(req, l.loadReport.Swap(nil))
	resp, err := l.o.Controller.BrokerHeartbeat(ctx, req)
	if err == nil && loadreport.IsRequested(resp) {
		l.requestLoadReport()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err == nil:
		l.fenced = resp.IsFenced
		l.leaving.Store(leaving)
		l.afterLogReportsLocked(batch, totalReports, resp)
	case errors.Is(err, kerr.StaleBrokerEpoch) && l.lostErr == nil && req.BrokerEpoch == l.epoch.Load():
		l.fenced = true
		l.lostErr = err
	}
	if leaving {
		l.leaving.Store(true)
	}
	return resp, err
}
