package node

import (
	"context"
	"fmt"

	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/observer"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
)

// needsFormation reports whether this node is a controller that must look for its cluster before it formats its log
// directories.
func (s *sharedServer) needsFormation() bool {
	b := s.static.Broker
	if !b.IsController {
		return false
	}
	// Formatting the log directories reports an error with a better message.
	formatted, err := quorum.IsFormatted(s.cfg.hooks.FS, b.MetadataDir)
	return err == nil && !formatted && membership.NeedsFormation(s.static)
}

// formCluster waits until this controller can join an existing cluster or create a new one.
func (s *sharedServer) formCluster(ctx context.Context) (err error) {
	// Reject the directories now if no outcome could use them, because the other controllers will rely on this one.
	if err := s.dirs.CheckStart(membership.Outcome{Joins: true}, s.cfg.sources); err != nil {
		return err
	}
	f := &membership.Formation{
		Static:    s.static,
		ClusterID: s.dirs.ClusterID,
		Peers:     s.discoveryPeers(),
		Serve:     s.serveWithoutQuorum,
		Logger:    s.logger,
	}
	if f.DirectoryID, f.Empty, err = s.dirs.ReserveMetadataDirID(); err != nil {
		return err
	}
	s.health.SetBlocker(f.WaitReason)
	s.formation, err = f.Run(ctx)
	return err
}

// discoveryPeers returns the options for the connections on which a controller looks for its cluster or its leader.
func (s *sharedServer) discoveryPeers() peer.Options {
	b := s.static.Broker
	peers := s.controllerPeers(nil)
	if s.cfg.Dial == nil && len(b.BootstrapServers) == 1 {
		peers.Dial = s.keyring.Dialer(b.ControllerListenerNames[0], membership.DialAnyAddress)
	}
	return peers
}

// formatLogDirs formats the new log directories. A broker that does not know the cluster's ID requests the ID from the
// controllers first.
func (s *sharedServer) formatLogDirs(ctx context.Context) error {
	b := s.static.Broker
	if err := s.dirs.CheckStart(s.formation, s.cfg.sources); err != nil {
		return err
	}
	if err := s.dirs.Prepare(s.formation); err != nil {
		return err
	}
	switch {
	case s.dirs.ClusterID != "":
	case !b.IsController:
		ctx, cancel := s.withRegistrationTimeout(ctx)
		defer cancel()
		search := observer.NewClusterIDLookup(s.observerOptions())
		s.health.SetBlocker(search.LastError)
		id, err := search.ClusterID(ctx)
		if err != nil {
			return fmt.Errorf("get the cluster id from the controllers: %w", err)
		}
		s.dirs.ClusterID = id
	case len(b.Voters) > 1:
		return fmt.Errorf("log directory %s is new, and the configuration names several controllers, which must have "+
			"the same cluster id: set CLUSTER_ID in the environment, or run moldau format with the same --cluster-id "+
			"for each node; a new cluster needs neither if controller.quorum.bootstrap.servers replaces "+
			"controller.quorum.voters", b.MetadataDir)
	}
	return s.dirs.Format()
}
