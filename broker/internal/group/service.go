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
	"moldau.dev/moldau/broker/internal/group/classic"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/group/share"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Client is who sends a request: its client id and its host as "/127.0.0.1".
type Client = classic.Client

// Options configures a Service. Log, Config and Logger are required.
type Options struct {
	NodeID kafka.NodeID
	Log    coordinator.Log
	// Config returns the configuration, of which parts may change while it runs.
	Config func() Config
	Logger *slog.Logger
	// SharePersister is required for share groups.
	SharePersister SharePersister
	// MemberIDSuffix makes member ids unique; nil is a random UUID.
	MemberIDSuffix func() string
}

// Service is the group coordinator of this broker. Its methods block until the
// outcome is committed, and answer with the error codes of Kafka: they give no
// other error. Requests are not authorised here, and topics of requests must
// exist. Safe for concurrent use; Run must be running.
type Service struct {
	opts       Options
	runtime    *coordinator.Runtime[*Shard, Record]
	resolver   *resolver
	shareJobs  chan *share.Job
	rebalances map[*common.Kind]*atomic.Int64
}

// NewService returns a coordinator of no partition.
func NewService(opts Options) *Service {
	if opts.MemberIDSuffix == nil {
		opts.MemberIDSuffix = randomSuffix
	}
	c := opts.Config()
	rebalances := make(map[*common.Kind]*atomic.Int64)
	for _, kind := range kinds {
		rebalances[kind] = new(atomic.Int64)
	}
	return &Service{opts: opts, shareJobs: make(chan *share.Job, maxWaitingShareJobs), rebalances: rebalances, resolver: newResolver(), runtime: coordinator.New(coordinator.Options[*Shard, Record]{
		Name:              "GroupCoordinator",
		Topic:             kafka.ConsumerOffsetsTopic,
		DefaultPartitions: c.Partitions,
		NodeID:            opts.NodeID,
		Log:               opts.Log,
		Codec:             codec{},
		NewShard: func(tp kafka.TopicPartition, env coordinator.Env) *Shard {
			shard := newShard(opts.Config, opts.Logger.With("coordinator", "GroupCoordinator", "partition", tp.String()), env, opts.MemberIDSuffix)
			shard.rebalances = rebalances
			return shard
		},
		Logger:   opts.Logger,
		Threads:  c.Threads,
		Settings: func() coordinator.Settings { return opts.Config().Runtime },
	})}
}

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	for range s.opts.Config().BackgroundThreads {
		background.Go(func() { s.resolver.run(ctx, s.storeResolved) })
	}
	background.Go(func() { s.runShareJobs(ctx) })
	return s.runtime.Run(ctx)
}

// Offers reports whether group.coordinator.rebalance.protocols has that type of groups.
func (s *Service) Offers(t Type) bool {
	return slices.Contains(s.opts.Config().Broker.RebalanceProtocols, string(t))
}

// Follow takes over new metadata, after the replicas: this broker coordinates the
// groups of those partitions of __consumer_offsets that it leads.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.runtime.Follow(delta, image)
}

// EndTransaction applies a transaction marker to the offsets committed in the
// transaction (WriteTxnMarkers on a partition of __consumer_offsets). The errors
// are those of coordinator.Runtime and of the log. It does not block, and done must not.
func (s *Service) EndTransaction(partition int32, m coordinator.Marker, done func(error)) {
	s.runtime.EndTransaction(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: partition}, m, done)
}

// PartitionOf returns the partition of __consumer_offsets that a group lives in.
func (s *Service) PartitionOf(id string) kafka.TopicPartition { return s.runtime.PartitionOf(id) }

// maxProtocols bounds the protocols of a member; clients have one for each of their
// assignors. A group compares them with those of all others.
//
// Differs from Kafka: a million of them keep its coordinator busy for long.
const maxProtocols = 100

// JoinGroup serves the API. It returns when the rebalance is through.
func (s *Service) JoinGroup(ctx context.Context, c Client, req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	refused := func(memberID string, err error) *kmsg.JoinGroupResponse {
		resp := refuse[*kmsg.JoinGroupResponse](s, req, err)
		resp.MemberID = memberID
		return resp
	}
	if req.Group == "" {
		return refused(req.MemberID, kerr.InvalidGroupID)
	}
	session := millis(req.SessionTimeoutMillis)
	if c := s.opts.Config(); session < c.MinSessionTimeout || session > c.MaxSessionTimeout {
		return refused(req.MemberID, kerr.InvalidSessionTimeout)
	}
	if len(req.Protocols) > maxProtocols {
		return refused(req.MemberID, kerr.InvalidRequest)
	}
	// The bytes of a request are the network's, which uses them again when we
	// return: if ctx ends, that is before the shard has looked at them.
	for i := range req.Protocols {
		req.Protocols[i].Metadata = bytes.Clone(req.Protocols[i].Metadata)
	}
	answers := make(chan *kmsg.JoinGroupResponse, 1)
	reply := func(resp *kmsg.JoinGroupResponse) { offer(answers, resp) }
	s.runtime.Submit(s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (result, error) {
		return shard.joinGroup(now, c, req, reply)
	}, func(err error) {
		if err != nil {
			reply(refused("", err))
		}
	})
	select {
	case resp := <-answers:
		resp.Version = req.Version
		return resp
	case <-ctx.Done():
		return refused(req.MemberID, kerr.CoordinatorNotAvailable)
	}
}

// SyncGroup serves the API. It returns when the leader's assignment is stored.
func (s *Service) SyncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	refused := func(err error) *kmsg.SyncGroupResponse { return refuse[*kmsg.SyncGroupResponse](s, req, err) }
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		return refused(kerr.InconsistentGroupProtocol) // mandatory since KIP-559.
	}
	if req.Group == "" {
		return refused(kerr.InvalidGroupID)
	}
	for i := range req.GroupAssignment { // See JoinGroup.
		req.GroupAssignment[i].MemberAssignment = bytes.Clone(req.GroupAssignment[i].MemberAssignment)
	}
	answers := make(chan *kmsg.SyncGroupResponse, 1)
	reply := func(resp *kmsg.SyncGroupResponse) { offer(answers, resp) }
	s.runtime.Submit(s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (result, error) {
		return shard.syncGroup(now, req, reply)
	}, func(err error) {
		if err != nil {
			reply(refused(err))
		}
	})
	select {
	case resp := <-answers:
		resp.Version = req.Version
		return resp
	case <-ctx.Done():
		return refused(kerr.CoordinatorNotAvailable)
	}
}

// offer returns the first answer; later ones, of an operation that has timed out
// meanwhile, have no taker.
func offer[T any](answers chan<- T, answer T) (taken bool) {
	select {
	case answers <- answer:
		return true
	default:
		return false
	}
}

// Heartbeat serves the API.
func (s *Service) Heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) *kmsg.HeartbeatResponse {
	err := error(kerr.InvalidGroupID)
	if req.Group != "" {
		err = s.runtime.Write(ctx, s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (result, error) {
			return shard.heartbeat(now, req)
		})
	}
	// While the group is loaded its members need not know.
	if err != nil && !errors.Is(err, kerr.CoordinatorLoadInProgress) {
		return refuse[*kmsg.HeartbeatResponse](s, req, err)
	}
	return req.ResponseKind().(*kmsg.HeartbeatResponse)
}

// LeaveGroup serves the API.
func (s *Service) LeaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) *kmsg.LeaveGroupResponse {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	if req.Group == "" {
		return refuse[*kmsg.LeaveGroupResponse](s, req, kerr.InvalidGroupID)
	}
	leaving := req.Members
	if req.Version < 3 {
		m := kmsg.NewLeaveGroupRequestMember()
		m.MemberID = req.MemberID
		leaving = []kmsg.LeaveGroupRequestMember{m}
	}
	var answers []kmsg.LeaveGroupResponseMember
	err := s.runtime.Write(ctx, s.runtime.PartitionOf(req.Group), func(shard *Shard, now now) (r result, err error) {
		answers, r, err = shard.leaveGroup(now, req.Group, leaving)
		return r, err
	})
	switch {
	case errors.Is(err, kerr.UnknownMemberID):
		answers = nil // the group is not known.
		for _, l := range leaving {
			m := kmsg.NewLeaveGroupResponseMember()
			m.MemberID, m.InstanceID, m.ErrorCode = l.MemberID, l.InstanceID, kerr.UnknownMemberID.Code
			answers = append(answers, m)
		}
	case err != nil:
		return refuse[*kmsg.LeaveGroupResponse](s, req, err)
	}
	if req.Version < 3 {
		resp.ErrorCode = answers[0].ErrorCode
		return resp
	}
	resp.Members = answers
	return resp
}

// refuse returns the response to a request that has failed as a whole.
func refuse[Resp kmsg.Response](s *Service, req kmsg.Request, err error) Resp {
	return protocol.ErrorResponse(req, s.code(kmsg.Key(req.Key()), err)).(Resp)
}

// code is what a client is told of an error.
func (s *Service) code(api kmsg.Key, err error) *kerr.Error {
	var code *kerr.Error
	switch {
	case errors.As(coordinator.ResponseError(err), &code):
		return code
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return kerr.CoordinatorNotAvailable
	default:
		s.opts.Logger.Error("Unexpected error", "api", protocol.KeyName(api.Int16()), "error", err)
		return kerr.UnknownServerError
	}
}
