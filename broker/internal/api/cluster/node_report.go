package cluster

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

// NodeReports provides the reports of this node and of the controllers.
type NodeReports interface {
	// Local returns the report of this node.
	Local() *nodetag.Report
	// OfController requests the report of a voter. It blocks until the voter responds or a timeout expires.
	OfController(ctx context.Context, id kafka.NodeID) (*nodetag.Report, error)
}

// reportNode responds to a query of package nodetag.
//
// Differs from Kafka: a node reports its software version, its certificates and the exposure of its listeners for
// 'moldau doctor' in tagged field 20050 of DescribeCluster if the request has that field. This requires the
// DESCRIBE_CONFIGS permission on the cluster.
func (h *Handlers) reportNode(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeClusterRequest, node kafka.NodeID,
) (*kmsg.DescribeClusterResponse, error) {
	permission := kmsg.ACLOperationDescribeConfigs
	if rc.OnControllerListener {
		permission = kmsg.ACLOperationClusterAction // The sender is a broker, which has authorized its client.
	}
	if err := rc.Authorize(permission, request.Cluster); err != nil {
		return nil, err
	}
	if node == rc.Node.ID {
		return nodetag.NewResponse(req, h.Reports.Local()), nil
	}
	if rc.OnControllerListener {
		return nil, kafka.Errorf(kerr.InvalidRequest, "The address of node %d belongs to node %d.", node, rc.Node.ID)
	}
	report, err := h.Reports.OfController(ctx, node)
	if err != nil {
		return nil, err
	}
	return nodetag.NewResponse(req, report), nil
}
