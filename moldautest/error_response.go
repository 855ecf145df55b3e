package moldautest

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// errorResponse returns the response that refuses a request, as Kafka's own does; nil where the
// client expects none, or it has no place for the error. self is what metadata tells of the
// broker, without which a client would ask nobody again.
func errorResponse(req kmsg.Request, err *kerr.Error, self kmsg.MetadataResponseBroker) kmsg.Response {
	if req, ok := req.(*kmsg.DescribeLogDirsRequest); ok && req.Version < 3 {
		return nil
	}
	resp := protocol.ErrorResponse(req, err)
	if metadata, ok := resp.(*kmsg.MetadataResponse); ok {
		metadata.Brokers, metadata.ControllerID = []kmsg.MetadataResponseBroker{self}, self.NodeID
	}
	return resp
}
