package group

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Client identifies the sender of a request by client ID and host. The host has the form "/127.0.0.1".
type Client = classic.Client

// Options configures a Service. Log, Config and Logger are required.
type Options struct {
	NodeID kafka.NodeID
	Log    coordinator.Log
	// Config returns the current configuration, parts of which are dynamic.
	Config func() Config
	Logger *slog.Logger
	// SharePersister is required for share groups.
	SharePersister SharePersister
	// MemberIDSuffix returns a suffix that makes a member ID unique. If it is nil, a random UUID is used.
	MemberIDSuffix func() string
}

// Service is this broker's group coordinator. Its methods block until the outcome is committed, and report all failures
// as Kafka error codes. The caller must authorize requests and check that their topics exist. Service is safe for
// concurrent use, and Run must be running.
type Service struct {
	opts       Options
	runtime    coordinator.Runtime[*Shard, Record]
	resolver   *resolver
	shareJobs  chan *share.Job
	rebalances map[*common.Kind]*atomic.Int64
}

// NewService returns a Service that coordinates no partitions yet.
func NewService(opts Options) *Service {
	if opts.MemberIDSuffix == nil {
		opts.MemberIDSuffix = randomSuffix
	}
	c := opts.Config()
	rebalances := make(map[*common.Kind]*atomic.Int64)
	for _, kind := range kinds {
		rebalances[kind] = new(atomic.Int64)
	}
	return &Service{
		opts:       opts,
		shareJobs:  make(chan *share.Job, maxWaitingShareJobs),
		rebalances: rebalances,
		resolver:   newResolver(),
		runtime: coordinator.New(coordinator.Options[*Shard, Record]{
			Name:              "GroupCoordinator",
			Topic:             kafka.ConsumerOffsetsTopic,
			DefaultPartitions: c.Partitions,
			NodeID:            opts.NodeID,
			Log:               opts.Log,
			Codec:             codec{},
			NewShard: func(tp kafka.TopicPartition, env coordinator.Env) *Shard {
				shard := newShard(opts.Config,
					opts.Logger.With("coordinator", "GroupCoordinator", "partition", tp.String()), env,
					opts.MemberIDSuffix)
				shard.rebalances = rebalances
				return shard
			},
			Logger:   opts.Logger,
			Threads:  c.Threads,
			Settings: func() coordinator.Settings { return opts.Config().Runtime },
		}),
	}
}

// Run runs the coordinator's event loops and background jobs until ctx is done.
func (s *Service) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	for range s.opts.Config().BackgroundThreads {
		background.Go(func() { s.resolver.run(ctx, s.storeResolved) })
	}
	background.Go(func() { s.runShareJobs(ctx) })
	return s.runtime.Run(ctx)
}

// IsTypeEnabled reports whether group.coordinator.rebalance.protocols enables the group type.
func (s *Service) IsTypeEnabled(t Type) bool {
	return slices.Contains(s.opts.Config().Broker.RebalanceProtocols, string(t))
}

// Follow applies a metadata update, which the replica manager must have applied first. This broker coordinates the
// groups of the __consumer_offsets partitions that it leads.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.runtime.Follow(delta, image)
}

// EndTransaction applies a transaction marker to the offsets committed in that transaction (WriteTxnMarkers for a
// partition of __consumer_offsets). It does not block. done receives the error from coordinator.Runtime or the log, and
// must not block.
func (s *Service) EndTransaction(partition int32, m coordinator.Marker, done func(error)) {
	s.runtime.EndTransaction(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: partition}, m, done)
}

// PartitionOf returns the partition of __consumer_offsets that stores a group.
func (s *Service) PartitionOf(id string) kafka.TopicPartition { return s.runtime.PartitionOf(id) }

// maxProtocols limits the protocols of one member. Clients send one protocol per assignor, and the group compares them
// with those of all other members.
//
// Differs from Kafka: the number of protocols in a JoinGroup request is limited. Kafka has no limit, so a million of
// them stall its coordinator.
const maxProtocols = 100

// JoinGroup handles a JoinGroup request. It returns when the join phase of the rebalance has ended.
func (s *Service) JoinGroup(ctx context.Context, c Client, req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	rejected := func(memberID string, err error) *kmsg.JoinGroupResponse {
		resp := errorResponse[*kmsg.JoinGroupResponse](s, req, err)
		resp.MemberID = memberID
		return resp
	}
	if req.Group == "" {
		return rejected(req.MemberID, kerr.InvalidGroupID)
	}
	session := millis(req.SessionTimeoutMillis)
	if c := s.opts.Config(); session < c.MinSessionTimeout || session > c.MaxSessionTimeout {
		return rejected(req.MemberID, kerr.InvalidSessionTimeout)
	}
	if len(req.Protocols) > maxProtocols {
		return rejected(req.MemberID, kerr.InvalidRequest)
	}
	// Copy the metadata, because the network layer reuses the request's buffer after this method returns. If ctx is
	// canceled, that can happen before the shard has read it.
	for i := range req.Protocols {
		req.Protocols[i].Metadata = bytes.Clone(req.Protocols[i].Metadata)
	}
	responses := make(chan *kmsg.JoinGroupResponse, 1)
	reply := func(resp *kmsg.JoinGroupResponse) { trySend(responses, resp) }
	s.runtime.Submit(s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (result, error) {
		return shard.joinGroup(now, c, req, reply)
	}, func(err error) {
		if err != nil {
			reply(rejected("", err))
		}
	})
	select {
	case resp := <-responses:
		resp.Version = req.Version
		return resp
	case <-ctx.Done():
		return rejected(req.MemberID, kerr.CoordinatorNotAvailable)
	}
}

// SyncGroup handles a SyncGroup request. It returns when the leader's assignment has been stored.
func (s *Service) SyncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	rejected := func(err error) *kmsg.SyncGroupResponse { return errorResponse[*kmsg.SyncGroupResponse](s, req, err) }
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		// SyncGroup version 5 requires the protocol type and the protocol name (KIP-559).
		return rejected(kerr.InconsistentGroupProtocol)
	}
	if req.Group == "" {
		return rejected(kerr.InvalidGroupID)
	}
	for i := range req.GroupAssignment { // Copy the assignments, because the network layer reuses the request's buffer.
		req.GroupAssignment[i].MemberAssignment = bytes.Clone(req.GroupAssignment[i].MemberAssignment)
	}
	responses := make(chan *kmsg.SyncGroupResponse, 1)
	reply := func(resp *kmsg.SyncGroupResponse) { trySend(responses, resp) }
	s.runtime.Submit(s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (result, error) {
		return shard.syncGroup(now, req, reply)
	}, func(err error) {
		if err != nil {
			reply(rejected(err))
		}
	})
	select {
	case resp := <-responses:
		resp.Version = req.Version
		return resp
	case <-ctx.Done():
		return rejected(kerr.CoordinatorNotAvailable)
	}
}

// trySend sends value without blocking and reports whether the channel accepted it. With a channel of capacity 1, it
// drops the extra responses of an operation that has timed out.
func trySend[T any](responses chan<- T, value T) (taken bool) {
	select {
	case responses <- value:
		return true
	default:
		return false
	}
}

// Heartbeat handles a Heartbeat request.
func (s *Service) Heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) *kmsg.HeartbeatResponse {
	err := error(kerr.InvalidGroupID)
	if req.Group != "" {
		err = s.runtime.Write(ctx, s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (result, error) {
			return shard.heartbeat(now, req)
		})
	}
	// Report success while the coordinator is loading, so that members keep consuming instead of handling an error.
	if err != nil && !errors.Is(err, kerr.CoordinatorLoadInProgress) {
		return errorResponse[*kmsg.HeartbeatResponse](s, req, err)
	}
	return req.ResponseKind().(*kmsg.HeartbeatResponse)
}

// LeaveGroup handles a LeaveGroup request.
func (s *Service) LeaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) *kmsg.LeaveGroupResponse {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	if req.Group == "" {
		return errorResponse[*kmsg.LeaveGroupResponse](s, req, kerr.InvalidGroupID)
	}
	leaving := req.Members
	if req.Version < 3 {
		m := kmsg.NewLeaveGroupRequestMember()
		m.MemberID = req.MemberID
		leaving = []kmsg.LeaveGroupRequestMember{m}
	}
	var responses []kmsg.LeaveGroupResponseMember
	err := s.runtime.Write(ctx, s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (r result, err error) {
		responses, r, err = shard.leaveGroup(now, req.Group, leaving)
		return r, err
	})
	switch {
	case errors.Is(err, kerr.UnknownMemberID):
		responses = nil // The group does not exist, so report UNKNOWN_MEMBER_ID for each leaving member.
		for _, l := range leaving {
			m := kmsg.NewLeaveGroupResponseMember()
			m.MemberID = l.MemberID
			m.InstanceID = l.InstanceID
			m.ErrorCode = kerr.UnknownMemberID.Code
			responses = append(responses, m)
		}
	case err != nil:
		return errorResponse[*kmsg.LeaveGroupResponse](s, req, err)
	}
	if req.Version < 3 {
		resp.ErrorCode = responses[0].ErrorCode
		return resp
	}
	resp.Members = responses
	return resp
}

// errorResponse returns the response to a request that has failed with a top-level error.
func errorResponse[Resp kmsg.Response](s *Service, req kmsg.Request, err error) Resp {
	return protocol.ErrorResponse(req, s.clientError(kmsg.Key(req.Key()), err)).(Resp)
}

// clientError maps an error to the error code that the client receives.
func (s *Service) clientError(api kmsg.Key, err error) *kerr.Error {
	var code *kerr.Error
	switch {
	case errors.As(coordinator.ResponseError(err), &code):
		return code
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return kerr.CoordinatorNotAvailable
	default:
		s.opts.Logger.Error("Unexpected error in the group coordinator",
			"api", protocol.KeyName(api.Int16()), "error", err)
		return kerr.UnknownServerError
	}
}
