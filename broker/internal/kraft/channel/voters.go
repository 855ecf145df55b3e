package channel

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
)

// changeVotersTimeout bounds a change of the voters for which the client names no time.
const changeVotersTimeout = 30 * time.Second

// addRaftVoter makes a controller a voter (KIP-853).
func (l *Local) addRaftVoter(ctx context.Context, req *kmsg.AddRaftVoterRequest) (kmsg.Response, error) {
	if err := l.quorum.CheckCluster(req.ClusterID); err != nil {
		return nil, err
	}
	if err := checkVoter(req.VoterID, req.VoterDirectoryID); err != nil {
		return nil, err
	}
	voter := quorum.StandaloneVoter(kafka.NodeID(req.VoterID), req.VoterDirectoryID)
	for _, listener := range req.Listeners {
		voter.Endpoints = append(voter.Endpoints, quorum.Endpoint{Name: listener.Name, Host: listener.Host, Port: listener.Port})
	}
	timeout := time.Duration(req.TimeoutMillis) * time.Millisecond
	if timeout <= 0 {
		timeout = changeVotersTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return req.ResponseKind(), l.quorum.AddVoter(ctx, voter)
}

// checkVoter refuses a request that names no voter.
func checkVoter(id int32, directory kafka.UUID) error {
	if id < 0 || directory.IsZero() {
		return kafka.Errorf(kerr.InvalidRequest, "A voter has an id and a directory id.")
	}
	return nil
}

// removeRaftVoter takes a controller out of the voters (KIP-853).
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

// UpdateRaftVoter notes where a voter listens now (KIP-853).
func (l *Local) UpdateRaftVoter(ctx context.Context, req *kmsg.UpdateRaftVoterRequest) error {
	if err := checkVoter(req.VoterID, req.VoterDirectoryID); err != nil {
		return err
	}
	if f := req.KRaftVersionFeature; f.MinSupportedVersion < 0 || f.MaxSupportedVersion < f.MinSupportedVersion {
		return kafka.Errorf(kerr.InvalidRequest, "A voter does not support kraft.version from %d to %d.", f.MinSupportedVersion, f.MaxSupportedVersion)
	}
	voter := quorum.Voter{
		ID: kafka.NodeID(req.VoterID), DirectoryID: req.VoterDirectoryID,
		MinKRaftVersion: req.KRaftVersionFeature.MinSupportedVersion, MaxKRaftVersion: req.KRaftVersionFeature.MaxSupportedVersion,
	}
	for _, listener := range req.Listeners {
		voter.Endpoints = append(voter.Endpoints, quorum.Endpoint{Name: listener.Name, Host: listener.Host, Port: listener.Port})
	}
	ctx, cancel := context.WithTimeout(ctx, changeVotersTimeout)
	defer cancel()
	return l.quorum.UpdateVoter(ctx, voter)
}
