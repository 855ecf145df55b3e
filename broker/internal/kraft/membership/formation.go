package membership

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// reconnectTime is slightly longer than the maximum reconnect back-off, so every running node of an existing
	// cluster tries to connect to the controller within this time.
	reconnectTime = 1200 * time.Millisecond
	// quietTime is how long a reason to wait must last before it is logged. Nodes that start together pass through
	// several reasons within moments.
	quietTime = time.Second
)

// probeBackoff is the delay between two rounds of probes.
var probeBackoff = backoff.Policy{Min: 20 * time.Millisecond, Max: 500 * time.Millisecond}

// Formation decides whether a controller without a metadata log joins an existing cluster or creates a new one. Such a
// controller is new, or its disk was replaced. In the latter case it must not create a second cluster.
//
// The controller repeatedly probes all of controller.quorum.bootstrap.servers, and responds to their probes. It also
// notes the requests of nodes that take it for a member of their cluster, which finds the controllers that are not in
// the list. The function decide turns these observations into an Outcome. ADR 12 explains why this is safe.
//
// The caller sets the exported fields and calls Run once.
//
// Differs from Kafka: controllers with empty log directories form a dynamic quorum by themselves, once all of
// controller.quorum.bootstrap.servers have confirmed that they are empty. Kafka requires kafka-storage.sh format.
type Formation struct {
	Static *config.Static
	// ClusterID is the ID from the log directories or the environment. It is empty if the node has none yet.
	ClusterID string
	// DirectoryID is the ID that the metadata log directory has or will get. It must be durable if Empty is true.
	DirectoryID kafka.UUID
	// Empty is true if the log directories have never been used in a cluster.
	Empty bool
	// Peers configures connections to controllers.
	Peers peer.Options
	// Serve accepts connections on the controller listener until ctx is done, and then closes the listener. wrap is a
	// middleware. Serve must call it once, after the listener is open, with a handler that serves ApiVersions. It must
	// pass all requests to the returned handler.
	Serve  func(ctx context.Context, wrap func(network.Handler) network.Handler) error
	Logger *slog.Logger

	listeningSince time.Time
	contacts       contacts
	waiting        atomic.Pointer[waitReason]
}

// Outcome tells a controller how to create its metadata log. The zero value creates a cluster of this controller alone,
// or of controller.quorum.voters.
type Outcome struct {
	// ClusterID is empty if the controller keeps its own ID or generates one.
	ClusterID string
	// Voters holds the initial voters of a new cluster with several controllers. It includes this controller.
	Voters []quorum.Voter
	// Joins is true if the controller must fetch the metadata log from an existing quorum.
	Joins bool
	// NeedsNewDirectoryID is true if the controller's directory ID may be that of a voter. That voter has cast votes
	// and acknowledged records that the controller no longer has, so the controller must not act in its name. The
	// probes cannot rule this out, because a member may lag behind or may not report its voters.
	NeedsNewDirectoryID bool
}

// NeedsFormation reports whether a controller without a metadata log must run a Formation. A development node does not,
// because it must start immediately. Nor does a static quorum of several voters, which package quorum protects.
func NeedsFormation(static *config.Static) bool {
	if KnowsOnlyItself(static.Broker) {
		return listeningTime(static) > 0
	}
	return len(static.Broker.Voters) == 0
}

// listeningTime returns how long a controller listens for the nodes of an existing cluster before it agrees to create a
// new cluster.
//
// The result is 0 for a development node. A development node is one whose port is 0, whose host is localhost, or that
// has a loopback address and no configured cluster ID.
func listeningTime(static *config.Static) time.Duration {
	b := static.Broker
	var host string
	var port int
	wait := reconnectTime
	if len(b.Voters) > 0 {
		host = b.Voters[0].Host
		port = b.Voters[0].Port
	} else {
		_, port, _ = config.ParseHostPort(b.BootstrapServers[0])
		host = b.AdvertisedControllerListeners[0].Host
		// Wait longer to detect an existing dynamic quorum, because its voters may send nothing for up to two election
		// timeouts while they have no leader.
		wait += 2 * b.ControllerQuorumElectionTimeout
	}
	addr, _ := netip.ParseAddr(host) // A host name yields the zero Addr, which is not a loopback address.
	isLoopbackWithoutID := addr.IsLoopback() && static.ClusterID == ""
	if port == 0 || strings.EqualFold(host, "localhost") || isLoopbackWithoutID {
		return 0
	}
	return wait
}

// Run waits without a time limit until the controller can join or create a cluster. It writes nothing to disk. It
// returns an error if ctx ends, or if the node's settings or directories contradict the cluster that it has found.
func (f *Formation) Run(ctx context.Context) (outcome Outcome, err error) {
	f.Logger.Info("This controller has no metadata log, and looks for an existing cluster")
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	listening := make(chan struct{})
	g.Go(func() error {
		return f.Serve(ctx, func(apiVersions network.Handler) network.Handler {
			f.listeningSince = time.Now()
			close(listening)
			return candidateHandler{formation: f, apiVersions: apiVersions}
		})
	})
	g.Go(func() (err error) {
		// The listening time starts when the listener is open. Before that, no node of an existing cluster can connect.
		select {
		case <-listening:
		case <-ctx.Done():
			return ctx.Err()
		}
		if len(f.Static.Broker.Voters) > 0 {
			err = f.awaitSilence(ctx)
		} else {
			outcome, err = f.awaitOutcome(ctx)
		}
		if err == nil {
			stop()
		}
		return err
	})
	err = g.Wait()
	return outcome, err
}

// WaitReason returns what Run is waiting for, or nil if it has not found out yet. It is safe for concurrent use.
func (f *Formation) WaitReason() error {
	if reason := f.waiting.Load(); reason != nil {
		return reason
	}
	return nil
}

// awaitSilence is the formation of a static quorum with one voter, which has no other controller to probe. It returns
// an error if a node of an existing cluster connects.
func (f *Formation) awaitSilence(ctx context.Context) error {
	if err := pause.For(ctx, listeningTime(f.Static)); err != nil {
		return err
	}
	if contacts := f.contacts.recent(time.Now()); len(contacts) > 0 {
		return lostMetadataError(contacts[0])
	}
	return nil
}

func (f *Formation) awaitOutcome(ctx context.Context) (Outcome, error) {
	log := onceLog{}
	var rival *probe.State
	for round := 0; ; round++ {
		v := f.observe(ctx)
		if ctx.Err() != nil {
			return Outcome{}, ctx.Err()
		}
		if rival == nil {
			rival = v.findRival()
		}
		v.rival = rival
		outcome, reason, err := decide(v)
		if reason == nil {
			return outcome, err
		}
		f.waiting.Store(reason)
		quiet := quietTime
		if reason.hint == "" {
			quiet += listeningTime(f.Static) + contactExpiry
		}
		if log.isDue(reason.summary, quiet, time.Now()) {
			f.Logger.Warn("Waiting to join or create a cluster", "reason", reason.Error(),
				"hint", cmp.Or(reason.hint, "the log of that node shows what it waits for"))
		}
		if err := pause.For(ctx, probeBackoff.Delay(round)); err != nil {
			return Outcome{}, err
		}
	}
}

// observe probes the bootstrap servers and the controllers that have contacted this node.
func (f *Formation) observe(ctx context.Context) *view {
	// Read the contacts before the probes. Otherwise a node of a cluster that was created during the probes would seem
	// to contradict them.
	now := time.Now()
	v := &view{self: f.state(now), contacts: f.contacts.recent(now), hasListened: f.hasListened(now)}
	addresses := slices.Clone(v.self.Candidate.Servers)
	for _, c := range v.contacts {
		if c.address != "" && !slices.Contains(addresses, c.address) {
			addresses = append(addresses, c.address)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, f.Static.Broker.ControllerQuorumRequestTimeout)
	defer cancel()
	v.responses = make([]response, len(addresses))
	var probes sync.WaitGroup
	for i, address := range addresses {
		probes.Go(func() {
			state, err := probe.Controller(ctx, f.Peers, address)
			if err != nil && slices.Contains(v.self.Candidate.OwnServers, address) {
				// A node need not be able to reach its own advertised address, for example behind NAT.
				state = v.self
				err = nil
			}
			v.responses[i] = response{address: address, State: state, err: err}
		})
	}
	probes.Wait()
	return v
}

// state returns this controller's response to a probe.
func (f *Formation) state(now time.Time) probe.State {
	b := f.Static.Broker
	return probe.State{
		NodeID:      b.NodeID,
		DirectoryID: f.DirectoryID,
		Endpoints:   Endpoints(b.AdvertisedControllerListeners),
		ClusterID:   f.ClusterID,
		Candidate: &probe.Candidate{
			Servers:    sorts.Sorted(slices.Values(b.BootstrapServers)),
			OwnServers: b.OwnBootstrapServers,
			Empty:      f.Empty,
			Ready:      f.hasListened(now) && len(f.contacts.recent(now)) == 0,
		},
	}
}

func (f *Formation) hasListened(now time.Time) bool {
	return now.Sub(f.listeningSince) >= listeningTime(f.Static)
}

func lostMetadataError(c contact) error {
	return fmt.Errorf("this controller has no metadata log, but node %d of the existing cluster %s expects it to have "+
		"one: mount or restore the disk, or add the other controllers to the configuration; if the metadata is "+
		"permanently lost, stop that node, or run moldau format to create a new cluster", c.id, c.clusterID)
}
