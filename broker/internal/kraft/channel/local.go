package channel

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/internal/base/locked"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Local implements Controller by calling the controller in this process.
type Local struct {
	quorum *quorum.Quorum
	// RecentlyDisconnected reports whether a broker has just closed its connections. It is optional, and must be set
	// before the first request.
	RecentlyDisconnected func(peer.Process) bool
	// Quotas limits how fast clients create and delete partitions. It is optional, and must be set before the first
	// request.
	Quotas *quota.Manager
	// OnViolation is called for each change that a topic rule rejects, unless the request only validates. It must not
	// block. It is optional, and must be set before the first request.
	OnViolation func(Caller, kmsg.Key, *config.TopicRuleViolation)
	// DescribeVoters returns the static voters with their directory IDs. Without it, kraft.version cannot be upgraded.
	// It must be set before the first request.
	DescribeVoters func(context.Context) ([]quorum.Voter, error)

	// unreachable has the broker of each call of FenceIfDisconnected whose operation is queued.
	unreachable locked.Map[peer.Process, struct{}]
}

var _ Controller = (*Local)(nil)

// NewLocal returns a Local that runs controller requests on this process's quorum member q.
func NewLocal(q *quorum.Quorum) *Local { return &Local{quorum: q} }

// Forward implements Controller.
func (l *Local) Forward(ctx context.Context, caller Caller, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.DescribeQuorumRequest:
		return l.describeQuorum(ctx, req)
	case *kmsg.AddRaftVoterRequest:
		return l.addRaftVoter(ctx, req)
	case *kmsg.RemoveRaftVoterRequest:
		return l.removeRaftVoter(ctx, req)
	case *kmsg.UpdateFeaturesRequest:
		if l.upgradesKRaftVersion(req) {
			return l.upgradeKRaftVersion(ctx, req)
		}
	}
	op, ok := adminOperation(caller, req)
	if !ok {
		return nil, kafka.Errorf(kerr.UnsupportedVersion, "The controller does not support the %s API.",
			protocol.KeyName(req.Key()))
	}
	timeout, expired := timeoutOf(req)
	if expired {
		return nil, quorum.ErrTimedOut
	}
	op = l.withMutationQuota(l.withTopicRules(op, caller, req), caller, req)
	resp, err := runOperation[kmsg.Response](ctx, l.quorum, timeout, op)
	if err != nil {
		return nil, err
	}
	// The change is committed. Wait until this node has published it, so that the client's next request sees it. The
	// response is valid even if the wait fails.
	_ = l.quorum.Metadata.WaitPublished(ctx)
	return resp, nil
}

// adminOperation returns the controller operation for an admin request, or false if there is none.
func adminOperation(caller Caller, req kmsg.Request) (quorum.Operation, bool) {
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest:
		return bind((*controller.Core).CreateTopics, req), true
	case *kmsg.DeleteTopicsRequest:
		return bind((*controller.Core).DeleteTopics, req), true
	case *kmsg.CreatePartitionsRequest:
		return bind((*controller.Core).CreatePartitions, req), true
	case *kmsg.IncrementalAlterConfigsRequest:
		return func(c *controller.Core, _ time.Time) controller.Result {
			return c.IncrementalAlterConfigs(caller.author(), req)
		}, true
	case *kmsg.AlterConfigsRequest:
		return func(c *controller.Core, _ time.Time) controller.Result {
			return c.AlterConfigs(caller.author(), req)
		}, true
	case *kmsg.CreateACLsRequest:
		return bind((*controller.Core).CreateACLs, req), true
	case *kmsg.DeleteACLsRequest:
		return bind((*controller.Core).DeleteACLs, req), true
	case *kmsg.UpdateFeaturesRequest:
		return bind((*controller.Core).UpdateFeatures, req), true
	case *kmsg.UnregisterBrokerRequest:
		return bind((*controller.Core).UnregisterBroker, req), true
	case *kmsg.UnregisterControllerRequest:
		return bind((*controller.Core).UnregisterController, req), true
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		return bind((*controller.Core).AlterUserScramCredentials, req), true
	case *kmsg.CreateDelegationTokenRequest:
		return bindWithPrincipal(caller, (*controller.Core).CreateDelegationToken, req), true
	case *kmsg.RenewDelegationTokenRequest:
		return bindWithPrincipal(caller, (*controller.Core).RenewDelegationToken, req), true
	case *kmsg.ExpireDelegationTokenRequest:
		return bindWithPrincipal(caller, (*controller.Core).ExpireDelegationToken, req), true
	case *kmsg.ElectLeadersRequest:
		return bind((*controller.Core).ElectLeaders, req), true
	case *kmsg.AlterPartitionAssignmentsRequest:
		return bind((*controller.Core).AlterPartitionReassignments, req), true
	case *kmsg.ListPartitionReassignmentsRequest:
		return bind((*controller.Core).ListPartitionReassignments, req), true
	case *kmsg.AlterClientQuotasRequest:
		return bind((*controller.Core).AlterClientQuotas, req), true
	}
	return nil, false
}

func bind[Req any](method func(*controller.Core, time.Time, Req) controller.Result, req Req) quorum.Operation {
	return func(c *controller.Core, now time.Time) controller.Result { return method(c, now, req) }
}

// bindWithPrincipal turns a controller method and its request into a quorum operation, for methods that also take the
// client's principal.
func bindWithPrincipal[Req any](
	caller Caller, method func(*controller.Core, time.Time, string, Req) controller.Result, req Req,
) quorum.Operation {
	return func(c *controller.Core, now time.Time) controller.Result {
		return method(c, now, caller.Principal, req)
	}
}

// runOperation runs an operation on the quorum and returns its response as a Resp.
func runOperation[Resp any](
	ctx context.Context, q *quorum.Quorum, timeout time.Duration, op quorum.Operation,
) (Resp, error) {
	return responseAs[Resp](q.Do(ctx, timeout, op))
}

// responseAs returns the response of an operation as a Resp.
func responseAs[Resp any](response any, err error) (none Resp, _ error) {
	if err != nil {
		return none, err
	}
	resp, ok := response.(Resp)
	if !ok {
		return none, fmt.Errorf("the controller returned an unexpected response of type %T", response)
	}
	return resp, nil
}

// timeoutOf returns the timeout of a request, or 0 if the request has none. As in Apache Kafka, a timeout of 0 or less
// has already expired, and the timeouts of UpdateFeatures and ListPartitionReassignments are ignored.
func timeoutOf(req kmsg.Request) (timeout time.Duration, expired bool) {
	switch req.(type) {
	case *kmsg.UpdateFeaturesRequest, *kmsg.ListPartitionReassignmentsRequest:
		return 0, false
	}
	t, ok := req.(kmsg.TimeoutRequest)
	if !ok {
		return 0, false
	}
	return time.Duration(t.Timeout()) * time.Millisecond, t.Timeout() <= 0
}

// RegisterRemoteBroker registers a broker that runs in another process. If the previous incarnation has just
// disconnected and used the same log directory, it must have exited. Its session then ends immediately, so that its
// partitions need not wait for the session timeout.
func (l *Local) RegisterRemoteBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	l.quorum.RecordRestart(req)
	old := l.quorum.Metadata.Image().Broker(kafka.NodeID(req.BrokerID))
	if old != nil && l.RecentlyDisconnected != nil &&
		l.RecentlyDisconnected(peer.Process{Node: old.ID, BrokerEpoch: old.Epoch}) &&
		old.IncarnationID != req.IncarnationID && len(req.LogDirs) > 0 &&
		slices.Contains(old.Directories, req.LogDirs[0]) {
		// Ignore the error. If the broker's old session has not ended, the registration below fails and reports that.
		_ = l.endSession(ctx, peer.Process{Node: old.ID, BrokerEpoch: old.Epoch})
	}
	return responseAs[*kmsg.BrokerRegistrationResponse](l.quorum.DoLatest(ctx,
		registrationKey{req.BrokerID, req.IncarnationID}, bind((*controller.Core).RegisterBroker, req)))
}

// Two requests with the same key are attempts of one sender, so the controller runs only the newer one.
type (
	registrationKey struct {
		broker      int32
		incarnation kafka.UUID
	}
	heartbeatKey struct {
		broker int32
		epoch  int64
		// endsSession separates the heartbeat that a restarted broker sends for its previous incarnation.
		endsSession bool
	}
)

// RegisterBroker implements Controller. The broker in this process holds the locks of its log directories, so any
// previously registered incarnation has exited. RegisterBroker therefore treats the old session as expired, and a
// broker that restarts after a crash can register immediately.
//
// Differs from Kafka: a node that is both broker and controller registers with its own controller immediately after a
// crash. Kafka rejects the restarted broker with DUPLICATE_BROKER_REGISTRATION until broker.session.timeout.ms has
// passed.
func (l *Local) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	return runOperation[*kmsg.BrokerRegistrationResponse](ctx, l.quorum, 0,
		func(c *controller.Core, now time.Time) controller.Result {
			return c.RegisterBroker(now.Add(maxSessionTimeout), req)
		})
}

// maxSessionTimeout is a duration that exceeds any realistic broker.session.timeout.ms.
const maxSessionTimeout = 365 * 24 * time.Hour

// BrokerHeartbeat implements Controller.
func (l *Local) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	l.quorum.RecordHeartbeat(req)
	return responseAs[*kmsg.BrokerHeartbeatResponse](l.quorum.DoLatest(ctx,
		heartbeatKey{req.BrokerID, req.BrokerEpoch, controller.EndsSession(req)},
		bind((*controller.Core).BrokerHeartbeat, controller.DecodeHeartbeat(req))))
}

// connectGrace is how long live brokers get to connect to a controller that has just become active.
const connectGrace = 200 * time.Millisecond

// FenceIfDisconnected fences a broker whose listener is unreachable, unless the broker's node has an open connection to
// this controller. It waits for any quorum election in progress, and returns NOT_CONTROLLER if another controller is
// active.
//
// A missing connection does not prove that the broker is dead if this controller has only just been elected. So if the
// node has sent no request to this controller recently, FenceIfDisconnected first waits for connectGrace, to give the
// node time to connect.
//
// The first of several concurrent calls that gets its turn fences the brokers of all of them.
func (l *Local) FenceIfDisconnected(ctx context.Context, p peer.Process, inbound *Inbound) error {
	if !inbound.wasRecentlySeen(p.Node) {
		awaitActive := func(*controller.Core, time.Time) controller.Result { return controller.Result{} }
		if _, err := l.quorum.Do(ctx, 0, awaitActive); err != nil {
			return err
		}
		if err := pause.For(ctx, connectGrace); err != nil {
			return err
		}
	}
	l.unreachable.Store(p, struct{}{})
	defer l.unreachable.Delete(p)
	_, err := l.quorum.Do(ctx, 0, func(c *controller.Core, _ time.Time) controller.Result {
		if inbound.IsConnected(p.Node) {
			// Do not fence a broker that is connected. Check this inside the quorum.Do callback, because the broker may
			// have reconnected while the callback was queued.
			return controller.Result{}
		}
		var others []controller.Incarnation
		for _, other := range l.unreachable.Keys() {
			if !inbound.IsConnected(other.Node) {
				others = append(others, controller.Incarnation{ID: other.Node, Epoch: other.BrokerEpoch})
			}
		}
		return c.EndSession(p.Node, p.BrokerEpoch, others...)
	})
	return err
}

// endSession ends the session of a broker whose process has exited. It fails unless this controller is active.
func (l *Local) endSession(ctx context.Context, p peer.Process) error {
	_, err := l.quorum.Do(ctx, 0, func(c *controller.Core, _ time.Time) controller.Result {
		return c.EndSession(p.Node, p.BrokerEpoch)
	})
	return err
}

// RegisterController implements Controller.
func (l *Local) RegisterController(
	ctx context.Context, req *kmsg.ControllerRegistrationRequest,
) (*kmsg.ControllerRegistrationResponse, error) {
	return runOperation[*kmsg.ControllerRegistrationResponse](ctx, l.quorum, 0,
		bind((*controller.Core).RegisterController, req))
}

// AllocateProducerIDs implements Controller.
func (l *Local) AllocateProducerIDs(
	ctx context.Context, req *kmsg.AllocateProducerIDsRequest,
) (*kmsg.AllocateProducerIDsResponse, error) {
	return runOperation[*kmsg.AllocateProducerIDsResponse](ctx, l.quorum, 0,
		bind((*controller.Core).AllocateProducerIDs, req))
}

// AlterPartition implements Controller.
func (l *Local) AlterPartition(
	ctx context.Context, req *kmsg.AlterPartitionRequest,
) (*kmsg.AlterPartitionResponse, error) {
	return runOperation[*kmsg.AlterPartitionResponse](ctx, l.quorum, 0, bind((*controller.Core).AlterPartition, req))
}

// AssignReplicasToDirs implements Controller.
func (l *Local) AssignReplicasToDirs(
	ctx context.Context, req *kmsg.AssignReplicasToDirsRequest,
) (*kmsg.AssignReplicasToDirsResponse, error) {
	return runOperation[*kmsg.AssignReplicasToDirsResponse](ctx, l.quorum, 0,
		bind((*controller.Core).AssignReplicasToDirs, req))
}
