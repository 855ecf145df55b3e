package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Member maintains this controller's membership in the quorum. The caller sets all fields and does not change them
// afterwards. The methods are safe for concurrent use.
type Member struct {
	Config    *config.Broker
	ClusterID string
	// DirectoryID is the ID of the metadata log directory. Together with the node ID it identifies a voter (KIP-853).
	DirectoryID kafka.UUID
	// Endpoints are the addresses at which other nodes reach this controller.
	Endpoints []quorum.Endpoint
	Quorum    *quorum.Quorum
	Channel   *channel.RaftChannel
	// Peers configures connections to the other controllers.
	Peers  peer.Options
	FS     vfs.FS
	Logger *slog.Logger
}

// State returns this controller's response to a probe.
func (m *Member) State() probe.State {
	leader, _ := m.Quorum.Leader()
	return probe.State{
		NodeID:       m.Config.NodeID,
		DirectoryID:  m.DirectoryID,
		Endpoints:    m.Endpoints,
		ClusterID:    m.ClusterID,
		Voters:       m.Quorum.Voters(),
		KRaftVersion: m.Quorum.KRaftVersion(),
		HasLeader:    leader != kafka.NoNode,
	}
}

// NoControllerReason returns the reason why no controller is active, with the state of the connections to the other
// voters. It returns nil if a controller is active.
func (m *Member) NoControllerReason() error {
	if err := m.Quorum.LeaderError(); err != nil {
		return fmt.Errorf("%w (%s)", err, m.Channel.DescribeVoters(m.Quorum.Voters()))
	}
	return nil
}

// CheckDirectoryID returns an error if this controller is the only voter, but the voter set lists it with another
// directory ID. Such a quorum could never elect a leader.
func (m *Member) CheckDirectoryID(ctx context.Context) error {
	status, err := m.Quorum.Status(ctx)
	if err != nil || len(status.Voters) != 1 {
		return err
	}
	want := status.Voters[0].DirectoryID
	if status.Voters[0].ID != m.Config.NodeID || want.IsZero() || want == m.DirectoryID {
		return nil
	}
	return fmt.Errorf("%s has directory.id=%v, but the metadata log lists this controller, its only voter, with %v: "+
		"set directory.id=%v if the file was changed or damaged",
		filepath.Join(m.Config.MetadataDir, checkpoint.MetaPropertiesFile), m.DirectoryID, want, want)
}

// leaderlessTimeout is how long a quorum may be without a leader before a node assumes that it has lost its majority.
// It is longer than a normal election.
const leaderlessTimeout = 3 * time.Second

// WatchMajority logs a warning when the quorum has had no leader for longer than an election takes, and repeats the
// warning every minute. It returns nil when ctx ends.
func (m *Member) WatchMajority(ctx context.Context) error {
	for m.Quorum.AwaitNoLeader(ctx) == nil {
		since := time.Now()
		for timeout := leaderlessTimeout; ctx.Err() == nil; timeout = time.Minute {
			waiting, cancel := context.WithTimeout(ctx, timeout)
			err := m.Quorum.AwaitLeader(waiting)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) {
				break
			}
			m.Logger.Warn("Waiting for a majority of the controllers: "+
				"until then no broker can start, and no partition leader can be replaced",
				"for", time.Since(since).Round(time.Second).String(), "error", m.NoControllerReason(),
				"hint", "start the other controllers, and check that they can reach each other at these addresses")
		}
	}
	return nil
}

// CancelWithoutLeader returns a copy of ctx that is canceled when the quorum has had no leader for three seconds. When
// a whole cluster is stopped, the last nodes have no majority, so they must not wait for a controlled shutdown. The
// caller must call the returned function.
func CancelWithoutLeader(
	ctx context.Context, leader func() (kafka.NodeID, kafka.LeaderEpoch),
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		ticker := time.NewTicker(leaderlessTimeout / 10)
		defer ticker.Stop()
		for lastSeen := time.Now(); time.Since(lastSeen) < leaderlessTimeout; {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if id, _ := leader(); id != kafka.NoNode {
				lastSeen = time.Now()
			}
		}
	}()
	return ctx, cancel
}
