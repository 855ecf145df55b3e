package membership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// secondClusterFile is the file that a controller writes when it stops because it has created a second cluster by
	// mistake. It holds the reason and prevents later starts. Without it, the node would serve clients for a moment
	// after every restart.
	secondClusterFile = "second-cluster"
	// otherQuorumPause is the minimum time between two DescribeQuorum requests to other controllers.
	otherQuorumPause = 200 * time.Millisecond
)

// WatchForOtherQuorum returns an error when it detects that this node is a voter of an accidental second cluster, which
// has the same cluster ID as the original cluster. That happens if all bootstrap servers have lost their disks while
// all other nodes were down. It returns nil when ctx is done.
//
// The voters of the original cluster keep sending raft messages to this node's old directory ID. The second cluster
// sends nothing to them, so only the nodes of the second cluster stop. Such a message alone does not stop this node.
// The node first sends DescribeQuorum to the sender, using its own TLS and SASL settings, and stops only if the
// response shows a different working quorum.
//
// Differs from Kafka: if controllers with empty disks accidentally form a second cluster with the same cluster ID, they
// stop when they detect the original cluster. In Kafka both clusters keep running.
func (m *Member) WatchForOtherQuorum(ctx context.Context) error {
	b := m.Config
	peers := m.Peers
	peers.RequestTimeout = b.ControllerQuorumRequestTimeout
	var warned time.Time
	for {
		var sender kafka.NodeID
		select {
		case <-ctx.Done():
			return nil
		case sender = <-m.Quorum.Misaddressed():
		}
		address := m.Channel.AnnouncedAddresses()[sender]
		resp, err := peer.DoOnce(ctx, peers, address, describeQuorumRequest())
		if err == nil && isOtherQuorum(resp.(*kmsg.DescribeQuorumResponse), m.Quorum.Voters(), b) {
			return m.markSecondCluster(sender, address)
		}
		if time.Since(warned) >= time.Minute && ctx.Err() == nil {
			warned = time.Now()
			m.Logger.Warn(
				"A controller sends messages for an earlier disk of this node, but does not lead another quorum",
				"controller", int32(sender), "address", address,
				"hint", "if the disk of this node was replaced, this node may have founded a second cluster: stop it; "+
					"if the other controller is left over from an earlier cluster, stop that controller")
		}
		if pause.For(ctx, otherQuorumPause) != nil {
			return nil
		}
	}
}

// isOtherQuorum reports whether resp describes a working quorum other than this node's. own is this node's voter set.
// The other quorum has a voter with this node's ID, but no voter whose node ID and directory ID are both in own.
//
// The result is false for a response from a former leader of this node's own quorum. Such a leader either shares voters
// with own, or has not heard from a majority within the election timeout.
func isOtherQuorum(resp *kmsg.DescribeQuorumResponse, own []quorum.Voter, b *config.Broker) bool {
	if resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return false
	}
	voters := resp.Topics[0].Partitions[0].CurrentVoters // Empty unless the sender is the active quorum leader.
	nowMs := leaderTime(voters)
	alive, hasThisNode := 0, false
	for _, v := range voters {
		id := kafka.NodeID(v.ReplicaID)
		same := func(o quorum.Voter) bool { return o.ID == id && o.DirectoryID == v.ReplicaDirectoryID }
		if slices.ContainsFunc(own, same) {
			return false
		}
		if id == b.NodeID {
			hasThisNode = true
		} else if nowMs-v.LastFetchTimestamp < b.ControllerQuorumElectionTimeout.Milliseconds() {
			alive++
		}
	}
	return hasThisNode && alive > len(voters)/2
}

// markSecondCluster records on disk that this node belongs to a cluster created by mistake, and returns the error with
// which the node stops.
func (m *Member) markSecondCluster(leader kafka.NodeID, address string) error {
	reason := fmt.Sprintf("this node belongs to a second cluster with the ID %s: controller %d at %s leads the "+
		"original cluster, which knows this node with an earlier disk. Records that this node has acknowledged "+
		"since its disk was replaced exist only here. To join the original cluster, move the log directories away, "+
		"add %s to controller.quorum.bootstrap.servers, and start the node",
		m.ClusterID, leader, address, address)
	return errors.Join(errors.New(reason),
		vfs.WriteFileAtomic(m.FS, secondClusterPath(m.Config.MetadataDir), []byte(reason)))
}

// CheckSecondCluster returns an error if an earlier run of this node stopped because it had created a second cluster by
// mistake (see WatchForOtherQuorum).
func CheckSecondCluster(fsys vfs.FS, metadataDir string) error {
	path := secondClusterPath(metadataDir)
	reason, err := vfs.ReadFile(fsys, path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%s. To keep this cluster instead, stop the other controllers and delete %s",
		reason, path)
}

func secondClusterPath(metadataDir string) string {
	return filepath.Join(metadataDir, metadatalog.DirName, secondClusterFile)
}
