package moldautest

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// errorResponse returns the response with which Kafka would reject a request. It returns nil if the client expects no
// response or the response has no error code field.
//
// A Metadata response still lists this broker, because the client needs at least one broker to send its retry to.
func errorResponse(req kmsg.Request, err *kerr.Error, self kmsg.MetadataResponseBroker) kmsg.Response {
	if req, ok := req.(*kmsg.DescribeLogDirsRequest); ok && req.Version < 3 {
		return nil
	}
	resp := protocol.ErrorResponse(req, err)
	if metadata, ok := resp.(*kmsg.MetadataResponse); ok {
		metadata.Brokers = []kmsg.MetadataResponseBroker{self}
		metadata.ControllerID = self.NodeID
	}
	return resp
}
