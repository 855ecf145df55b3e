package channel

import (
	"context"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
)

// Controller is a broker's view of the active controller. Its methods are safe for concurrent use, and block until the
// response arrives or ctx is done. An error is either the controller's rejection of the request (a kerr code with a
// message), or NOT_CONTROLLER if no active controller is reachable.
type Controller interface {
	// Forward sends an authorized admin request of a client to the controller, and returns the response in the version
	// of the request. It returns UNSUPPORTED_VERSION for APIs that the controller does not serve. If Forward succeeds
	// and this node is the active controller, the change is visible in this node's metadata.
	Forward(ctx context.Context, caller Caller, req kmsg.Request) (kmsg.Response, error)

	RegisterBroker(ctx context.Context, req *kmsg.BrokerRegistrationRequest) (*kmsg.BrokerRegistrationResponse, error)
	BrokerHeartbeat(ctx context.Context, req *kmsg.BrokerHeartbeatRequest) (*kmsg.BrokerHeartbeatResponse, error)
	RegisterController(
		ctx context.Context, req *kmsg.ControllerRegistrationRequest,
	) (*kmsg.ControllerRegistrationResponse, error)
	AllocateProducerIDs(
		ctx context.Context, req *kmsg.AllocateProducerIDsRequest,
	) (*kmsg.AllocateProducerIDsResponse, error)
	AlterPartition(ctx context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error)
	AssignReplicasToDirs(
		ctx context.Context, req *kmsg.AssignReplicasToDirsRequest,
	) (*kmsg.AssignReplicasToDirsResponse, error)
}

// Caller identifies the client for which a request is forwarded. The controller applies that client's ACLs and quotas.
// The zero Caller is the node itself, which creates internal topics with the permissions of its own connection.
type Caller struct {
	Principal, ClientID string
	Addr                netip.Addr // The client's IP address, or zero if its network has no IP addresses.
	ByToken             bool       // Whether the client authenticated with a delegation token.
	// User is set if the client is a service that works for a user. The user's quotas then apply.
	User usertag.User
	// HasClusterAction indicates that Principal has the permission of nodes and services, CLUSTER_ACTION. IsDirect
	// indicates that the client has sent the request to a controller listener itself. An envelope carries neither.
	HasClusterAction, IsDirect bool
}

// CallSender returns the Sender for a broker's private calls of package metadata. They travel in AllocateProducerIds,
// so they wait during a controller failover, and fail with STALE_BROKER_EPOCH if the broker has been replaced.
func CallSender(c Controller, broker kafka.NodeID, epoch kafka.BrokerEpoch) rpc.Sender {
	return func(ctx context.Context, carrier kmsg.Request) (kmsg.Response, error) {
		req := carrier.(*kmsg.AllocateProducerIDsRequest)
		req.BrokerID = int32(broker)
		req.BrokerEpoch = int64(epoch)
		return c.AllocateProducerIDs(ctx, req)
	}
}
