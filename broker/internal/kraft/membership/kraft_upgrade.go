package membership

import (
	"context"
	"errors"
	"fmt"

	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
)

// DescribeVoters returns the voters of a static quorum with their directory IDs and advertised endpoints, which a
// dynamic quorum needs. It asks each voter, and returns an error unless all of them are ready for the upgrade.
func (m *Member) DescribeVoters(ctx context.Context) ([]quorum.Voter, error) {
	var voters []quorum.Voter
	for _, v := range m.Quorum.Voters() {
		state, err := m.describeVoter(ctx, v.ID)
		if err != nil {
			return nil, fmt.Errorf("voter %d: %w", v.ID, err)
		}
		voters = append(voters, quorum.StandaloneVoter(v.ID, state.DirectoryID, state.Endpoints...))
	}
	return voters, nil
}

func (m *Member) describeVoter(ctx context.Context, id kafka.NodeID) (state probe.State, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*m.Config.ControllerQuorumRequestTimeout)
	defer cancel()
	address, _ := ControllerAddress(m.Quorum, m.Config, id)
	if id == m.Config.NodeID {
		state = m.State()
	} else {
		state, err = probe.Controller(ctx, m.Peers, address)
	}
	switch {
	case err != nil:
		return state, fmt.Errorf("no response from %s (%w); start all controllers, and try again", address, err)
	case state.Legacy:
		return state, errors.New("its version cannot convert a running quorum; upgrade it first")
	case state.NodeID != id || state.ClusterID != m.ClusterID || len(state.Endpoints) == 0:
		return state, fmt.Errorf("another node responds at %s; correct controller.quorum.voters", address)
	case !state.HasLeader:
		return state, errors.New("it does not follow the active controller; wait until it does, and try again")
	}
	// After the upgrade, the controllers use the advertised address instead of the one in controller.quorum.voters.
	if advertised := kafka.HostPort(state.Endpoints[0].Host, state.Endpoints[0].Port); advertised != address {
		same, err := probe.Controller(ctx, m.Peers, advertised)
		if err != nil || same.DirectoryID != state.DirectoryID {
			return state, fmt.Errorf("it does not respond at its advertised address %s; "+
				"correct its controller listener in advertised.listeners", advertised)
		}
	}
	return state, nil
}
