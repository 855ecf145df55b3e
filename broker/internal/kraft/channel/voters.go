package channel

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
)

// changeVotersTimeout is the timeout of a voter change whose request has no timeout.
const changeVotersTimeout = 30 * time.Second

// addRaftVoter adds a controller to the voter set (KIP-853).
func (l *Local) addRaftVoter(ctx context.Context, req *kmsg.AddRaftVoterRequest) (kmsg.Response, error) {
	if err := l.quorum.CheckCluster(req.ClusterID); err != nil {
		return nil, err
	}
	if err := checkVoter(req.VoterID, req.VoterDirectoryID); err != nil {
		return nil, err
	}
	voter := quorum.StandaloneVoter(kafka.NodeID(req.VoterID), req.VoterDirectoryID)
	for _, listener := range req.Listeners {
		voter.Endpoints = append(voter.Endpoints, quorum.Endpoint{
			Name: listener.Name,
			Host: listener.Host,
			Port: listener.Port,
		})
	}
	timeout := time.Duration(req.TimeoutMillis) * time.Millisecond
	if timeout <= 0 {
		timeout = changeVotersTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return req.ResponseKind(), l.quorum.AddVoter(ctx, voter)
}

// checkVoter returns INVALID_REQUEST if the voter ID or the directory ID is missing.
func checkVoter(id int32, directory kafka.UUID) error {
	if id < 0 || directory.IsZero() {
		return kafka.Errorf(kerr.InvalidRequest, "The request must specify a voter ID and a directory ID.")
	}
	return nil
}

// removeRaftVoter removes a controller from the voter set (KIP-853).
func (l *Local) removeRaftVoter(ctx context.Context, req *kmsg.RemoveRaftVoterRequest) (kmsg.Response, error) {
	if err := l.quorum.CheckCluster(req.ClusterID); err != nil {
		return nil, err
	}
	if err := checkVoter(req.VoterID, req.VoterDirectoryID); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, changeVotersTimeout)
	defer cancel()
	return req.ResponseKind(), l.quorum.RemoveVoter(ctx, kafka.NodeID(req.VoterID), req.VoterDirectoryID)
}

// UpdateRaftVoter updates the endpoints and the supported kraft.version range of a voter (KIP-853).
func (l *Local) UpdateRaftVoter(ctx context.Context, req *kmsg.UpdateRaftVoterRequest) error {
	if err := checkVoter(req.VoterID, req.VoterDirectoryID); err != nil {
		return err
	}
	if f := req.KRaftVersionFeature; f.MinSupportedVersion < 0 || f.MaxSupportedVersion < f.MinSupportedVersion {
		return kafka.Errorf(kerr.InvalidRequest, "The supported kraft.version range from %d to %d is invalid.",
			f.MinSupportedVersion, f.MaxSupportedVersion)
	}
	voter := quorum.Voter{
		ID:              kafka.NodeID(req.VoterID),
		DirectoryID:     req.VoterDirectoryID,
		MinKRaftVersion: req.KRaftVersionFeature.MinSupportedVersion,
		MaxKRaftVersion: req.KRaftVersionFeature.MaxSupportedVersion,
	}
	for _, listener := range req.Listeners {
		voter.Endpoints = append(voter.Endpoints, quorum.Endpoint{
			Name: listener.Name,
			Host: listener.Host,
			Port: listener.Port,
		})
	}
	ctx, cancel := context.WithTimeout(ctx, changeVotersTimeout)
	defer cancel()
	return l.quorum.UpdateVoter(ctx, voter)
}
