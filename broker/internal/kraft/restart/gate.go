package restart

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

const (
	// pollInterval is the delay between two requests for admission, and requestTimeout limits each request.
	pollInterval   = 250 * time.Millisecond
	requestTimeout = 2 * time.Second
	// noControllerTimeout is how long a node waits without any response. It is much longer than a controller failover,
	// which is part of every rolling restart.
	noControllerTimeout = 10 * time.Second
	// logInterval is the minimum time between two log lines about an ongoing wait. repeatInterval applies instead while
	// the reason stays the same.
	logInterval    = 10 * time.Second
	repeatInterval = 5 * time.Minute
	// demotedTimeout replaces a Timeout of 0 while another broker is demoted. That broker may have to join some ISRs,
	// or else these partitions would have no leader.
	demotedTimeout = 5 * time.Second
	// lingerTimeout limits how long a controller waits for the brokers when the whole cluster stops.
	lingerTimeout = 5 * time.Second
)

// Gate delays the shutdown of a node until the active controller admits it. The caller sets the exported fields and
// does not change them afterwards. The methods are safe for concurrent use.
type Gate struct {
	NodeID kafka.NodeID
	// Timeout is moldau.shutdown.wait.ms. If it is 0, the gate is open unless another broker is demoted.
	Timeout time.Duration
	// Forward sends a request to the active controller.
	Forward func(context.Context, channel.Caller, kmsg.Request) (kmsg.Response, error)
	Image   func() *metadata.Image
	Logger  *slog.Logger

	waiting         atomic.Bool
	clusterStopping atomic.Bool
}

// Wait blocks until the node is admitted, the timeout has passed, or ctx is done. It also returns if no controller can
// decide. It logs the outcome, and the node stops in every case.
func (g *Gate) Wait(ctx context.Context) {
	timeout, image := g.Timeout, g.Image()
	isOtherActiveBroker := func(id kafka.NodeID) bool {
		return id != g.NodeID && image.Broker(id) != nil && image.Broker(id).IsActive()
	}
	if timeout == 0 && slices.ContainsFunc(image.DemotedNodes(), isOtherActiveBroker) {
		timeout = demotedTimeout
	}
	if timeout == 0 || ctx.Err() != nil {
		return
	}
	g.waiting.Store(true)
	defer g.waiting.Store(false)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	lastResponse := began
	var loggedAt time.Time
	var logged string
	obstacles := "the active controller has not responded"
	for {
		d, err := g.ask(ctx)
		switch {
		case err == nil && d.MayStop:
			g.admitted(d, time.Since(began))
			return
		case err == nil:
			lastResponse = time.Now()
			obstacles = strings.Join(d.Obstacles, "; ")
			since := time.Since(loggedAt)
			mustLogChange := since >= logInterval && obstacles != logged
			if since >= repeatInterval || mustLogChange {
				loggedAt = lastResponse
				logged = obstacles
				g.Logger.Info("Waiting until it is safe to stop", "reason", obstacles,
					"remaining", (timeout - time.Since(began)).Round(time.Second).String())
			}
		case errors.Is(err, rpc.ErrUnsupported):
			g.logUnchecked(err, "moldau.shutdown.wait.ms needs controllers that run Moldau 0.2 or later")
			return
		case errors.Is(err, kerr.ClusterAuthorizationFailed):
			g.logUnchecked(err, "add this node's principal to super.users, or allow it ALTER on the cluster")
			return
		case time.Since(lastResponse) >= noControllerTimeout:
			g.logUnchecked(err, "unless the whole cluster is stopping, check that a majority of the controllers runs")
			return
		}
		if pause.For(ctx, pollInterval) != nil {
			g.Logger.Warn("Stopping although it is not safe", "reason", obstacles,
				"waited", time.Since(began).Round(time.Millisecond).String(),
				"hint", "start this node again soon; moldau.shutdown.wait.ms limits the wait")
			return
		}
	}
}

func (g *Gate) ask(ctx context.Context) (operations.StopDecision, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	args := operations.MayStopArgs{NodeID: int32(g.NodeID), Terminating: true}
	forward := func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		return g.Forward(ctx, channel.Caller{}, req)
	}
	return rpc.Call(ctx, rpc.WithTimeout(forward, int32(requestTimeout.Milliseconds())), operations.MayStop, args)
}

func (g *Gate) admitted(d operations.StopDecision, waited time.Duration) {
	g.clusterStopping.Store(d.ClusterStopping)
	logger := g.Logger
	if len(d.Notes) > 0 {
		logger = logger.With("note", strings.Join(d.Notes, "; "))
	}
	logger.Info("The controller allows this node to stop", "waited", waited.Round(time.Millisecond).String())
}

func (g *Gate) logUnchecked(err error, hint string) {
	g.Logger.Warn("Stopping without knowing whether it is safe", "error", err, "hint", hint)
}

// IsWaiting reports whether a call of Wait is in progress.
func (g *Gate) IsWaiting() bool { return g.waiting.Load() }

// Linger keeps a controller in the quorum while the whole cluster stops, and returns at once in all other cases. The
// other nodes need an active controller to learn that they may stop, and to complete their controlled shutdown. Linger
// returns when all brokers are fenced, after five seconds, or when ctx is done.
func (g *Gate) Linger(ctx context.Context) {
	if !g.clusterStopping.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lingerTimeout)
	defer cancel()
	// The metadata does not show whether a controller has learned the decision, so always leave it time to ask again.
	earliest := time.Now().Add(2 * pollInterval)
	for pause.For(ctx, pollInterval) == nil {
		if !time.Now().Before(earliest) && !hasUnfencedBroker(g.Image()) {
			return
		}
		// Repeat the request, so that a new active controller also counts this node as terminating. Only that effect
		// matters, and the request must not outlast the quorum by much.
		asking, cancel := context.WithTimeout(ctx, pollInterval)
		_, _ = g.ask(asking)
		cancel()
	}
}

func hasUnfencedBroker(image *metadata.Image) bool {
	for b := range image.Brokers() {
		if !b.Fenced {
			return true
		}
	}
	return false
}
