package cluster

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// NodeReports provides the reports of this node and of the controllers.
type NodeReports interface {
	// Local returns the report of this node.
	Local() *nodetag.Report
	// OfController requests the report of a voter. It blocks until the voter responds or a timeout expires.
	OfController(ctx context.Context, id kafka.NodeID) (*nodetag.Report, error)
}

// NodeReportCall returns the handler of nodetag.NodeReport, for a broker listener.
//
// Differs from Kafka: a node reports its software version, its certificates and the exposure of its listeners for
// 'moldau doctor' in tagged field 20050 of DescribeCluster if the request has that field. This requires the
// DESCRIBE_CONFIGS permission on the cluster.
func NodeReportCall(reports NodeReports) rpc.Handler {
	return rpc.Handle(nodetag.NodeReport,
		func(ctx context.Context, rc *request.Context, q nodetag.Query) (*nodetag.Report, error) {
			if node := kafka.NodeID(q.Node); node != rc.Node.ID {
				return reports.OfController(ctx, node)
			}
			return reports.Local(), nil
		})
}

// ControllerReportCall returns the handler of nodetag.ControllerReport, for a controller listener. The sender is a
// broker, which has authorized its client.
func ControllerReportCall(reports NodeReports) rpc.Handler {
	return rpc.Handle(nodetag.ControllerReport,
		func(_ context.Context, rc *request.Context, q nodetag.Query) (*nodetag.Report, error) {
			if kafka.NodeID(q.Node) != rc.Node.ID {
				return nil, kafka.Errorf(kerr.InvalidRequest, "The address of node %d belongs to node %d.",
					q.Node, rc.Node.ID)
			}
			return reports.Local(), nil
		})
}
