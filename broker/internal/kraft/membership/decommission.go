package membership

import (
	"context"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// ownDecommission returns the decommission of this controller, or nil if there is none.
func (m *Member) ownDecommission(image *metadata.Image) *metadata.Decommission {
	if d := image.Decommission(m.Config.NodeID); d != nil && d.AppliesTo(m.DirectoryID) {
		return d
	}
	return nil
}

// stepWhileDecommissioned keeps following the leader, so that this controller notices a cancellation. It writes the
// join marker for a former voter, because the cancellation may come while the controller is stopped.
func (t *voterTask) stepWhileDecommissioned(ctx context.Context, d *metadata.Decommission) error {
	if d.Voter && !t.marked {
		if err := MarkJoining(t.FS, t.Config.MetadataDir); err != nil {
			return err
		}
		t.marked = true
	}
	if leader, _ := t.Quorum.Leader(); leader != kafka.NoNode {
		return nil
	}
	resp, err := t.describeQuorum(ctx)
	if err != nil {
		return err
	}
	t.Quorum.Follow(ctx, leaderOf(resp, t.Config.ControllerListenerNames[0]))
	return nil
}
